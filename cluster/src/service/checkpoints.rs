//! Decides when a service takes a checkpoint, apart from the end of a digest interval: when the log
//! is idle, and at the position that its consensus module names. It also bounds the share of the
//! thread that the service's `digest` takes.

/// How long the log must stand still before its last events get a checkpoint.
const IDLE_NS: i64 = 100_000_000;
/// The time after which another idle checkpoint is allowed, and how many may be saved up.
const IDLE_INTERVAL_NS: i64 = 5_000_000_000;
const IDLE_BURST: i64 = 2;
/// The time between two digests of the state is at least this many times what one takes.
const PAUSES_PER_DIGEST: i64 = 20;
const SECOND_NS: i64 = 1_000_000_000;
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
    /// The time at which all of [`IDLE_BURST`] is available again.
    rested_ns: i64,
    /// When the last duty cycle began, and how many digests it has computed.
    cycle: (i64, i64),
    /// The time per digest in the last two duty cycles that had any. The shorter one counts, because
    /// a pause of the process may have fallen into the other.
    costs_ns: [i64; 2],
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
            rested_ns: i64::MIN,
            cycle: (0, 0),
            costs_ns: [0; 2],
        }
    }

    #[inline]
    pub(super) const fn position(&self) -> i64 {
        self.position
    }

    pub(super) const fn request(&mut self, position: i64) {
        self.requested = position;
    }

    #[inline]
    pub(super) const fn on_event(&mut self, position: i64) {
        self.position = position;
    }

    /// Notes the time of a duty cycle that has applied events.
    pub(super) fn on_progress(&mut self, now_ns: i64) {
        let saved_ns = self.idle_interval_ns().saturating_mul(IDLE_BURST - 1);
        let allowed_ns = self.rested_ns.saturating_sub(saved_ns);
        self.idle_from_ns = now_ns.saturating_add(IDLE_NS).max(allowed_ns);
    }

    /// Notes that a checkpoint is taken because the log is idle.
    pub(super) fn on_idle(&mut self, now_ns: i64) {
        self.rested_ns = self
            .rested_ns
            .max(now_ns)
            .saturating_add(self.idle_interval_ns());
    }

    /// Notes the start of a duty cycle, which ends the measurement of the last one's digests.
    #[inline]
    pub(super) fn on_cycle(&mut self, now_ns: i64) {
        let (began_ns, digests) = std::mem::replace(&mut self.cycle, (now_ns, 0));
        if let Some(cost_ns) = now_ns.saturating_sub(began_ns).checked_div(digests) {
            self.costs_ns = [self.costs_ns[1], cost_ns];
        }
    }

    pub(super) const fn on_digest(&mut self) {
        self.cycle.1 = self.cycle.1.saturating_add(1);
    }

    /// Returns whether the state gets a digest between two events, given their cluster times in whole
    /// seconds. An expensive one is due only at the multiples of a power of two, so members whose costs
    /// differ still have positions in common.
    pub(super) fn is_digest_due(&self, seconds: [i64; 2]) -> bool {
        let least = self
            .pause_ns()
            .unsigned_abs()
            .div_ceil(SECOND_NS.unsigned_abs());
        let shift = least.next_power_of_two().trailing_zeros();
        shift == 0 || seconds[0] >> shift != seconds[1] >> shift
    }

    fn pause_ns(&self) -> i64 {
        let cost_ns = self.costs_ns[0].min(self.costs_ns[1]);
        cost_ns.saturating_mul(PAUSES_PER_DIGEST)
    }

    fn idle_interval_ns(&self) -> i64 {
        self.pause_ns().max(IDLE_INTERVAL_NS)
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

#[cfg(test)]
#[expect(
    clippy::arithmetic_side_effects,
    reason = "an overflow is a failed test"
)]
mod tests {
    use super::*;

    /// Returns the seconds of 64 at which a state gets a digest that takes `cost_ms`.
    fn digested(cost_ms: i64) -> Vec<i64> {
        let mut schedule = CheckpointSchedule::new(0, false);
        let due = (1..=64).filter(|&second| {
            schedule.on_cycle(second * SECOND_NS);
            let is_due = schedule.is_digest_due([second - 1, second]);
            if is_due {
                schedule.on_digest();
                schedule.on_cycle(second * SECOND_NS + cost_ms * 1_000_000);
            }
            is_due
        });
        due.collect()
    }

    #[test]
    fn an_expensive_digest_is_taken_rarely_and_where_a_cheaper_one_is_too() {
        assert_eq!(digested(50).len(), 64);
        assert_eq!(digested(300), [1, 2, 8, 16, 24, 32, 40, 48, 56, 64]);
        assert_eq!(digested(900), [1, 2, 32, 64]);
    }

    #[test]
    fn a_slow_trickle_of_events_gets_few_idle_checkpoints_and_its_last_event_gets_one() {
        let (mut schedule, mut taken) = (CheckpointSchedule::new(0, false), Vec::new());
        for ms in 0..30_000 {
            let now_ns = ms * 1_000_000;
            if ms < 20_000 && ms % 200 == 0 {
                schedule.on_event(ms + 1);
                schedule.on_progress(now_ns);
            }
            if schedule.is_idle(now_ns) {
                schedule.on_idle(now_ns);
                taken.extend(schedule.take());
            }
        }
        assert_eq!(taken, [1, 201, 5_001, 10_001, 15_001, 19_801]);
    }
}
