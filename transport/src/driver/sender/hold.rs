//! Lets a consumer in the driver's process make sure, when both stop, that it gets all that is sent.
//!
//! A publisher in another process goes on while they stop, and the sender closes last. Once it is
//! held, it sends of each publication with a spy only what had been published by then. A spy that
//! afterwards reads up to the publisher's position therefore has all that any receiver can have.

use taranis_runtime::mem::Word32;

use super::Sender;

/// The request to hold a sender, and its answer. A hold is never lifted.
#[derive(Clone, Debug)]
pub struct SendHold {
    is_requested: Word32,
    /// Only the sender writes this.
    is_held: Word32,
}

impl SendHold {
    pub(super) fn new() -> Self {
        Self {
            is_requested: Word32::alone(0),
            is_held: Word32::alone(0),
        }
    }

    /// Returns the hold of a sender.
    pub fn of(sender: &Sender) -> Self {
        sender.hold.clone()
    }

    /// Requests the hold, and returns whether it is in force or the sender has closed.
    pub fn request(&self) -> bool {
        self.is_requested.store_release(1);
        self.is_held.load_acquire() != 0
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_requested.load_acquire() != 0 && self.is_held.load_acquire() == 0
    }

    pub(super) fn confirm(&self) {
        self.is_held.store_release(1);
    }
}
