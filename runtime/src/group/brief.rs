//! Decides which cycles of a thread are [brief](crate::scheduler::Depth::Brief).

/// The time after a full cycle from which the next one takes the place of a brief cycle without
/// work. If every brief cycle has work, it comes after twice this time.
const FULL_INTERVAL_NS: i64 = 500_000;
/// The time for which brief cycles leave out the agents that only manage streams. Asking them for work
/// in each cycle would delay every message.
const HOUSEKEEPING_INTERVAL_NS: i64 = 10_000;
/// After a duty cycle of up to this duration, a brief cycle does not read the clock again.
pub(super) const SHORT_TURN_NS: i64 = 2_000;

/// The times of a thread's full cycles.
#[derive(Debug, Default)]
pub(super) struct FullCycles {
    /// When the next one is due, or `None` if it must be the next cycle.
    due_ns: Option<i64>,
    /// Whether a brief cycle has run since the last one.
    is_awaited: bool,
    /// When a brief cycle last included the agents that only manage streams.
    housekept_ns: i64,
}

impl FullCycles {
    /// Returns whether a cycle that begins now may be brief.
    #[inline]
    pub(super) fn allow_brief(&self, now_ns: i64) -> bool {
        self.due_ns
            .is_some_and(|due_ns| now_ns < due_ns + FULL_INTERVAL_NS)
    }

    /// Returns whether the brief cycle that begins now leaves out the agents that only manage streams. A
    /// clock that stands still, as a virtual one does, must not keep them out.
    #[inline]
    pub(super) fn skips_housekeeping(&mut self, now_ns: i64) -> bool {
        let is_recent = (1..HOUSEKEEPING_INTERVAL_NS).contains(&(now_ns - self.housekept_ns));
        if !is_recent {
            self.housekept_ns = now_ns;
        }
        is_recent
    }

    /// Notes a brief cycle, and returns whether a full one must follow it at once.
    #[inline]
    pub(super) fn on_brief(&mut self, work: usize, now_ns: i64) -> bool {
        self.is_awaited = true;
        work == 0 && self.due_ns.is_none_or(|due_ns| now_ns >= due_ns)
    }

    /// Notes a full cycle. Its work may lead to more control work, so the next one is then full too.
    #[inline]
    pub(super) fn on_full(&mut self, work: usize, now_ns: i64) {
        self.due_ns = (work == 0).then_some(now_ns + FULL_INTERVAL_NS);
        self.is_awaited = false;
    }

    /// Makes the next cycle a full one.
    pub(super) const fn request(&mut self) {
        self.due_ns = None;
    }

    /// Returns the time by which a thread must run again for the work that brief cycles have left.
    pub(super) fn deadline_ns(&self, now_ns: i64) -> Option<i64> {
        self.is_awaited.then(|| self.due_ns.unwrap_or(now_ns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn housekeeping_waits_for_a_bounded_time_and_never_in_slow_cycles() {
        let included = |cycle_ns: i64| {
            let mut cycles = FullCycles::default();
            let times = (1..=100).map(|cycle| 1_000_000 + cycle * cycle_ns);
            times.filter(|it| !cycles.skips_housekeeping(*it)).count()
        };
        assert_eq!([0, 500, 10_000].map(included), [100, 5, 100]);
    }
}
