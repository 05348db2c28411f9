//! The flags of `taranis cluster init`, with the form that is safe to run before every start.

use std::process::ExitCode;

use clap::Args;
use taranis_cluster::{
    __private::find_identity_record,
    node::{NodeError, NodeSettings},
};
use taranis_runtime::io::OsDisk;

use super::roster::Stopped;

/// The flags of `taranis cluster init`.
#[derive(Debug, Args)]
#[command(after_help = "Run it with the node's settings, user and working directory.")]
pub(super) struct Init {
    /// Succeed without a change unless this node has the lowest id in cluster.members and has never
    /// run. Every node can then run the command before each start.
    #[arg(long)]
    if_needed: bool,
    #[command(flatten)]
    node: Stopped,
}

impl Init {
    pub(super) fn run(&self) -> Result<ExitCode, NodeError> {
        if self.if_needed {
            let Some(settings) = self.node.settings().load_unchecked()? else {
                return Ok(ExitCode::SUCCESS);
            };
            if let Some(reason) = why_not_needed(&settings) {
                let id = settings.cluster.context.member_id;
                crate::CLI.print(&format!("member {id} founds no cluster: {reason}\n"))?;
                return Ok(ExitCode::SUCCESS);
            }
        }
        self.node.init()
    }
}

fn why_not_needed(settings: &NodeSettings) -> Option<String> {
    let context = &settings.cluster.context;
    let first = context.members.as_ref()?.ids().into_iter().min()?;
    let traces = [
        context.dir.join("roster.dat"),
        context.dir.join("recording.log"),
        settings.archive.storage.dir.join("archive.catalog"),
    ];
    if context.member_id != first {
        return Some("it is not the first in cluster.members".to_owned());
    }
    if traces.iter().any(|path| path.exists()) {
        return Some("its directories are in use already".to_owned());
    }
    let record = find_identity_record(settings, &OsDisk).filter(|it| it.exists())?;
    Some(format!(
        "it has been a member of one. To found a new, empty cluster, delete {} and repeat this \
         command",
        record.display()
    ))
}
