//! The periodic check for peers that have been silent for so long that their hostnames should be
//! resolved again (spec 03 §2.11, §4.1). It does no I/O.

use crate::frame::limits::DESTINATION_TIMEOUT_NS;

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
    fn rounds_are_an_interval_apart_and_an_interval_of_nothing_means_none() {
        let (mut some, mut none) = (IntervalTimer::every(10), IntervalTimer::every(0));
        let due = [0, 9, 10, 11, 25, 34, 35].map(|now_ns| some.is_due(now_ns));
        assert_eq!(due, [true, false, true, false, true, false, true]);
        assert!(!none.is_due(i64::MAX));
    }
}
