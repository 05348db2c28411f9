//! An agent that consists of components derives from them when it must run: each says when it is
//! [`Due`], and [`composite!`](crate::composite) declares a struct that asks all of its fields.

use crate::{
    clock::Now,
    io::{Ticket, Wake, queues::TICK_NS},
    scheduler::Probe,
};

/// When a component must be polled if no input arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Never. A poll would find no work, which the simulator verifies.
    Idle,
    /// On each of the agent's slow ticks, which do its housekeeping.
    Periodic,
    /// On each slow tick, which must then come more often. The component awaits something that
    /// cannot be checked cheaply, such as a new connection.
    Pending,
    /// At this time.
    At(i64),
    /// At this time if the thread is awake, and otherwise at its next tick.
    By(i64),
    /// In every duty cycle.
    Busy,
}

impl Due {
    /// Returns `Busy` if `is_busy`, and otherwise `Idle`.
    pub const fn busy_if(is_busy: bool) -> Self {
        if is_busy { Self::Busy } else { Self::Idle }
    }
}

/// The sum of what the components of an agent have reported as [`Due`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The earliest [`Due::At`].
    pub exact_ns: i64,
    /// The earliest [`Due::By`].
    pub lax_ns: i64,
    /// Whether any is [`Due::Pending`].
    pub is_pending: bool,
    /// Whether any is [`Due::Busy`].
    pub is_busy: bool,
}

impl Schedule {
    /// The schedule of an agent that only waits for input.
    pub const IDLE: Self = Self {
        exact_ns: i64::MAX,
        lax_ns: i64::MAX,
        is_pending: false,
        is_busy: false,
    };

    /// Returns the schedule of one component or composite.
    #[inline]
    pub fn of(component: &impl Readiness) -> Self {
        let mut schedule = Self::IDLE;
        component.add_deadlines(&mut schedule);
        schedule
    }

    /// Adds one report.
    #[inline]
    pub fn add(&mut self, due: Due) {
        match due {
            Due::Idle | Due::Periodic => {}
            Due::Pending => self.is_pending = true,
            Due::At(due_ns) => self.exact_ns = self.exact_ns.min(due_ns),
            Due::By(due_ns) => self.lax_ns = self.lax_ns.min(due_ns),
            Due::Busy => self.is_busy = true,
        }
    }
}

/// What makes a component of an agent ready to run. The defaults describe one that only reacts to
/// calls.
pub trait Readiness {
    /// Reports when the component is due.
    #[inline]
    fn add_deadlines(&self, _schedule: &mut Schedule) {}

    /// Returns whether work has arrived. It is asked in each cycle of the thread, so it may take
    /// only a few loads.
    #[inline]
    fn has_input(&mut self, _probe: Probe) -> bool {
        false
    }

    /// Returns whether the component waits for the result of this operation. Only agents that keep
    /// results for later ask this.
    #[inline]
    fn waits_for(&self, _ticket: Ticket) -> bool {
        false
    }
}

/// A component that is switched off is never ready.
impl<T: Readiness> Readiness for Option<T> {
    #[inline]
    fn add_deadlines(&self, schedule: &mut Schedule) {
        self.iter().for_each(|it| it.add_deadlines(schedule));
    }

    #[inline]
    fn has_input(&mut self, probe: Probe) -> bool {
        self.as_mut().is_some_and(|it| it.has_input(probe))
    }

    #[inline]
    fn waits_for(&self, ticket: Ticket) -> bool {
        self.as_ref().is_some_and(|it| it.waits_for(ticket))
    }
}

/// Declares a struct whose [`Readiness`] is that of its fields, which are asked in order. Fields
/// that are not components stand before them, in `data`.
#[macro_export]
macro_rules! composite {
    (
        $(#[$doc:meta])*
        $visibility:vis struct $name:ident {
            data { $($data:tt)* }
            $($(#[$field_doc:meta])* $field_visibility:vis $field:ident: $type:ty,)+
        }
    ) => {
        $(#[$doc])*
        $visibility struct $name {
            $($data)*
            $($(#[$field_doc])* $field_visibility $field: $type,)+
        }

        impl $crate::readiness::Readiness for $name {
            #[inline]
            fn add_deadlines(&self, schedule: &mut $crate::readiness::Schedule) {
                $($crate::readiness::Readiness::add_deadlines(&self.$field, schedule);)+
            }

            #[inline]
            fn has_input(&mut self, probe: $crate::scheduler::Probe) -> bool {
                $($crate::readiness::Readiness::has_input(&mut self.$field, probe))||+
            }

            #[inline]
            fn waits_for(&self, ticket: $crate::io::Ticket) -> bool {
                $($crate::readiness::Readiness::waits_for(&self.$field, ticket))||+
            }
        }
    };
}

/// Gives every other agent of the node a full cycle after this duty cycle, and wakes the threads
/// that are parked. An agent calls this if it waits for them but has done no work itself.
pub const fn wake_others(wake: &mut Wake) {
    wake.wakes_others = true;
}

/// Requests a duty cycle for an agent that has no deadline, but must not seem stalled. The times are
/// aligned, so that one wake-up serves all such agents, and half the default threshold of a stall.
#[inline]
pub fn wake_when_idle(wake: &mut Wake, now: Now) {
    wake_when_idle_from(wake, now.mono_ns.saturating_add(1));
}

/// Requests a duty cycle at the first of those times from `due_ns` on. It is for periodic work, which
/// then causes no wake-ups of its own.
#[inline]
pub fn wake_when_idle_from(wake: &mut Wake, due_ns: i64) {
    const IDLE_NS: i64 = 2 * TICK_NS;
    wake.at((due_ns.saturating_sub(1).div_euclid(IDLE_NS) + 1).saturating_mul(IDLE_NS));
}

/// Ends a brief duty cycle whose message goes on through an earlier agent of the thread, and then comes
/// back. Those agents and this one then run again before the later ones.
pub const fn await_earlier_agents(wake: &mut Wake) {
    wake.awaits_earlier = true;
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Reports(Vec<Due>);

    impl Readiness for Reports {
        fn add_deadlines(&self, schedule: &mut Schedule) {
            self.0.iter().for_each(|due| schedule.add(*due));
        }
    }

    composite! {
        struct Both {
            data {}
            first: Reports,
            second: Reports,
        }
    }

    #[test]
    fn a_composite_keeps_the_earliest_deadlines_of_all_its_fields_even_while_busy() {
        let both = Both {
            first: Reports(vec![Due::At(9), Due::By(3), Due::Busy]),
            second: Reports(vec![Due::At(5), Due::By(7), Due::Periodic]),
        };
        let expected = Schedule {
            exact_ns: 5,
            lax_ns: 3,
            is_pending: false,
            is_busy: true,
        };
        assert_eq!(Schedule::of(&both), expected);
    }
}
