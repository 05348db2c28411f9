//! A running cluster member and its duty cycle (09 §3).

use std::collections::{BTreeMap, VecDeque};

use taranis_runtime::{clock::Now, cycle::Cycle, retry_backoff::RetryBackoff};
use taranis_transport::client::{Pending, Subscription};

use super::{
    control::Control,
    counters::ModuleCounters,
    error::ModuleError,
    files::ModuleFiles,
    log,
    node::Node,
    notices::Notices,
    orphans::OrphanSearch,
    peers::{FromMember, Peers},
    purge_hold::PurgeHolds,
    retention::Retention,
    running_clock::RunningClock,
    sessions::{Ingress, SessionRole, Sessions, Time},
    snapshot_install::SnapshotInstaller,
    statistics::Statistics,
    tasks::{Catchups, Progress, Task},
    term_history_check::Check,
};
use crate::{
    election::{
        self, Closed, Common, Effect, Effects, Input, Outcome, Packet, State, StepInputs, Ticket,
        To, UnsentMessage, step,
    },
    login::ArchiveLogin,
    quorum::Committed,
};

/// The normal interval between slow ticks, which do the periodic housekeeping.
const SLOW_TICK_NS: i64 = 10_000_000;
/// How long after an election state change slow ticks run more often, so that streams to followers
/// and clients connect quickly.
const NEW_NS: i64 = 1_000_000_000;
/// The polling interval while the module is starting or the member waits for something, such as an
/// election, a task or a snapshot.
pub(super) const SOON_NS: i64 = 1_000_000;
/// The polling interval during the first `MOMENT_NS` after an election state change. It is short
/// because clients are waiting, and a failover takes about a dozen polls.
const AT_ONCE_NS: i64 = 100_000;
const MOMENT_NS: i64 = 3_000_000;
/// How many leader heartbeat timeouts a service in Aeron's container may spend neither joining nor
/// reading a log, after a log that it was asked to join has closed. The service then counts as
/// stuck.
const SERVICE_TIMEOUT: i64 = 3;
/// The minimum and maximum backoff before a refused ingress subscription is retried.
const INGRESS_PAUSES_NS: (i64, i64) = (100_000_000, 5_000_000_000);

/// A running cluster member, which exists once recovery has finished.
pub(super) struct Member {
    pub(super) node: Node,
    /// The source of `node.now`.
    pub(super) clock: RunningClock,
    pub(super) peers: Peers,
    pub(super) counters: ModuleCounters,
    pub(super) sessions: Sessions,
    pub(super) control: Control,
    statistics: Statistics,
    /// Whether the member's first election has finished.
    pub(super) has_settled: bool,
    /// Whether the cluster is shutting down and this member has completed its part.
    pub(super) has_ended: bool,
    pub(super) ingress: IngressStream,
    pub(super) ingress_backoff: RetryBackoff,
    pub(super) notices: Notices,
    pub(super) files: ModuleFiles,
    pub(super) settings: election::Settings,
    pub(super) common: Common,
    pub(super) state: State,
    pub(super) effects: Effects,
    /// A reusable buffer for the effects of the current election step while they are performed.
    asked: Vec<Effect>,
    pub(super) tasks: Vec<(Ticket, Task)>,
    pub(super) check: Option<Check>,
    pub(super) catchups: Catchups,
    pub(super) retention: Retention,
    pub(super) purge_holds: PurgeHolds,
    pub(super) orphans: OrphanSearch,
    pub(super) snapshot_install: SnapshotInstaller,
    /// Messages that may be sent only once a candidate term is on disk.
    pub(super) drafts: Vec<(Ticket, To, UnsentMessage)>,
    /// The catch-up endpoints of the followers that have requested a catch-up, by member id.
    pub(super) catchup_endpoints: BTreeMap<i32, String>,
    /// The position up to which the log may be consumed.
    pub(super) bound: Committed,
    /// The outcomes of effects that completed immediately, which the election has yet to receive.
    pub(super) done_at_once: Vec<(Ticket, Outcome)>,
    faults: VecDeque<String>,
    pub(super) fatal: Option<ModuleError>,
    pub(super) slow_tick_ns: i64,
    /// The time when `wake_other_agents` last woke the archive, driver and services on which tasks
    /// wait.
    asked_ns: i64,
    /// The number of effects performed in this duty cycle. They count as work, which wakes the
    /// agents that wait for them.
    performed: usize,
}

/// The state of the ingress subscription, which is open between elections.
#[derive(Debug)]
pub(super) enum IngressStream {
    None,
    Adding(Pending<Subscription>),
    There(Box<Ingress>),
    /// The driver refused the subscription, perhaps because another process still holds the
    /// address.
    Refused,
}

/// The resources and recovered state from which a member is created.
pub(super) struct MemberParts {
    pub(super) node: Node,
    pub(super) peers: Peers,
    pub(super) counters: ModuleCounters,
    pub(super) sessions: Sessions,
    pub(super) files: ModuleFiles,
    pub(super) settings: election::Settings,
    pub(super) recovered: election::Recovered,
    /// The login for the archive sessions that record snapshots.
    pub(super) archive: ArchiveLogin,
    /// The errors from startup that have not been reported yet.
    pub(super) faults: VecDeque<String>,
}

impl Member {
    pub(super) fn new(mut parts: MemberParts) -> Self {
        let now_ns = parts.node.now.mono_ns;
        let members = parts.settings.members.len();
        let (mut common, state) = Common::start(&parts.settings, parts.recovered, now_ns);
        common.seed_term = parts.files.log.seed_term();
        common.commit_gap_ns = parts.node.context.commit_position_interval.0;
        parts.counters.on_election();
        let recorded = parts.node.recording.recorded();
        let control = Control::new(parts.archive, parts.node.applied, now_ns);
        Self {
            bound: Committed::told(parts.node.applied, recorded),
            orphans: OrphanSearch::new(&parts.node.context),
            statistics: Statistics::new(&parts.node.aeron, &parts.node.context, now_ns),
            node: parts.node,
            clock: RunningClock::new(now_ns, parts.settings.leader_heartbeat_interval_ns),
            peers: parts.peers,
            counters: parts.counters,
            sessions: parts.sessions,
            control,
            has_settled: false,
            has_ended: false,
            ingress: IngressStream::None,
            ingress_backoff: RetryBackoff::new(INGRESS_PAUSES_NS.0, INGRESS_PAUSES_NS.1),
            notices: Notices::new(parts.settings.member_id, &parts.settings.members, now_ns),
            snapshot_install: SnapshotInstaller::new(&mut parts.files.snapshot_install),
            files: parts.files,
            settings: parts.settings,
            common,
            state,
            effects: Effects::with_room_for(members),
            asked: Vec::new(),
            tasks: Vec::new(),
            check: None,
            catchups: Catchups::default(),
            retention: Retention::new(),
            purge_holds: PurgeHolds::default(),
            drafts: Vec::new(),
            catchup_endpoints: BTreeMap::new(),
            done_at_once: Vec::new(),
            faults: parts.faults,
            fatal: None,
            slow_tick_ns: now_ns,
            asked_ns: now_ns,
            performed: 0,
        }
    }

    /// Runs one duty cycle, and returns the work count.
    ///
    /// # Errors
    /// Any error means that the node must stop.
    pub(super) fn work(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        self.read_clock(cycle.now);
        if self.node.log.publisher.is_some() {
            // This is the timestamp of the entries appended in this duty cycle.
            self.node.log.time = self.node.timestamp();
        }
        self.counters.on_turn(cycle.now.mono_ns);
        if self.has_new_files() {
            return self.finish_snapshot_install(cycle);
        }
        let mut work = self.write_files(cycle)?;
        work += self.slow_tick(cycle)?;
        work += self.node.archive.poll(&mut self.node.faults)?;
        self.take_signals();
        work += self.poll_members(cycle)?;
        work += self.run_tasks(cycle);
        if self.has_new_files() {
            return Ok(work);
        }
        self.check_recording(cycle);
        self.step(cycle, Input::Tick);
        self.work_on_transfer(cycle);
        work += self.get_ready();
        self.take_done_at_once(cycle);
        work += self.read_log(cycle)?;
        work += self.serve_services();
        work += self.serve_clients();
        self.work_on_snapshot();
        self.has_ended = self.work_on_termination()?;
        work += self.node.services.poll(&mut self.node.faults);
        self.collect_faults();
        let log = self.node.log.publisher.as_ref().filter(|_| self.leads());
        (self.statistics).on_duty_cycle(log.map(|it| it.position()), self.bound, cycle.now);
        work += std::mem::take(&mut self.performed) + self.wake_other_agents();
        match self.fatal.take() {
            Some(fatal) => Err(fatal),
            None => Ok(work),
        }
    }

    /// Sets the member's time from the system time, excluding the member's own pauses.
    pub(super) fn read_clock(&mut self, system: Now) {
        let (now, paused_ns) = self.clock.read(system);
        self.node.now = now;
        if paused_ns > 0 {
            self.common.on_pause(now.mono_ns, paused_ns);
        }
        self.counters.on_pause(paused_ns, self.control.is_taking());
    }

    /// Returns a work count of 1 at intervals while tasks (election effects that take several duty
    /// cycles) are waiting. Reporting work wakes the archive, driver and services, which may not
    /// have seen the tasks' requests yet.
    fn wake_other_agents(&mut self) -> usize {
        let now_ns = self.node.now.mono_ns;
        let waits = !self.tasks.is_empty() || self.soon_ns() == AT_ONCE_NS;
        let is_due = waits && now_ns >= self.asked_ns.saturating_add(self.soon_ns());
        if is_due {
            self.asked_ns = now_ns;
        }
        usize::from(is_due)
    }

    /// Returns the interval at which the member polls for whatever it is waiting for.
    pub(super) fn soon_ns(&self) -> i64 {
        let is_fresh = self.node.now.mono_ns < self.common.since_ns.saturating_add(MOMENT_NS);
        // Clients also wait during a leadership transfer.
        let is_urgent = is_fresh || self.control.transfer.is_some();
        if is_urgent { AT_ONCE_NS } else { SOON_NS }
    }

    /// Returns whether the election state changed recently, so that new connections are expected.
    pub(super) fn is_new(&self, now_ns: i64) -> bool {
        now_ns < self.common.since_ns.saturating_add(NEW_NS)
    }

    /// Passes an input to the election state machine, and performs the resulting effects.
    pub(super) fn step(&mut self, cycle: &mut Cycle<'_>, input: Input<'_>) {
        let recorded = self.node.recording.recorded();
        let facts = StepInputs {
            settings: &self.settings,
            now_ns: self.node.now.mono_ns,
            timestamp: self.node.timestamp(),
            random: cycle.rng.u64(..),
            recorded,
            applied: self.node.consumed(),
            image: self
                .node
                .log
                .image(recorded.position(), self.settings.rules),
        };
        let state = std::mem::replace(&mut self.state, State::FollowerBallot);
        self.state = step(state, &mut self.common, &facts, input, &mut self.effects);
        let mut asked = std::mem::take(&mut self.asked);
        asked.extend(self.effects.drain());
        if asked
            .iter()
            .any(|effect| matches!(effect, Effect::Enter { .. }))
        {
            // Unsent messages belong to the previous state, and this step's messages to the new
            // one.
            self.peers.forget_unsent();
        }
        self.performed += asked.len();
        for effect in asked.drain(..) {
            if let Err(error) = self.perform(effect) {
                self.node.report(error);
            }
        }
        self.asked = asked;
    }

    /// Returns whether this member is the leader and its election has finished.
    pub(super) const fn leads(&self) -> bool {
        matches!(self.state, State::Closed(Closed::Leader(_)))
    }

    /// Informs the election if the log recording has stopped, since the member then cannot count
    /// towards a quorum. A recording that ends with the leader's stream is not an error.
    fn check_recording(&mut self, cycle: &mut Cycle<'_>) {
        let is_recording = self.node.recording.is_active() || self.node.log.is_ending();
        if !matches!(self.state, State::Closed(_)) || is_recording {
            return;
        }
        let refusal = self.node.archive.check(&self.node.recording.order);
        self.step(cycle, Input::RecordingStopped);
        if !matches!(self.state, State::Closed(_)) {
            if let Err(refusal) = refusal {
                self.node.report(refusal);
            }
            self.node.report(ModuleError::RecordingStopped);
        }
    }

    fn write_files(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        let mut work = 0;
        self.files.work(cycle)?;
        while let Some((ticket, outcome)) = self.files.next_done() {
            work += 1;
            let proof = match outcome {
                Outcome::Proposed(proof) => Some(proof),
                _ => None,
            };
            self.step(cycle, Input::Done(ticket, outcome));
            self.send_drafts(ticket, proof);
        }
        Ok(work)
    }

    fn slow_tick(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        let now_ns = self.node.now.mono_ns;
        if now_ns < self.slow_tick_ns {
            return Ok(0);
        }
        let pause_ns = if self.is_new(now_ns) {
            self.peers.probe_tails(now_ns);
            self.soon_ns()
        } else {
            SLOW_TICK_NS
        };
        self.slow_tick_ns = now_ns.saturating_add(pause_ns);
        if self.node.aeron.is_closed() {
            return Err(ModuleError::AeronClosed);
        }
        if !self.control.is_leaving {
            // A node that is shutting down closes its services first, so their absence is no error.
            self.check_services(now_ns)?;
        }
        let since_ns = now_ns.saturating_sub(self.settings.leader_heartbeat_timeout_ns);
        let is_there = |member| self.common.is_heard_since(member, since_ns);
        self.notices.look(now_ns, is_there);
        let Self { node, peers, .. } = self;
        let (aeron, report) = (&node.aeron, &mut node.faults);
        peers.connect(aeron, now_ns, is_there, report, &mut self.notices);
        peers.send_again(&node.catchup_endpoint)?;
        node.log.settle_changes(report);
        node.log.reach_followers(now_ns, is_there, report);
        self.watch_lag();
        (self.statistics).publish(self.node.now, &self.common, &self.files.log);
        self.introduce(cycle)?;
        self.compare_services()?;
        self.answer_tools();
        self.handle();
        self.handle_node_toggle();
        let time = self.time();
        self.sessions.retry_handover_notices(time);
        let mut work = self.sessions.send_answers(time) + self.answer_backups(time);
        if self.leads()
            && self.control.is_active()
            && let Some(log) = &mut self.node.log.publisher
        {
            work += self.sessions.check(log, time);
            self.counters
                .set_timed_out(self.sessions.timed_out_clients());
        }
        Ok(work)
    }

    fn check_services(&mut self, now_ns: i64) -> Result<(), ModuleError> {
        let timeout_ns = SERVICE_TIMEOUT * self.settings.leader_heartbeat_timeout_ns;
        let Node {
            aeron,
            context,
            services,
            faults,
            ..
        } = &mut self.node;
        services.check_alive(aeron)?;
        faults.extend(services.check_awaited(now_ns, context));
        services.look(now_ns, (&*aeron, &*context));
        services.check_joining(now_ns, timeout_ns, (&*aeron, &*context))
    }

    fn poll_members(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        let polled = self.peers.poll(&mut self.node.faults);
        while let Some(FromMember {
            packet,
            catchup_endpoint,
        }) = self.peers.next()
        {
            match &packet {
                Packet::NewLeadershipTerm(term) => {
                    log::check_app_version(self.settings.app_version, term.app_version)?;
                }
                Packet::CatchupPosition(asked)
                    if self.node.members.get(asked.follower_member_id).is_some() =>
                {
                    let endpoint = catchup_endpoint.unwrap_or_default();
                    self.catchup_endpoints
                        .insert(asked.follower_member_id, endpoint);
                }
                _ => {}
            }
            self.step(cycle, packet.input());
        }
        self.poll_snapshot_messages()?;
        while let Some(ending) = self.peers.next_ending() {
            self.on_ending(ending);
        }
        Ok(polled)
    }

    fn take_signals(&mut self) {
        self.node.signals = self.node.archive.take_signals();
    }

    fn run_tasks(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut done = 0;
        let mut at = 0;
        while at < self.tasks.len() {
            let Some((ticket, task)) = self.tasks.get_mut(at) else {
                break;
            };
            let ticket = *ticket;
            let outcome = match task.poll(&mut self.node) {
                Progress::Pending => {
                    at += 1;
                    continue;
                }
                Progress::Intermediate(outcome) => {
                    at += 1;
                    outcome
                }
                Progress::Done(outcome) => {
                    self.tasks.remove(at);
                    outcome
                }
            };
            done += 1;
            self.step(cycle, Input::Done(ticket, outcome));
        }
        self.check_term_history(cycle);
        self.catchups.poll(&mut self.node);
        self.poll_snapshot_install(cycle);
        self.poll_node_order();
        self.poll_retention(cycle);
        self.delete_leftovers();
        // The remaining signals are for recordings that no task is waiting for.
        self.node.signals.clear();
        done
    }

    /// Reads the log as far as it is committed and recorded, and advances the commit position for
    /// the services.
    fn read_log(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, ModuleError> {
        if !self.control.reads_log() {
            return Ok(0);
        }
        let recorded = self.node.recording.recorded().position();
        let limit = self.bound.up_to(recorded).position();
        let read = self.node.read_log(limit, &mut self.sessions)?;
        if self.node.log.reading.is_some() {
            let committed = self.bound.up_to(self.node.applied);
            self.counters.propose_commit(committed);
        }
        match read.event {
            Some(log::Event::Term(event)) => {
                self.counters.set_term(event.term);
                self.step(cycle, Input::TermEvent(event));
            }
            Some(log::Event::Action(action)) => self.on_action(&action),
            None => {}
        }
        Ok(read.fragments)
    }

    /// On the leader, appends the due timers and service messages.
    fn serve_services(&mut self) -> usize {
        let timestamp = self.node.timestamp();
        let leads = self.leads() && self.control.is_active();
        let Node {
            log,
            services,
            faults,
            ..
        } = &mut self.node;
        let Some(log) = log.publisher.as_mut().filter(|_| leads) else {
            return 0;
        };
        let appended = services.asked.append(log, timestamp, faults);
        appended.unwrap_or_else(|_| {
            self.fatal = Some(ModuleError::LogEnded);
            0
        })
    }

    fn serve_clients(&mut self) -> usize {
        let leads = self.leads();
        let is_active = self.control.is_active();
        let time = self.time();
        while let Some(id) = self.node.services.next_closing() {
            let session_role = session_role(leads && is_active, &mut self.node);
            self.sessions.on_service_close(id, session_role, time);
        }
        if let IngressStream::Adding(pending) = &mut self.ingress {
            match pending.poll() {
                Ok(Some(subscription)) => {
                    self.ingress = IngressStream::There(Box::new(Ingress::new(subscription)));
                }
                Ok(None) => {}
                Err(error) => self.refuse_ingress(error.into()),
            }
        }
        if matches!(self.ingress, IngressStream::Refused)
            && self.ingress_backoff.is_due(time.mono_ns)
        {
            self.open_ingress();
        }
        // A follower polls the ingress too, to redirect clients to the leader.
        let is_elected = matches!(self.state, State::Closed(_)) && (is_active || !leads);
        match &mut self.ingress {
            IngressStream::There(ingress) if is_elected => {
                let session_role = session_role(leads, &mut self.node);
                let work = self.sessions.poll_ingress(ingress, session_role, time);
                self.handle_clients();
                work
            }
            IngressStream::There(_)
            | IngressStream::Adding(_)
            | IngressStream::Refused
            | IngressStream::None => 0,
        }
    }

    /// Returns the oldest error message that has not been reported yet.
    pub(super) fn next_fault(&mut self) -> Option<String> {
        self.faults.pop_front()
    }

    fn collect_faults(&mut self) {
        let mut ends = false;
        for fault in self.sessions.take_faults() {
            ends |= fault.ends_leadership();
            self.counters.on_error();
            self.faults.push_back(fault.log_entry());
        }
        if ends && self.leads() {
            self.fatal = Some(ModuleError::LogEnded);
        }
        for fault in self.node.faults.drain(..) {
            if fault.ends_node() {
                self.fatal = Some(fault);
                continue;
            }
            self.counters.on_error();
            self.faults.push_back(fault.log_entry());
        }
    }

    pub(super) fn time(&self) -> Time {
        Time {
            mono_ns: self.node.now.mono_ns,
            timestamp: self.node.timestamp(),
        }
    }

    /// Closes the member. Readers of the log see its end, and the services are told to terminate.
    /// If `is_in_order` is false, their termination position is 0 (09 §10.5).
    ///
    /// Returns the files, which still have to write the last commit position, unless they have
    /// failed.
    pub(super) fn close(mut self, is_in_order: bool) -> ModuleFiles {
        self.node.log.close();
        self.ingress = IngressStream::None;
        self.node.archive.close();
        let applied = self.node.applied;
        self.node
            .services
            .terminate(if is_in_order { applied } else { 0 });
        self.counters.close();
        if let Some(entry) = self.common.last_entry() {
            self.files.store_entry(entry);
        }
        self.files
    }
}

fn session_role(leads: bool, node: &mut Node) -> SessionRole<'_> {
    match &mut node.log.publisher {
        Some(publisher) if leads => SessionRole::Leader(publisher),
        Some(_) | None => SessionRole::Follower,
    }
}
