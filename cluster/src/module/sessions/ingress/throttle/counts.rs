//! Estimates how many of the clients' messages precede a log position that the services have yet to pass.

use std::collections::VecDeque;

use super::scale;

const SAMPLES_MAX: usize = 128;

/// Samples of the log's end and the count there, in ascending order. Only the first may be applied.
#[derive(Debug)]
pub(super) struct Counts(VecDeque<(i64, i64)>);

impl Counts {
    pub(super) fn new() -> Self {
        Self(VecDeque::with_capacity(SAMPLES_MAX))
    }

    /// Notes the `count` at the log's `end`. If there is no room, that replaces the latest sample.
    pub(super) fn update(&mut self, applied: i64, end: i64, count: i64) {
        while self.0.get(1).is_some_and(|(at, _)| *at <= applied) {
            self.0.pop_front();
        }
        if self.0.back().is_none_or(|(at, _)| *at < end) {
            self.0.truncate(SAMPLES_MAX - 1);
            self.0.push_back((end, count));
        }
    }

    /// Returns the count at a position, as if the messages between two samples had one length.
    pub(super) fn at(&self, position: i64) -> i64 {
        let next = self.0.partition_point(|(at, _)| *at <= position);
        match (self.0.get(next.saturating_sub(1)), self.0.get(next)) {
            (Some(&(from, low)), Some(&(to, high))) if from < to => {
                low + scale(high - low, position - from, to - from)
            }
            (nearest, _) => nearest.map_or(0, |(_, count)| *count),
        }
    }
}
