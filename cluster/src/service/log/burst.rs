//! The adaptive limit on the number of log fragments that a service processes in one duty cycle.
//!
//! The limit is high while the callbacks are fast and low while they are slow, because other agents
//! on the same thread have to wait for them. Each request of a pack counts as a fragment.

use taranis_runtime::clock::Now;
use taranis_transport::client::{Aeron, aeron::is_simulated};

/// The lowest value to which the fragment limit adapts, unless the callbacks alone would exceed `LONGEST_CYCLE_NS`.
/// A slow cycle may be due to a snapshot, the thread's other agents or other threads, which a lower limit would
/// not shorten.
const MIN_FRAGMENTS: usize = 50;
/// The target duration of a duty cycle. A longer cycle lowers the limit for the next one.
const TARGET_CYCLE_NS: i64 = 1_000_000;
/// The consensus module sees the service's progress only between duty cycles, and admits messages by it.
const LONGEST_CYCLE_NS: i64 = 50_000_000;

/// The fragment limit per duty cycle, adapted to the duration of earlier cycles.
#[derive(Debug)]
pub(crate) struct Burst {
    most: usize,
    share: usize,
    /// The start time and fragment count of the last duty cycle, if it processed any fragments.
    last: Option<(i64, usize)>,
    /// Reads the monotonic time. Virtual time has no such clock, because it stands still during a duty cycle.
    clock: Option<fn() -> i64>,
    /// Whether the last duty cycle was slow. Only then are the next one's callbacks timed.
    is_slow: bool,
    timed_from_ns: Option<i64>,
    callbacks_ns: Option<i64>,
}

impl Burst {
    pub(crate) fn new(most: usize, aeron: &Aeron) -> Self {
        let clock: fn() -> i64 = || Now::read().mono_ns;
        Self {
            clock: (!is_simulated(aeron)).then_some(clock),
            ..Self::of(most)
        }
    }

    const fn of(most: usize) -> Self {
        Self {
            most,
            share: MIN_FRAGMENTS,
            last: None,
            clock: None,
            is_slow: false,
            timed_from_ns: None,
            callbacks_ns: None,
        }
    }

    /// Returns the number of fragments that this duty cycle may process.
    pub(crate) fn begin(&mut self, now_ns: i64) -> usize {
        self.adapt(now_ns);
        if self.is_slow {
            self.timed_from_ns = self.clock.map(|read| read());
        }
        self.share.min(self.most)
    }

    /// Adapts the limit to the duration of the last duty cycle, which has ended by `now_ns`.
    pub(crate) fn adapt(&mut self, now_ns: i64) {
        if let Some((began_ns, taken)) = self.last.take() {
            let took_ns = now_ns.saturating_sub(began_ns);
            self.is_slow = took_ns > TARGET_CYCLE_NS;
            let callbacks_ns = self.callbacks_ns.take().unwrap_or(took_ns);
            if self.is_slow {
                let taken = i64::try_from(taken).unwrap_or(i64::MAX);
                let within = |ns, took_ns: i64| {
                    let count = taken.saturating_mul(ns).checked_div(took_ns.max(1));
                    usize::try_from(count.unwrap_or(0)).unwrap_or(0)
                };
                let least = within(LONGEST_CYCLE_NS, callbacks_ns).clamp(1, MIN_FRAGMENTS);
                self.share = within(TARGET_CYCLE_NS, took_ns).max(least);
            } else if taken >= self.share {
                self.share = self.share.saturating_mul(2);
            }
            self.share = self.share.min(self.most.max(MIN_FRAGMENTS));
        }
    }

    /// Returns whether the last duty cycle was slow even with few fragments.
    pub(crate) const fn has_slow_callbacks(&self) -> bool {
        self.is_slow && self.share <= MIN_FRAGMENTS
    }

    /// Records the number of fragments that the duty cycle processed.
    pub(crate) fn end(&mut self, now_ns: i64, taken: usize) {
        self.last = (taken > 0).then_some((now_ns, taken));
        if let Some((from_ns, read)) = self.timed_from_ns.take().zip(self.clock) {
            self.callbacks_ns = self.last.map(|_| read().saturating_sub(from_ns));
        }
    }
}

#[cfg(test)]
#[expect(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    reason = "a failed look-up is a failed test"
)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const US: i64 = 1_000;

    /// Simulates back-to-back duty cycles on an endless log, with `fragment_ns` per fragment.
    /// Returns the limit of each cycle.
    fn shares(burst: &mut Burst, fragment_ns: i64, turns: usize) -> Vec<usize> {
        let mut now_ns = 0;
        let mut turn = || {
            let share = burst.begin(now_ns);
            burst.end(now_ns, share);
            now_ns += fragment_ns * share as i64;
            share
        };
        (0..turns).map(|_| turn()).collect()
    }

    #[test]
    fn the_fragment_limit_grows_for_a_fast_service_and_shrinks_for_a_slow_one() {
        let mut burst = Burst::of(2_000);
        let quick = shares(&mut burst, 200, 8);
        assert_eq!(quick, [50, 100, 200, 400, 800, 1_600, 2_000, 2_000]);
        burst.last = None;
        assert_eq!(shares(&mut burst, 10 * US, 4), [2_000, 100, 200, 100]);
        burst.last = None;
        assert_eq!(shares(&mut burst, 1_000 * US, 3)[1..], [50, 50]);
        burst.last = None;
        assert_eq!(shares(&mut burst, 20_000 * US, 3)[1..], [2, 2]);
        burst.last = None;
        assert_eq!(shares(&mut burst, 3_000_000 * US, 3)[1..], [1, 1]);
    }

    #[test]
    fn only_the_time_of_the_callbacks_takes_the_limit_below_its_usual_minimum() {
        thread_local!(static NOW_NS: Cell<i64> = const { Cell::new(0) });
        let mut burst = Burst::of(2_000);
        burst.clock = Some(|| NOW_NS.get());
        for (fragment_ns, other_ns, expected) in [
            (5 * US, 400_000 * US, 50),
            (20_000 * US, 0, 2),
            (20_000 * US, 400_000 * US, 2),
            (0, 60_000 * US, 50),
        ] {
            let mut turn = |_| {
                let began_ns = NOW_NS.get();
                let share = burst.begin(began_ns);
                NOW_NS.set(began_ns + fragment_ns * share as i64);
                burst.end(began_ns, share);
                NOW_NS.set(NOW_NS.get() + other_ns);
                share
            };
            let shares: Vec<_> = (0..5).map(&mut turn).collect();
            assert_eq!(shares[2..], [expected; 3], "{fragment_ns} {other_ns}");
        }
    }

    #[test]
    fn the_configured_fragment_limit_is_never_exceeded() {
        for most in [1, 50, 60] {
            let shares = shares(&mut Burst::of(most), 0, 5);
            assert_eq!(shares.last(), Some(&most));
        }
    }
}
