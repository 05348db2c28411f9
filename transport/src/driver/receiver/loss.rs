//! The loss detector, which decides when to send a NAK for a gap in an image (spec 03 §4.8).
//!
//! This module does no I/O. The conductor runs it after each gap scan of an image.

use taranis_runtime::cycle::Rng;

use crate::log::Gap;

/// The NAK retry interval grows to the gap's age divided by this value. An unresponsive sender thus
/// gets ever fewer NAKs, and a repair is delayed by at most a sixteenth of the gap's age.
const PAUSE_OF_AGE: i64 = 16;
const PAUSE_MAX_NS: i64 = 100_000_000;

/// The delay before a gap is first reported, and between repeated reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NakDelay {
    /// No delay. The stream is unreliable, so gaps are filled instead of NAKed.
    None,
    Unicast {
        delay_ns: i64,
        retry_ns: i64,
    },
    /// A random delay, so that one receiver's NAK usually serves the whole group.
    Multicast {
        max_backoff_ns: i64,
        group_size: u32,
    },
}

/// A timer for the first gap of an image.
#[derive(Debug)]
pub(crate) struct LossDetector {
    delay: NakDelay,
    active: Option<ActiveGap>,
    is_new: bool,
}

#[derive(Clone, Copy, Debug)]
struct ActiveGap {
    gap: Gap,
    since_ns: i64,
    due_ns: i64,
}

impl LossDetector {
    pub(crate) fn new(delay: NakDelay) -> Self {
        Self {
            delay,
            active: None,
            is_new: false,
        }
    }

    /// Returns whether gaps are requested from the sender, and not filled.
    pub(crate) fn sends_naks(&self) -> bool {
        self.delay != NakDelay::None
    }

    /// Returns whether the last scan found a gap that the previous scan had not.
    pub(crate) fn has_found_loss(&self) -> bool {
        self.is_new
    }

    /// Records the result of a gap scan, and returns the gap if it is due to be reported.
    pub(crate) fn on_scan(
        &mut self,
        found: Option<Gap>,
        now_ns: i64,
        rng: &mut Rng,
    ) -> Option<Gap> {
        self.is_new = false;
        let Some(gap) = found else {
            self.active = None;
            return None;
        };
        let known = self.active.filter(|active| active.gap == gap);
        self.is_new = known.is_none();
        let active = match known {
            Some(active) => active,
            None => ActiveGap {
                gap,
                since_ns: now_ns,
                due_ns: now_ns + self.delay.first_ns(rng),
            },
        };
        let is_due = now_ns >= active.due_ns;
        let due_ns = if is_due {
            let pause_ns = ((now_ns - active.since_ns) / PAUSE_OF_AGE).min(PAUSE_MAX_NS);
            now_ns + self.delay.retry_ns(rng).max(pause_ns)
        } else {
            active.due_ns
        };
        self.active = Some(ActiveGap { due_ns, ..active });
        is_due.then_some(gap)
    }

    /// Returns the time at which the current gap, if any, is next reported.
    pub(crate) fn due_ns(&self) -> Option<i64> {
        self.active.map(|active| active.due_ns)
    }
}

impl NakDelay {
    fn first_ns(self, rng: &mut Rng) -> i64 {
        match self {
            Self::None => 0,
            Self::Unicast { delay_ns, .. } => delay_ns,
            Self::Multicast {
                max_backoff_ns,
                group_size,
            } => backoff_ns(max_backoff_ns, group_size, rng.f64()),
        }
    }

    fn retry_ns(self, rng: &mut Rng) -> i64 {
        match self {
            Self::Unicast { retry_ns, .. } => retry_ns,
            Self::None | Self::Multicast { .. } => self.first_ns(rng),
        }
    }
}

/// Returns the optimal multicast back-off. It maps `uniform`, which is in `0.0..1.0`, to a delay
/// such that about one receiver of the group sends its NAK early.
fn backoff_ns(max_backoff_ns: i64, group_size: u32, uniform: f64) -> i64 {
    let longest = max_backoff_ns as f64;
    let lambda = f64::from(group_size).ln() + 1.0;
    let spread = lambda.exp() - 1.0;
    let x = uniform * lambda / longest + lambda / (longest * spread);
    ((longest / lambda) * (x * spread * (longest / lambda)).ln()) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn gap(offset: i32) -> Option<Gap> {
        Some(Gap {
            term_id: 3,
            term_offset: offset,
            length: 64,
        })
    }

    /// A gap is reported after the delay and again after the retry delay. A different gap restarts
    /// the timer (03 §4.8).
    #[test]
    fn a_gap_is_reported_after_its_delay_and_again_after_the_longer_one() {
        let mut rng = Rng::with_seed(1);
        let mut detector = LossDetector::new(NakDelay::Unicast {
            delay_ns: 10,
            retry_ns: 1_000,
        });
        assert_eq!(detector.on_scan(gap(0), 0, &mut rng), None);
        assert!(detector.on_scan(gap(0), 10, &mut rng).is_some());
        assert_eq!(detector.on_scan(gap(0), 1_009, &mut rng), None);
        assert!(detector.on_scan(gap(0), 1_010, &mut rng).is_some());
        assert_eq!(detector.on_scan(gap(64), 1_011, &mut rng), None);
        assert_eq!(detector.on_scan(None, 1_012, &mut rng), None);
        assert_eq!(detector.on_scan(gap(64), 1_030, &mut rng), None);
    }

    #[test]
    fn naks_for_an_unfilled_gap_back_off_to_ten_a_second() {
        let mut rng = Rng::with_seed(1);
        let mut detector = LossDetector::new(NakDelay::Unicast {
            delay_ns: 1_000,
            retry_ns: 100_000,
        });
        let [first, _, third] = [0, 1, 2].map(|second| {
            let times = (0..10_000).map(|turn| (second * 10_000 + turn) * 100_000);
            times
                .filter_map(|now_ns| detector.on_scan(gap(0), now_ns, &mut rng))
                .count()
        });
        assert!((100..130).contains(&first), "{first}");
        assert_eq!(third, 10);
    }

    #[test]
    fn an_unreliable_stream_reports_at_once() {
        let mut rng = Rng::with_seed(1);
        let mut detector = LossDetector::new(NakDelay::None);
        assert!(detector.on_scan(gap(0), 5, &mut rng).is_some());
    }

    #[test]
    fn multicast_delays_lie_between_0_and_the_longest() {
        for step in 0..1_000 {
            let delay = backoff_ns(10_000_000, 10, f64::from(step) / 1_000.0);
            assert!((0..=10_000_000).contains(&delay), "{delay}");
        }
    }
}
