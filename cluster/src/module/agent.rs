//! The consensus module's agent, which takes a member through startup, operation and shutdown.

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    halt::{Cause, Halt, with_cause},
    heartbeat::Heartbeats,
    log_limiter::LogLimiter,
    scheduler::{Depth, Probe},
};

use super::{
    departure::{Departure, DepartureRunner},
    embedding::Embedding,
    error::{ModuleError, category::WARNING_PREFIX},
    files::ModuleFiles,
    member::RunningMember,
    startup::stages::{ModuleSetup, Starting},
    wake::SOON_NS,
};
use crate::{storage::mark::ClusterMark, timings::Timings};

/// The halt reason of a node that has installed its leader's snapshot and must be restarted on the
/// same directories. See [`needs_restart`](crate::node::needs_restart).
pub(crate) const NEEDS_RESTART: &str =
    "has installed its leader's snapshot; its node must be restarted to load that snapshot";

const REMOVED: &str = "stopped because it was removed from its cluster; its files are kept";
const SHUT_DOWN: &str = "stopped because an operator shut the cluster down";

/// The agent that makes its node a member of a cluster.
///
/// The module uses an Aeron client whose conductor is run elsewhere: earlier in the same thread's
/// duty cycle, or on another thread. The same applies to the node's driver, archive and services.
/// The module never blocks on any of them, and keeps polling its streams while it waits.
pub(crate) struct ConsensusModule {
    name: String,
    stage: Stage,
    /// The mark file, through which tools find and monitor the module.
    mark: ClusterMark,
    error_limiter: LogLimiter,
    /// Halts the node when an operator shuts the cluster down, or when the node needs a restart.
    halt: Halt,
    leaving: DepartureRunner,
    timings: Timings,
    embedding: Embedding,
}

enum Stage {
    Starting(Box<Starting>),
    Member(Box<RunningMember>),
    /// The consensus module's final state is being written to its files.
    Closing(Box<ModuleFiles>),
    Ended,
}

impl ConsensusModule {
    /// Creates a module that has not started yet. `departure` is shared with the thread that stops the
    /// process, so that a leader can transfer its leadership before any agent is closed.
    ///
    /// # Errors
    /// [`ModuleError::Setting`] if a setting is invalid, and [`ModuleError::Contradiction`] if
    /// settings conflict.
    pub(crate) fn new(
        mut setup: ModuleSetup,
        mark: ClusterMark,
        halt: Halt,
        departure: Departure,
        embedding: Embedding,
        timings: Timings,
    ) -> Result<Self, ModuleError> {
        setup.single_read.note = setup.repair.as_ref().and_then(|_| mark.note());
        Ok(Self {
            name: setup.context.name(),
            stage: Stage::Starting(Box::new(Starting::new(setup)?)),
            mark,
            error_limiter: LogLimiter::default(),
            halt,
            leaving: DepartureRunner::new(departure),
            timings,
            embedding,
        })
    }

    /// Updates the heartbeat in the mark file, and records pending errors.
    fn show(&mut self, cycle: &Cycle<'_>) {
        self.mark.beat(cycle.now);
        while let Some(fault) = self.stage.next_fault() {
            self.record(cycle, &fault);
        }
    }

    /// Writes the final state after the cluster has shut down, and then halts the node.
    fn terminate(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let turn = self.close_work(cycle)?;
        if turn == WorkStatus::Finished {
            self.halt.request(&self.name, SHUT_DOWN);
        }
        Ok(turn)
    }

    fn record(&mut self, cycle: &Cycle<'_>, fault: &str) {
        if let Some(again) = self.error_limiter.admit(fault, cycle.now.mono_ns) {
            // Strip Aeron's categories, because `tracing` prints the level itself.
            let fault = fault
                .trim_start_matches(WARNING_PREFIX)
                .trim_start_matches("ERROR ");
            tracing::warn!("{}: {fault}{again}", self.name);
        }
        self.mark.record(cycle.now, fault);
    }
}

impl Stage {
    /// Returns the oldest error that has not been reported yet.
    fn next_fault(&mut self) -> Option<String> {
        match self {
            Self::Starting(starting) => starting.next_fault(),
            Self::Member(member) => member.next_fault(),
            Self::Closing(_) | Self::Ended => None,
        }
    }
}

impl Agent for ConsensusModule {
    fn name(&self) -> &str {
        &self.name
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.mark.signal_ready(cycle.now);
        self.mark.keep_up(Heartbeats::of(cycle));
        Ok(())
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        match &mut self.stage {
            Stage::Member(member) => {
                member.has_work(probe)
                    || self.leaving.has_work(member)
                    || probe.depth != Depth::Brief
                        && member.all.local_stream_id != self.embedding.local_stream_id()
            }
            Stage::Starting(_) | Stage::Closing(_) | Stage::Ended => true,
        }
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if cycle.probe().depth == Depth::Brief
            && let Stage::Member(member) = &mut self.stage
            && !self.leaving.has_work(member)
            && let Some(work) = member.work_briefly(cycle)
        {
            self.embedding.publish_commit(&member.all);
            return Ok(WorkStatus::Worked(work));
        }
        let worked = match &mut self.stage {
            Stage::Starting(starting) => match starting.work(cycle) {
                Ok(Some(mut member)) => {
                    member.sample_stages(&self.timings);
                    self.stage = Stage::Member(member);
                    Ok(1)
                }
                Ok(None) => Ok(0),
                Err(error) => Err(error),
            },
            Stage::Member(member) => self.leaving.work(member, cycle),
            Stage::Closing(_) => return self.terminate(cycle),
            Stage::Ended => return Ok(WorkStatus::Finished),
        };
        if let Stage::Member(member) = &mut self.stage {
            member.all.local_stream_id = self.embedding.local_stream_id();
            self.embedding.publish(&member.all);
            // Halt first, so that the services' own termination does not become the halt reason.
            if member.needs_restart() {
                self.halt.request(&self.name, NEEDS_RESTART);
            } else if member.is_removed() {
                self.halt.request(&self.name, REMOVED);
            }
        }
        // In a shutdown, the thread of a service or of the Aeron client may stop before this one.
        let is_over = match worked {
            Err(ModuleError::ServiceGone { .. }) => self.leaving.is_requested(),
            Err(ModuleError::AeronClosed) if self.halt.is_requested() => {
                return self.close_work(cycle);
            }
            _ => false,
        };
        if is_over || matches!(&self.stage, Stage::Member(member) if member.has_ended()) {
            if let Stage::Member(member) = std::mem::replace(&mut self.stage, Stage::Ended) {
                self.stage = Stage::Closing(Box::new(member.close(true)));
            }
            return Ok(WorkStatus::Worked(1));
        }
        match &mut self.stage {
            Stage::Member(member) => member.schedule_wake(cycle, matches!(worked, Ok(1..))),
            _ => cycle.wake.at(cycle.now.mono_ns.saturating_add(SOON_NS)),
        }
        self.show(cycle);
        if let Err(error) = &worked {
            self.record(cycle, &error.log_entry());
        }
        worked.map(WorkStatus::Worked).map_err(|error| {
            if let Stage::Member(member) = std::mem::replace(&mut self.stage, Stage::Ended) {
                member.close(false);
            }
            let cause = match error {
                ModuleError::ServiceGone { .. }
                | ModuleError::ServiceFailed { .. }
                | ModuleError::ServiceStopped { .. } => Cause::Consequence,
                _ => Cause::Other,
            };
            with_cause(Fault::stop(error), cause)
        })
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut files = match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::Member(mut member) => {
                if member.is_leaving(cycle) {
                    member.schedule_wake(cycle, false);
                    self.stage = Stage::Member(member);
                    return Ok(WorkStatus::Worked(0));
                }
                Box::new(member.close(true))
            }
            Stage::Closing(files) => files,
            Stage::Starting(_) | Stage::Ended => return Ok(WorkStatus::Finished),
        };
        files.work(cycle).map_err(Fault::count)?;
        if files.is_idle() {
            return Ok(WorkStatus::Finished);
        }
        self.stage = Stage::Closing(files);
        Ok(WorkStatus::Worked(0))
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.embedding.publish_end();
        self.mark.signal_terminated();
    }
}
