//! Decides when `cluster.snapshot_interval` or `cluster.snapshot_log_length` calls for a snapshot.
//!
//! The interval runs on the monotonic clock. A snapshot from before the member's start, or from a
//! replay, is first given the age that its timestamp shows.

use taranis_runtime::clock::Now;

use crate::{
    module::{context::ModuleContext, log::Log},
    storage::recording_log::At,
};

/// A timestamp that is further ahead of the member's clock says nothing about its age.
const SKEW_NS: i64 = 5_000_000_000;

/// The position and the age of the last snapshot, or else of the beginning of the log.
#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    position: i64,
    since_ns: i64,
    /// What `since_ns` must be corrected by at the end of the election.
    stored: Option<Stored>,
    /// The difference between the wall clock and the monotonic clock at the start. The cluster clock of a
    /// leader would hide a timestamp from the future.
    offset_ns: i64,
}

#[derive(Clone, Copy, Debug)]
enum Stored {
    /// The timestamp from which the member has started.
    Start,
    /// The timestamp of a snapshot in a replay.
    Replayed(i64),
}

impl SnapshotSchedule {
    pub(crate) const fn new(position: i64, now: Now) -> Self {
        Self {
            position,
            since_ns: now.mono_ns,
            stored: Some(Stored::Start),
            offset_ns: now.epoch_ns - now.mono_ns,
        }
    }

    pub(crate) fn on_snapshot(&mut self, at: At, is_replayed: bool, now_ns: i64) {
        (self.position, self.since_ns) = (at.log_position, now_ns);
        self.stored = is_replayed.then_some(Stored::Replayed(at.timestamp));
    }

    pub(crate) fn on_elected(&mut self, log: &Log, context: &ModuleContext, now_ns: i64) {
        let timestamp = self.stored.take().and_then(|stored| match stored {
            Stored::Start => log.first_time(),
            Stored::Replayed(timestamp) => Some(timestamp),
        });
        let Some(timestamp) = timestamp else {
            return;
        };
        let [taken_ns, log_ns] =
            [timestamp, log.latest_time()].map(|it| it.saturating_mul(context.time_unit.nanos()));
        let wall_ns = now_ns + self.offset_ns;
        let age_ns = if taken_ns > wall_ns + SKEW_NS {
            context.snapshot_interval.0
        } else {
            wall_ns.max(log_ns).saturating_sub(taken_ns)
        };
        self.since_ns = self.since_ns.min(now_ns.saturating_sub(age_ns));
    }

    /// `log_end` returns the end of the leader's log.
    #[inline]
    pub(crate) fn is_due(
        &self,
        context: &ModuleContext,
        log_end: impl Fn() -> i64,
        now_ns: i64,
    ) -> bool {
        let (interval_ns, length) = (context.snapshot_interval.0, context.snapshot_log_length.0);
        let grown = || u64::try_from(log_end().saturating_sub(self.position)).unwrap_or(0);
        let is_time = interval_ns > 0 && now_ns.saturating_sub(self.since_ns) >= interval_ns;
        is_time && grown() > 0 || length > 0 && grown() >= length
    }
}
