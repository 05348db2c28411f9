//! A rate limiter for log messages (`LogLimiter`). A recurring warning is logged only occasionally,
//! with its repeat count.

use std::{collections::VecDeque, fmt};

/// The minimum interval between two log entries for the same warning.
const QUIET_NS: i64 = 10_000_000_000;
/// The number of distinct warnings that are remembered.
const REMEMBERED: usize = 16;

/// A rate limiter for warnings that could otherwise be logged in every duty cycle.
///
/// Two warnings count as the same if they differ only in their numbers, because ids, positions and
/// times change each time that the same problem occurs.
///
/// ```
/// use taranis_runtime::log_limiter::LogLimiter;
///
/// let (mut limiter, mut logged) = (LogLimiter::default(), Vec::new());
/// for (id, now_ns) in [(7, 0), (8, 1), (9, 2), (10, 10_000_000_000)] {
///     let warning = format!("replication {id} failed");
///     if let Some(again) = limiter.admit(&warning, now_ns) {
///         logged.push(format!("{warning}{again}"));
///     }
/// }
/// assert_eq!(logged, ["replication 7 failed", "replication 10 failed (3 times in 10 s)"]);
/// ```
#[derive(Debug, Default)]
pub struct LogLimiter(VecDeque<Entry>);

#[derive(Debug)]
struct Entry {
    text: String,
    logged_ns: i64,
    /// The number of occurrences since the warning was last logged.
    count: u64,
}

/// The number of occurrences since a warning was last logged. It is displayed as a suffix to the
/// warning, and is empty for a single occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepeatCount {
    count: u64,
    since_ns: i64,
}

impl LogLimiter {
    /// Records a warning. Returns its repeat count if it should be logged now, or `None` if it is
    /// suppressed.
    pub fn admit(&mut self, text: &str, now_ns: i64) -> Option<RepeatCount> {
        let Some(entry) = self.0.iter_mut().find(|entry| is_same(&entry.text, text)) else {
            if self.0.len() == REMEMBERED {
                self.0.pop_front();
            }
            self.0.push_back(Entry {
                text: text.to_owned(),
                logged_ns: now_ns,
                count: 0,
            });
            return Some(RepeatCount {
                count: 0,
                since_ns: 0,
            });
        };
        entry.count += 1;
        let since_ns = now_ns.saturating_sub(entry.logged_ns);
        if since_ns < QUIET_NS {
            return None;
        }
        entry.logged_ns = now_ns;
        let count = std::mem::take(&mut entry.count);
        Some(RepeatCount { count, since_ns })
    }
}

impl fmt::Display for RepeatCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.count < 2 {
            return Ok(());
        }
        let seconds = self.since_ns / 1_000_000_000;
        write!(f, " ({} times in {seconds} s)", self.count)
    }
}

/// Returns whether two texts differ only in their numbers.
fn is_same(one: &str, other: &str) -> bool {
    let words =
        |text| str::split(text, |c: char| c.is_ascii_digit()).filter(|part| !part.is_empty());
    words(one).eq(words(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_warning_is_rate_limited_and_counted_and_a_different_one_is_logged_at_once() {
        let mut limiter = LogLimiter::default();
        let heard = [
            ("full at 96", 0),
            ("full at 128", 1),
            ("closed", 2),
            ("full at 7", QUIET_NS),
            ("full at 7", QUIET_NS + 1),
        ];
        let logged =
            heard.map(|(text, now_ns)| limiter.admit(text, now_ns).map(|again| again.count));
        assert_eq!(logged, [Some(0), None, Some(0), Some(2), None]);
    }

    #[test]
    fn the_number_of_remembered_warnings_is_bounded() {
        let mut limiter = LogLimiter::default();
        for letter in 'a'..='z' {
            assert!(limiter.admit(&letter.to_string(), 0).is_some());
        }
        assert_eq!(limiter.0.len(), REMEMBERED);
    }
}
