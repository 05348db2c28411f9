//! Decides when a snapshot is old enough to be assumed to be on disk.
//!
//! The time for which this node has known a snapshot counts, on its monotonic clock. Only the snapshots that it
//! had at its first look may be older than that. Their timestamps count as well, although those come from a
//! leader's clock, and may lie in the future.

use std::collections::BTreeMap;

use crate::storage::recording_log::SnapshotSet;

/// How old a snapshot must be at `now_ns`, on both clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MinimumAge {
    pub(crate) now_ns: i64,
    pub(crate) delay_ns: i64,
    /// The cluster time that lies the same delay in the past.
    pub(crate) timestamp: i64,
}

#[derive(Debug)]
pub(crate) struct SnapshotAges {
    /// The log position of each snapshot, and the monotonic time at which it was first seen.
    seen_ns: BTreeMap<i64, i64>,
    first_look_ns: Option<i64>,
}

impl SnapshotAges {
    pub(crate) const fn new() -> Self {
        Self {
            seen_ns: BTreeMap::new(),
            first_look_ns: None,
        }
    }

    /// Notes the new ones among `snapshots`, and forgets those that are gone.
    pub(crate) fn update(&mut self, snapshots: &[SnapshotSet], now_ns: i64) {
        self.first_look_ns.get_or_insert(now_ns);
        let positions = snapshots.iter().map(|set| set.at.log_position);
        let seen = positions.map(|position| (position, self.seen_ns(position).unwrap_or(now_ns)));
        self.seen_ns = seen.collect();
    }

    /// Returns whether a snapshot is at least `purge_delay` old.
    pub(crate) fn is_settled(&self, set: &SnapshotSet, age: MinimumAge) -> bool {
        let seen_ns = self.seen_ns(set.at.log_position);
        seen_ns.is_some_and(|seen_ns| age.now_ns - seen_ns >= age.delay_ns)
            || seen_ns == self.first_look_ns && set.at.timestamp <= age.timestamp
    }

    fn seen_ns(&self, log_position: i64) -> Option<i64> {
        self.seen_ns.get(&log_position).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::recording_log::At;

    #[test]
    fn no_step_of_a_clock_shortens_the_delay_of_a_snapshot_that_this_process_has_written() {
        let sets = [64, 128].map(|log_position| SnapshotSet {
            at: At {
                leadership_term_id: 0,
                log_position,
                timestamp: 1_000,
            },
            parts: Vec::new(),
        });
        let mut ages = SnapshotAges::new();
        ages.update(&sets[..1], 0);
        ages.update(&sets, 10);
        for now_ns in 10..100 {
            for timestamp in [i64::MIN, 999, 1_000, i64::MAX] {
                let age = MinimumAge {
                    now_ns,
                    delay_ns: 60,
                    timestamp,
                };
                let expected = [now_ns >= 60 || timestamp >= 1_000, now_ns >= 70];
                assert_eq!(sets.each_ref().map(|it| ages.is_settled(it, age)), expected);
            }
        }
    }
}
