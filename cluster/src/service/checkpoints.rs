//! Decides when a service takes a checkpoint, apart from the end of a digest interval: when the log
//! is idle, and at the position that its consensus module names.

/// How long the log must stand still before its last events get a checkpoint.
const IDLE_NS: i64 = 100_000_000;
const NONE: i64 = -1;

/// The log positions that decide whether a checkpoint is due.
#[derive(Debug)]
pub(crate) struct CheckpointSchedule {
    /// The position after the last event. Unlike the service's own, it is the same on all members.
    position: i64,
    /// The position of the last checkpoint.
    taken: i64,
    /// The position of the newest stored checkpoint, which may lie inside an interval.
    requested: i64,
    idle_from_ns: i64,
}

impl CheckpointSchedule {
    /// Creates the schedule of a service that starts at `position`. A loaded snapshot gets a
    /// checkpoint of its own.
    pub(super) const fn new(position: i64, has_snapshot: bool) -> Self {
        Self {
            position,
            taken: if has_snapshot { NONE } else { position },
            requested: NONE,
            idle_from_ns: i64::MAX,
        }
    }

    pub(super) const fn request(&mut self, position: i64) {
        self.requested = position;
    }

    #[inline]
    pub(super) const fn on_event(&mut self, position: i64) {
        self.position = position;
    }

    /// Notes the time of a duty cycle that has applied events.
    pub(super) const fn on_progress(&mut self, now_ns: i64) {
        self.idle_from_ns = now_ns.saturating_add(IDLE_NS);
    }

    #[inline]
    pub(super) const fn is_requested(&self) -> bool {
        self.position == self.requested
    }

    #[inline]
    pub(super) const fn is_idle(&self, now_ns: i64) -> bool {
        now_ns >= self.idle_from_ns && self.taken != self.position
    }

    /// Returns the position for a checkpoint, unless it has one already.
    pub(super) fn take(&mut self) -> Option<i64> {
        let before = std::mem::replace(&mut self.taken, self.position);
        (before != self.position).then_some(self.position)
    }
}
