//! Decides when a snapshot is old enough to be assumed to be on disk.
//!
//! A snapshot's timestamp comes from a leader's clock, and may lie in the future. The time for which
//! this node has known the snapshot, on its monotonic clock, therefore counts as well.

use taranis_runtime::clock::Now;

use super::context::ModuleContext;
use crate::recording_log::SnapshotSet;

/// The log position of each snapshot, and the monotonic time at which it was first seen.
#[derive(Debug)]
pub(super) struct SnapshotAges(Vec<(i64, i64)>);

impl SnapshotAges {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Notes the new ones among `snapshots`, and forgets those that are gone.
    pub(super) fn update(&mut self, snapshots: &[SnapshotSet], now_ns: i64) {
        let positions = snapshots.iter().map(|set| set.at.log_position);
        let seen = positions.map(|position| (position, self.seen_ns(position).unwrap_or(now_ns)));
        self.0 = seen.collect();
    }

    /// Returns whether a snapshot is at least `purge_delay` old.
    pub(super) fn is_settled(&self, set: &SnapshotSet, context: &ModuleContext, now: Now) -> bool {
        let seen_ns = self.seen_ns(set.at.log_position);
        seen_ns.is_some_and(|seen_ns| now.mono_ns - seen_ns >= context.purge_delay.0)
            || set.at.timestamp <= context.settled_before(context.time_unit.of_nanos(now.epoch_ns))
    }

    fn seen_ns(&self, log_position: i64) -> Option<i64> {
        let found = self.0.iter().find(|(at, _)| *at == log_position);
        found.map(|(_, seen_ns)| *seen_ns)
    }
}
