//! The flags of `taranis cluster init`, with the form that is safe to run before every start.

use std::process::ExitCode;

use clap::Args;

use super::roster::Stopped;
use crate::{
    cli::commands::CLI,
    node::{NodeError, founding::why_init_is_not_needed},
};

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
            if let Some(reason) = why_init_is_not_needed(&settings) {
                let id = settings.cluster.context.member_id;
                CLI.print(&format!("member {id} founds no cluster: {reason}\n"))?;
                return Ok(ExitCode::SUCCESS);
            }
        }
        self.node.init()
    }
}
