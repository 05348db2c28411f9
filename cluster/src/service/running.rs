//! The duty cycle of a container whose service has started (09 §14.2). It handles commands from the
//! consensus module, reads the log, sends acknowledgements and terminates the service.

use std::panic::{AssertUnwindSafe, catch_unwind};

use taranis_runtime::cycle::Cycle;
use taranis_runtime::invoker::SlowKind;
use taranis_transport::log::{Action, ImageAssembler};

use super::{
    clustered_service::{ClusteredService, Role},
    dispatch::Dispatch,
    error::ContainerError,
    log::{JoinedLog, Joining, burst::Burst, commit::CommitPosition},
    module::{ControlAdapter, ControlCommand, Join, Termination, joined_log},
    output::Publisher,
    panics::{name_entry, note_entry},
    queries::{Queries, Turn},
    safeguards::Safeguards,
    snapshot::{Snapshots, StoredState},
    state::{CallbackFailure, ServiceState},
};
use crate::service::stopwatch::timed;
use crate::{archive_ops::login::ArchiveLogin, consensus::quorum::Committed};

/// The number of attempts to send the ack of a termination.
const LAST_ACK_ATTEMPTS: usize = 5;

/// A container whose service has started.
pub(crate) struct Running {
    pub(super) state: ServiceState,
    pub(super) safeguards: Safeguards,
    control: ControlAdapter,
    commit: CommitPosition,
    log: Log,
    /// One assembler serves all logs, because each log begins where the previous one ended.
    assembler: ImageAssembler,
    burst: Burst,
    queries: Queries,
    publisher: Publisher,
    /// The latest join request, which waits until the current log has been read.
    next_join: Option<Join>,
    termination: Option<Termination>,
    requested_ack: Option<i64>,
    /// The last position that was acknowledged on request. The cluster terminates there if no event
    /// follows it (09 §10.3).
    acked_end: Option<i64>,
    snapshots: Snapshots,
    archive: ArchiveLogin,
}

enum Log {
    None,
    Joining(Box<Joining>),
    Joined(Box<JoinedLog>),
}

/// The reason why a container ends.
#[derive(Debug)]
pub(crate) enum End {
    /// A callback was told that the node is stopping.
    Stopped,
    /// The service terminated normally.
    Terminated,
    /// The node must stop.
    Failed(ContainerError),
}

impl From<CallbackFailure> for End {
    fn from(broken: CallbackFailure) -> Self {
        match broken {
            CallbackFailure::Stopped => Self::Stopped,
            CallbackFailure::Failed(error) => Self::Failed(error),
        }
    }
}

impl From<ContainerError> for End {
    fn from(error: ContainerError) -> Self {
        Self::Failed(error)
    }
}

impl Running {
    pub(super) fn new(
        state: ServiceState,
        safeguards: Safeguards,
        control: ControlAdapter,
        commit: CommitPosition,
        archive: ArchiveLogin,
    ) -> Self {
        Self {
            queries: Queries::of_service(state.context().service_id, state.aeron()),
            burst: Burst::new(state.context().log_fragment_limit, state.aeron()),
            state,
            safeguards,
            control,
            commit,
            log: Log::None,
            assembler: ImageAssembler::default(),

            next_join: None,
            termination: None,
            requested_ack: None,
            acked_end: None,
            snapshots: Snapshots::new(archive.clone()),
            publisher: Publisher::new(archive.clone()),
            archive,
        }
    }

    /// Starts the service, and has it load its part of the snapshot, if there is one.
    pub(super) fn start(
        &mut self,
        service: &mut dyn ClusteredService,
        snapshot: Option<&mut StoredState>,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), CallbackFailure> {
        self.state
            .start(service, &mut self.safeguards, snapshot, cycle)
    }

    /// Returns whether the container can sleep until it is woken, instead of polling.
    pub(super) fn may_sleep(&mut self) -> bool {
        self.only_reads()
            && !self.state.sessions().has_backlog()
            && !self.publisher.needs_polling(self.state.output())
    }

    /// Returns whether the container reads the live log, and neither takes a snapshot nor holds queries.
    fn only_reads(&self) -> bool {
        let is_reading = matches!(&self.log, Log::Joined(log) if !log.is_part());
        is_reading
            && !self.snapshots.is_taking()
            && self.queries.is_empty()
            && !self.safeguards.hold_log()
    }

    /// Returns whether a duty cycle might find work. This is exact only while the container reads
    /// the live log and does nothing else.
    pub(super) fn has_work(&mut self, now_ns: i64) -> bool {
        let (Log::Joined(log), Some(committed)) = (&self.log, self.commit.read()) else {
            return true;
        };
        let has_work = log.has_work(committed)
            || self.control.has_work()
            || !self.only_reads()
            || self.next_join.is_some()
            || self.termination.is_some()
            || self.requested_ack.is_some()
            || self.snapshots.hold_log()
            || self.state.has_work()
            || self.publisher.has_work(self.state.output(), now_ns)
            || self.safeguards.have_work(&mut self.state, now_ns);
        if !has_work {
            // The idle time that follows must not count as the duration of the last callbacks.
            self.burst.adapt(now_ns);
        }
        has_work
    }

    /// Runs one duty cycle and returns the work count.
    pub(super) fn work(
        &mut self,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<usize, End> {
        if self.state.aeron().is_closed() {
            // If the service has acknowledged the log's end, this is an orderly shutdown, so
            // terminate normally. The node does not wait for a service in another process to read
            // the termination command.
            return Err(
                if self.acked_end == Some(self.state.standing().log_position) {
                    self.terminate(service, cycle)
                } else {
                    ContainerError::AeronClosed.into()
                },
            );
        }
        self.state.beat(cycle.now);
        self.state.stopwatch().now_ns = cycle.now.mono_ns;
        self.safeguards.on_cycle(cycle.now.mono_ns);
        let Some(committed) = self.commit.read() else {
            self.state.report(ContainerError::CommitCounterGone);
            return Err(self.terminate(service, cycle));
        };
        if !self.state.module().flush()? {
            return Ok(0);
        }
        let mut work = self.poll_commands();
        let is_overtaken = self.next_join.is_some();
        let taken = self.snapshots.work(
            &mut self.state,
            &self.safeguards,
            service,
            cycle,
            is_overtaken,
        )?;
        work = work.saturating_add(taken);
        let now_ns = cycle.now.mono_ns;
        work = work.saturating_add(self.safeguards.poll_whole(&mut self.state, service, now_ns));
        if !self.snapshots.hold_log() && !self.safeguards.hold_log() {
            work = work.saturating_add(self.work_on_log(committed, service, cycle)?);
        }
        let now_ns = cycle.now.mono_ns;
        work = work.saturating_add(self.safeguards.poll_idle(&mut self.state, service, now_ns));
        if !self.queries.is_empty() {
            work = work.saturating_add(self.answer_queries(service, cycle));
        }
        work = work.saturating_add(self.state.flush_sessions(cycle.now.mono_ns));
        let types = self.safeguards.records();
        work = work.saturating_add(self.publisher.work(&mut self.state, types, cycle.now));
        self.ack_on_request();
        if let Some(termination) = self.termination
            && self.state.standing().log_position >= termination.log_position
        {
            return Err(self.terminate_at(termination, service, cycle));
        }
        self.state.module().flush()?;
        Ok(work)
    }

    /// Takes the duration of the last snapshot, for the counters.
    pub(super) const fn take_snapshot_duration_ns(&mut self) -> Option<i64> {
        self.snapshots.take_duration_ns()
    }

    /// Invokes `on_terminate`, the service's last callback.
    pub(super) fn terminate(
        &mut self,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> End {
        self.safeguards.finish(&mut self.state, service);
        // Best effort: the consensus module may be gone already.
        let _ = self.state.module().flush();
        let ended = self
            .state
            .call_without_sending(cycle, "on_terminate", |cluster| {
                service.on_terminate(cluster)
            });
        if let Err(CallbackFailure::Failed(error)) = ended {
            self.state.report(error);
        }
        End::Terminated
    }

    fn terminate_at(
        &mut self,
        termination: Termination,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> End {
        // A shutdown ends with a snapshot, after which nothing is replayed.
        let standing = *self.state.standing();
        if standing.snapshot_position == standing.log_position {
            self.safeguards.skip_whole(standing.log_position);
        }
        let end = self.terminate(service, cycle);
        if termination.ack_required {
            self.state.ack(-1);
            for _ in 0..LAST_ACK_ATTEMPTS {
                // Best effort: the consensus module may be gone already.
                if !matches!(self.state.module().flush(), Ok(false)) {
                    break;
                }
            }
        }
        let log_position = self.state.standing().log_position;
        if log_position > termination.log_position {
            return End::Failed(ContainerError::UnexpectedTermination {
                log_position,
                termination_position: termination.log_position,
            });
        }
        end
    }

    /// Handles all pending commands. None may be left when the log is next read: the commit
    /// position may have advanced past a join request, and beyond that point the old log does not
    /// hold the committed data.
    fn poll_commands(&mut self) -> usize {
        let mut taken = 0_usize;
        loop {
            match self.control.poll(&mut self.queries) {
                Ok((0, _)) => return taken,
                Ok((_, Some(command))) => self.on_command(command),
                Ok((_, None)) => {}
                Err(error) => self.state.report(error),
            }
            taken = taken.saturating_add(1);
        }
    }

    fn on_command(&mut self, command: ControlCommand) {
        match command {
            ControlCommand::Join(join) => {
                if let Log::Joined(log) = &mut self.log {
                    log.end_for(&join);
                }
                self.next_join = Some(join);
            }
            ControlCommand::Terminate(termination) => self.termination = Some(termination),
            ControlCommand::Ack { log_position } => self.requested_ack = Some(log_position),
            ControlCommand::OutputSource(source) => self.publisher.on_source(source),
            ControlCommand::NewestSnapshot(it) => self.snapshots.leave_out_before(it.log_position),
            ControlCommand::KeepSnapshot(it) => self.snapshots.keep(it.log_position),
            ControlCommand::EndReads => {
                self.queries.clear();
                self.publisher.end_feeds();
            }
            ControlCommand::Checkpoint(query) => {
                self.safeguards.on_query(&self.state, &query);
            }
        }
    }

    /// Returns the position up to which the service has applied the log.
    #[inline]
    pub(super) fn applied_position(&self) -> i64 {
        match &self.log {
            Log::Joined(log) => log.position(),
            Log::None | Log::Joining(_) => self.state.standing().log_position,
        }
    }

    fn answer_queries(&mut self, service: &dyn ClusteredService, cycle: &Cycle<'_>) -> usize {
        let position = self.applied_position();
        let now_ns = cycle.now.mono_ns;
        timed(SlowKind::Queries, &mut self.state, |state| {
            let turn = Turn::new(state, &self.safeguards, service, position, now_ns);
            self.queries.answer(turn, &mut self.publisher)
        })
    }

    fn ack_on_request(&mut self) {
        if self
            .requested_ack
            .take_if(|at| self.state.standing().log_position >= *at)
            .is_some()
        {
            self.state.ack(-1);
            self.acked_end = Some(self.state.standing().log_position);
        }
    }

    fn work_on_log(
        &mut self,
        committed: Committed,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<usize, End> {
        match &mut self.log {
            Log::None => {
                let Some(join) = self.next_join.take() else {
                    return Ok(0);
                };
                if join.role != Role::Leader {
                    self.state.disconnect_sessions();
                }
                self.log = Log::Joining(Box::new(Joining::new(join)));
                Ok(1)
            }
            // The awaited log may never arrive. The consensus module has moved on to another log,
            // and ignores acks for this one.
            Log::Joining(joining) if self.next_join.is_some() => {
                let was_joined = joining.is_joined;
                self.log = Log::None;
                if was_joined {
                    self.leave_log(service, cycle)?;
                }
                Ok(1)
            }
            Log::Joining(joining) => match joining.poll(&self.state, &self.archive, cycle.now) {
                Ok(Some(log)) => self.on_log(log, service, cycle).map(|()| 1),
                Ok(None) => Ok(0),
                Err(error) => {
                    self.state.report(error);
                    Ok(0)
                }
            },
            Log::Joined(_) if self.publisher.holds_log(self.state.output()) => Ok(0),
            Log::Joined(_) => self.read_log(committed, service, cycle),
        }
    }

    /// Starts to read a live log, or a replay of its missed range, after checking that it is
    /// contiguous with the service's position.
    fn on_log(
        &mut self,
        log: JoinedLog,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), End> {
        let Log::Joining(mut joining) = std::mem::replace(&mut self.log, Log::None) else {
            return Ok(());
        };
        let (image, module) = (log.join_position(), joining.join.log_position);
        let here = self.state.standing().log_position;
        let has_come = joining.is_joined || module == here;
        let may_read = has_come || joining.has_more() && module > here;
        if image != here || !may_read {
            return Err(End::Failed(ContainerError::NotContiguous {
                image,
                module,
                service: here,
            }));
        }
        let is_new = has_come && !std::mem::replace(&mut joining.is_joined, has_come);
        let join = is_new.then(|| joining.join.clone());
        self.log = Log::Joined(Box::new(if joining.has_more() {
            log.followed_by(joining)
        } else {
            log
        }));
        join.map_or(Ok(()), |join| self.on_joined(&join, service, cycle))
    }

    /// Acknowledges that the service has reached the join position, and applies the new role.
    fn on_joined(
        &mut self,
        join: &Join,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), End> {
        let state = &mut self.state;
        state.on_joined(join);
        // A checkpoint precedes the ack, so that a leader has checked its replay before it begins its term.
        self.safeguards.checkpoint(state, service);
        state.ack(joined_log(&join.channel));
        // Send the ack now: the consensus module may be waiting for it, and `on_role_change` may
        // take long.
        state.module().flush()?;
        if join.role == Role::Leader {
            state.connect_sessions(join.is_startup);
        }
        self.change_role(join.role, service, cycle)
    }

    fn read_log(
        &mut self,
        committed: Committed,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<usize, End> {
        let Log::Joined(log) = &mut self.log else {
            return Ok(0);
        };
        let mut broken = None;
        let began_ns = cycle.now.mono_ns;
        self.state.stopwatch().now_ns = began_ns;
        let share = self.burst.begin(began_ns);
        let mut dispatch = Dispatch {
            state: &mut self.state,
            safeguards: &mut self.safeguards,
            service,
            peers: cycle,
            snapshots: &mut self.snapshots,
            events: 0,
            is_slow: self.burst.has_slow_callbacks(),
        };
        let polled = catch_unwind(AssertUnwindSafe(|| {
            log.poll(
                committed,
                share,
                &mut self.assembler,
                |event| match dispatch.on_event(event.payload, event.header.position) {
                    Ok(_) if dispatch.events >= share => Action::Break,
                    Ok(action) => action,
                    Err(cause) => {
                        broken = Some(cause);
                        Action::Abort
                    }
                },
            )
        }));
        dispatch.end_pack();
        let events = dispatch.events;
        let polled =
            polled.unwrap_or_else(|panic| name_entry(&mut self.state, cycle.now, &*panic))?;
        if let Some(cause) = broken {
            if matches!(
                cause,
                CallbackFailure::Failed(ContainerError::Callback { .. })
            ) {
                tracing::error!(
                    "the node stops because of an error while {}",
                    note_entry(&mut self.state)
                );
            }
            return Err(cause.into());
        }
        self.burst.end(began_ns, polled.max(events));
        if polled > 0 {
            self.safeguards.on_progress(cycle.now.mono_ns);
        }
        if polled == 0 && log.is_done() {
            self.state.skip_to(log.position());
            let next = log.take_next().filter(|_| self.next_join.is_none());
            if let Some(joining) = next {
                self.log = Log::Joining(joining);
                return Ok(1);
            }
            self.log = Log::None;
            self.leave_log(service, cycle)?;
            return Ok(1);
        }
        Ok(polled)
    }

    /// Closes the egress publications and reverts to follower, because the joined log has ended.
    fn leave_log(
        &mut self,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), End> {
        self.state.disconnect_sessions();
        self.change_role(Role::Follower, service, cycle)
    }

    fn change_role(
        &mut self,
        role: Role,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), End> {
        if !self.state.set_role(role) {
            return Ok(());
        }
        self.state.digest().on_role_change();
        let changed = self
            .state
            .call_without_sending(cycle, "on_role_change", |cluster| {
                service.on_role_change(cluster, role)
            });
        match changed {
            // Record the error and continue. The replicated state does not depend on the role, so
            // nothing has diverged. If the node stopped, each member would stop in turn as it takes
            // that role.
            Err(CallbackFailure::Failed(error)) => self.state.report(error),
            Err(CallbackFailure::Stopped) => return Err(End::Stopped),
            Ok(()) => {}
        }
        Ok(())
    }
}
