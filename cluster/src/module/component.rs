//! The interface between a member and its components.
//!
//! A component is one concern of the consensus module, with private state. It declares with
//! [`needs!`] which of the member's [`Resources`] it borrows, and reaches nothing else. Components
//! never call each other: they publish an [`Event`], or an [`Activity`](super::control::Activity).

use taranis_runtime::{clock::Now, cycle::Rng};

use super::{
    control::Control,
    election_state::Election,
    error::ModuleError,
    events::{Event, Outbox},
    files::ModuleFiles,
    monitoring::{counters::ModuleCounters, notices::Notices},
    node::Node,
    peers::Peers,
    sessions::Sessions,
};
use crate::consensus::{quorum::Committed, roster::Membership};

/// What a member's components can borrow.
pub(crate) struct Resources {
    pub(super) node: Node,
    pub(super) peers: Peers,
    pub(super) sessions: Sessions,
    pub(crate) files: ModuleFiles,
    pub(crate) counters: ModuleCounters,
    pub(super) control: Control,
    /// Components only read it. They give it inputs through `outbox`.
    pub(super) election: Election,
    /// `None` if the members are static.
    pub(super) membership: Option<Box<Membership>>,
    pub(super) notices: Notices,
    /// The position up to which the log may be consumed.
    pub(super) bound: Committed,
    pub(super) rng: Rng,
    pub(super) outbox: Outbox,
}

/// Declares a struct with the lifetime `'a`, which borrows the named fields of [`Resources`].
macro_rules! needs {
    (struct $name:ident; $($field:ident: $type:ty,)+) => {
        /// The resources that this file's component borrows.
        pub(crate) struct $name<'a> {
            $($field: $type,)+
        }

        impl<'a> From<&'a mut $crate::module::component::Resources> for $name<'a> {
            #[inline]
            fn from(all: &'a mut $crate::module::component::Resources) -> Self {
                Self {
                    $($field: &mut all.$field,)+
                }
            }
        }
    };
}
pub(crate) use needs;

/// When a component must be polled if no input arrives. Times are on the member's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// Never. A poll would find no work, which the simulator verifies.
    Idle,
    /// On each slow tick, which an idle member has about 20 times per second.
    Periodic,
    /// On each slow tick, which must then come every 10 ms. The component awaits something that
    /// cannot be checked cheaply, such as a new connection.
    Pending,
    /// At this time.
    At(i64),
    /// At this time if the thread is awake, and otherwise at its next tick.
    By(i64),
    /// In every duty cycle, and at least once per millisecond.
    Busy,
}

impl Due {
    /// Returns `Busy` if `is_busy`, and otherwise `Idle`.
    pub(super) const fn busy_if(is_busy: bool) -> Self {
        if is_busy { Self::Busy } else { Self::Idle }
    }
}

/// One concern of the consensus module. List it in [`components`](super::components).
///
/// An error from any method stops the node. Report other errors with [`Node::report`].
pub(crate) trait Component: Sized {
    /// The borrows that [`needs!`] declares.
    type Needs<'a>: From<&'a mut Resources>;

    /// Whether the component is still polled after a snapshot install has replaced the files.
    const OUTLIVES_FILES: bool = false;

    fn new(needs: &mut Self::Needs<'_>) -> Self;

    /// Returns when the component must be polled. It is asked before and after each duty cycle.
    fn due(&self, needs: &Self::Needs<'_>) -> Due;

    /// Returns whether work has arrived from outside the module. It is asked in each cycle of the
    /// thread, so it may take only a few loads.
    #[inline]
    fn has_input(&mut self, _needs: &mut Self::Needs<'_>, _now: Now) -> bool {
        false
    }

    /// Does a bounded amount of work, and returns the work count. Published events, requests to the
    /// archive and messages to other members are counted for it.
    fn poll(&mut self, needs: &mut Self::Needs<'_>) -> Result<usize, ModuleError>;

    /// Reacts to the start of an election, or of another attempt at one. Whatever this member has
    /// appended after `log_position` may be lost.
    fn on_election(&mut self, log_position: i64, needs: &mut Self::Needs<'_>);

    /// Reacts to an event. Every component sees every event, including its own.
    fn on_event(
        &mut self,
        _event: &Event,
        _needs: &mut Self::Needs<'_>,
    ) -> Result<(), ModuleError> {
        Ok(())
    }
}
