//! The `node` command, which runs a cluster member.

use std::process::ExitCode;

use clap::Args;
use taranis_runtime::halt::HaltReason;

use super::{CLI, settings::SettingsFlags};
use crate::node::{NodeBuilder, NodeError, NodeSettings, ProcessRole, Supervisor};

/// The flags of a member.
#[derive(Debug, Args)]
pub struct NodeFlags {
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
    pub fn run(
        &self,
        check: impl FnOnce(&NodeSettings) -> Result<(), NodeError>,
        mut add_member: impl FnMut(&mut NodeBuilder, &NodeSettings) -> Result<(), NodeError>,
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
            let running = builder.run(&settings.process)?;
            CLI.print_info(&format!(
                "node {} on {}: {}, {}\n",
                settings.cluster.context.member_id,
                settings.aeron_dir().display(),
                crate::node::__private::describe_threads(&settings),
                running.backend()
            ));
            running.wait()
        };
        let ended = Supervisor::new()?.run(run_once);
        let HaltReason { by, why } = ended.map_err(|error| error.naming_setting(&settings))?;
        CLI.print_info(&format!("node ended: {by} {why}\n"));
        Ok(ExitCode::SUCCESS)
    }
}
