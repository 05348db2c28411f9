//! The periodic check for peers whose hostnames should be resolved again, because they are silent
//! (spec 03 §2.11, §4.1) or new. It does no I/O.
//!
//! Only a channel's own streams end a silence. For a receiver these are the frames that reach one of
//! its images, and for a sender the status messages about one of its publications. A machine that a
//! stream has left may well go on sending other frames to the same port.

use crate::frame::limits::DESTINATION_TIMEOUT_NS;

/// How long the hostname of a new receiver is checked. It exceeds the usual lifetimes of DNS
/// records in caches.
const PROBATION_NS: i64 = 600_000_000_000;
/// The pause between two such checks is the receiver's age divided by this number.
const AGE_PER_PAUSE: i64 = 30;

/// The time after which an address that no receiver has answered from counts as silent. It lets a
/// client reach a new leader within its timeout although a cache still had the old address.
const UNANSWERED_NS: i64 = 1_000_000_000;

/// A reason to resolve a peer's hostname again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    Silent,
    /// The first receiver has recently begun to answer. It may have been found by a stale record.
    FirstReceiver,
    /// A receiver has recently replaced another, or has ended a silence. It may be another process
    /// that has taken over the address.
    LaterReceiver,
}

/// The sender's record of the receiver that answers for one target or destination.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReceiverWatch {
    receiver_id: Option<i64>,
    /// The doubt about that receiver, or `None` if none has ever answered.
    doubt: Option<Doubt>,
    since_ns: i64,
    next_ns: i64,
}

impl ReceiverWatch {
    pub(crate) const NEW: Self = Self {
        receiver_id: None,
        doubt: None,
        since_ns: 0,
        next_ns: i64::MAX,
    };

    #[inline]
    pub(crate) fn on_status_message(&mut self, receiver_id: i64, now_ns: i64) {
        if self.receiver_id != Some(receiver_id) {
            let doubt = self
                .doubt
                .map_or(Doubt::FirstReceiver, |_| Doubt::LaterReceiver);
            (self.receiver_id, self.doubt) = (Some(receiver_id), Some(doubt));
            (self.since_ns, self.next_ns) = (now_ns, now_ns);
        }
    }

    /// Returns whether the address is silent. It was last active, or was set, at `last_activity_ns`.
    pub(crate) fn is_silent(&self, last_activity_ns: i64, now_ns: i64) -> bool {
        match self.receiver_id {
            Some(_) => is_silent(last_activity_ns, now_ns),
            None => now_ns > last_activity_ns.saturating_add(UNANSWERED_NS),
        }
    }

    /// Returns the doubt to report in this periodic check, if any.
    pub(crate) fn check(&mut self, is_silent: bool, now_ns: i64) -> Option<Doubt> {
        if is_silent {
            (self.receiver_id, self.next_ns) = (None, i64::MAX);
            return Some(Doubt::Silent);
        }
        let age_ns = now_ns - self.since_ns;
        if now_ns < self.next_ns || age_ns > PROBATION_NS {
            return None;
        }
        self.next_ns = now_ns + age_ns / AGE_PER_PAUSE;
        self.doubt
    }
}

/// A timer for a periodic task, such as the check for silent peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IntervalTimer {
    interval_ns: i64,
    next_ns: i64,
}

impl IntervalTimer {
    /// Creates a timer that is due once per interval, or never if the interval is 0.
    pub(crate) fn every(interval_ns: i64) -> Self {
        Self {
            interval_ns,
            next_ns: 0,
        }
    }

    /// Returns the time at which the timer is next due.
    pub(crate) fn next_ns(&self) -> i64 {
        self.next_ns
    }

    /// Returns whether the timer is due, and restarts it if so.
    pub(crate) fn is_due(&mut self, now_ns: i64) -> bool {
        let is_due = self.interval_ns > 0 && now_ns >= self.next_ns;
        if is_due {
            self.next_ns = now_ns.saturating_add(self.interval_ns);
        }
        is_due
    }
}

/// Returns whether a peer that was last active at `last_activity_ns` has been silent for more than
/// the destination timeout of 5 s.
pub(crate) fn is_silent(last_activity_ns: i64, now_ns: i64) -> bool {
    now_ns > last_activity_ns.saturating_add(DESTINATION_TIMEOUT_NS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_that_has_never_answered_is_silent_sooner() {
        let (mut watch, later_ns) = (ReceiverWatch::NEW, UNANSWERED_NS + 1);
        assert!(!watch.is_silent(0, UNANSWERED_NS) && watch.is_silent(0, later_ns));
        watch.on_status_message(7, 0);
        assert!(!watch.is_silent(0, later_ns) && watch.is_silent(0, DESTINATION_TIMEOUT_NS + 1));
    }

    #[test]
    fn a_new_receiver_is_checked_less_and_less_often_and_then_no_more() {
        const SECOND: i64 = 1_000_000_000;
        let mut watch = ReceiverWatch::NEW;
        assert_eq!(watch.check(false, 0), None);
        let is_checked = |second: &i64| {
            watch.on_status_message(7, second * SECOND);
            watch.check(false, second * SECOND) == Some(Doubt::FirstReceiver)
        };
        let checked: Vec<i64> = (0..1_000).filter(is_checked).collect();
        assert!(checked.iter().copied().take(30).eq(0..30));
        assert!(checked.len() < 120 && (580..=600).contains(checked.last().unwrap()));
        watch.on_status_message(8, 1_000 * SECOND);
        let doubt = watch.check(false, 1_000 * SECOND);
        assert_eq!(doubt, Some(Doubt::LaterReceiver));
    }

    #[test]
    fn the_timer_is_due_once_per_interval_and_never_if_the_interval_is_zero() {
        let (mut some, mut none) = (IntervalTimer::every(10), IntervalTimer::every(0));
        let due = [0, 9, 10, 11, 25, 34, 35].map(|now_ns| some.is_due(now_ns));
        assert_eq!(due, [true, false, true, false, true, false, true]);
        assert!(!none.is_due(i64::MAX));
    }
}
