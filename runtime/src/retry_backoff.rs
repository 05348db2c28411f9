//! Exponential backoff (`RetryBackoff`) for retrying failed operations.

/// Exponential backoff between retries. Each consecutive failure doubles the delay, up to a
/// maximum.
///
/// With it, a lasting failure, such as a full disk or a peer that rejects requests, causes an
/// occasional retry instead of a thousand per second. The sequence starts over if the next failure
/// comes at least the maximum delay after the retry was due, because the attempt then either
/// succeeded or was slow anyway.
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
    /// The delay after the first failure of a sequence.
    begins_with_ns: i64,
    /// The most recent delay.
    pause_ns: i64,
    again_ns: i64,
}

impl RetryBackoff {
    /// Creates a backoff with the given initial and maximum delays. The first attempt is due
    /// immediately.
    pub const fn new(first_ns: i64, longest_ns: i64) -> Self {
        Self {
            first_ns,
            longest_ns,
            begins_with_ns: first_ns,
            pause_ns: 0,
            again_ns: i64::MIN,
        }
    }

    /// Like `new`, but the first retry has no delay. Use this if a second attempt is likely to
    /// succeed and a caller is waiting for the result.
    pub const fn forgiving(first_ns: i64, longest_ns: i64) -> Self {
        Self {
            begins_with_ns: 0,
            ..Self::new(first_ns, longest_ns)
        }
    }

    /// Records that an attempt, or the operation that it started, has failed.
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

    /// Returns the earliest time for the next attempt.
    pub const fn again_ns(&self) -> i64 {
        self.again_ns
    }

    /// Returns whether the next attempt is due.
    pub const fn is_due(&self, now_ns: i64) -> bool {
        now_ns >= self.again_ns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    /// Returns the times of the attempts, in tenths of a second, if each one fails immediately.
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
    fn the_retry_delay_doubles_up_to_its_maximum() {
        let backoff = RetryBackoff::new(SECOND / 10, SECOND);
        assert_eq!(tries(backoff, 5 * SECOND), [0, 1, 3, 7, 15, 25, 35, 45]);
    }

    #[test]
    fn a_forgiving_backoff_retries_the_first_failure_at_once_and_delays_later_ones() {
        let mut backoff = RetryBackoff::forgiving(10, 100);
        backoff.failed(0);
        assert!(backoff.is_due(0));
        backoff.failed(0);
        assert!(!backoff.is_due(9) && backoff.is_due(10));
        // An attempt that lasted for the maximum delay counts as a success, so the sequence starts
        // over.
        backoff.failed(110);
        assert!(backoff.is_due(110));
    }
}
