//! Parks an agent group's thread without losing wake-ups, using the protocol of [`crate::wakers`].
//!
//! A waker is the handle through which other threads wake a thread. The thread announces that it
//! will park, runs a final duty cycle, and parks only if that cycle found no work.

use std::{hint, io, rc::Rc, sync::Arc, thread};

use super::{Activity, AgentGroup, Control, NextCycle, Slot, Turns};
use crate::{
    agent::AgentProfile,
    clock::Now,
    idle::WakeReason,
    invoker::CycleStatus,
    wakers::{Listener, Wakers, descriptor::WakeDescriptor},
};

/// The maximum park durations of a thread with a waker. `LONGEST_NS` applies if all agents have set
/// a deadline. `LONGEST_WITHOUT_DEADLINE_NS` applies otherwise, and bounds how late their timers
/// fire. `LONGEST_POLLING_NS` applies if some client sends no wake-ups, and matches Aeron's longest
/// park. `LONGEST_OF_HELPERS_NS` is for threads that only serve requests, such as fsyncs.
pub(crate) const LONGEST_NS: u64 = 100_000_000;
const LONGEST_WITHOUT_DEADLINE_NS: u64 = 10_000_000;
const LONGEST_POLLING_NS: u64 = 1_000_000;
const LONGEST_OF_HELPERS_NS: u64 = 1_000_000_000;

/// The duration of the first park if an agent may have unreported work, because it set no deadline,
/// or received or queued I/O with a work count of 0.
const FIRST_POLL_NS: u64 = 1_000_000;

/// The time that is allowed for a store to leave another core's store buffer, which usually takes
/// as long as a cache miss. No architecture guarantees a limit. A store that takes even longer is
/// found when the park times out.
const STORE_DELAY_NS: i64 = 4_000;

/// The result of the final duty cycle before a park.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ParkCheck {
    pub(crate) cycled: CycleStatus,
    /// Whether the thread may park, because no agent had work and no wake-up arrived.
    pub(crate) may_wait: bool,
}

impl AgentGroup {
    /// Registers a waker, so that other threads can wake this one. If the backend does not support
    /// wakers, the thread polls for work instead.
    pub(crate) fn register_waker(&mut self, wakers: &Wakers) {
        self.listens = listener(&self.slots);
        let waker = wakers.register(self.listens).map(Rc::new);
        for queues in self
            .slots
            .iter_mut()
            .filter_map(|slot| slot.queues.as_mut())
        {
            queues.waker_registry = match &waker {
                Some(waker) => wakers.waker_registry_of(waker),
                None => wakers.waker_registry(),
            };
        }
        self.waker = waker.filter(|waker| self.backend.hear(waker));
    }

    /// Returns what this thread is woken for, or `None` if it has no waker.
    pub(crate) fn listens(&self) -> Option<Listener> {
        self.waker.is_some().then_some(self.listens)
    }

    /// Wakes the other threads that are parked, because this thread may have produced work for
    /// them.
    pub(crate) fn wake_others(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_others();
        }
    }

    /// Runs one duty cycle of a thread with a waker, and parks if the recent cycles were idle.
    pub(crate) fn cycle_or_park(&mut self, control: &mut Control) -> CycleStatus {
        if self.is_whole_node && self.had_activity() {
            self.wait_policy.expect_no_more();
        }
        if !self.wait_policy.may_wait() {
            if self.wait_policy.is_trying() {
                thread::yield_now();
            }
            let cycled = self.cycle(Turns::All, control);
            self.wait_policy.note(cycled);
            return cycled;
        }
        let ParkCheck { cycled, may_wait } = self.look(control);
        let has_polled_clients = control.halt.wakers().has_polled_clients();
        if self.wait_policy.note(cycled)
            && self.activity != Activity::Completion
            && has_polled_clients
        {
            self.wait_policy.start_polling();
        }
        if may_wait {
            let all_have_deadlines = self.all_have_deadlines();
            let longest_ns = self.longest_park_ns(has_polled_clients, all_have_deadlines);
            let first_ns = if self.had_activity() || !all_have_deadlines {
                FIRST_POLL_NS
            } else {
                longest_ns
            };
            let ns = self.wait_policy.next_wait(first_ns, longest_ns);
            let since_ns = self.now.mono_ns;
            let woken = match (self.sleep(ns), self.is_woken()) {
                (_, true) => WakeReason::Signal,
                (true, false) => WakeReason::Due,
                (false, false) => WakeReason::Timeout,
            };
            let took_ns = self.backend.now().mono_ns - since_ns;
            self.wait_policy.waited(ns, woken, took_ns);
        }
        self.wake();
        cycled
    }

    const fn longest_park_ns(&self, has_polled_clients: bool, all_have_deadlines: bool) -> u64 {
        match self.listens {
            Listener::Helper => LONGEST_OF_HELPERS_NS,
            _ if has_polled_clients => LONGEST_POLLING_NS,
            _ if all_have_deadlines => LONGEST_NS,
            _ => LONGEST_WITHOUT_DEADLINE_NS,
        }
    }

    /// Makes `descriptor` readable at each event that would end a park.
    pub(crate) fn signal_through(&mut self, descriptor: &Arc<WakeDescriptor>) -> io::Result<()> {
        self.backend.signal_through(descriptor)?;
        let wakers = self.waker.iter();
        let wakers = wakers.flat_map(|it| [it.descriptor(), it.gate_descriptor()]);
        wakers.flatten().try_for_each(|it| descriptor.add(it))
    }

    /// Does all that precedes a park, for a caller that then waits for `descriptor`. Returns the result of
    /// the final duty cycle, and the longest duration of that wait.
    pub(crate) fn prepare_to_wait(
        &mut self,
        descriptor: &WakeDescriptor,
        control: &mut Control,
    ) -> (CycleStatus, u64) {
        let cycled = if self.waker.is_some() {
            self.look(control).cycled
        } else {
            // The caller may have given the agents work since their last duty cycle.
            self.next_cycle = NextCycle::BeforePark {
                polls_sockets: false,
            };
            self.cycle(Turns::All, control)
        };
        if cycled != CycleStatus::Worked(0) {
            return (cycled, 0);
        }
        // This discards the events so far, so the checks of the backend and the waker must follow it.
        descriptor.reset();
        let longest_ns = if self.waker.is_none() || self.had_activity() {
            FIRST_POLL_NS
        } else {
            let has_polled_clients = control.halt.wakers().has_polled_clients();
            self.longest_park_ns(has_polled_clients, self.all_have_deadlines())
        };
        let wait_ns = self.backend.prepare_to_wait(longest_ns.min(LONGEST_NS));
        match self.is_woken() {
            true => (cycled, 0),
            false => (cycled, wait_ns.min(self.due_in_ns())),
        }
    }

    /// Checks for work once more, and then parks for at most `max_ns`.
    pub(crate) fn park(&mut self, max_ns: u64, control: &mut Control) -> CycleStatus {
        let ParkCheck { cycled, may_wait } = self.look(control);
        if may_wait {
            let is_in_doubt = self.waker.is_some() && self.had_activity();
            self.sleep(match is_in_doubt {
                true => max_ns.min(FIRST_POLL_NS),
                false => max_ns,
            });
        }
        self.wake();
        cycled
    }

    /// Announces a park, so that other threads wake this one from now on, and runs a final duty
    /// cycle. Without a waker, it runs no cycle.
    pub(crate) fn look(&mut self, control: &mut Control) -> ParkCheck {
        let Some(waker) = &self.waker else {
            let cycled = CycleStatus::Worked(0);
            return ParkCheck {
                cycled,
                may_wait: true,
            };
        };
        waker.announce();
        let announced_ns = waker.has_remote_clients().then(|| Now::read().mono_ns);
        // The final cycle before a park may skip polling the sockets. A thread that runs all agents
        // of a node announces a park after every cycle, however, and may never park while I/O keeps
        // arriving. In that case it must still poll its sockets.
        let polls_sockets = self.is_whole_node && self.activity == Activity::Completion;
        self.next_cycle = NextCycle::BeforePark { polls_sockets };
        let mut cycled = self.cycle(Turns::All, control);
        // A remote client may have missed the announcement while its append was not yet visible.
        // After any activity, the first park is short anyway.
        if let Some(announced_ns) = announced_ns
            && cycled == CycleStatus::Worked(0)
            && !self.had_activity()
        {
            while !self.is_woken() && Now::read().mono_ns - announced_ns < STORE_DELAY_NS {
                hint::spin_loop();
            }
            self.next_cycle = NextCycle::BeforePark {
                polls_sockets: false,
            };
            cycled = self.cycle(Turns::All, control);
        }
        ParkCheck {
            cycled,
            may_wait: cycled == CycleStatus::Worked(0) && !self.is_woken(),
        }
    }

    /// Withdraws the announcement that the thread is parked.
    pub(crate) fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.withdraw();
        }
    }

    /// Returns whether the thread has been woken since it announced its park.
    pub(crate) fn is_woken(&self) -> bool {
        self.waker.as_ref().is_some_and(|waker| waker.is_woken())
    }

    /// Returns whether the last cycle had any activity, even if its work count was 0.
    pub(crate) fn had_activity(&self) -> bool {
        self.activity != Activity::Nothing
    }

    /// Returns whether every agent, except those that only serve requests, has set a deadline for
    /// its next duty cycle.
    fn all_have_deadlines(&self) -> bool {
        let mut slots = self
            .slots
            .iter()
            .filter(|slot| !slot.profile.has(AgentProfile::ONLY_SERVES));
        slots.all(|slot| {
            let queues = slot.queues.as_ref();
            queues.is_none_or(|queues| queues.wake.requested().is_some())
        })
    }

    /// Parks for `max_ns`, unless I/O arrives or an agent's deadline comes first. Returns whether a
    /// deadline determined the timeout.
    pub(crate) fn sleep(&mut self, max_ns: u64) -> bool {
        let due_in = self.due_in_ns();
        let wait = max_ns.min(due_in);
        if wait > 0 {
            self.allow_park(wait);
            self.backend.park(wait);
        }
        wait == due_in
    }

    /// Keeps a wait of up to this length from counting as slow.
    pub(crate) const fn allow_park(&mut self, ns: u64) {
        if let Some(slow) = &mut self.slow {
            slow.on_park(ns);
        }
    }

    /// Returns the time until the earliest deadline of an agent.
    fn due_in_ns(&mut self) -> u64 {
        self.next_wake_ns().map_or(u64::MAX, |at| {
            let now = self.backend.now().mono_ns;
            u64::try_from(at.saturating_sub(now)).unwrap_or(0)
        })
    }
}

/// Returns what a thread with these agents must be woken for.
fn listener(slots: &[Slot]) -> Listener {
    let mut helpers = slots
        .iter()
        .map(|slot| slot.profile.has(AgentProfile::ONLY_SERVES));
    match (helpers.clone().all(|only| only), helpers.any(|only| only)) {
        (true, _) => Listener::Helper,
        (false, true) => Listener::WorkerAndHelper,
        (false, false) => Listener::Worker,
    }
}
