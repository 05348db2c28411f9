//! The cluster backup agent, which copies a running cluster's snapshots and log and keeps the copy
//! up to date.

use std::mem;

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    heartbeat::Heartbeats,
    io::Disk,
    log_limiter::LogLimiter,
};
use taranis_transport::client::Aeron;

use super::{
    error::BackupError,
    running::Backup,
    start::{Connected, Contexts, Starting},
};
use crate::storage::{mark::ClusterMark, record::RecordWriter, recording_log::RecordingLog};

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
    mark: ClusterMark,
    error_limiter: LogLimiter,
}

enum Stage {
    Starting(Box<Starting>),
    Running(Box<Backup>),
    Ended,
}

impl ClusterBackup {
    /// Creates a backup agent that has not started yet, and reads its other files. This function
    /// blocks.
    ///
    /// `log` is the recording log in the cluster directory. The local archive is reached over IPC.
    ///
    /// # Errors
    /// Returns [`BackupError::NotSet`] if no consensus endpoint is configured.
    pub(crate) fn new(
        aeron: Aeron,
        contexts: Contexts,
        disk: &dyn Disk,
        log: RecordingLog,
        record: RecordWriter,
        mark: ClusterMark,
    ) -> Result<Self, BackupError> {
        let name = contexts.name();
        let starting = Starting::open(aeron, contexts, disk, log, record)?;
        Ok(Self {
            name,
            stage: Stage::Starting(Box::new(starting)),
            mark,
            error_limiter: LogLimiter::default(),
        })
    }

    /// Ends the startup, and returns the work count.
    fn begin_running(&mut self, connected: Connected, cycle: &mut Cycle<'_>) -> usize {
        if let Stage::Starting(starting) = mem::replace(&mut self.stage, Stage::Ended) {
            self.stage = Stage::Running(Box::new(Backup::new(*starting, connected, cycle)));
        }
        1
    }

    fn record(&mut self, cycle: &Cycle<'_>, fault: &BackupError) {
        let fault = fault.to_string();
        if let Some(again) = self.error_limiter.admit(&fault, cycle.now.mono_ns) {
            tracing::warn!("{}: {fault}{again}", self.name);
        }
        self.mark.record(cycle.now, &fault);
    }
}

impl Agent for ClusterBackup {
    fn name(&self) -> &str {
        &self.name
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.mark.signal_ready(cycle.now);
        self.mark.keep_up(Heartbeats::of(cycle));
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.mark.beat(cycle.now);
        let worked = match &mut self.stage {
            Stage::Starting(starting) => {
                cycle.wake.at(cycle.now.mono_ns.saturating_add(SOON_NS));
                let polled = starting.poll(cycle.now);
                polled.map(|connected| connected.map_or(0, |it| self.begin_running(it, cycle)))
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
        self.mark.signal_terminated();
    }
}
