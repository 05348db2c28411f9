//! The driver conductor, the agent that executes client commands, announces images, updates
//! publisher limits and manages the lifecycle of streams and clients (spec 04 §2).
//!
//! Each concern is a component that owns its table and its deadline, such as [`clients`], [`ipc`],
//! [`images`] and [`send_endpoints`]. [`dispatch`] owns the components and passes work to them, and
//! [`context`] holds the services that they share. [`DriverConductor::do_work`] is the complete
//! duty cycle.

mod clients;
pub(crate) mod commands;
mod completions;
pub(crate) mod context;
pub(crate) mod counters;
pub(crate) mod dispatch;
mod encryption_reports;
pub(super) mod endpoints;
pub(crate) mod names;
mod reservations;
mod rounds;
pub(crate) mod storage;
pub(super) mod streams;
mod wake_slots;

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    halt::{Cause, with_cause},
    io::{BlockingOps, Outcome, completions::drain},
    readiness::{Readiness, Schedule, wake_others},
    scheduler::{Depth, Probe},
    wakers::WakerRegistry,
};

use self::{
    commands::{Commands, reply::Refusal},
    completions::Completions,
    context::Context,
    dispatch::Components,
    encryption_reports::{EncryptionReports, announce_plain},
    endpoints::{confinement::Confinement, protection::Policy},
    wake_slots::WakeSlots,
};
use super::{
    delegates::{FromReceiver, FromSender},
    encryption::{Encryption, KeyWorker, Links, PlainTraffic, PlainTrafficChoice},
    event_log::EventLogReader,
    stall::{self, StallTracker},
};
use crate::{
    cnc::{DriverHeartbeat, NewCnc},
    counters::SystemCounter,
};

/// The maximum number of events taken from each of the sender and the receiver per duty cycle.
const EVENTS_PER_CYCLE: usize = 16;

/// The smallest difference between the wall clock and the monotonic clock that counts as a clock
/// step. The two clocks are not read at the same instant.
const CLOCK_STEP_NS: i64 = 10_000_000;

/// The driver's conductor agent, which executes client commands and manages the lifecycle of
/// publications, subscriptions and images.
pub struct DriverConductor {
    context: Context,
    components: Components,
    commands: Commands,
    completions: Completions,
    wake_slots: WakeSlots,
    parts: ConductorParts,
    encryption: Option<EncryptionReports>,
    pub(super) plain_traffic: PlainTrafficChoice,
    next_heartbeat_ns: i64,
}

/// A callback that receives the token of a client's termination request, and returns whether the
/// driver should terminate.
pub(crate) type TerminationValidator = Box<dyn FnMut(&[u8]) -> bool + Send>;

/// The conductor's CnC file, its queues of events and its stall tracker.
pub(crate) struct ConductorParts {
    pub(crate) cnc: NewCnc,
    pub(crate) event_log: Option<EventLogReader>,
    pub(crate) from_sender: crossbeam_channel::Receiver<FromSender>,
    pub(crate) from_receiver: crossbeam_channel::Receiver<FromReceiver>,
    pub(crate) stall: StallTracker,
}

impl DriverConductor {
    pub(crate) fn new(
        context: Context,
        components: Components,
        commands: Commands,
        parts: ConductorParts,
    ) -> Self {
        Self {
            context,
            components,
            commands,
            completions: Completions::default(),
            wake_slots: WakeSlots::default(),
            parts,
            encryption: None,
            plain_traffic: PlainTrafficChoice::default(),
            next_heartbeat_ns: i64::MIN,
        }
    }

    pub(crate) fn label_duty_cycles(&self, threading_mode: &str) {
        let counters = &self.context.counters;
        for agent in [stall::CONDUCTOR, stall::SENDER, stall::RECEIVER] {
            counters.append_label(agent.longest, &format!(": {threading_mode}"));
            counters.append_label(agent.exceeded, &format!(" {threading_mode}"));
        }
    }

    pub(crate) fn set_termination_validator(&mut self, validator: TerminationValidator) {
        self.commands.set_validator(validator);
    }

    pub(crate) fn disable_prefaulting(&mut self) {
        self.context.prefaults.disable();
    }

    pub(crate) fn use_huge_pages(&mut self) {
        self.context.prefaults.use_huge_pages();
        self.context.logs.defer_allocation();
    }

    /// Turns encryption on. Returns its worker, and the links of the sender and of the receiver.
    pub(super) fn encrypt(
        &mut self,
        encryption: Encryption,
    ) -> Result<(KeyWorker, [Box<Links>; 2]), Refusal> {
        let context = &mut self.context;
        let (reports, (counters, report_sender)) = EncryptionReports::new(context, &encryption)?;
        self.encryption = Some(reports);
        context.policy = Policy::new(encryption.settings().clone());
        let silence_ns = context.settings.image_liveness_timeout.0;
        let (worker, [sender, receiver, resolver]) =
            encryption.start(counters, report_sender, &context.reply.events, silence_ns);
        self.components.encrypt_gossip(resolver);
        Ok((worker, [sender, receiver]))
    }

    /// Returns a handle to the driver's heartbeat, so that startup code can keep it fresh until the
    /// conductor's duty cycle runs.
    pub fn driver_heartbeat(&self) -> DriverHeartbeat {
        self.parts.cnc.driver_heartbeat()
    }

    /// Takes the reader of the events that [`event_log`](super::DriverSettings::event_log) enables.
    ///
    /// Returns `None` if no events are enabled, or if the reader was already taken.
    pub fn take_event_log(&mut self) -> Option<EventLogReader> {
        self.parts.event_log.take()
    }

    fn take_time(&mut self, now: Now) {
        let context = &mut self.context;
        if let Some(step_ns) = clock_step_ns(context.now, now) {
            // Aeron clients compare the heartbeat with their wall clock, so update it now rather
            // than at the next timer check.
            self.parts.cnc.heartbeat(now.epoch_ms());
            context.counters.on_clock_step(step_ns / 1_000_000);
        }
        context.now = now;
        context.counters.set_time(now.epoch_ms());
        context.reply.events.now_ns = now.mono_ns;
    }

    /// Updates the heartbeat once per timer interval, and runs the periodic checks that are due
    /// (04 §2.3.2).
    fn on_timer(&mut self, wakers: &WakerRegistry) -> usize {
        let (context, mut work) = (&mut self.context, 0);
        if context.now_ns() >= self.next_heartbeat_ns {
            self.next_heartbeat_ns = context.now_ns() + context.settings.timer_interval.0;
            self.parts.cnc.heartbeat(context.now_ms());
            let clients = self.components.clients();
            self.wake_slots.check(wakers, |id| clients.contains(id));
            self.commands.check_blocked(context);
            if let Some(encryption) = &mut self.encryption {
                encryption.on_timer(context);
            }
            work += 1;
        }
        if context.now_ns() >= Schedule::of(&self.components).exact_ns {
            work += self.components.check(context, wakers);
        }
        work
    }

    /// Handles a bounded number of events from the sender and the receiver (04 §2.3.4).
    fn take_events(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let (context, components) = (&mut self.context, &mut self.components);
        let mut work = components.poll_images(context, cycle, &mut self.completions);
        for event in self.parts.from_sender.try_iter().take(EVENTS_PER_CYCLE) {
            components.on_sender_event(context, event);
            work += 1;
        }
        work += self.encryption.as_mut().map_or(0, |it| it.poll(context));
        let mut events = self.parts.from_receiver.try_iter().take(EVENTS_PER_CYCLE);
        while components.takes_receiver_events()
            && let Some(event) = events.next()
        {
            components.on_receiver_event(context, cycle, event);
            work += 1;
        }
        work
    }

    /// Discards the results that nothing waits for. A failure counts as a log buffer that could not
    /// be freed, unless it is of an abandoned name lookup.
    fn discard_unawaited_completions(&mut self) {
        self.completions.retain(|completion| {
            let ticket = completion.ticket;
            if self.components.waits_for(ticket) || self.commands.waits_for(ticket) {
                return true;
            }
            if !self.components.was_given_up(ticket)
                && matches!(completion.outcome, Outcome::Failed(_))
            {
                self.context.count(SystemCounter::FreeFails);
            }
            false
        });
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

    fn profile(&self) -> AgentProfile {
        AgentProfile::KEEPS_HOUSE
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.parts.stall.start(cycle.now.mono_ns);
        let context = &mut self.context;
        let Some(traffic) = self.plain_traffic.get().filter(|_| context.policy.is_off()) else {
            return Ok(());
        };
        if traffic == PlainTraffic::Loopback {
            context.confinement = Confinement::Loopback;
        }
        announce_plain(context, traffic).map_err(|refusal| Fault::stop(refusal.text().to_owned()))
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.parts.stall.measure(probe.now.mono_ns);
        // Gaps, windows, limits and a client that waits for its answer cannot wait for a full cycle.
        if probe.depth == Depth::Brief {
            return self.context.visits.has_work(probe) || self.commands.has_work();
        }
        self.commands.has_work()
            || !self.parts.from_sender.is_empty()
            || !self.parts.from_receiver.is_empty()
            || self.encryption.as_ref().is_some_and(|it| it.has_work())
            || self.context.has_output()
            || self.context.prefaults.has_work()
            || self.components.has_input(probe)
            || clock_step_ns(self.context.now, probe.now).is_some()
            || self.context.visits.has_work(probe)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.take_time(cycle.now);
        self.parts.stall.measure(cycle.now.mono_ns);
        self.completions.extend(drain(cycle.mail));
        let mut work = self.on_timer(WakerRegistry::of(cycle));
        work += self.commands.poll(
            &mut self.context,
            &mut self.components,
            cycle,
            &mut self.completions,
        );
        work += self.take_events(cycle);
        let (context, components) = (&mut self.context, &mut self.components);
        work += components.poll_names(context, cycle, &mut self.completions)?;
        if work > 0 {
            components.clients().report_polled(WakerRegistry::of(cycle));
            if cycle.probe().depth == Depth::Brief {
                wake_others(cycle.wake);
            }
        }
        work += components.visit(context, cycle.probe());
        work += context
            .prefaults
            .poll(BlockingOps::of(cycle), &mut self.completions);
        context.to_sender.flush();
        context.to_receiver.flush();
        context.logs.flush(BlockingOps::of(cycle));
        let due_ns = Schedule::of(components)
            .exact_ns
            .min(context.visits.deadline_ns());
        cycle
            .wake
            .at(due_ns.min(self.next_heartbeat_ns).max(cycle.now.mono_ns));
        self.discard_unawaited_completions();
        if self.commands.is_termination_requested() {
            let stop = Fault::stop("a client requested termination of the driver");
            return Err(with_cause(stop, Cause::ClientRequest));
        }
        Ok(WorkStatus::Worked(work))
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.parts.cnc.close();
    }
}
