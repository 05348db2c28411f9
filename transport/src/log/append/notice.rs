//! The request for a notification of the next append, which lets the sender stop polling the log of
//! an idle network publication.
//!
//! | value | set by | meaning |
//! |---|---|---|
//! | 0 | the conductor, for each new publisher | The newest publisher has made no offer. Aeron's clients never do. |
//! | `OFFERED` | each publisher once, and with each notification | All publishers notify on request. |
//! | `REQUESTED` | the sender | The next publisher that appends sends a notification. |
//! | `WITHDRAWN` | the conductor | An earlier publisher may send no notifications. |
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

    /// Declares that a new publisher notifies on request. Each publisher calls this only once.
    pub(crate) fn offer(&self) {
        self.0.compare_and_set(0, OFFERED);
    }

    /// Declares that the log has a further publisher, and must be polled until that one has made its
    /// offer. If an earlier offer is still missing, the two could not be told apart, so the log is
    /// polled from now on.
    pub(crate) fn add_publisher(&self) {
        if !self.0.compare_and_set(OFFERED, 0) && !self.0.compare_and_set(REQUESTED, 0) {
            self.0.store_release(WITHDRAWN);
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a log can be left unpolled after these publishers were added in turn. `true`
    /// stands for a publisher that notifies.
    fn is_notified(publishers: &[bool]) -> bool {
        let notice = AppendNotice::new(Word32::alone(0));
        for (at, notifies) in publishers.iter().enumerate() {
            if at > 0 {
                notice.add_publisher();
                assert!(!notice.request());
            }
            if *notifies {
                notice.offer();
            }
            if at % 2 == 0 {
                notice.request();
            }
        }
        notice.request()
    }

    #[test]
    fn a_log_is_polled_unless_all_its_publishers_notify() {
        for bits in 0..16 {
            let publishers = [0, 1, 2, 3].map(|at| bits >> at & 1 == 1);
            for count in 1..=publishers.len() {
                let added = &publishers[..count];
                assert_eq!(is_notified(added), !added.contains(&false), "{added:?}");
            }
        }
    }
}
