//! The cluster backup agent, which copies a running cluster's snapshots and log and keeps the copy
//! up to date.

use taranis_archive::client::ArchiveContext;
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, CycleIo as _},
    io::Disk,
    log_limiter::LogLimiter,
};
use taranis_transport::client::Aeron;

use super::{
    context::BackupContext,
    continuity::Continuity,
    error::BackupError,
    former::FormerCopies,
    identity::BackupIdentity,
    running::Backup,
    start::{Contexts, Starting},
};
use crate::{
    archive_ops::{
        login::{ArchiveLogin, Credentials},
        store::Store,
    },
    module::ModuleContext,
    service::OutputSettings,
    storage::{
        identity_files::IdentityFiles, mark::ClusterMark, recording_log::RecordingLog,
        space::DiskSpace,
    },
};

/// The polling interval while the agent starts or closes.
const SOON_NS: i64 = 1_000_000;

/// An agent that copies the snapshots and the log of a running cluster, and keeps the copy up to
/// date.
///
/// Like a [`ConsensusModule`](crate::module::ConsensusModule), it uses an Aeron client whose
/// conductor runs elsewhere, and it takes that module's place in a process with a driver and an
/// archive. [`NodeBuilder::add_backup`](crate::node::NodeBuilder::add_backup) sets all of this up.
pub(crate) struct ClusterBackup {
    name: String,
    stage: Stage,
    /// The mark file, in which tools read the node's heartbeat and errors.
    mark: Option<ClusterMark>,
    error_limiter: LogLimiter,
}

enum Stage {
    Starting(Box<Starting>),
    Running(Box<Backup>),
    Ended,
}

impl ClusterBackup {
    /// Creates a backup agent that has not started yet.
    ///
    /// `module` supplies the cluster's id, streams and directory, and `log` is the recording log in
    /// that directory. The local archive is reached over IPC.
    ///
    /// # Errors
    /// Returns [`BackupError::NotSet`] if no consensus endpoint is configured.
    pub(crate) fn new(
        aeron: Aeron,
        (backup, module, archive): (BackupContext, ModuleContext, ArchiveContext),
        log: RecordingLog,
        mark: Option<ClusterMark>,
    ) -> Result<Self, BackupError> {
        if backup.endpoints().is_empty() {
            return Err(BackupError::NotSet {
                key: "consensus_endpoints",
                allowed: "endpoints host:port, joined by commas",
            });
        }
        let contexts = Contexts {
            backup,
            module,
            archive: ArchiveLogin::new(archive),
            output: OutputSettings::default(),
            space: DiskSpace::default(),
            credentials: None,
        };
        Ok(Self {
            name: contexts.name(),
            stage: Stage::Starting(Box::new(Starting::new(aeron, contexts, log))),
            mark,
            error_limiter: LogLimiter::default(),
        })
    }

    /// Sets the credentials with which this node authenticates to members and answers their
    /// challenges. They take precedence over the `credentials` setting.
    #[must_use]
    pub(crate) fn with_credentials(mut self, credentials: Option<Credentials>) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.contexts.credentials = credentials;
        }
        self
    }

    /// Sets the credentials for the local archive and the members' archives.
    #[must_use]
    pub(crate) fn with_archive_credentials(mut self, credentials: Option<Credentials>) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.contexts.archive.set_credentials(credentials);
        }
        self
    }

    /// Sets how long the copies of the output streams are kept.
    pub(crate) fn with_output(mut self, settings: OutputSettings) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.contexts.output = settings;
        }
        self
    }

    /// Sets the directories whose disks the node reports to the members when they are full.
    pub(crate) fn with_disk_space(mut self, space: DiskSpace) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.contexts.space = space;
        }
        self
    }

    /// Stores the identity of the copied cluster in these files, so that the node still rejects
    /// other clusters after a restart.
    pub(crate) fn with_identity(mut self, files: IdentityFiles) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.identity = BackupIdentity::stored_in(files);
        }
        self
    }

    /// Sets the list of recordings to delete, such as unfinished copies. The list is stored in a
    /// file, so those recordings are deleted even after a restart.
    pub(crate) fn with_store(mut self, store: Store) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.store = store;
        }
        self
    }

    /// Stores the members that the node learns of in this file, so that it still finds them after a
    /// restart.
    pub(crate) fn with_known_members(mut self, known: super::KnownMembers) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.known = known;
        }
        self
    }

    /// Reads what earlier processes have stored about former copies and about another history.
    pub(crate) fn with_past(mut self, disk: &dyn Disk) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            let directory = &starting.contexts.module.dir;
            starting.former = FormerCopies::open(disk, directory);
            starting.continuity = Continuity::open(disk, directory);
        }
        self
    }

    fn record(&mut self, cycle: &Cycle<'_>, fault: &BackupError) {
        let fault = fault.to_string();
        if let Some(again) = self.error_limiter.admit(&fault, cycle.now.mono_ns) {
            tracing::warn!("{}: {fault}{again}", self.name);
        }
        if let Some(mark) = &mut self.mark {
            mark.record(cycle.now, &fault);
        }
    }
}

impl Agent for ClusterBackup {
    fn name(&self) -> &str {
        &self.name
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        if let Some(mark) = &self.mark {
            mark.signal_ready(cycle.now);
            mark.keep_up(cycle.heartbeats());
        }
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if let Some(mark) = &mut self.mark {
            mark.beat(cycle.now);
        }
        let worked = match &mut self.stage {
            Stage::Starting(starting) => {
                cycle.wake.at(cycle.now.mono_ns.saturating_add(SOON_NS));
                starting.work(cycle).map(|running| {
                    let is_running = running.is_some();
                    if let Some(running) = running {
                        self.stage = Stage::Running(running);
                    }
                    usize::from(is_running)
                })
            }
            Stage::Running(backup) => backup.work(cycle),
            Stage::Ended => return Ok(WorkStatus::Finished),
        };
        while let Stage::Running(backup) = &mut self.stage
            && let Some(fault) = backup.next_fault()
        {
            self.record(cycle, &fault);
        }
        worked.map(WorkStatus::Worked).map_err(|error| {
            self.record(cycle, &error);
            self.stage = Stage::Ended;
            Fault::stop(error)
        })
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let is_written = match &mut self.stage {
            Stage::Running(backup) => backup.close(cycle).map_err(Fault::count)?,
            Stage::Starting(_) | Stage::Ended => true,
        };
        if is_written {
            self.stage = Stage::Ended;
            return Ok(WorkStatus::Finished);
        }
        cycle.wake.at(cycle.now.mono_ns.saturating_add(SOON_NS));
        Ok(WorkStatus::Worked(0))
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        if let Some(mark) = &self.mark {
            mark.signal_terminated();
        }
    }
}
