//! A rate limiter for log messages (`LogLimiter`). A recurring warning is logged only occasionally, with
//! its repeat count.

use std::{collections::VecDeque, fmt};

/// Until the same is told again.
const QUIET_NS: i64 = 10_000_000_000;
/// Different warnings that are remembered.
const REMEMBERED: usize = 16;

/// What was told lately. Whoever may have the same to say in every turn says it by this.
///
/// Two warnings are the same when they differ in numbers alone: ids, positions and times are others each time that the same thing goes wrong.
///
/// ```
/// use taranis_runtime::log_limiter::LogLimiter;
///
/// let (mut said, mut told) = (LogLimiter::default(), Vec::new());
/// for (id, now_ns) in [(7, 0), (8, 1), (9, 2), (10, 10_000_000_000)] {
///     let warning = format!("replication {id} failed");
///     if let Some(again) = said.admit(&warning, now_ns) {
///         told.push(format!("{warning}{again}"));
///     }
/// }
/// assert_eq!(told, ["replication 7 failed", "replication 10 failed (3 times in 10 s)"]);
/// ```
#[derive(Debug, Default)]
pub struct LogLimiter(VecDeque<Entry>);

#[derive(Debug)]
struct Entry {
    text: String,
    told_ns: i64,
    /// How often it came since.
    count: u64,
}

/// How often something came since it was told last; nothing the first time. It stands behind the warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RepeatCount {
    count: u64,
    since_ns: i64,
}

impl LogLimiter {
    /// Hears a warning; `None`: it is counted, and not to be told now.
    pub fn admit(&mut self, text: &str, now_ns: i64) -> Option<RepeatCount> {
        let Some(entry) = self.0.iter_mut().find(|entry| is_same(&entry.text, text)) else {
            if self.0.len() == REMEMBERED {
                self.0.pop_front();
            }
            self.0.push_back(Entry {
                text: text.to_owned(),
                told_ns: now_ns,
                count: 0,
            });
            return Some(RepeatCount {
                count: 0,
                since_ns: 0,
            });
        };
        entry.count += 1;
        let since_ns = now_ns.saturating_sub(entry.told_ns);
        if since_ns < QUIET_NS {
            return None;
        }
        entry.told_ns = now_ns;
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

/// Whether two texts differ in numbers alone.
fn is_same(one: &str, other: &str) -> bool {
    let words =
        |text| str::split(text, |c: char| c.is_ascii_digit()).filter(|part| !part.is_empty());
    words(one).eq(words(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_told_once_in_a_while_with_its_count_and_another_at_once() {
        let mut said = LogLimiter::default();
        let heard = [
            ("full at 96", 0),
            ("full at 128", 1),
            ("closed", 2),
            ("full at 7", QUIET_NS),
            ("full at 7", QUIET_NS + 1),
        ];
        let told = heard.map(|(text, now_ns)| said.admit(text, now_ns).map(|again| again.count));
        assert_eq!(told, [Some(0), None, Some(0), Some(2), None]);
    }

    #[test]
    fn a_flood_of_different_warnings_is_remembered_in_part_alone() {
        let mut said = LogLimiter::default();
        for letter in 'a'..='z' {
            assert!(said.admit(&letter.to_string(), 0).is_some());
        }
        assert_eq!(said.0.len(), REMEMBERED);
    }
}
