//! Decides when a snapshot is old enough to be assumed to be on disk.
//!
//! A snapshot's timestamp comes from a leader's clock, and may lie in the future. The time for which
//! this node has known the snapshot, on its monotonic clock, therefore counts as well.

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

/// The log position of each snapshot, and the monotonic time at which it was first seen.
#[derive(Debug)]
pub(crate) struct SnapshotAges(BTreeMap<i64, i64>);

impl SnapshotAges {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Notes the new ones among `snapshots`, and forgets those that are gone.
    pub(crate) fn update(&mut self, snapshots: &[SnapshotSet], now_ns: i64) {
        let positions = snapshots.iter().map(|set| set.at.log_position);
        let seen = positions.map(|position| (position, self.seen_ns(position).unwrap_or(now_ns)));
        self.0 = seen.collect();
    }

    /// Returns whether a snapshot is at least `purge_delay` old.
    pub(crate) fn is_settled(&self, set: &SnapshotSet, age: MinimumAge) -> bool {
        let seen_ns = self.seen_ns(set.at.log_position);
        seen_ns.is_some_and(|seen_ns| age.now_ns - seen_ns >= age.delay_ns)
            || set.at.timestamp <= age.timestamp
    }

    fn seen_ns(&self, log_position: i64) -> Option<i64> {
        self.0.get(&log_position).copied()
    }
}
