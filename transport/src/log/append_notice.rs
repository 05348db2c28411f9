//! The request for a notification of the next append, which lets the sender stop polling the log of
//! an idle network publication.
//!
//! | value | set by | meaning |
//! |---|---|---|
//! | 0 | | The publisher sends no notifications. Aeron's clients leave this value. |
//! | `OFFERED` | the publisher, at first and with each notification | The publisher notifies on request. |
//! | `REQUESTED` | the sender | The publisher notifies after its next append. |
//! | `WITHDRAWN` | the conductor | The log has further publishers, which may send none. |
//!
//! No fence separates a publisher's append from its check for a request. The sender therefore goes
//! on polling for a while after it has made the request.

use taranis_runtime::mem::Word32;

const OFFERED: i32 = i32::from_le_bytes(*b"ntf.");
const REQUESTED: i32 = i32::from_le_bytes(*b"ntf?");
const WITHDRAWN: i32 = i32::from_le_bytes(*b"ntf-");

/// A handle to the word in a log's metadata that holds the request.
#[derive(Clone, Debug)]
pub(crate) struct AppendNotice(Word32);

impl AppendNotice {
    pub(crate) fn new(word: Word32) -> Self {
        Self(word)
    }

    /// Declares that the log's first publisher notifies on request.
    pub(crate) fn offer(&self) {
        self.0.compare_and_set(0, OFFERED);
    }

    /// Declares that the log must be polled from now on.
    pub(crate) fn withdraw(&self) {
        self.0.store_release(WITHDRAWN);
    }

    /// Requests a notification, and returns whether the publisher will send it.
    pub(crate) fn request(&self) -> bool {
        self.is_requested() || self.is_offered() && self.0.compare_and_set(OFFERED, REQUESTED)
    }

    fn is_offered(&self) -> bool {
        self.0.load_relaxed() == OFFERED
    }

    #[inline]
    pub(crate) fn is_requested(&self) -> bool {
        self.0.load_relaxed() == REQUESTED
    }

    /// Ends a request, and returns whether the caller must send the notification.
    pub(crate) fn take_request(&self) -> bool {
        self.0.compare_and_set(REQUESTED, OFFERED)
    }
}
