//! The `taranis backup` command, which copies the snapshots and the log of a running cluster.

use std::{process::ExitCode, thread, time::Duration};

use crate::{
    NOTICE,
    admin::{local, output::Progress},
    node::{NodeError, NodeSettings, ProcessRole, Running, Supervisor, off_pinned_cores},
    program::{log, settings::SettingsFlags},
};
use clap::Args;

/// The interval between looks at the backup's counters.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
        let reason = Supervisor::new()?.run(|mut builder| {
            builder.add_driver(&settings)?;
            builder.add_archive(&settings)?;
            builder.add_backup(&settings)?;
            let running = builder.run(&settings.process)?;
            log::announce(&format!(
                "backup in {} and {} on {}: {}, {}",
                settings.cluster.context.dir.display(),
                settings.archive.storage.dir.display(),
                settings.aeron_dir().display(),
                crate::node::settings::cores::describe_threads(&settings),
                running.backend()
            ));
            off_pinned_cores(&running, || show_progress(&running, &settings));
            running.wait()
        })?;
        log::announce_end("backup", &reason);
        Ok(ExitCode::SUCCESS)
    }
}

/// Shows what the backup is copying whenever it does not follow the log, until the process stops.
fn show_progress(running: &Running, settings: &NodeSettings) {
    let (aeron_dir, cluster_id) = (settings.aeron_dir(), settings.cluster.context.cluster_id);
    let (mut backup, mut progress, mut has_caught_up) = (None, None, false);
    while running.reason().is_none() {
        backup = backup.or_else(|| local::Backup::find(&aeron_dir, Some(cluster_id)).ok());
        match backup.as_ref().map(local::Backup::progress) {
            Some(Some(text)) => progress
                .get_or_insert_with(Progress::start_in_log)
                .update(|| text),
            Some(None) => {
                progress = None;
                if !std::mem::replace(&mut has_caught_up, true) {
                    tracing::info!(target: NOTICE, "the backup follows the cluster's log");
                }
            }
            None => {}
        }
        thread::park_timeout(POLL_INTERVAL);
    }
}
