//! Parks an agent group's thread without losing wake-ups, using the protocol of [`crate::wakers`].

use std::{rc::Rc, thread};

use super::{AgentGroup, Slot, Stir, Turns};
use crate::{
    halt::Halt,
    idle::Woken,
    invoker::{CycleStatus, FaultHandler},
    wakers::{Listener, Wakers},
};

/// For how long a thread may wait that is woken when there is work: if all its agents say when their clocks have some; if not, they are late by no
/// more; and where somebody may do something who does not ring, as long as Aeron's threads wait at most.
const LONGEST_NS: u64 = 100_000_000;
const LONGEST_IN_DOUBT_NS: u64 = 10_000_000;
const LONGEST_FOR_STRANGERS_NS: u64 = 1_000_000;
const LONGEST_OF_HELPERS_NS: u64 = 100_000_000;

/// The first wait while an agent may have more to do than it says: it does not ask when it is to have its next turn, or took in or staged
/// something and called that no work.
const FIRST_IN_DOUBT_NS: u64 = 1_000_000;

/// What a look before a wait came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Looked {
    pub(crate) cycled: CycleStatus,
    /// Nobody had work, and nobody rang.
    pub(crate) may_wait: bool,
}

impl AgentGroup {
    /// Lets other threads wake this one. A backend that can't be woken looks for work by itself.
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

    /// What wakes this thread; `None` if nobody does.
    pub(crate) fn listens(&self) -> Option<Listener> {
        self.waker.is_some().then_some(self.listens)
    }

    /// Wakes those who wait for what this thread did.
    pub(crate) fn wake_others(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_others();
        }
    }

    /// One cycle of a thread that others wake, and a wait after cycles without work.
    pub(crate) fn go_on(&mut self, halt: &Halt, on_fault: &mut FaultHandler) -> CycleStatus {
        if self.is_whole_node && self.has_stirred() {
            self.wait_policy.expect_no_more();
        }
        if !self.wait_policy.may_wait() {
            if self.wait_policy.is_trying() {
                thread::yield_now();
            }
            let cycled = self.cycle(Turns::All, halt, on_fault);
            self.wait_policy.note(cycled);
            return cycled;
        }
        let Looked { cycled, may_wait } = self.look(halt, on_fault);
        let has_strangers = halt.wakers().has_strangers();
        if self.wait_policy.note(cycled) && self.stir != Stir::Completion && has_strangers {
            self.wait_policy.lose();
        }
        if may_wait {
            let all_ask = self.all_ask();
            let longest_ns = match self.listens {
                Listener::Helper => LONGEST_OF_HELPERS_NS,
                _ if has_strangers => LONGEST_FOR_STRANGERS_NS,
                _ if all_ask => LONGEST_NS,
                _ => LONGEST_IN_DOUBT_NS,
            };
            let first_ns = if self.has_stirred() || !all_ask {
                FIRST_IN_DOUBT_NS
            } else {
                longest_ns
            };
            let ns = self.wait_policy.next_wait(first_ns, longest_ns);
            let since_ns = self.now.mono_ns;
            let woken = match (self.sleep(ns), self.is_woken()) {
                (_, true) => Woken::Rung,
                (true, false) => Woken::Due,
                (false, false) => Woken::Late,
            };
            let took_ns = self.backend.now().mono_ns - since_ns;
            self.wait_policy.waited(ns, woken, took_ns);
        }
        self.wake();
        cycled
    }

    /// Waits for at most `max_ns`, after a last look.
    pub(crate) fn park(
        &mut self,
        max_ns: u64,
        halt: &Halt,
        on_fault: &mut FaultHandler,
    ) -> CycleStatus {
        let Looked { cycled, may_wait } = self.look(halt, on_fault);
        if may_wait {
            let is_in_doubt = self.waker.is_some() && self.has_stirred();
            self.sleep(match is_in_doubt {
                true => max_ns.min(FIRST_IN_DOUBT_NS),
                false => max_ns,
            });
        }
        self.wake();
        cycled
    }

    /// The last cycle before a wait, until whose end others may wake this thread. Without bells there is none.
    pub(crate) fn look(&mut self, halt: &Halt, on_fault: &mut FaultHandler) -> Looked {
        let Some(waker) = &self.waker else {
            let cycled = CycleStatus::Worked(0);
            return Looked {
                cycled,
                may_wait: true,
            };
        };
        waker.announce();
        // A whole node looks after each cycle, and may not come to a wait for as long as mail keeps coming.
        self.is_about_to_wait = !self.is_whole_node || self.stir != Stir::Completion;
        let cycled = self.cycle(Turns::All, halt, on_fault);
        Looked {
            cycled,
            may_wait: cycled == CycleStatus::Worked(0) && !self.is_woken(),
        }
    }

    /// The thread does not wait any more.
    pub(crate) fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.withdraw();
        }
    }

    /// Whether somebody rang since the thread announced that it waits.
    pub(crate) fn is_woken(&self) -> bool {
        self.waker.as_ref().is_some_and(|waker| waker.is_woken())
    }

    /// Whether somebody did something in the last cycle, though it may have been no work.
    pub(crate) fn has_stirred(&self) -> bool {
        self.stir != Stir::Nothing
    }

    /// Whether each agent that looks at clocks has said when it is to have its next turn.
    fn all_ask(&self) -> bool {
        let mut slots = self.slots.iter().filter(|slot| !slot.only_serves);
        slots.all(|slot| {
            let queues = slot.queues.as_ref();
            queues.is_none_or(|queues| queues.wake.requested().is_some())
        })
    }

    /// Waits as long as told, unless something comes in or a wake-up is due. Returns whether it is.
    pub(crate) fn sleep(&mut self, max_ns: u64) -> bool {
        let due_in = self.next_wake_ns().map_or(u64::MAX, |at| {
            let now = self.backend.now().mono_ns;
            u64::try_from(at.saturating_sub(now)).unwrap_or(0)
        });
        let wait = max_ns.min(due_in);
        if wait > 0 {
            self.backend.park(wait);
        }
        wait == due_in
    }
}

/// What a thread with these agents is woken for.
fn listener(slots: &[Slot]) -> Listener {
    let mut helpers = slots.iter().map(|slot| slot.only_serves);
    match (helpers.clone().all(|only| only), helpers.any(|only| only)) {
        (true, _) => Listener::Helper,
        (false, true) => Listener::WorkerAndHelper,
        (false, false) => Listener::Worker,
    }
}
