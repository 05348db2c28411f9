//! The cluster backup agent, which copies a running cluster's snapshots and log and keeps the copy
//! up to date.

use std::mem;

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    heartbeat::Heartbeats,
    io::Disk,
    log_limiter::LogLimiter,
    mem::error_log::WARNING_PREFIX,
};
use taranis_transport::client::Aeron;

use super::{
    error::BackupError,
    running::Backup,
    start::{Connected, Contexts, Starting},
};
use crate::{
    NOTICE,
    consensus::ROUTINE_WAIT_NS,
    storage::{mark::ClusterMark, record::RecordWriter, recording_log::RecordingLog},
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
    mark: ClusterMark,
    error_limiter: LogLimiter,
    /// The time since which the backup has had no source, and that of the next warning about it.
    outage_ns: Option<(i64, i64)>,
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
            outage_ns: None,
        })
    }

    /// Ends the startup, and returns the work count.
    fn begin_running(&mut self, connected: Connected, cycle: &mut Cycle<'_>) -> usize {
        if let Stage::Starting(starting) = mem::replace(&mut self.stage, Stage::Ended) {
            self.stage = Stage::Running(Box::new(Backup::new(*starting, connected, cycle)));
        }
        1
    }

    /// Warns if the backup has had no source for longer than a restart of the members takes.
    fn watch_outage(&mut self, now_ns: i64) {
        if !matches!(&self.stage, Stage::Running(backup) if !backup.has_source()) {
            self.outage_ns = None;
            return;
        }
        let next_ns = now_ns + ROUTINE_WAIT_NS;
        let (since_ns, due_ns) = self.outage_ns.get_or_insert((now_ns, next_ns));
        if now_ns >= *due_ns {
            *due_ns = next_ns;
            tracing::warn!(
                "{}: has copied from no member for {} s; check the cluster's status",
                self.name,
                (now_ns - *since_ns) / 1_000_000_000
            );
        }
    }

    fn record(&mut self, cycle: &Cycle<'_>, fault: &BackupError) {
        let text = fault.to_string();
        match self.error_limiter.admit(&text, cycle.now.mono_ns) {
            Some(again) if fault.is_routine() => {
                tracing::info!(target: NOTICE, "{}: {text}{again}", self.name);
            }
            Some(again) => tracing::warn!("{}: {text}{again}", self.name),
            None => {}
        }
        let category = if fault.is_routine() {
            WARNING_PREFIX
        } else {
            ""
        };
        self.mark.record(cycle.now, &format!("{category}{text}"));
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
        self.watch_outage(cycle.now.mono_ns);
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
