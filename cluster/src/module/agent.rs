//! The consensus module's agent, which takes a member through startup, operation and shutdown.

use std::path::PathBuf;

use taranis_archive::{client::ArchiveContext, conductor::inspector::RepairLink};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, CycleIo as _},
    halt::{Cause, Halt, with_cause},
    log_limiter::LogLimiter,
    scheduler::{Depth, Probe},
};
use taranis_transport::{client::Aeron, security::AccessControl};

use super::{
    context::ModuleContext,
    embedding::Embedding,
    error::{ModuleError, category::WARNING_PREFIX},
    files::ModuleFiles,
    leadership::departure::{Departure, DepartureRunner},
    member::RunningMember,
    repair::RepairStart,
    startup::{single_read::SingleRead, stages::Starting},
    wake::SOON_NS,
};
use crate::{
    archive_ops::login::Credentials, consensus::versions::Validator, storage::mark::ClusterMark,
};

/// The halt reason of a node that has installed its leader's snapshot and must be restarted on the
/// same directories. See [`needs_restart`](crate::node::needs_restart).
pub(crate) const NEEDS_RESTART: &str =
    "has installed its leader's snapshot; its node must be restarted to load that snapshot";

const REMOVED: &str = "stopped because it was removed from its cluster; its files are kept";

/// The agent that makes its node a member of a cluster.
///
/// The module uses an Aeron client whose conductor is run elsewhere: earlier in the same thread's
/// duty cycle, or on another thread. The same applies to the node's driver, archive and services.
/// The module never blocks on any of them, and keeps polling its streams while it waits.
pub(crate) struct ConsensusModule {
    name: String,
    stage: Stage,
    /// The mark file, through which tools find and monitor the module.
    mark: Option<ClusterMark>,
    error_limiter: LogLimiter,
    on_termination: Option<Halt>,
    leaving: DepartureRunner,
    samples_stages: bool,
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
    /// Creates a module that has not started yet.
    ///
    /// The module reaches its archive over IPC. An empty control channel means Aeron's default, and
    /// the response stream is always the one for this cluster's consensus module (08 §3.1).
    ///
    /// Create the mark file first, with `ClusterMark::create`. Without one, tools cannot see the
    /// module's heartbeat or error log.
    ///
    /// # Errors
    /// [`ModuleError::Setting`] if a setting is invalid, and [`ModuleError::Contradiction`] if
    /// settings conflict.
    pub(crate) fn new(
        aeron: Aeron,
        (context, archive): (ModuleContext, ArchiveContext),
        files: ModuleFiles,
        mark: Option<ClusterMark>,
    ) -> Result<Self, ModuleError> {
        let members = context.check()?;
        Ok(Self {
            name: context.name(),
            stage: Stage::Starting(Box::new(Starting::new(
                aeron,
                (context, archive),
                members,
                files,
            ))),
            mark,
            error_limiter: LogLimiter::default(),
            on_termination: None,
            leaving: DepartureRunner::default(),
            samples_stages: false,
            embedding: Embedding::default(),
        })
    }

    /// Makes the module halt its node when an operator shuts the cluster down, or when the node
    /// needs a restart. Use this if the process exists to run the module.
    #[must_use]
    pub(crate) fn with_halt(mut self, halt: Halt) -> Self {
        self.on_termination = Some(halt);
        self
    }

    /// Sets the state shared with the thread that stops the process, so that a leader can transfer
    /// its leadership before any agent is closed.
    pub(crate) fn departing(mut self, departure: Departure) -> Self {
        self.leaving = DepartureRunner::new(departure);
        self
    }

    pub(crate) fn with_embedding(self, embedding: Embedding) -> Self {
        Self { embedding, ..self }
    }

    /// Sets whether the module keeps histograms of where a message's time goes.
    pub(crate) const fn with_stage_histograms(mut self, is_on: bool) -> Self {
        self.samples_stages = is_on;
        self
    }

    /// Sets the rule by which the application version of a log, a snapshot or a leader is accepted.
    pub(crate) fn with_validator(mut self, validator: Validator) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.validator = validator;
        }
        self
    }

    /// Sets the link to an archive in this process whose damage the module repairs. Only its checksums
    /// allow a single read of the snapshot, because they keep damaged bytes from the services.
    pub(crate) fn with_repair(mut self, link: Option<RepairLink>, single_read: SingleRead) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.single_read = single_read;
            starting.single_read.note = link
                .as_ref()
                .and(self.mark.as_ref())
                .and_then(ClusterMark::note);
            starting.repair = RepairStart::new(link);
        }
        self
    }

    /// Sets the directory of the local archive, so that error messages can name it.
    #[must_use]
    pub(crate) fn with_archive_in(mut self, directory: PathBuf) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.archive_dir = directory;
        }
        self
    }

    /// Sets how clients are authenticated and authorised.
    #[must_use]
    pub(crate) fn with_access_control(mut self, access_control: AccessControl) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.access_control = access_control;
        }
        self
    }

    /// Sets the credentials that the module presents to its own archive and to those of other
    /// members. With `None`, it uses the credentials in the archive context.
    #[must_use]
    pub(crate) fn with_archive_credentials(mut self, credentials: Option<Credentials>) -> Self {
        if let Stage::Starting(starting) = &mut self.stage {
            starting.archive.set_credentials(credentials);
        }
        self
    }

    /// Updates the heartbeat in the mark file, and records pending errors.
    fn show(&mut self, cycle: &Cycle<'_>) {
        if let Some(mark) = &mut self.mark {
            mark.beat(cycle.now);
        }
        while let Some(fault) = self.stage.next_fault() {
            self.record(cycle, &fault);
        }
    }

    /// Writes the final state after the cluster has shut down, and then halts the node.
    fn terminate(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let turn = self.close_work(cycle)?;
        if turn == WorkStatus::Finished
            && let Some(halt) = &self.on_termination
        {
            halt.request(
                &self.name,
                "stopped because an operator shut the cluster down",
            );
        }
        Ok(turn)
    }

    fn record(&mut self, cycle: &Cycle<'_>, fault: &str) {
        if let Some(again) = self.error_limiter.admit(fault, cycle.now.mono_ns) {
            // Strip the warning prefix, because `tracing` prints the level itself.
            let fault = fault.trim_start_matches(WARNING_PREFIX);
            tracing::warn!("{}: {fault}{again}", self.name);
        }
        if let Some(mark) = &mut self.mark {
            mark.record(cycle.now, fault);
        }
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
        if let Some(mark) = &self.mark {
            mark.signal_ready(cycle.now);
            mark.keep_up(cycle.heartbeats());
        }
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
                    if self.samples_stages {
                        member.sample_stages();
                    }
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
        }
        if let (Stage::Member(member), Some(halt)) = (&self.stage, &self.on_termination) {
            // Halt first, so that the services' own termination does not become the halt reason.
            if member.needs_restart() {
                halt.request(&self.name, NEEDS_RESTART);
            } else if member.is_removed() {
                halt.request(&self.name, REMOVED);
            }
        }
        // In a shutdown, the thread of a service or of the Aeron client may stop before this one.
        let is_over = match worked {
            Err(ModuleError::ServiceGone { .. }) => self.leaving.is_requested(),
            Err(ModuleError::AeronClosed)
                if self.on_termination.as_ref().is_some_and(Halt::is_requested) =>
            {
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
        if let Some(mark) = &self.mark {
            mark.signal_terminated();
        }
    }
}
