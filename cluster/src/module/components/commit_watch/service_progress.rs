//! Decides whether a member's services have caught up, and whether they make progress (09 §19.4 L 8).
//!
//! As in Raft's thesis (§4.2.1), this is measured in rounds. A round ends when all services have
//! applied what was committed at its start. The length of the backlog in bytes says nothing, because
//! messages differ in cost.

use crate::module::monitoring::alarm::STALL_NS;

/// Services have caught up with their first round that is shorter than this. They are behind again only
/// when a round lasts for [`STALL_NS`], so that a slow callback does not take a member out of service.
const CAUGHT_UP_NS: i64 = 1_000_000_000;

/// The progress of a member's slowest service.
#[derive(Debug, Default)]
pub(crate) struct ServiceProgress {
    has_caught_up: bool,
    /// The position at which the current round ends, and when it began.
    round: Option<(i64, i64)>,
    /// The last values of two numbers that change when the service works.
    marks: (i64, Option<i64>),
    moved_ns: i64,
}

impl ServiceProgress {
    pub(super) const fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// Requires the services to catch up again, because the member does not know what is committed.
    pub(super) const fn restart(&mut self) {
        (self.has_caught_up, self.round) = (false, None);
    }

    /// Keeps the time up to now from counting against services that have caught up.
    pub(super) const fn excuse(&mut self, now_ns: i64) {
        if let (true, Some((_, since_ns))) = (self.has_caught_up, &mut self.round) {
            *since_ns = now_ns;
        }
    }

    pub(super) fn update(&mut self, applied: i64, committed: i64, now_ns: i64) {
        let (end, since_ns) = self.round.unwrap_or((committed, now_ns));
        if applied >= committed {
            (self.has_caught_up, self.round) = (true, None);
        } else if applied >= end {
            self.has_caught_up |= now_ns - since_ns < CAUGHT_UP_NS;
            self.round = Some((committed, now_ns));
        } else {
            self.has_caught_up &= now_ns - since_ns < STALL_NS;
            self.round = Some((end, since_ns));
        }
    }

    /// Notes the service's position, and if it has been measured, the sum of its other work. An election
    /// makes the position unknown for a while, which is no work of the service.
    pub(super) fn on_work(&mut self, position: i64, other: Option<i64>, now_ns: i64) {
        let position = if position < 0 { self.marks.0 } else { position };
        let before = std::mem::replace(&mut self.marks, (position, other));
        if before.0 != position || before.1.zip(other).is_some_and(|(was, is)| was != is) {
            self.moved_ns = now_ns;
        }
    }

    pub(super) const fn has_moved_since(&self, since_ns: i64) -> bool {
        self.moved_ns > since_ns
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::cycle::Rng;

    use super::*;

    const MS: i64 = 1_000_000;

    /// The service applies `speed` per millisecond, the log grows by `load`, and a backlog waits at the start.
    #[test]
    fn services_count_as_caught_up_exactly_when_their_backlog_is_short_in_time() {
        let mut rng = Rng::with_seed(1);
        for _ in 0..200 {
            let speed = rng.i64(10..10_000);
            let load = speed * rng.i64(0..=7) / 10;
            let (mut applied, mut committed) = (0, speed * rng.i64(0..30_000));
            let mut progress = ServiceProgress::default();
            let (mut ms, step_ms) = (0, rng.i64(1..=100));
            while !progress.has_caught_up() {
                assert!(applied < committed || ms == 0, "{speed} {load}");
                ms += step_ms;
                committed += load * step_ms;
                applied = committed.min(applied + speed * step_ms);
                progress.update(applied, committed, ms * MS);
            }
            assert!((committed - applied) / speed < 1_000, "{speed} {load}");
        }
    }

    #[test]
    fn services_that_never_reach_the_end_of_a_busy_log_have_caught_up() {
        let mut progress = ServiceProgress::default();
        for ms in (0..20_000).step_by(10) {
            progress.update(ms - 500, ms, ms * MS);
            assert_eq!(progress.has_caught_up(), ms >= 500, "{ms}");
        }
    }

    #[test]
    fn an_excuse_does_not_make_a_long_round_short() {
        let mut progress = ServiceProgress::default();
        progress.update(0, 96, 0);
        progress.excuse(9_990 * MS);
        progress.update(96, 960, 10_000 * MS);
        assert!(!progress.has_caught_up());
    }

    #[test]
    fn only_a_round_of_three_seconds_without_an_excuse_ends_that() {
        for (is_excused, ms, expected) in [
            (false, 2_999, true),
            (false, 3_000, false),
            (true, 4_000, true),
        ] {
            let mut progress = ServiceProgress::default();
            progress.update(0, 0, 0);
            progress.update(0, 96, 0);
            if is_excused {
                progress.excuse(2_000 * MS);
            }
            progress.update(32, 960, ms * MS);
            assert_eq!(progress.has_caught_up(), expected);
        }
    }
}
