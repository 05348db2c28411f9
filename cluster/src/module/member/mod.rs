//! A running cluster member and its duty cycle (09 §3). It polls the streams that several
//! components share, steps the election, and dispatches to its components.

mod perform;
mod positions;
mod stages;
mod statistics;
mod votes;

use std::collections::VecDeque;

use taranis_runtime::{
    clock::Now,
    cycle::Cycle,
    readiness::{Schedule, await_earlier_agents, wake_others},
    running_clock::RunningClock,
    scheduler::{Depth, Probe},
    sim::checks_all_invariants,
};

use self::{positions::LogPositions, statistics::Statistics, votes::UnsentVotes};
use super::{
    component::{Due, Resources},
    components::{Components, Pass},
    control::Activity,
    error::ModuleError,
    events::Event,
    files::ModuleFiles,
    log,
    peers::{inbox::Inbox, messages::FromMember},
    sessions::access::{MemberAccess, StartupAccess},
    wake::{Pacing, Urgency},
};
use crate::consensus::{
    protocol::{Effect, ExecutorInput, Outcome, Packet},
    roster::Membership,
};

/// A running cluster member, which exists once recovery has finished.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct RunningMember {
    pub(crate) all: Resources,
    pub(super) components: Components,
    pub(super) pacing: Pacing,
    pub(super) votes: UnsentVotes,
    pub(super) fatal: Option<ModuleError>,
    /// It observes the whole duty cycle, and so is not one of the components.
    statistics: Statistics,
    /// The source of the monotonic part of `all.now`.
    clock: RunningClock,
    /// A reusable buffer for the effects of the current election step while they are performed.
    effects: Vec<Effect>,
    inbox: Inbox,
    faults: VecDeque<String>,
    /// Whether a file write or a request to stop an archive operation was pending after the last
    /// duty cycle.
    awaits_io: bool,
    /// The work count of this duty cycle so far. Work wakes the agents that wait for it.
    work: usize,
    /// Whether this duty cycle has met anything that a brief one does not handle.
    needs_full_turn: bool,
    /// Whether the ingress has more than the log takes. Duty cycles are then full, so that the other
    /// components get room in the log first.
    is_congested: bool,
}

impl RunningMember {
    /// `faults` are the errors from startup that have not been reported yet.
    pub(crate) fn new(mut all: Resources, faults: VecDeque<String>) -> Self {
        all.counters.on_election();
        let mut sessions = StartupAccess::from(&mut all.sessions);
        sessions.use_secret_ids(all.files.entropy, &mut all.rng);
        sessions.load_known_backups(all.files.backups.found(), all.now);
        let interval_ns = all.election.settings().leader_heartbeat_interval_ns;
        let mut member = Self {
            components: Components::new(&mut all),
            statistics: Statistics::new(&all),
            pacing: Pacing::new(&all.context),
            clock: RunningClock::new(all.now.mono_ns, interval_ns),
            all,
            votes: UnsentVotes::default(),
            fatal: None,
            effects: Vec::new(),
            inbox: Inbox::new(),
            faults,
            awaits_io: true,
            work: 0,
            needs_full_turn: false,
            is_congested: false,
        };
        // The election needs the roster before its first tick.
        member.deliver();
        member
    }

    /// Returns whether a duty cycle might find work. It takes a few loads.
    #[inline]
    pub(crate) fn has_work(&mut self, probe: Probe) -> bool {
        let system = probe.now;
        // A cycle in which the member is skipped is a cycle all the same.
        self.all.counters.on_turn(system.mono_ns);
        if probe.depth == Depth::Brief && self.may_be_brief(system) {
            let (now, all) = (self.peek_clock(system), &mut self.all);
            return self.components.has_data(all, now)
                || all.peers.has_work()
                || all.election.has_input(&mut all.recording, &all.log)
                || self.statistics.has_input()
                || self.has_urgent_work(now);
        }
        self.pacing.is_due(system) || self.has_input(system)
    }

    #[inline]
    fn may_be_brief(&self, system: Now) -> bool {
        !self.pacing.is_due(system)
            && !self.is_congested
            && self.all.election.is_closed()
            && self.all.control.is_active()
    }

    #[inline]
    fn has_urgent_work(&mut self, now: Now) -> bool {
        self.all.services.has_work() || self.components.has_urgent_work(&mut self.all, now)
    }

    #[inline]
    fn peek_clock(&self, system: Now) -> Now {
        Now {
            epoch_ns: self.all.cluster_clock.peek(system),
            ..self.clock.peek(system)
        }
    }

    #[inline]
    fn has_input(&mut self, system: Now) -> bool {
        let (now, all) = (self.peek_clock(system), &mut self.all);
        all.peers.has_work()
            || all.election.has_input(&mut all.recording, &all.log)
            || self.components.has_input(all, now)
            || all.services.has_work()
            || all.archive.has_work()
            || self.statistics.has_input()
    }

    /// Runs only what a message needs: the members' positions, the commit, the log and the ingress.
    /// Returns the work count, or `None` if [`Self::work`] must follow at once.
    #[inline]
    pub(super) fn work_briefly(&mut self, cycle: &mut Cycle<'_>) -> Option<usize> {
        if !cycle.mail.is_empty() || !self.may_be_brief(cycle.now) {
            return None;
        }
        let before = checks_all_invariants().then(|| LogPositions::of(&self.all));
        let log_end = self.all.leader_log.position();
        self.needs_full_turn = false;
        self.all.election.set_brief(true);
        let turned = self.brief_turn(cycle.now, log_end);
        self.all.election.set_brief(false);
        self.check_invariants(before);
        if let Err(error) = turned {
            self.fatal = Some(error);
        }
        if self.needs_full_turn || self.fatal.is_some() {
            wake_others(cycle.wake);
            return None;
        }
        if self.is_congested || self.has_urgent_work(self.all.now) {
            return None;
        }
        // Without followers, only the recorder stands between an append and its commit.
        if self.all.leader_log.position() != log_end
            && self.all.election.common().voter_count() == 1
        {
            await_earlier_agents(cycle.wake);
        }
        Some(std::mem::take(&mut self.work) + self.all.peers.take_sent())
    }

    fn brief_turn(&mut self, system: Now, before: Option<i64>) -> Result<(), ModuleError> {
        self.read_clock(system);
        let all = &mut self.all;
        if before.is_some() {
            all.log.advance_time(all.now);
        }
        if all.peers.has_work() {
            self.poll_members()?;
        }
        self.tick(false);
        let now = self.all.now;
        // The other components come first if they want to append.
        if self.needs_full_turn || self.has_urgent_work(now) {
            return Ok(());
        }
        let work = self.components.poll_data(&mut self.all)?;
        self.work += work;
        self.is_congested = work != 1 && self.components.has_data(&mut self.all, now);
        self.deliver();
        self.on_polled(before, system);
        Ok(())
    }

    fn check_invariants(&self, before: Option<LogPositions>) {
        if let Some(before) = before {
            LogPositions::of(&self.all).check_invariants(before);
            self.all.sessions.check_invariants();
        }
    }

    /// Turns on the histograms of where a message's time goes.
    pub(super) fn sample_stages(&mut self, timings: &crate::timings::Timings) {
        self.statistics.sample_stages(&self.all, timings);
    }

    /// Runs one duty cycle, and returns the work count.
    ///
    /// # Errors
    /// Any error means that the node must stop.
    pub(crate) fn work(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        let before = checks_all_invariants().then(|| LogPositions::of(&self.all));
        if let Some(error) = self.fatal.take() {
            return Err(error);
        }
        let turned = self.turn(cycle);
        self.check_invariants(before);
        self.collect_faults();
        turned?;
        let all = &mut self.all;
        self.work += all.archive.take_sent() + all.peers.take_sent();
        let has_tasks = all.control.has(Activity::Task);
        let urgency = self.urgency();
        self.pacing
            .wake_peers(urgency, has_tasks, cycle.now, cycle.wake);
        let work = std::mem::take(&mut self.work);
        self.fatal.take().map_or(Ok(work), Err)
    }

    fn turn(&mut self, cycle: &mut Cycle<'_>) -> Result<(), ModuleError> {
        let is_audit = cycle.probe().depth == Depth::Audit;
        self.read_clock(cycle.now);
        let all = &mut self.all;
        if all.leader_log.publisher().is_some() {
            all.log.advance_time(all.now);
        }
        if all.aeron.is_closed() {
            return Err(ModuleError::AeronClosed);
        }
        all.counters.on_turn(cycle.now.mono_ns);
        let is_slow_tick = self.pacing.take_slow_tick(cycle.now);
        let polls_all = self.awaits_io || is_audit;
        if polls_all || !cycle.mail.is_empty() {
            self.all.files.work(cycle)?;
        }
        let all = &mut self.all;
        // A slow tick notices that the archive has stopped listening.
        if polls_all || is_slow_tick || all.archive.has_work() {
            self.work += all.archive.poll(|error| all.faults.report(error))?;
        }
        if self.all.control.has(Activity::FilesReplaced) {
            while self.all.files.next_done().is_some() {}
        } else {
            self.take_written();
            if is_audit || self.all.peers.has_work() {
                self.poll_members()?;
            }
            let all = &mut self.all;
            if is_audit || all.services.has_work() {
                self.work += all.services.poll(&mut all.requests, &mut all.faults);
            }
            let is_due = self.all.election.is_due(self.all.now.mono_ns);
            self.tick(is_due || is_audit);
        }
        let before = self.all.leader_log.position();
        self.poll_components(Pass::new(is_slow_tick, is_audit))?;
        self.on_polled(before, cycle.now);
        let all = &mut self.all;
        if is_slow_tick {
            if all.election.is_closed() && !all.election.common().is_impaired() {
                all.files.missing.clear();
                all.files.passed_over.set(Vec::new());
            }
            self.statistics.set_members(all);
            self.statistics.set_backups(all);
            self.statistics.set_tables(all);
            let stored = all.membership.as_deref().map(Membership::stored);
            let now = Now {
                epoch_ns: cycle.now.epoch_ns,
                ..all.now
            };
            self.statistics
                .publish(now, all.election.common(), &all.files.log, stored);
        }
        if self.is_removed() {
            self.statistics.show_removal();
        }
        Ok(())
    }

    /// Sets the member's time from the system time, excluding the member's own pauses.
    fn read_clock(&mut self, system: Now) {
        let (now, paused_ns) = self.clock.read(system);
        let all = &mut self.all;
        let log_ns = all
            .log
            .latest_time()
            .saturating_mul(all.context.time_unit.nanos());
        let epoch_ns = all
            .cluster_clock
            .read(system, log_ns, all.leader_log.publisher().is_some());
        all.now = Now { epoch_ns, ..now };
        if paused_ns > 0 {
            self.step(ExecutorInput::Resumed { paused_ns });
        }
        let is_taking = self.all.control.has(Activity::Snapshot);
        self.all.counters.on_pause(paused_ns, is_taking);
    }

    /// Passes completed file writes to the election.
    fn take_written(&mut self) {
        while let Some((ticket, outcome)) = self.all.files.next_done() {
            self.work += 1;
            let proof = match outcome {
                Outcome::Proposed(proof) => Some(proof),
                _ => None,
            };
            self.step(ExecutorInput::Done(ticket, outcome));
            self.votes.send(ticket, proof, &mut self.all);
        }
    }

    fn poll_members(&mut self) -> Result<(), ModuleError> {
        let all = &mut self.all;
        self.work += all.peers.poll(
            all.membership.as_deref_mut(),
            all.now.mono_ns,
            &mut self.inbox,
            &mut all.faults,
        );
        while let Some(FromMember {
            packet,
            catchup_endpoint,
            stamp,
        }) = self.all.peers.next()
        {
            match (&packet, catchup_endpoint) {
                (Packet::NewLeadershipTerm(term), _) => {
                    self.needs_full_turn = true;
                    log::check_app_version(self.all.log.convention(), term.app_version)?;
                }
                (Packet::CatchupPosition(request), Some(endpoint)) => {
                    let member = request.follower_member_id;
                    self.publish(Event::CatchupEndpoint { member, endpoint });
                }
                (Packet::AppendPosition(_) | Packet::CommitPosition(_), _) => {}
                _ => self.needs_full_turn = true,
            }
            self.step(match self.all.membership {
                Some(_) => ExecutorInput::Stamped(stamp, packet),
                None => ExecutorInput::Message(packet),
            });
        }
        if !self.inbox.is_empty() {
            let mut inbox = std::mem::take(&mut self.inbox);
            // The outbox is empty here, so no message overtakes an event.
            inbox.drain(|event| {
                self.inform(event);
                self.deliver();
            });
            self.inbox = inbox;
        }
        Ok(())
    }

    /// Ticks the election if that `is_due`, or if anything has changed for it.
    #[inline]
    fn tick(&mut self, is_due: bool) {
        let all = &mut self.all;
        if !(all.election.has_input(&mut all.recording, &all.log) || is_due) {
            return;
        }
        // A member whose recording has stopped cannot count towards a quorum.
        if all.election.is_closed() && !all.log.is_recorded_by(&all.recording) {
            let refusal = all.recording.check(&mut all.archive);
            self.step(ExecutorInput::RecordingStopped);
            if !self.all.election.is_closed() {
                self.all.faults.check(refusal);
                self.all.faults.report(ModuleError::RecordingStopped);
            }
        }
        self.step(ExecutorInput::Tick);
    }

    fn poll_components(&mut self, mut pass: Pass) -> Result<(), ModuleError> {
        while !self.components.poll(&mut self.all, &mut pass)? {
            self.deliver();
        }
        self.work += pass.work;
        self.all.archive.forget_signals();
        Ok(())
    }

    /// Ends a duty cycle at whose start the leader's log ended at `before`.
    #[inline]
    fn on_polled(&mut self, before: Option<i64>, system: Now) {
        let all = &self.all;
        if all.leader_log.position() != before
            && all.election.sends_commit_with_log(all.now.mono_ns)
        {
            self.step(ExecutorInput::LogAppended);
        }
        self.statistics.on_duty_cycle(&mut self.all, system);
    }

    /// Steps the election with an input, and then with whatever the effects lead to.
    fn step(&mut self, input: ExecutorInput) {
        self.step_once(input);
        self.deliver();
    }

    /// Steps the election with an input, and performs the effects in order.
    fn step_once(&mut self, input: ExecutorInput) {
        let (all, mut effects) = (&mut self.all, std::mem::take(&mut self.effects));
        let random = all.rng.u64(..);
        effects.extend(
            all.election
                .step(input, &mut all.recording, &all.log, all.now, random),
        );
        if let Some(membership) = &all.membership {
            let sender = membership.sender(all.election.common(), all.election.state());
            all.peers.send_as(sender);
        }
        if effects.iter().any(|it| matches!(it, Effect::Enter { .. })) {
            // Unsent messages belong to the previous state, and this step's messages to the new
            // one.
            self.all.peers.forget_unsent();
        }
        for effect in effects.drain(..) {
            // That append is repeated until the log has a receiver, and its success has further effects.
            self.work += usize::from(!matches!(effect, Effect::AppendTermEvent { .. }));
            self.needs_full_turn |= !matches!(effect, Effect::Send { .. } | Effect::Commit(_));
            let performed = self.perform(effect);
            self.all.faults.check(performed);
            self.deliver_events();
        }
        self.effects = effects;
    }

    /// Informs the components of an event.
    fn publish(&mut self, event: Event<'static>) {
        self.all.outbox.publish(event);
        self.deliver();
    }

    /// Empties the outbox.
    fn deliver(&mut self) {
        self.deliver_events();
        while let Some(input) = self.all.outbox.next_input() {
            self.step_once(input);
        }
    }

    fn deliver_events(&mut self) {
        while let Some(event) = self.all.outbox.next_event() {
            self.inform(&event);
        }
    }

    fn inform(&mut self, event: &Event<'_>) {
        self.work += 1;
        self.needs_full_turn = true;
        if let Err(error) = self.components.on_event(&mut self.all, event) {
            self.fatal = Some(error);
        }
    }

    fn urgency(&self) -> Urgency {
        let (all, since_ns) = (&self.all, self.all.election.common().since_ns);
        Urgency::of(
            since_ns,
            all.now.mono_ns,
            all.control.has(Activity::Transfer),
        )
    }

    /// Sets the latest time for the member's next duty cycle, if nothing wakes it earlier.
    /// `has_worked` is whether this one had a work count.
    pub(super) fn schedule_wake(&mut self, cycle: &mut Cycle<'_>, has_worked: bool) {
        let mut schedule = Schedule::IDLE;
        self.components.add_deadlines(&mut self.all, &mut schedule);
        self.all.election.add_deadlines(&mut schedule);
        self.awaits_io = !self.all.files.is_idle() || self.all.archive.is_stopping();
        // The thread may park after a duty cycle without work, even if an input is left. That
        // happens behind padding, and while the log is full.
        let has_input = (!has_worked || self.is_congested) && self.has_input(cycle.now);
        self.is_congested &= has_input;
        let is_stuck = !has_worked && has_input;
        schedule.add(Due::busy_if(self.awaits_io || is_stuck));
        let urgency = self.urgency();
        self.pacing
            .plan(schedule, urgency, &self.clock, cycle.now, cycle.wake);
    }

    /// Returns the oldest error message that has not been reported yet.
    pub(super) fn next_fault(&mut self) -> Option<String> {
        self.faults.pop_front()
    }

    fn collect_faults(&mut self) {
        let all = &mut self.all;
        for fault in MemberAccess::from(&mut all.sessions).take_faults() {
            if fault.ends_leadership() && all.election.leads() {
                self.fatal = Some(ModuleError::LogEnded);
            }
            all.counters.on_error();
            self.faults.push_back(fault.log_entry());
        }
        for fault in all.faults.drain() {
            if fault.ends_node() {
                self.fatal = Some(fault);
                continue;
            }
            all.counters.on_error();
            self.faults.push_back(fault.log_entry());
        }
    }

    /// Returns whether the member has completed its part of a shutdown, needs a restart, or has been
    /// removed.
    pub(crate) const fn has_ended(&self) -> bool {
        self.all.control.has(Activity::Terminated) || self.needs_restart() || self.is_removed()
    }

    /// Returns whether the cluster has removed this member.
    pub(super) const fn is_removed(&self) -> bool {
        self.all.control.has(Activity::Removed)
    }

    /// Returns whether a snapshot install has finished and the node must restart.
    pub(super) const fn needs_restart(&self) -> bool {
        self.all.control.has(Activity::Installed) || self.all.control.has(Activity::Restored)
    }

    /// Marks this member as leaving while its services still run.
    pub(super) fn begin_to_leave(&mut self) {
        self.publish(Event::Departing);
    }

    /// Whether the final transfer is over, including the vote for the successor, which waits for a
    /// disk write.
    pub(super) fn has_handed_over(&self) -> bool {
        !self.all.control.has(Activity::Transfer) && self.votes.is_empty()
    }

    /// Runs one duty cycle of a member that has left its cluster, until its process stops.
    pub(super) fn linger(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        self.read_clock(cycle.now);
        self.pacing.take_slow_tick(cycle.now);
        // Keep handling file I/O completions. One that is not taken in its duty cycle is lost, and
        // its file would never be closed.
        let all = &mut self.all;
        all.files.work(cycle)?;
        // A service that is behind would otherwise block in a request, and answer no further message.
        let work = all.services.poll(&mut all.requests, &mut all.faults);
        let time = all.log.time(all.now);
        Ok(work + MemberAccess::from(&mut all.sessions).retry_handover_notices(time))
    }

    /// Runs one more duty cycle of a member that is being closed, and returns whether it needs
    /// another. A leader for which `begin_to_leave` was not called, for example because its service
    /// has failed, begins its final transfer here.
    pub(super) fn is_leaving(&mut self, cycle: &mut Cycle<'_>) -> bool {
        self.read_clock(cycle.now);
        self.publish(Event::Closing);
        self.all.control.has(Activity::Leaving)
            && !self.has_handed_over()
            && self.work(cycle).is_ok()
    }

    /// Closes the member. Readers of the log see its end, and the services are told to terminate.
    /// If `is_in_order` is false, their termination position is 0 (09 §10.5).
    ///
    /// Returns the files, which still have to write the last commit position, unless they have
    /// failed.
    pub(crate) fn close(self, is_in_order: bool) -> ModuleFiles {
        let mut all = self.all;
        all.leader_log.close();
        all.log.close();
        drop(self.components);
        all.archive.close();
        let position = if is_in_order { all.log.applied() } else { 0 };
        all.services.terminate(position);
        all.counters.close();
        if let Some(entry) = all.election.common().last_entry() {
            all.files.store_entry(entry);
        }
        all.files
    }
}
