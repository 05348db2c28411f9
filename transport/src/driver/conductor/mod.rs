//! The driver conductor, the agent that executes client commands, announces images, updates
//! publisher limits and manages the lifecycle of streams and clients (spec 04 §2).
//!
//! [`ConductorTables`](core::ConductorTables) owns the tables, and each kind of resource has a file
//! with its operations. [`DriverConductor::do_work`] is the complete duty cycle.

mod add_image;
mod add_publication;
mod add_subscription;
mod clients;
mod commands;
pub(crate) mod core;
pub(crate) mod counters;
mod destinations;
mod endpoints;
mod events;
pub(crate) mod gossip;
mod gossip_cache;
mod images;
mod interfaces;
mod ipc;
mod links;
pub(crate) mod look_ups;
pub(crate) mod name_table;
mod names;
mod network;
mod order;
mod pending_publications;
pub(crate) mod ports;
mod publication_counters;
mod publication_log;
mod publication_setup;
pub(crate) mod reply;
mod resolve;
mod responses;
mod storage;
mod subscribers;
mod subscriptions;
mod traffic_class;
pub(crate) mod visits;
mod wake_slots;
mod work;

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    io::{BlockingOp, Completion, Outcome, Ticket},
    mem::ring::mpsc::Consumer,
    scheduler::Probe,
    wakers::WakerRegistry,
};

use self::{
    core::ConductorTables,
    events::ImageWork,
    order::CommandScheduler,
    visits::Visits,
    wake_slots::WakeSlots,
    work::{CommandIds, CommandStep, PendingCommand, Progress, WaitReason},
};
use super::{
    delegates::{FromReceiver, FromSender, ImageRequest},
    event_log::EventLogReader,
    stall::StallTracker,
};
use crate::{cnc::DriverHeartbeat, counters::SystemCounter};

/// The maximum number of events taken from each of the sender and the receiver per duty cycle.
const EVENTS_PER_CYCLE: usize = 16;

/// The smallest difference between the wall clock and the monotonic clock that counts as a clock
/// step. The two clocks are not read at the same instant.
const CLOCK_STEP_NS: i64 = 10_000_000;

/// The driver's conductor agent, which executes client commands and manages the lifecycle of
/// publications, subscriptions and images.
pub struct DriverConductor {
    core: ConductorTables,
    commands: Consumer,
    from_sender: crossbeam_channel::Receiver<FromSender>,
    from_receiver: crossbeam_channel::Receiver<FromReceiver>,
    order: CommandScheduler,
    visits: Visits,
    wake_slots: WakeSlots,
    event_log: Option<EventLogReader>,
    image_work: Vec<ImageWork>,
    /// A request for an image that cannot start until one of the images in `image_work` has its log
    /// buffer mapped.
    next_image: Option<Box<ImageRequest>>,
    completions: Vec<Completion>,
    next_timer_ns: i64,
    blocked: BlockedCommand,
    stall: StallTracker,
    on_terminate: TerminationValidator,
}

/// A callback that receives the token of a client's termination request, and returns whether the
/// driver should terminate.
pub type TerminationValidator = Box<dyn FnMut(&[u8]) -> bool + Send>;

/// The conductor's queues and other parts, apart from its resource tables.
pub(crate) struct ConductorParts {
    pub(crate) commands: Consumer,
    pub(crate) event_log: Option<EventLogReader>,
    pub(crate) from_sender: crossbeam_channel::Receiver<FromSender>,
    pub(crate) from_receiver: crossbeam_channel::Receiver<FromReceiver>,
    pub(crate) visits: Visits,
    pub(crate) stall: StallTracker,
    pub(crate) on_terminate: TerminationValidator,
}

/// For each agent, the counters of its maximum cycle time and of cycles that exceeded the
/// threshold.
const DUTY_CYCLES: [(SystemCounter, SystemCounter); 3] = [
    (
        SystemCounter::ConductorMaxCycleTime,
        SystemCounter::ConductorCycleTimeThresholdExceeded,
    ),
    (
        SystemCounter::SenderMaxCycleTime,
        SystemCounter::SenderCycleTimeThresholdExceeded,
    ),
    (
        SystemCounter::ReceiverMaxCycleTime,
        SystemCounter::ReceiverCycleTimeThresholdExceeded,
    ),
];

/// The consumer position of the to-driver ring, and the time since which it has been stuck there.
struct BlockedCommand {
    position: i64,
    since_ns: i64,
}

impl DriverConductor {
    pub(crate) fn new(core: ConductorTables, ends: ConductorParts) -> Self {
        Self {
            blocked: BlockedCommand {
                position: 0,
                since_ns: core.now.mono_ns,
            },
            next_timer_ns: core.now.mono_ns,
            core,
            commands: ends.commands,
            from_sender: ends.from_sender,
            from_receiver: ends.from_receiver,
            order: CommandScheduler::default(),
            visits: ends.visits,
            wake_slots: WakeSlots::default(),
            event_log: ends.event_log,
            image_work: Vec::new(),
            next_image: None,
            completions: Vec::new(),
            stall: ends.stall,
            on_terminate: ends.on_terminate,
        }
    }

    pub(crate) fn label_duty_cycles(&self, threading_mode: &str) {
        let counters = &self.core.counters;
        for (longest, exceeded) in DUTY_CYCLES {
            counters.append_label(longest, &format!(": {threading_mode}"));
            counters.append_label(exceeded, &format!(" {threading_mode}"));
        }
    }

    /// Returns a handle to the driver's heartbeat, so that startup code can keep it fresh until the
    /// conductor's duty cycle runs.
    pub fn driver_heartbeat(&self) -> DriverHeartbeat {
        self.core.cnc.driver_heartbeat()
    }

    /// Takes the reader of the events that [`event_log`](super::DriverSettings::event_log) enables.
    ///
    /// Returns `None` if no events are enabled, or if the reader was already taken.
    pub fn take_event_log(&mut self) -> Option<EventLogReader> {
        self.event_log.take()
    }

    fn take_time(&mut self, now: Now) {
        let core = &mut self.core;
        if let Some(step_ns) = clock_step_ns(core.now, now) {
            // Aeron clients compare the heartbeat with their wall clock, so update it now rather
            // than at the next timer check.
            core.cnc.heartbeat(now.epoch_ms());
            core.counters.on_clock_step(step_ns / 1_000_000);
        }
        core.now = now;
        core.reply.events.now_ns = now.mono_ns;
    }

    /// Updates the heartbeat and checks all timeouts, once per timer interval (04 §2.3.2).
    fn on_timer(&mut self, waker_registry: &WakerRegistry) -> usize {
        let now_ns = self.core.now.mono_ns;
        if now_ns < self.next_timer_ns {
            return 0;
        }
        let core = &mut self.core;
        core.cnc.heartbeat(core.now.epoch_ms());
        core.check_clients();
        self.wake_slots
            .check(waker_registry, |id| core.clients.contains_key(id));
        core.check_ipc();
        core.check_network();
        core.check_images();
        core.check_links();
        self.check_blocked_command();
        self.next_timer_ns = now_ns + self.core.settings.timer_interval.0;
        1
    }

    /// Unblocks the to-driver ring if a client died between claim and commit, which would otherwise
    /// block all other clients (01 §3.5).
    fn check_blocked_command(&mut self) {
        let now_ns = self.core.now.mono_ns;
        let ring = self.commands.ring();
        let (consumer, producer) = (ring.consumer_position(), ring.producer_position());
        if consumer != self.blocked.position || consumer == producer {
            self.blocked = BlockedCommand {
                position: consumer,
                since_ns: now_ns,
            };
        } else if now_ns - self.blocked.since_ns > self.core.settings.client_liveness_timeout.0
            && self.commands.unblock()
        {
            self.core
                .counters
                .system(SystemCounter::UnblockedCommands)
                .increment();
        }
    }

    /// Takes the completion of a blocking operation, if it has arrived.
    fn outcome_of(&mut self, ticket: Ticket) -> Option<Completion> {
        let at = self
            .completions
            .iter()
            .position(|completion| completion.ticket == ticket)?;
        Some(self.completions.swap_remove(at))
    }

    /// Advances the client commands in progress, and returns how many of them moved on.
    fn work_on_commands(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut done = 0;
        for _ in 0..self.order.in_progress.len() {
            if let Some(work) = self.order.in_progress.pop_front() {
                done += self.work_on_command(work, cycle);
            }
        }
        done
    }

    fn work_on_command(&mut self, mut work: PendingCommand, cycle: &mut Cycle<'_>) -> usize {
        let outcome = match &work.waiting {
            WaitReason::Room(blocking_op) => {
                if let Ok(ticket) = cycle.chores.ask(blocking_op.clone()) {
                    work.waiting = WaitReason::Outcome(ticket);
                }
                None
            }
            _ if work.step.may_bind_next() && self.order.is_binding() => None,
            WaitReason::Promise(id) => {
                (!self.core.pending_publications.contains_key(*id)).then_some(Outcome::Done)
            }
            WaitReason::Outcome(ticket) => {
                let outcome = self.outcome_of(*ticket).map(|done| done.outcome);
                outcome.or_else(|| self.fallback_outcome(&work.step, *ticket, cycle))
            }
        };
        let Some(outcome) = outcome else {
            self.order.in_progress.push_back(work);
            return 0;
        };
        let progress = self.core.advance(work.request, work.step, outcome);
        self.on_progress(work.request, progress, cycle);
        1
    }

    /// Returns a hostname's last known address, to use in place of the result of a lookup that
    /// takes too long.
    fn fallback_outcome(
        &mut self,
        step: &CommandStep,
        ticket: Ticket,
        cycle: &mut Cycle<'_>,
    ) -> Option<Outcome> {
        let CommandStep::Resolve(step) = step else {
            return None;
        };
        let late_ns = step.late_ns()?;
        if cycle.now.mono_ns < late_ns {
            cycle.wake.at(late_ns);
            return None;
        }
        let outcome = self.core.fallback_outcome(step)?;
        self.core.look_ups.give_up(ticket);
        Some(outcome)
    }

    fn on_progress(
        &mut self,
        request: CommandIds,
        progress: Result<Progress, reply::Refusal>,
        cycle: &mut Cycle<'_>,
    ) {
        let mut ask = |blocking_op: BlockingOp| match cycle.chores.ask(blocking_op.clone()) {
            Ok(ticket) => WaitReason::Outcome(ticket),
            Err(_) => WaitReason::Room(blocking_op),
        };
        let next = match progress {
            Ok(Progress::Done) => return,
            Ok(Progress::Waits(step, blocking_op)) => Ok((step, ask(blocking_op))),
            Ok(Progress::Follows(step, id)) => Ok((step, WaitReason::Promise(id))),
            Ok(Progress::Maps(step, log)) => {
                let blocking_op = self.core.make_log(log, cycle.names);
                let blocking_op =
                    blocking_op.inspect_err(|_| self.core.remove_pending(request.correlation_id));
                blocking_op.map(|blocking_op| (step, ask(blocking_op)))
            }
            Err(refusal) => Err(refusal),
        };
        match next {
            Ok((step, waiting)) => self.order.in_progress.push_back(PendingCommand {
                since_ns: cycle.now.mono_ns,
                request,
                step,
                waiting,
            }),
            Err(refusal) => {
                let now_ms = self.core.now.epoch_ms();
                self.core
                    .reply
                    .refuse(now_ms, request.correlation_id, &refusal);
            }
        }
    }

    /// Submits the queued messages and blocking operations, as far as their queues have room.
    fn flush(&mut self, cycle: &mut Cycle<'_>) {
        self.core.to_sender.flush();
        self.core.to_receiver.flush();
        while let Some(blocking_op) = self.core.unawaited_blocking_ops.pop_front() {
            if cycle.chores.ask(blocking_op.clone()).is_err() {
                self.core.unawaited_blocking_ops.push_front(blocking_op);
                return;
            }
        }
    }
}

/// Returns the size of any step of the wall clock between two readings, measured against the
/// monotonic clock.
fn clock_step_ns(before: Now, now: Now) -> Option<i64> {
    let step_ns = (now.epoch_ns - before.epoch_ns) - (now.mono_ns - before.mono_ns);
    (step_ns.abs() > CLOCK_STEP_NS).then_some(step_ns)
}

impl Agent for DriverConductor {
    fn name(&self) -> &str {
        "driver-conductor"
    }

    fn keeps_house(&self) -> bool {
        true
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.next_timer_ns = cycle.now.mono_ns;
        self.stall.start(cycle.now.mono_ns);
        Ok(())
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        let (core, now_ns) = (&self.core, probe.now.mono_ns);
        self.stall.measure(now_ns);
        let ring = self.commands.ring();
        let has_input = ring.consumer_position() != ring.producer_position()
            || !self.from_sender.is_empty()
            || !self.from_receiver.is_empty();
        let has_output = !core.to_sender.is_flushed()
            || !core.to_receiver.is_flushed()
            || !core.unawaited_blocking_ops.is_empty();
        let is_in_progress = !self.order.is_empty()
            || !self.image_work.is_empty()
            || self.next_image.is_some()
            || core.look_ups.is_pending();
        has_input
            || has_output
            || is_in_progress
            || core.gossip.as_ref().is_some_and(|it| it.has_work(now_ns))
            || clock_step_ns(core.now, probe.now).is_some()
            || self.visits.has_work(probe)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.take_time(cycle.now);
        self.stall.measure(cycle.now.mono_ns);
        self.completions.extend(cycle.mail.take_completions());
        let mut work = self.on_timer(cycle.waker_registry);
        // If a command has just advanced and others are still in progress, take no new command in
        // this cycle, so that those that waited for it run first.
        work += match self.work_on_commands(cycle) {
            done if done > 0 && !self.order.in_progress.is_empty() => done,
            done => done + self.take_command(cycle),
        };
        work += self.take_events(cycle);
        work += self.work_on_gossip(cycle)?;
        work += self.work_on_names(cycle);
        let has_changed_tables = work > 0;
        if has_changed_tables {
            self.visits.on_tables_changed(&self.core);
        }
        let (visited, due_ns) = self.visits.run(&mut self.core, cycle.probe());
        work += visited;
        self.flush(cycle);
        // Drop the results of blocking operations that nothing waits for, such as unmapping a log.
        self.discard_unawaited_completions();
        if has_changed_tables {
            let mut clients = self.core.clients.keys();
            let are_there = clients.any(|client_id| !cycle.waker_registry.knows(client_id));
            cycle.waker_registry.expect_strangers(are_there);
        }
        cycle.wake.at(self.next_timer_ns);
        if let Some(due_ns) = due_ns {
            cycle.wake.at(due_ns);
        }
        if self.core.is_termination_requested {
            return Err(Fault::stop("a client requested termination of the driver"));
        }
        Ok(WorkStatus::Worked(work))
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.core.cnc.close();
    }
}
