//! Decides how much of the output stream a member keeps.

use std::collections::VecDeque;

use taranis_runtime::clock::Now;

use super::OutputSettings;

/// The number of marks within `retention_age`. Output can outlive that age by the time between two.
const MARKS: i64 = 128;

/// Marks, oldest first. Each is a position and a time in milliseconds before which all earlier output
/// was published.
#[derive(Debug, Default)]
pub(crate) struct Ages(VecDeque<[i64; 2]>);

impl Ages {
    pub(super) fn encode(&self) -> Vec<u8> {
        let words = self.0.iter().flatten();
        words.flat_map(|word| word.to_le_bytes()).collect()
    }

    pub(super) fn decode(bytes: &[u8]) -> Self {
        let marks = bytes.as_chunks().0.as_chunks().0.iter();
        Self(marks.map(|mark| mark.map(i64::from_le_bytes)).collect())
    }

    /// Notes that the stream ends at `end` at the cluster time `time_ms`, and returns the position before
    /// which it may be deleted at `now_ms`.
    pub(crate) fn expired(
        &mut self,
        settings: &OutputSettings,
        [end, time_ms]: [i64; 2],
        now_ms: i64,
    ) -> i64 {
        let size = i64::try_from(settings.retention_size.0).unwrap_or(i64::MAX);
        let by_size = if size == 0 { 0 } else { end - size };
        let age_ms = settings.retention_age.0 / 1_000_000;
        if age_ms <= 0 {
            return by_size.max(0);
        }
        if self.0.back().is_none_or(|[position, _]| *position < end) {
            // The last mark follows the end until it is far enough from the one before it.
            let mut newest = self.0.iter().rev().map(|[_, time]| *time);
            if let (Some(last), Some(before)) = (newest.next(), newest.next())
                && last.saturating_sub(before) <= age_ms / MARKS
            {
                self.0.pop_back();
            }
            self.0.push_back([end, time_ms]);
        }
        let is_old = |[_, time]: &&[i64; 2]| now_ms.saturating_sub(*time) >= age_ms;
        while self.0.get(1).filter(is_old).is_some() {
            self.0.pop_front();
        }
        let by_age = self.0.front().filter(is_old).map_or(0, |[at, _]| *at);
        by_age.max(by_size)
    }
}

/// The time by which output ages. It is the log's, so that a step of one member's clock deletes nothing.
/// While the log stands still, the monotonic clock continues it.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The log's time in milliseconds, and when it was first seen.
    seen: Option<(i64, i64)>,
}

impl Clock {
    pub(super) fn read(&mut self, time_ms: i64, now: Now) -> i64 {
        self.seen.take_if(|(seen_ms, _)| *seen_ms != time_ms);
        let (_, since_ns) = *self.seen.get_or_insert((time_ms, now.mono_ns));
        time_ms.saturating_add((now.mono_ns - since_ns) / 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::{Bytes, Nanos};

    use super::*;

    #[test]
    fn output_expires_soon_after_its_age_and_the_marks_stay_few() {
        let settings = OutputSettings {
            retention_size: Bytes(0),
            retention_age: Nanos(10_000_000_000),
            ..OutputSettings::default()
        };
        let mut ages = Ages::default();
        // One byte is published per millisecond.
        for now in 1..50_000 {
            let (expired, exact) = (ages.expired(&settings, [now, now], now), now - 10_000);
            assert!((exact - 100..=exact.max(0)).contains(&expired), "{now}");
            assert!(ages.0.len() <= MARKS as usize + 3);
        }
        let mut loaded = Ages::decode(&ages.encode());
        assert_eq!(loaded.expired(&settings, [49_999; 2], 59_999), 49_999);
    }
}
