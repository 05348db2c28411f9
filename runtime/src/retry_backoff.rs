//! Exponential backoff (`RetryBackoff`) for retrying failed operations.

/// Pauses between tries that fail one after the other: each is twice as long as the one before, up to a longest one.
///
/// Whoever tries something again does it by this, so that what fails for long (a full disk, a peer that refuses) costs a try now and then, and not a thousand a
/// second. A try that comes later than the longest pause begins a new row: whatever lies between went well, or took its time.
///
/// ```
/// use taranis_runtime::retry_backoff::RetryBackoff;
///
/// let mut backoff = RetryBackoff::new(100, 1_000);
/// assert!(backoff.is_due(0));
/// backoff.failed(0);
/// assert!(!backoff.is_due(99) && backoff.is_due(100));
/// backoff.failed(100);
/// assert!(!backoff.is_due(299) && backoff.is_due(300));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryBackoff {
    first_ns: i64,
    longest_ns: i64,
    /// After one failure alone.
    begins_with_ns: i64,
    /// The last one.
    pause_ns: i64,
    again_ns: i64,
}

impl RetryBackoff {
    /// For something that was never tried: it may be at once.
    pub const fn new(first_ns: i64, longest_ns: i64) -> Self {
        Self {
            first_ns,
            longest_ns,
            begins_with_ns: first_ns,
            pause_ns: 0,
            again_ns: i64::MIN,
        }
    }

    /// The same, but one failure costs no pause: for what may well succeed in a second try, and is waited for.
    pub const fn forgiving(first_ns: i64, longest_ns: i64) -> Self {
        Self {
            begins_with_ns: 0,
            ..Self::new(first_ns, longest_ns)
        }
    }

    /// A try has failed, or what it led to.
    pub fn failed(&mut self, now_ns: i64) {
        let is_in_a_row = now_ns < self.again_ns.saturating_add(self.longest_ns);
        self.pause_ns = if is_in_a_row {
            let twice_ns = self.pause_ns.saturating_mul(2);
            twice_ns.max(self.first_ns).min(self.longest_ns)
        } else {
            self.begins_with_ns
        };
        self.again_ns = now_ns.saturating_add(self.pause_ns);
    }

    /// When it may be tried, at the earliest.
    pub const fn again_ns(&self) -> i64 {
        self.again_ns
    }

    /// Whether it may be tried.
    pub const fn is_due(&self, now_ns: i64) -> bool {
        now_ns >= self.again_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    /// When it is tried in that time, by who fails at once each time.
    fn tries(mut backoff: RetryBackoff, until_ns: i64) -> Vec<i64> {
        let step = SECOND / 10;
        let mut tries = Vec::new();
        for now_ns in (0..until_ns).step_by(step as usize) {
            if backoff.is_due(now_ns) {
                tries.push(now_ns / step);
                backoff.failed(now_ns);
            }
        }
        tries
    }

    #[test]
    fn what_fails_again_and_again_is_tried_ever_more_rarely_down_to_a_least_rate() {
        let backoff = RetryBackoff::new(SECOND / 10, SECOND);
        assert_eq!(tries(backoff, 5 * SECOND), [0, 1, 3, 7, 15, 25, 35, 45]);
    }

    #[test]
    fn one_failure_may_be_free_and_a_row_of_them_is_not() {
        let mut backoff = RetryBackoff::forgiving(10, 100);
        backoff.failed(0);
        assert!(backoff.is_due(0));
        backoff.failed(0);
        assert!(!backoff.is_due(9) && backoff.is_due(10));
        // What went on for longer than the longest pause had not failed.
        backoff.failed(110);
        assert!(backoff.is_due(110));
    }
}
