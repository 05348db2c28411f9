//! The adaptive limit on the number of log fragments that a service processes in one duty cycle.
//!
//! The limit is high while the callbacks are fast and low while they are slow, because other agents
//! on the same thread have to wait for them.

/// The lowest value to which the fragment limit adapts, however slow the last duty cycle was.
const MIN_FRAGMENTS: usize = 50;
/// The target duration of a duty cycle. A longer cycle lowers the limit for the next one.
const TARGET_CYCLE_NS: i64 = 1_000_000;

/// The fragment limit per duty cycle, adapted to the duration of earlier cycles.
#[derive(Debug)]
pub(crate) struct Burst {
    most: usize,
    share: usize,
    /// The start time and fragment count of the last duty cycle, if it processed any fragments.
    last: Option<(i64, usize)>,
}

impl Burst {
    pub(crate) const fn of(most: usize) -> Self {
        Self {
            most,
            share: MIN_FRAGMENTS,
            last: None,
        }
    }

    /// Returns the number of fragments that this duty cycle may process.
    pub(crate) fn begin(&mut self, now_ns: i64) -> usize {
        self.adapt(now_ns);
        self.share.min(self.most)
    }

    /// Adapts the limit to the duration of the last duty cycle, which has ended by `now_ns`.
    pub(crate) fn adapt(&mut self, now_ns: i64) {
        if let Some((began_ns, taken)) = self.last.take() {
            let took_ns = now_ns.saturating_sub(began_ns);
            if took_ns > TARGET_CYCLE_NS {
                let taken = i64::try_from(taken).unwrap_or(i64::MAX);
                let in_time = taken.saturating_mul(TARGET_CYCLE_NS).checked_div(took_ns);
                self.share = usize::try_from(in_time.unwrap_or(0))
                    .map_or(MIN_FRAGMENTS, |it| it.max(MIN_FRAGMENTS));
            } else if taken >= self.share {
                self.share = self.share.saturating_mul(2);
            }
            self.share = self.share.min(self.most.max(MIN_FRAGMENTS));
        }
    }

    /// Records the number of fragments that the duty cycle processed.
    pub(crate) fn end(&mut self, now_ns: i64, taken: usize) {
        self.last = (taken > 0).then_some((now_ns, taken));
    }
}

#[cfg(test)]
#[expect(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    reason = "a failed look-up is a failed test"
)]
mod tests {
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
    }

    #[test]
    fn the_configured_fragment_limit_is_never_exceeded() {
        for most in [1, 50, 60] {
            let shares = shares(&mut Burst::of(most), 0, 5);
            assert_eq!(shares.last(), Some(&most));
        }
    }
}
