//! The `taranis backup` command, which copies the snapshots and the log of a running cluster.

use std::process::ExitCode;

use clap::Args;
use taranis_cluster::node::{NodeBuilder, NodeError, ProcessRole};
use taranis_runtime::config::Setting;

use crate::settings::SettingsFlags;

/// Back up a running cluster's snapshots and log until SIGTERM, SIGINT or a client stops it.
///
/// A member can start from the archive.dir and cluster.dir of a stopped backup.
/// Flags override AERON_* variables, which override configuration files.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Example, with the consensus endpoints of three members:\n  taranis backup --dir /dev/shm/aeron-backup --set archive.dir=backup/archive --set cluster.dir=backup/cluster --set backup.consensus_endpoints=localhost:21003,localhost:21103,localhost:21203"
)]
pub(crate) struct Backup {
    #[command(flatten)]
    settings: SettingsFlags,
}

impl Backup {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let Some(settings) = self.settings.load(ProcessRole::Backup)? else {
            return Ok(ExitCode::SUCCESS);
        };
        let mut parts = NodeBuilder::new()?;
        parts.add_driver(&settings)?;
        parts.add_archive(&settings)?;
        parts.add_backup(&settings)?;
        let running = parts.run(&settings.process)?;
        crate::CLI.print_info(&format!(
            "backup in {} and {} on {}: {}, {}\n",
            settings.cluster.context.dir.display(),
            settings.archive.storage.dir.display(),
            settings.aeron_dir().display(),
            settings.process.threading_mode.show(),
            running.backend()
        ));
        let reason = running.wait()?;
        crate::CLI.print_info(&format!("backup ended: {} {}\n", reason.by, reason.why));
        Ok(ExitCode::SUCCESS)
    }
}
