//! Computes when a member needs its next duty cycle.
//!
//! A *slow tick* is a duty cycle in which the consensus module also does its housekeeping.

use taranis_runtime::{
    clock::Now,
    io::{Wake, queues::TICK_NS},
    readiness::{Schedule, wake_others},
    running_clock::RunningClock,
};

use super::context::ModuleContext;

/// The interval between slow ticks, which do the housekeeping, while a component awaits something.
const PENDING_NS: i64 = 10_000_000;
/// The longest interval between the slow ticks of an idle member.
const IDLE_NS: i64 = 100_000_000;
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

/// Returns whether the election state, which changed at `since_ns`, is so recent that new
/// connections are expected.
pub(super) const fn is_new(since_ns: i64, now_ns: i64) -> bool {
    now_ns < since_ns.saturating_add(NEW_NS)
}

/// How urgently the member polls for what it awaits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Urgency {
    is_new: bool,
    is_urgent: bool,
}

impl Urgency {
    /// `since_ns` is the time of the last election state change. Clients wait just after that, and
    /// during a leadership transfer.
    pub(crate) const fn of(since_ns: i64, now_ns: i64, is_transferring: bool) -> Self {
        Self {
            is_new: is_new(since_ns, now_ns),
            is_urgent: is_transferring || now_ns < since_ns.saturating_add(MOMENT_NS),
        }
    }

    const fn soon_ns(self) -> i64 {
        if self.is_urgent { AT_ONCE_NS } else { SOON_NS }
    }
}

/// The times of a member's duty cycles and slow ticks, on the system's clock.
#[derive(Debug)]
pub(crate) struct Pacing {
    /// The interval between the slow ticks of an idle member.
    idle_ns: i64,
    last_tick_ns: i64,
    next_tick_ns: i64,
    /// The time from which the member has work without any input.
    due_ns: i64,
    /// When the member last woke the agents on which its tasks wait.
    woke_ns: i64,
}

impl Pacing {
    /// Creates the pacing of a member whose first slow tick is due.
    ///
    /// An idle member must not sleep for so long that it takes that for a pause, or for a duty
    /// cycle above the threshold. It sleeps whole ticks of the runtime, so that it wakes together
    /// with the other agents of its thread.
    pub(crate) fn new(context: &ModuleContext) -> Self {
        let shortest_ns = context
            .leader_heartbeat_interval
            .0
            .min(context.cycle_threshold.0);
        Self {
            idle_ns: (shortest_ns / 2).clamp(TICK_NS, IDLE_NS) / TICK_NS * TICK_NS,
            last_tick_ns: i64::MIN,
            next_tick_ns: i64::MIN,
            due_ns: i64::MIN,
            woke_ns: i64::MIN,
        }
    }

    #[inline]
    pub(crate) const fn is_due(&self, system: Now) -> bool {
        system.mono_ns >= self.due_ns
    }

    /// Makes a slow tick due at once.
    pub(super) const fn hurry(&mut self) {
        (self.last_tick_ns, self.next_tick_ns) = (i64::MIN, i64::MIN);
    }

    /// Returns whether this duty cycle is a slow tick.
    pub(super) const fn take_slow_tick(&mut self, system: Now) -> bool {
        let is_due = system.mono_ns >= self.next_tick_ns;
        if is_due {
            self.last_tick_ns = system.mono_ns;
        }
        is_due
    }

    /// Wakes the archive, the driver and the services at intervals while the member has tasks or
    /// clients are waiting, because they may not have seen its requests yet.
    pub(super) const fn wake_peers(
        &mut self,
        urgency: Urgency,
        has_tasks: bool,
        system: Now,
        wake: &mut Wake,
    ) {
        let is_due = (has_tasks || urgency.is_urgent)
            && system.mono_ns >= self.woke_ns.saturating_add(urgency.soon_ns());
        if is_due {
            self.woke_ns = system.mono_ns;
            wake_others(wake);
        }
    }

    /// Requests the member's next duty cycle.
    pub(super) fn plan(
        &mut self,
        schedule: Schedule,
        urgency: Urgency,
        clock: &RunningClock,
        system: Now,
        wake: &mut Wake,
    ) {
        let exact_ns = clock.to_system_ns(schedule.exact_ns);
        let lax_ns = clock.to_system_ns(schedule.lax_ns);
        // An overdue deadline could not be met, for example because the log is full.
        let is_overdue = exact_ns.min(lax_ns) <= system.mono_ns;
        let is_busy = schedule.is_busy || is_overdue || urgency.is_urgent;
        self.next_tick_ns = if urgency.is_new {
            self.last_tick_ns.saturating_add(urgency.soon_ns())
        } else if is_busy || schedule.is_pending {
            self.last_tick_ns.saturating_add(PENDING_NS)
        } else {
            let periods = self.last_tick_ns.div_euclid(self.idle_ns);
            (periods + 1).saturating_mul(self.idle_ns)
        };
        if is_busy {
            self.due_ns = i64::MIN;
            return wake.at(system.mono_ns.saturating_add(urgency.soon_ns()));
        }
        self.due_ns = self.next_tick_ns.min(exact_ns).min(lax_ns);
        wake.at(self.next_tick_ns.min(exact_ns).max(system.mono_ns));
        if lax_ns < self.next_tick_ns {
            wake.tick_from(lax_ns);
        }
    }
}
