//! The stop flag (`Halt`) that all threads of a node share. It keeps the reason of the first stop
//! request.

use std::sync::{Arc, OnceLock};

use crate::{agent::Fault, heartbeat::Heartbeats, wakers::Wakers};

/// A stop flag that all threads of one node share. Two nodes in one process have separate flags.
#[derive(Clone, Debug, Default)]
pub struct Halt {
    reason: Arc<OnceLock<(HaltReason, Cause)>>,
    wakers: Wakers,
    heartbeats: Heartbeats,
}

/// The source and the reason of the first stop request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HaltReason {
    /// The name of the agent or application that requested the stop.
    pub by: String,
    /// The reason, in human-readable form.
    pub why: String,
}

impl Halt {
    /// Creates an unset flag for threads that poll for work and do not wake each other.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the handle of the heartbeat thread that covers for stalled threads.
    pub(crate) fn heartbeats(&self) -> &Heartbeats {
        &self.heartbeats
    }

    /// Returns the handles (wakers) with which the threads end each other's parks.
    pub(crate) fn wakers(&self) -> &Wakers {
        &self.wakers
    }

    /// Asks all threads to close their agents, and wakes them. Only the first reason is kept.
    pub fn request(&self, by: &str, why: &str) {
        request_with_cause(self, Cause::Other, by, why);
    }

    /// Returns whether a stop has been requested.
    #[inline]
    pub fn is_requested(&self) -> bool {
        self.reason.get().is_some()
    }

    /// Returns the reason of the first stop request, if there was one.
    #[inline]
    pub fn reason(&self) -> Option<&HaltReason> {
        self.reason.get().map(|(reason, _)| reason)
    }
}

/// Creates an unset flag for threads that wake each other through `wakers`. If several flags
/// share the same `wakers`, the threads of all of them wake each other.
pub fn halt_with_wakers(wakers: &Wakers) -> Halt {
    Halt {
        wakers: wakers.clone(),
        ..Halt::default()
    }
}

/// Sets the heartbeat thread that updates heartbeats while one of the flag's threads is stalled.
pub fn with_heartbeats(halt: Halt, heartbeats: &Heartbeats) -> Halt {
    let heartbeats = heartbeats.clone();
    Halt { heartbeats, ..halt }
}

/// The kind of a stop request, for those that change how a node shuts down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Any other request or failure.
    Other,
    /// A client has asked the media driver to terminate.
    ClientRequest,
    /// A failure that only follows from another agent's, which is the one to report.
    Consequence,
    /// The simulator has killed the process, because its callback waited in vain.
    Abandoned,
}

/// Like [`Halt::request`], with a cause.
pub fn request_with_cause(halt: &Halt, cause: Cause, by: &str, why: &str) {
    let (by, why) = (by.to_owned(), why.to_owned());
    // A second request changes nothing: the node is stopping already.
    let _ = halt.reason.set((HaltReason { by, why }, cause));
    halt.wakers.wake_all();
}

/// Returns whether the first stop request had this cause.
pub fn has_cause(halt: &Halt, cause: Cause) -> bool {
    halt.reason.get().is_some_and(|it| it.1 == cause)
}

/// Returns the cause with which `fault` stops its node.
pub const fn cause_of(fault: &Fault) -> Cause {
    fault.halt_cause
}

/// Makes `fault` stop its node with this cause.
pub const fn with_cause(mut fault: Fault, cause: Cause) -> Fault {
    fault.halt_cause = cause;
    fault
}
