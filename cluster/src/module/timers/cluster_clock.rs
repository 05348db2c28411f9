//! The clock from which a leader takes the log's timestamps, and by which it fires timers.
//!
//! Timestamps never decrease, so one from the future cannot be taken back. This clock normally
//! equals the wall clock, with three exceptions:
//!
//! - It follows a large step forward only after the step has lasted for `HOLD_NS`.
//! - It does not follow a wall clock that is ahead of the clocks of a majority of the members.
//! - While a leader's wall clock is behind the log, it runs at half speed. Timers still fire, and
//!   the wall clock catches up.

use taranis_runtime::clock::Now;

use crate::module::monitoring::problem::{Cause, Problem};

const SECOND_NS: i64 = 1_000_000_000;
/// The largest step that is followed at once, and the largest difference that is not reported.
pub(crate) const TOLERANCE_NS: i64 = 5 * SECOND_NS;
/// How long a larger step forward is ignored.
const HOLD_NS: i64 = 30 * SECOND_NS;

/// A member's source of cluster time, in nanoseconds since the epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClusterClock {
    /// The trusted difference between the wall clock and the monotonic clock.
    offset_ns: i64,
    /// The difference after a step that is being ignored, and the monotonic time of that step.
    step: Option<(i64, i64)>,
    /// The difference that a majority of the members' clocks does not exceed, or `i64::MAX` if that is unknown.
    ceiling_ns: i64,
    /// The system's clocks at the last reading, and that reading's arguments and result.
    system: Now,
    log_ns: i64,
    leads: bool,
    time_ns: i64,
}

impl ClusterClock {
    pub(crate) const fn new(system: Now) -> Self {
        Self {
            offset_ns: system.epoch_ns - system.mono_ns,
            step: None,
            ceiling_ns: i64::MAX,
            system,
            log_ns: 0,
            leads: false,
            time_ns: system.epoch_ns,
        }
    }

    /// Returns the time. `log_ns` is the log's latest timestamp.
    #[inline]
    pub(crate) fn read(&mut self, system: Now, log_ns: i64, leads: bool) -> i64 {
        let offset_ns = system.epoch_ns - system.mono_ns;
        // A step that does not pass the log only corrects a clock that was behind.
        let is_leap = offset_ns - self.offset_ns > TOLERANCE_NS
            && system.epoch_ns - TOLERANCE_NS > self.time_ns.max(log_ns);
        if !(is_leap && self.holds(offset_ns, system.mono_ns)) {
            (self.offset_ns, self.step) = (offset_ns, None);
        }
        let mut time_ns = system.mono_ns + self.offset_in_use_ns();
        if leads {
            let half_ns = system.mono_ns / 2 - self.system.mono_ns / 2;
            let slowed_ns = self.time_ns.saturating_add(half_ns);
            time_ns = time_ns.max(slowed_ns).max(log_ns);
        }
        (self.system, self.log_ns, self.leads, self.time_ns) = (system, log_ns, leads, time_ns);
        time_ns
    }

    #[inline]
    const fn offset_in_use_ns(&self) -> i64 {
        if self.offset_ns > self.ceiling_ns.saturating_add(TOLERANCE_NS) {
            self.ceiling_ns
        } else {
            self.offset_ns
        }
    }

    /// Sets the difference between the majority's wall clocks and the monotonic clock. That keeps a leader's
    /// time from jumping ahead, but never sets it back, because the majority may be wrong too.
    pub(crate) fn set_ceiling(&mut self, offset_ns: Option<i64>) {
        let least_ns = self.leads.then(|| self.offset_in_use_ns());
        self.ceiling_ns = offset_ns.map_or(i64::MAX, |it| it.max(least_ns.unwrap_or(it)));
    }

    /// Returns the system's clocks at the last reading.
    pub(crate) const fn system(&self) -> Now {
        self.system
    }

    /// Returns whether the step to `offset_ns` is still to be ignored. A further step restarts that.
    #[cold]
    fn holds(&mut self, offset_ns: i64, now_ns: i64) -> bool {
        self.step
            .take_if(|(before_ns, _)| offset_ns - *before_ns > TOLERANCE_NS);
        let (_, since_ns) = *self.step.get_or_insert((offset_ns, now_ns));
        now_ns - since_ns < HOLD_NS
    }

    /// Returns what `read` would, unless the wall clock has only just been stepped.
    #[inline]
    pub(crate) fn peek(&self, system: Now) -> i64 {
        if self.time_ns == self.system.epoch_ns {
            return system.epoch_ns;
        }
        { *self }.read(system, self.log_ns, self.leads)
    }

    /// Returns how the last reading disagreed with the wall clock, if it did. `differs` is how that
    /// clock disagrees with the other members'.
    pub(crate) fn problem(&self, differs: Option<Problem>) -> Option<Problem> {
        if let Some((offset_ns, _)) = self.step {
            let step_ns = offset_ns - self.offset_ns;
            return Some(Cause::ClockStepped.with(step_ns / SECOND_NS));
        }
        let ahead_ns = (self.time_ns.max(self.log_ns)).saturating_sub(self.system.epoch_ns);
        let ahead = Cause::ClusterTimeAhead.with(ahead_ns / SECOND_NS);
        differs.or_else(|| (ahead_ns > TOLERANCE_NS).then_some(ahead))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EPOCH_S: i64 = 1_800_000_000;

    /// Reads a leader's clock at each pair of a monotonic time and the wall clock's error. Returns
    /// the times since the start and the problems. All are in seconds.
    fn readings<const N: usize>(at: [(i64, i64); N]) -> [(i64, Option<Problem>); N] {
        let system = |(mono_s, error_s): (i64, i64)| Now {
            mono_ns: mono_s * SECOND_NS,
            epoch_ns: (EPOCH_S + mono_s + error_s) * SECOND_NS,
        };
        let (mut clock, mut log_ns) = (ClusterClock::new(system((0, 0))), 0);
        at.map(|at| {
            log_ns = clock.read(system(at), log_ns, true);
            assert_eq!(clock.peek(system(at)), log_ns);
            (log_ns / SECOND_NS - EPOCH_S, clock.problem(None))
        })
    }

    #[test]
    fn a_small_step_is_followed_at_once_and_a_large_one_when_it_has_lasted() {
        let stepped = Some(Cause::ClockStepped.with(600));
        assert_eq!(
            readings([(1, 5), (2, 605), (31, 605), (32, 605)]),
            [(6, None), (7, stepped), (36, stepped), (637, None)]
        );
    }

    #[test]
    fn a_second_clock_step_restarts_the_wait() {
        let times = readings([(1, 600), (30, 9_000), (59, 9_000), (60, 9_000)]);
        assert_eq!(times.map(|(time, _)| time), [1, 30, 59, 9_060]);
    }

    #[test]
    fn the_wall_clock_catches_up_after_a_step_back() {
        let ahead = |seconds| Some(Cause::ClusterTimeAhead.with(seconds));
        assert_eq!(
            readings([(0, -60), (100, -60), (120, -60), (130, -60)]),
            [(0, ahead(60)), (50, ahead(10)), (60, None), (70, None)]
        );
    }

    #[test]
    fn the_correction_of_a_short_step_back_is_followed_at_once() {
        let times = readings([(0, -86_400), (2, -86_400), (4, 0)]);
        assert_eq!(times[2], (4, None));
    }
}
