//! The periodic check for peers that have been silent for so long that their hostnames should be
//! resolved again (spec 03 §2.11, §4.1). It does no I/O.

use crate::frame::limits::DESTINATION_TIMEOUT_NS;

/// When an agent looks for the silent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rounds {
    interval_ns: i64,
    next_ns: i64,
}

impl Rounds {
    /// One per interval; none at all for 0.
    pub(crate) fn every(interval_ns: i64) -> Self {
        Self {
            interval_ns,
            next_ns: 0,
        }
    }

    /// When the next one is due.
    pub(crate) fn next_ns(&self) -> i64 {
        self.next_ns
    }

    /// Whether it is time for the next one, which is then begun.
    pub(crate) fn is_due(&mut self, now_ns: i64) -> bool {
        let is_due = self.interval_ns > 0 && now_ns >= self.next_ns;
        if is_due {
            self.next_ns = now_ns.saturating_add(self.interval_ns);
        }
        is_due
    }
}

/// Whether somebody who was heard of then counts as silent.
pub(crate) fn is_silent(heard_ns: i64, now_ns: i64) -> bool {
    now_ns > heard_ns.saturating_add(DESTINATION_TIMEOUT_NS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_are_an_interval_apart_and_an_interval_of_nothing_means_none() {
        let (mut some, mut none) = (Rounds::every(10), Rounds::every(0));
        let due = [0, 9, 10, 11, 25, 34, 35].map(|now_ns| some.is_due(now_ns));
        assert_eq!(due, [true, false, true, false, true, false, true]);
        assert!(!none.is_due(i64::MAX));
    }
}
