//! The client conductor, the only part of a client that reads the driver's events and writes
//! commands to it (spec 05 §1.6).
//!
//! | file | responsibility |
//! |---|---|
//! | `events.rs` | handling the driver's events |
//! | `forwarding.rs` | writing requests to the driver as commands |
//! | `outbox.rs` | commands that wait to be written, and their order |
//! | `pending.rs`, `refusals.rs` | commands that await a response; backoff for retryable errors |
//! | `resources.rs` | the publications, subscriptions and counters that this client has registered |
//! | `logs.rs` | mapped log buffers |
//! | `liveness.rs`, `heartbeat.rs`, `stand_in.rs` | driver and client liveness, including while the conductor's thread is stalled |
//! | `handlers.rs` | application callbacks |
//!
//! Handles submit requests through a bounded queue, which the conductor reads only while the
//! to-driver ring buffer accepts commands. The conductor therefore never blocks, and its memory use
//! is bounded except for what the driver itself announces.

mod events;
mod forwarding;
mod handlers;
mod heartbeat;
mod liveness;
mod logs;
mod outbox;
mod pending;
mod prefaults;
mod refusals;
mod resources;
mod stand_in;

use std::{cell::Cell, collections::VecDeque, sync::Arc, thread};

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::{Cycle, Queues},
    heartbeat::Heartbeats,
    io::BlockingOps,
    log_limiter::LogLimiter,
    mem::{
        RegionMapper,
        broadcast::{self, ReceiveError},
        counters::open_counters,
        ring::mpsc,
    },
    readiness::wake_when_idle_from,
    scheduler::{Depth, Probe},
    wakers::{RemoteWaker, WakerRegistry, Wakers},
};

use self::{
    handlers::CounterListeners,
    heartbeat::Heartbeat,
    liveness::{Due, Limits, Liveness, LivenessFailure},
    logs::{Logs, Mapper},
    outbox::Outbox,
    pending::PendingCommands,
    refusals::ErrorBackoff,
    resources::Resources,
    stand_in::StandInTimestamp,
};
use super::{
    alarm::ConductorWaker, context::Context, counter::CounterEvent, error::ClientError,
    image::ImageHandlers, link::Link,
};
use crate::{cnc::Cnc, command::commands::NULL_ID};

pub use handlers::{ErrorHandler, Handlers, PublicationErrorFrame, PublicationErrorHandler};

/// The maximum number of driver events read per duty cycle.
const EVENTS_PER_CYCLE: usize = 16;
/// The number of duty cycles for which a closing client tries to notify the driver.
const CLOSE_CYCLES: u32 = 10;

/// The agent that serves a client's handles. It must run at least once per client liveness timeout
/// of the driver (10 s by default). How often it runs determines the latency of commands and of
/// image notifications.
///
/// When the client is closed, loses its driver or times out, the conductor permanently closes every
/// handle.
#[derive(Debug)]
pub struct ClientConductor {
    events: broadcast::Receiver,
    core: ConductorState,
    /// The lock that shows the driver that this process is alive, if the client has one.
    pub(super) presence: Option<crate::cnc::presence::Presence>,
}

#[derive(Debug)]
struct ConductorState {
    context: Context,
    link: Arc<Link>,
    ring: mpsc::Producer,
    outbox: Outbox,
    awaited: PendingCommands,
    refusals: ErrorBackoff,
    resources: Resources,
    released: i64,
    logs: Logs,
    /// Events that wait for a log buffer to be mapped, and all events received after them.
    deferred: VecDeque<(i32, Box<[u8]>)>,
    handlers: Handlers,
    error_limiter: LogLimiter,
    listeners: CounterListeners,
    liveness: Liveness,
    heartbeat: Heartbeat,
    /// The time of the last stand-in heartbeat, which another thread writes while this one is
    /// stalled. `None` until a stand-in is registered.
    stand_in: Option<StandInTimestamp>,
    has_run: bool,
    now_ns: i64,
    scratch: Vec<u8>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// All handles are closed. The conductor has `cycles_left` more duty cycles to notify the
    /// driver.
    Closing {
        cycles_left: u32,
    },
    Ended,
}

impl ClientConductor {
    /// Creates a conductor for an attached CnC file, and the `Link`, the shared state through which
    /// the client's handles submit requests to it. With `names`, it looks for the driver's waker.
    pub(super) fn new(
        context: Context,
        mut handlers: Handlers,
        cnc: Cnc,
        now: Now,
        names: Option<&RegionMapper>,
    ) -> Result<(Self, Arc<Link>), ClientError> {
        context.check_against(cnc.client_liveness_timeout_ns())?;
        let ring = mpsc::Producer::open(cnc.to_driver().clone())
            .map_err(|error| ClientError::malformed("ring", error))?;
        let events = broadcast::Receiver::open(cnc.to_clients().clone())
            .map_err(|error| ClientError::malformed("broadcast", error))?;
        let counters = open_counters(
            cnc.counters_values().clone(),
            cnc.counters_metadata().clone(),
        )
        .map_err(|error| ClientError::malformed("counters", error))?;
        let limits = Limits {
            idle_sleep_ns: context.idle_sleep.0,
            keep_alive_interval_ns: context.keep_alive_interval.0,
            inter_service_timeout_ns: cnc.client_liveness_timeout_ns(),
            driver_timeout_ns: context.driver_timeout.as_ns(),
        };
        let liveness = Liveness::new(limits, cnc.driver_heartbeat_ms(), now.mono_ns);
        let client_id = cnc.next_correlation_id();
        let find = |names| RemoteWaker::find(names, &context.aeron_dir, client_id);
        let remote_waker = names.and_then(find).map(Arc::new);
        let (link, requests) = Link::new(
            client_id,
            cnc,
            counters,
            remote_waker,
            events.tail(),
            context.plain_credentials,
        );
        let mut listeners = CounterListeners::default();
        if let Some(listener) = handlers.counters.take() {
            listeners.add(NULL_ID, listener);
        }
        let core = ConductorState {
            link: Arc::clone(&link),
            ring,
            outbox: Outbox::new(requests),
            awaited: PendingCommands::default(),
            refusals: ErrorBackoff::new(),
            resources: Resources::default(),
            released: 0,
            logs: Logs::new(context.resource_linger.0, context.pre_touch_mapped_memory),
            deferred: VecDeque::new(),
            handlers,
            error_limiter: LogLimiter::default(),
            listeners,
            liveness,
            heartbeat: Heartbeat::new(client_id, context.client_name.clone()),
            stand_in: None,
            has_run: false,
            now_ns: now.mono_ns,
            scratch: Vec::new(),
            phase: Phase::Running,
            context,
        };
        Ok((
            Self {
                events,
                core,
                presence: None,
            },
            link,
        ))
    }

    /// Creates the wakers for a dedicated conductor thread. From now on the client's handles wake
    /// that thread.
    pub(super) fn register_wakers(&self) -> Wakers {
        let wakers = Wakers::new();
        wakers.waker_registry().expect_strangers(false);
        let alarm = || Arc::new(ConductorWaker::new(wakers.clone(), self.events.tail()));
        self.core.link.alarm.get_or_init(alarm);
        wakers
    }

    /// Runs one duty cycle, for callers that run the conductor directly instead of as an agent. Log
    /// buffers are mapped and unmapped inline, which blocks briefly. When the conductor runs as an
    /// agent, it submits blocking operations instead.
    pub fn do_cycle(&mut self, now: Now, names: &RegionMapper) -> WorkStatus {
        self.turn_with(now, Mapper::Now(names))
    }

    fn turn_in(&mut self, cycle: &mut Cycle<'_>) -> WorkStatus {
        if self.core.stand_in.is_none() {
            self.core.register_client(WakerRegistry::of(cycle));
            let stand_in = StandInTimestamp::never();
            Heartbeats::of(cycle).keep(stand_in.writer(&self.core.link));
            self.core.stand_in = Some(stand_in);
            // The driver times a client out only after its first command, so an agent may start at any time.
            if !self.core.has_run {
                self.core.liveness.restart(cycle.now.mono_ns);
            }
        }
        let queues = Queues::of(cycle);
        self.core
            .logs
            .take_arrivals(queues.mail, queues.blocking_ops);
        self.turn_with(cycle.now, Mapper::Later(BlockingOps::of(cycle)))
    }

    fn turn_with(&mut self, now: Now, mut mapper: Mapper<'_>) -> WorkStatus {
        let turn = CycleGuard::begin(self);
        turn.conductor.run_cycle(now, &mut mapper)
    }

    fn run_cycle(&mut self, now: Now, mapper: &mut Mapper<'_>) -> WorkStatus {
        (self.core.now_ns, self.core.has_run) = (now.mono_ns, true);
        match self.core.phase {
            Phase::Running => {}
            Phase::Closing { cycles_left } => {
                self.core.logs.expire(now.mono_ns, mapper);
                return self.core.notify_driver(cycles_left);
            }
            Phase::Ended => return WorkStatus::Finished,
        }
        if self.core.link.signals.is_close_requested() {
            return self.close();
        }
        match self.work(now, mapper) {
            Ok(work) => WorkStatus::Worked(work),
            Err(error) => {
                self.core.report(&error);
                self.close()
            }
        }
    }

    /// Closes all handles immediately. The driver is notified in the following duty cycles, so keep
    /// running them until one returns [`WorkStatus::Finished`].
    pub fn close(&mut self) -> WorkStatus {
        if self.core.phase == Phase::Running {
            let closing = CycleGuard::begin(self);
            closing.conductor.core.close_all();
            closing.conductor.core.phase = Phase::Closing {
                cycles_left: CLOSE_CYCLES,
            };
        }
        WorkStatus::Worked(1)
    }

    /// Returns whether all handles are closed and the conductor has finished notifying the driver.
    pub fn is_terminated(&self) -> bool {
        self.core.phase == Phase::Ended
    }

    fn work(&mut self, now: Now, mapper: &mut Mapper<'_>) -> Result<usize, ClientError> {
        let mut work = self.core.check_liveness(now, mapper)?;
        work += self.core.forward_requests();
        work += self.core.apply_deferred(mapper)?;
        work += self.read_events(mapper)?;
        self.core.logs.prefaults.check(now.mono_ns, mapper);
        work += self.core.refusals.deliver_due(now.mono_ns);
        work += self.core.resources.feed_pollers();
        Ok(work)
    }

    fn read_events(&mut self, mapper: &mut Mapper<'_>) -> Result<usize, ClientError> {
        let Self { events, core, .. } = self;
        for read in 0..EVENTS_PER_CYCLE {
            let mut outcome = Ok(());
            match events
                .receive(|type_id, message| outcome = core.on_event(type_id, message, mapper))
            {
                Ok(true) => outcome?,
                Ok(false) => return Ok(read),
                Err(ReceiveError::Lapped) => return Err(ClientError::BroadcastLapped),
                Err(corrupt) => return Err(ClientError::BroadcastCorrupt(corrupt.into())),
            }
        }
        Ok(EVENTS_PER_CYCLE)
    }
}

impl Agent for ClientConductor {
    fn name(&self) -> &str {
        "aeron-client"
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::KEEPS_HOUSE
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        if probe.depth == Depth::Brief {
            return false;
        }
        let (core, signals) = (&self.core, &self.core.link.signals);
        self.events.has_message()
            || !core.outbox.is_empty()
            || signals.released() != core.released
            || signals.is_close_requested()
            || core.phase != Phase::Running
            || !core.deferred.is_empty()
            || core.resources.has_backlog
            || core.refusals.is_due(probe.now.mono_ns)
            || probe.now.mono_ns >= core.liveness.next_poll_ns()
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let turn = self.turn_in(cycle);
        let next_ns = self.core.liveness.next_poll_ns();
        match self.core.link.alarm.get() {
            // On a dedicated thread, wake exactly at the next liveness check. On a shared thread,
            // the first wake-up of an idle thread after that time is enough.
            Some(_) => cycle.wake.at(next_ns),
            None => wake_when_idle_from(cycle.wake, next_ns),
        }
        Ok(turn)
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.core.now_ns = cycle.now.mono_ns;
        Ok(match self.core.phase {
            Phase::Running => self.close(),
            Phase::Closing { .. } | Phase::Ended => self.turn_in(cycle),
        })
    }
}

thread_local! {
    /// Whether this thread is inside a conductor's duty cycle. A handler that blocked for a
    /// response there would deadlock.
    static IN_DUTY_CYCLE: Cell<bool> = const { Cell::new(false) };
}

pub(super) fn is_in_duty_cycle() -> bool {
    IN_DUTY_CYCLE.get()
}

/// A guard for a duty cycle or a close in progress. If a handler panics, the guard removes all
/// handlers and closes the client.
struct CycleGuard<'a> {
    conductor: &'a mut ClientConductor,
    /// Whether this runs inside another duty cycle. A handler may invoke another client's
    /// conductor.
    is_nested: bool,
}

impl<'a> CycleGuard<'a> {
    fn begin(conductor: &'a mut ClientConductor) -> Self {
        Self {
            conductor,
            is_nested: IN_DUTY_CYCLE.replace(true),
        }
    }
}

impl Drop for CycleGuard<'_> {
    fn drop(&mut self) {
        IN_DUTY_CYCLE.set(self.is_nested);
        if thread::panicking() {
            self.conductor.core.clear_handlers();
            self.conductor.close();
        }
    }
}

impl Drop for ClientConductor {
    /// Closes all handles, which can outlive the conductor and must not behave as if they were
    /// still registered with the driver.
    fn drop(&mut self) {
        self.close();
    }
}

impl ConductorState {
    fn check_liveness(&mut self, now: Now, mapper: &mut Mapper<'_>) -> Result<usize, ClientError> {
        let cnc = &self.link.cnc;
        let stand_in_ns = self
            .stand_in
            .as_ref()
            .map_or(i64::MIN, StandInTimestamp::last_ns);
        // No responses were read during a stall, so extend the deadlines by its length.
        self.awaited
            .postpone(self.liveness.stalled_ns(now.mono_ns, stand_in_ns));
        let due = self
            .liveness
            .turn(now.mono_ns, stand_in_ns, || cnc.driver_heartbeat_ms());
        let due = due.map_err(|failure| self.liveness_error(failure))?;
        if due == Due::Nothing {
            return Ok(0);
        }
        if due == Due::KeepAlive && self.heartbeat.beat(&self.link.counters, now.epoch_ms())? {
            self.liveness.kept_alive(now.mono_ns);
            if let Some(remote_waker) = &self.link.remote_waker {
                remote_waker.claim_slot();
            }
        }
        self.logs.expire(now.mono_ns, mapper);
        // The checks themselves are not work, or each would wake the node's other threads.
        let overdue = self.awaited.overdue(now.mono_ns);
        let failed = overdue.len();
        for request in overdue {
            request.ask.fail(ClientError::NoResponse {
                correlation_id: request.correlation_id,
                timeout_ms: self.context.driver_timeout.0,
            });
        }
        Ok(failed)
    }

    fn liveness_error(&self, failure: LivenessFailure) -> ClientError {
        let dir = || self.context.aeron_dir.clone();
        match failure {
            LivenessFailure::NotServiced { interval_ns } => ClientError::ServiceTimeout {
                timeout_ns: self.link.cnc.client_liveness_timeout_ns(),
                interval_ns,
            },
            LivenessFailure::DriverShutdown => ClientError::DriverShutdown { dir: dir() },
            LivenessFailure::DriverSilent { age_ms } => ClientError::DriverTimeout {
                dir: dir(),
                age_ms,
                timeout_ms: self.context.driver_timeout.0,
            },
        }
    }

    /// Reports an error that no call returns to the application's error handler.
    fn report(&mut self, error: &ClientError) {
        self.handlers
            .error(error, &mut self.error_limiter, self.now_ns);
    }

    /// Removes all handlers, so that none is called again.
    fn clear_handlers(&mut self) {
        self.handlers = Handlers::default();
        self.listeners = CounterListeners::default();
        for entry in self.resources.subscriptions.values_mut() {
            entry.handlers = ImageHandlers::default();
        }
    }

    /// Closes every handle and fails every outstanding request (spec 05 §2.9). If a handler panics,
    /// the next call does the remaining work.
    fn close_all(&mut self) {
        self.link.signals.set_closed();
        self.take_released();
        let counters = self
            .resources
            .force_close(&mut self.logs, &mut self.handlers, self.now_ns);
        for (registration_id, counter_id) in counters {
            self.listeners.notify(CounterEvent::Unavailable {
                registration_id,
                counter_id,
            });
        }
        let unsent = self.outbox.take_obsolete();
        let answered = self.refusals.drain();
        for request in unsent
            .into_iter()
            .chain(self.awaited.drain())
            .chain(answered)
        {
            request.ask.fail(ClientError::Closed);
        }
        self.handlers.close();
    }

    /// Records in the waker registry that this client runs on one of the node's threads. If its
    /// driver is in the same node, the client then needs no cross-process wake-ups.
    fn register_client(&self, waker_registry: &WakerRegistry) {
        waker_registry.welcome(self.link.client_id);
        if let Some(remote_waker) = &self.link.remote_waker {
            waker_registry.take_in(remote_waker);
        }
    }
}
