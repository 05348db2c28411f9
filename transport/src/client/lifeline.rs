//! Shared state through which a handle and the client conductor each learn that the other has
//! closed. Neither side ever blocks on the other.
//!
//! | field | writers | ordering | readers |
//! |---|---|---|---|
//! | closed flag (`latch`) | the handle's owner, the conductor | release | owner on the data path, conductor: acquire |
//! | ownership state (`held`), removal id | the handle's owner, once | release | conductor: acquire |
//! | count of released handles (`released`) | all owners | get-and-add | conductor: acquire |
//! | count of unanswered commands (`outstanding`) | handles, conductor | get-and-add | anyone: acquire |
//! | client state (`phase`) | handles (to closing), conductor | get-and-set | handles: acquire |

use taranis_runtime::mem::{Word32, Word64};

use crate::log::Latch;

const HELD: i32 = 0;
const RELEASING: i32 = 1;
const RELEASED: i32 = 2;
const RELEASED_REVOKED: i32 = 3;

const OPEN: i32 = 0;
const CLOSING: i32 = 1;
const CLOSED: i32 = 2;

/// The state shared between one handle and the conductor.
#[derive(Clone, Debug)]
pub(crate) struct HandleState {
    latch: Latch,
    held: Word32,
    removal_id: Word64,
}

/// The details of a handle's release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Removal {
    /// The correlation id of the removal command. It is allocated at release, which orders the
    /// removal among other requests.
    pub(super) removal_id: i64,
    /// Whether to revoke the publication, discarding unsent data.
    pub(super) revoke: bool,
}

impl HandleState {
    pub(super) fn new() -> Self {
        Self {
            latch: Latch::new(),
            held: Word32::alone(0),
            removal_id: Word64::alone(0),
        }
    }

    /// Returns the closed flag that the data path checks.
    pub(super) fn latch(&self) -> &Latch {
        &self.latch
    }

    #[inline]
    pub(super) fn is_closed(&self) -> bool {
        self.latch.is_closed()
    }

    /// Closes the handle and marks it for removal. Only the first call has an effect and allocates
    /// the removal's correlation id.
    pub(super) fn release(&self, signals: &Signals, revoke: bool, next_id: impl FnOnce() -> i64) {
        self.latch.close();
        if !self.held.compare_and_set(HELD, RELEASING) {
            return;
        }
        self.removal_id.store_relaxed(next_id());
        signals.outstanding.fetch_add(1);
        self.held
            .store_release(if revoke { RELEASED_REVOKED } else { RELEASED });
        // SYNC given-back: pairs with `Signals::released`. A conductor that sees the new count also
        // sees the handle's state and removal id.
        signals.released.fetch_add(1);
    }

    /// Returns the details of the release, if the owner has released the handle.
    pub(super) fn released(&self) -> Option<Removal> {
        match self.held.load_acquire() {
            HELD | RELEASING => None,
            how => Some(Removal {
                removal_id: self.removal_id.load_relaxed(),
                revoke: how == RELEASED_REVOKED,
            }),
        }
    }
}

/// The state shared between all handles of a client and its conductor.
#[derive(Clone, Debug)]
pub(crate) struct Signals {
    released: Word64,
    outstanding: Word64,
    phase: Word32,
}

impl Signals {
    pub(super) fn new() -> Self {
        Self {
            released: Word64::alone(0),
            outstanding: Word64::alone(0),
            phase: Word32::alone(0),
        }
    }

    /// Returns the number of handles released so far.
    pub(super) fn released(&self) -> i64 {
        // SYNC given-back: pairs with `HandleState::release`.
        self.released.load_acquire()
    }

    /// Returns the number of commands that await the driver's response.
    pub(super) fn outstanding(&self) -> i64 {
        self.outstanding.load_acquire()
    }

    /// Asks the conductor to close the client.
    pub(super) fn ask_to_close(&self) {
        self.phase.compare_and_set(OPEN, CLOSING);
    }

    /// Returns whether a close was requested that the conductor has not started yet.
    pub(super) fn is_close_requested(&self) -> bool {
        self.phase.load_acquire() == CLOSING
    }

    /// Returns whether the client is closing or closed, and so accepts no more requests.
    #[inline]
    pub(super) fn is_closed(&self) -> bool {
        self.phase.load_acquire() != OPEN
    }

    /// Like [`Self::is_closed`], for a caller that has just queued a request. If this returns
    /// `false`, the conductor is guaranteed to see the request.
    pub(super) fn was_closed(&self) -> bool {
        // SYNC client-closed: pairs with `Signals::set_closed`. Both are read-modify-write
        // operations, so the later one sees the earlier.
        self.phase.fetch_add(0) != OPEN
    }

    /// Returns whether the conductor has closed the client.
    pub(super) fn is_terminated(&self) -> bool {
        self.phase.load_acquire() == CLOSED
    }

    /// Marks the client as closed. The conductor then drains its queue once, which is enough
    /// because later requests fail.
    pub(super) fn set_closed(&self) {
        // SYNC client-closed: pairs with `Signals::was_closed`.
        self.phase.fetch_set(CLOSED);
    }
}

/// A guard that counts one command as awaiting the driver's response until it is dropped.
#[derive(Debug)]
pub(crate) struct OutstandingGuard(Word64);

impl OutstandingGuard {
    /// Increments the count of outstanding commands and returns the guard.
    pub(super) fn begin(signals: &Signals) -> Self {
        signals.outstanding.fetch_add(1);
        Self::adopt(signals)
    }

    /// Returns a guard without incrementing the count of outstanding commands. This is for a
    /// removal command, which was already counted when its handle was released.
    pub(super) fn adopt(signals: &Signals) -> Self {
        Self(signals.outstanding.clone())
    }
}

impl Drop for OutstandingGuard {
    fn drop(&mut self) {
        self.0.fetch_add(-1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_is_released_only_once() {
        let (signals, lifeline) = (Signals::new(), HandleState::new());
        assert_eq!(lifeline.released(), None);
        lifeline.release(&signals, true, || 5);
        lifeline.release(&signals, false, || panic!("it has an id"));
        assert!(lifeline.is_closed());
        let released = Removal {
            removal_id: 5,
            revoke: true,
        };
        assert_eq!(lifeline.released(), Some(released));
        assert_eq!(signals.released(), 1);
        assert_eq!(signals.outstanding(), 1);
        drop(OutstandingGuard::adopt(&signals));
        assert_eq!(signals.outstanding(), 0);
    }
}
