//! The `node` command, which runs a cluster member.

use std::process::ExitCode;

use clap::Args;
use taranis_runtime::halt::HaltReason;

use super::{log, settings::SettingsFlags};
use crate::node::{NodeBuilder, NodeError, NodeSettings, ProcessRole, Supervisor};

/// The flags of a member.
#[derive(Debug, Args)]
pub(crate) struct NodeFlags {
    #[command(flatten)]
    settings: SettingsFlags,
    /// Use the Taranis or Aeron driver that is running in the driver directory instead of starting
    /// one.
    #[arg(long)]
    no_driver: bool,
}

impl NodeFlags {
    /// Runs a member until it is stopped. `check` may refuse its settings. At each start, `add_member`
    /// receives a builder with the driver and the archive.
    pub(crate) fn run(
        &self,
        check: impl FnOnce(&NodeSettings) -> Result<(), NodeError>,
        add_member: impl FnMut(&mut NodeBuilder, &NodeSettings) -> Result<(), NodeError>,
    ) -> Result<ExitCode, NodeError> {
        self.run_with(check, add_member, on_own_threads)
    }

    /// Like [`Self::run`], but `run` starts the node and waits for its end.
    pub(super) fn run_with(
        &self,
        check: impl FnOnce(&NodeSettings) -> Result<(), NodeError>,
        mut add_member: impl FnMut(&mut NodeBuilder, &NodeSettings) -> Result<(), NodeError>,
        mut run: impl FnMut(NodeBuilder, &NodeSettings) -> Result<HaltReason, NodeError>,
    ) -> Result<ExitCode, NodeError> {
        let Some(settings) = self.settings.load(ProcessRole::Node)? else {
            return Ok(ExitCode::SUCCESS);
        };
        check(&settings)?;
        if self.no_driver && settings.process.metrics_endpoint.is_some() {
            tracing::warn!(
                "process.metrics_endpoint has no effect with --no-driver; set it for the driver"
            );
        }
        let run_once = |mut builder: NodeBuilder| {
            if !self.no_driver {
                builder.add_driver(&settings)?;
            }
            builder.add_archive(&settings)?;
            add_member(&mut builder, &settings)?;
            run(builder, &settings)
        };
        let ended = Supervisor::new()?.run(run_once);
        let reason = ended.map_err(|error| error.naming_setting(&settings))?;
        log::announce_end("node", &reason);
        Ok(ExitCode::SUCCESS)
    }
}

fn on_own_threads(builder: NodeBuilder, settings: &NodeSettings) -> Result<HaltReason, NodeError> {
    let running = builder.run(&settings.process)?;
    let threads = crate::node::settings::cores::describe_threads(settings);
    announce(settings, &format!("{threads}, {}", running.backend()));
    running.wait()
}

/// Prints that a node starts, and how its agents run.
pub(super) fn announce(settings: &NodeSettings, threads: &str) {
    let (id, dir) = (settings.cluster.context.member_id, settings.aeron_dir());
    log::announce(&format!("node {id} on {}: {threads}", dir.display()));
}
