//! How a member's own clients finish their requests before its node shuts down.

use taranis_runtime::mem::Word64;

/// The longest time for which clients delay a shutdown. They may be cut off from the leader.
const DRAIN_NS: i64 = 5_000_000_000;
/// The deadline before a shutdown is requested, and after the clients' time has ended.
const NOT_REQUESTED: i64 = i64::MAX;
const OVER: i64 = i64::MIN;

/// The state that a node shares with its member's clients. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Drain {
    /// The thread that stops the node writes this.
    deadline_ns: Word64,
    /// The number of clients with requests in flight.
    holds: Word64,
}

impl Default for Drain {
    fn default() -> Self {
        Self {
            deadline_ns: Word64::alone(NOT_REQUESTED),
            holds: Word64::alone(0),
        }
    }
}

impl Drain {
    /// Asks the clients to finish, and returns whether the shutdown must wait for them. The caller repeats this
    /// until it need not, which is final.
    pub(crate) fn is_awaited(&self, now_ns: i64) -> bool {
        let deadline_ns = (self.deadline_ns.load_acquire()).min(now_ns.saturating_add(DRAIN_NS));
        let is_awaited = now_ns < deadline_ns && self.holds.load_acquire() > 0;
        (self.deadline_ns).store_release(if is_awaited { deadline_ns } else { OVER });
        is_awaited
    }

    /// Gives up on clients that are no longer polled.
    pub(crate) fn end(&self) {
        self.deadline_ns.store_release(OVER);
    }

    pub(super) fn hold(&self) -> ShutdownHold {
        ShutdownHold {
            drain: self.clone(),
            is_set: false,
        }
    }
}

/// Delays the orderly shutdown of a node while its member's own client has requests in flight, by at most 5 s.
/// Get it from [`ClusterClient::shutdown_hold`](super::ClusterClient::shutdown_hold). A typed gateway uses one itself.
#[derive(Debug)]
pub struct ShutdownHold {
    drain: Drain,
    is_set: bool,
}

impl ShutdownHold {
    /// Sets or releases the hold. Dropping it releases it too.
    #[inline]
    pub fn set(&mut self, is_set: bool) {
        if std::mem::replace(&mut self.is_set, is_set) != is_set {
            self.drain.holds.fetch_add(if is_set { 1 } else { -1 });
        }
    }

    /// Returns whether the node has been asked to stop. The client should then send no new request.
    #[inline]
    pub fn is_stopping(&self) -> bool {
        self.drain.deadline_ns.load_relaxed() != NOT_REQUESTED
    }
}

impl Drop for ShutdownHold {
    fn drop(&mut self) {
        self.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shutdown_waits_for_the_last_hold_and_never_again() {
        let drain = Drain::default();
        let mut holds = [drain.hold(), drain.hold()];
        holds.iter_mut().for_each(|it| it.set(true));
        let [mut first, second] = holds;
        assert!(!first.is_stopping());
        first.set(false);
        assert!(drain.is_awaited(0) && first.is_stopping());
        drop(second);
        assert!(!drain.is_awaited(1));
        first.set(true);
        assert!(!drain.is_awaited(2));
    }

    #[test]
    fn a_hold_that_stays_is_given_up() {
        let drain = Drain::default();
        let mut hold = drain.hold();
        hold.set(true);
        let awaited = [7, 6 + DRAIN_NS, 7 + DRAIN_NS].map(|it| drain.is_awaited(it));
        assert_eq!(awaited, [true, true, false]);
    }
}
