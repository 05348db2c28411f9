//! When the requests of one rate are due. All times count from the start of its warm-up.

use std::{
    ops::{Range, RangeInclusive},
    time::Duration,
};

use taranis_cluster::admin::output::grouped;

pub(super) const SECOND_NS: u128 = 1_000_000_000;
pub(super) const RATES: RangeInclusive<u64> = 1..=100_000_000;
pub(super) const BURSTS: RangeInclusive<u64> = 1..=1_000_000;
/// The longest warm-up or measurement: one week.
pub(super) const LONGEST_NS: u64 = 7 * 86_400_000_000_000;
/// The time after the measurement's end by which its last response must arrive. It is this part of
/// the duration, but no less than `LEAST_GRACE_NS`.
const GRACE_DIVISOR: u64 = 50;
const LEAST_GRACE_NS: u64 = 100_000_000;

/// The times at which the requests of one rate are due.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Schedule {
    pub(super) rate: u64,
    pub(super) burst: u64,
    pub(super) warmup_ns: u64,
    pub(super) duration_ns: u64,
}

impl Schedule {
    /// Creates a schedule of `rate` evenly spaced requests per second, which are measured for
    /// `duration` after `warmup`. [`Sweep::begin`](super::Sweep::begin) checks the values.
    pub fn new(rate: u64, warmup: Duration, duration: Duration) -> Self {
        Self {
            rate,
            burst: 1,
            warmup_ns: nanoseconds(warmup),
            duration_ns: nanoseconds(duration),
        }
    }

    /// Makes `burst` requests due at once, at the same average rate.
    #[must_use]
    pub const fn with_burst(self, burst: u64) -> Self {
        Self { burst, ..self }
    }

    /// Returns what is wrong with this schedule, if it follows those of the `earlier` rates.
    pub(super) fn fault(self, mut earlier: impl Iterator<Item = u64>) -> Option<String> {
        let expected = |it: RangeInclusive<u64>| format!("expected 1 to {}", grouped(*it.end()));
        Some(if !RATES.contains(&self.rate) {
            expected(RATES)
        } else if !BURSTS.contains(&self.burst) {
            format!("its burst is {}; {}", self.burst, expected(BURSTS))
        } else if self.warmup_ns.max(self.duration_ns) > LONGEST_NS {
            "expected a warm-up and a duration of up to a week each".to_owned()
        } else if earlier.any(|rate| rate == self.rate) {
            "it is given twice; expected different rates".to_owned()
        } else if self.measured().is_empty() {
            "no message is due during the measurement; expected a longer duration or a smaller burst"
                .to_owned()
        } else {
            return None;
        })
    }

    pub(super) fn due_ns(self, index: u64) -> u64 {
        (u128::from(index / self.burst * self.burst) * SECOND_NS / u128::from(self.rate)) as u64
    }

    /// Returns the indexes of the requests that are due during the measurement.
    pub(super) fn measured(self) -> Range<u64> {
        let due_before = |ns: u64| {
            let all = u128::from(ns) * u128::from(self.rate);
            all.div_ceil(SECOND_NS * u128::from(self.burst)) as u64 * self.burst
        };
        due_before(self.warmup_ns)..due_before(self.end_ns())
    }

    pub(super) const fn end_ns(self) -> u64 {
        self.warmup_ns + self.duration_ns
    }

    pub(super) fn deadline_ns(self) -> u64 {
        self.end_ns() + (self.duration_ns / GRACE_DIVISOR).max(LEAST_GRACE_NS)
    }
}

pub(super) fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}
