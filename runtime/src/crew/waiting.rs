//! Parks an agent group's thread without losing wake-ups, using the protocol of [`crate::bells`].

use std::{rc::Rc, thread};

use super::{Crew, Slot, Stir, Turns};
use crate::{
    bells::{Bells, Listener},
    halt::Halt,
    idle::Woken,
    invoker::{Cycled, FaultHandler},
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
    pub(crate) cycled: Cycled,
    /// Nobody had work, and nobody rang.
    pub(crate) may_wait: bool,
}

impl Crew {
    /// Lets other threads wake this one. A backend that can't be woken looks for work by itself.
    pub(crate) fn hang_bell(&mut self, bells: &Bells) {
        self.listens = listener(&self.slots);
        let bell = bells.hang(self.listens).map(Rc::new);
        for desk in self.slots.iter_mut().filter_map(|slot| slot.desk.as_mut()) {
            desk.household = match &bell {
                Some(bell) => bells.household_of(bell),
                None => bells.household(),
            };
        }
        self.bell = bell.filter(|bell| self.backend.hear(bell));
    }

    /// What wakes this thread; `None` if nobody does.
    pub(crate) fn listens(&self) -> Option<Listener> {
        self.bell.is_some().then_some(self.listens)
    }

    /// Wakes those who wait for what this thread did.
    pub(crate) fn ring_others(&self) {
        if let Some(bell) = &self.bell {
            bell.ring_others();
        }
    }

    /// One cycle of a thread that others wake, and a wait after cycles without work.
    pub(crate) fn go_on(&mut self, halt: &Halt, on_fault: &mut FaultHandler) -> Cycled {
        if self.is_whole_node && self.has_stirred() {
            self.patience.expect_no_more();
        }
        if !self.patience.may_wait() {
            if self.patience.is_trying() {
                thread::yield_now();
            }
            let cycled = self.cycle(Turns::All, halt, on_fault);
            self.patience.note(cycled);
            return cycled;
        }
        let Looked { cycled, may_wait } = self.look(halt, on_fault);
        let has_strangers = halt.bells().has_strangers();
        if self.patience.note(cycled) && self.stir != Stir::Mail && has_strangers {
            self.patience.lose();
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
            let ns = self.patience.next_wait(first_ns, longest_ns);
            let since_ns = self.now.mono_ns;
            let woken = match (self.sleep(ns), self.is_rung()) {
                (_, true) => Woken::Rung,
                (true, false) => Woken::Due,
                (false, false) => Woken::Late,
            };
            let took_ns = self.backend.now().mono_ns - since_ns;
            self.patience.waited(ns, woken, took_ns);
        }
        self.wake();
        cycled
    }

    /// Waits for at most `max_ns`, after a last look.
    pub(crate) fn park(&mut self, max_ns: u64, halt: &Halt, on_fault: &mut FaultHandler) -> Cycled {
        let Looked { cycled, may_wait } = self.look(halt, on_fault);
        if may_wait {
            let is_in_doubt = self.bell.is_some() && self.has_stirred();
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
        let Some(bell) = &self.bell else {
            let cycled = Cycled::Worked(0);
            return Looked {
                cycled,
                may_wait: true,
            };
        };
        bell.announce();
        // A whole node looks after each cycle, and may not come to a wait for as long as mail keeps coming.
        self.is_about_to_wait = !self.is_whole_node || self.stir != Stir::Mail;
        let cycled = self.cycle(Turns::All, halt, on_fault);
        Looked {
            cycled,
            may_wait: cycled == Cycled::Worked(0) && !self.is_rung(),
        }
    }

    /// The thread does not wait any more.
    pub(crate) fn wake(&self) {
        if let Some(bell) = &self.bell {
            bell.withdraw();
        }
    }

    /// Whether somebody rang since the thread announced that it waits.
    pub(crate) fn is_rung(&self) -> bool {
        self.bell.as_ref().is_some_and(|bell| bell.is_rung())
    }

    /// Whether somebody did something in the last cycle, though it may have been no work.
    pub(crate) fn has_stirred(&self) -> bool {
        self.stir != Stir::Nothing
    }

    /// Whether each agent that looks at clocks has said when it is to have its next turn.
    fn all_ask(&self) -> bool {
        let mut slots = self.slots.iter().filter(|slot| !slot.only_serves);
        slots.all(|slot| {
            let desk = slot.desk.as_ref();
            desk.is_none_or(|desk| desk.wake.requested().is_some())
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
