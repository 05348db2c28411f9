//! The duty cycle stall tracker, which records an agent's longest cycle and counts the cycles that
//! exceed a threshold (spec 01 §13.3).

use taranis_runtime::{cycle_time::CycleTime, mem::Word64};

use super::{conductor::counters::DriverCounters, name_settings::Threshold};
use crate::counters::SystemCounter;

/// The system counters in which a [`StallTracker`] publishes its measurements.
#[derive(Clone, Copy)]
pub(crate) struct StallCounters {
    pub(crate) longest: SystemCounter,
    pub(crate) exceeded: SystemCounter,
}

pub(crate) const CONDUCTOR: StallCounters = StallCounters {
    longest: SystemCounter::ConductorMaxCycleTime,
    exceeded: SystemCounter::ConductorCycleTimeThresholdExceeded,
};
pub(crate) const SENDER: StallCounters = StallCounters {
    longest: SystemCounter::SenderMaxCycleTime,
    exceeded: SystemCounter::SenderCycleTimeThresholdExceeded,
};
pub(crate) const RECEIVER: StallCounters = StallCounters {
    longest: SystemCounter::ReceiverMaxCycleTime,
    exceeded: SystemCounter::ReceiverCycleTimeThresholdExceeded,
};
pub(crate) const NAME_RESOLVER: StallCounters = StallCounters {
    longest: SystemCounter::NameResolverMaxTime,
    exceeded: SystemCounter::NameResolverTimeThresholdExceeded,
};

impl StallCounters {
    pub(crate) fn tracker(self, counters: &DriverCounters, threshold: Threshold) -> StallTracker {
        let word = |counter| counters.system_word(counter);
        StallTracker::new(word(self.longest), word(self.exceeded), threshold.0.0)
    }
}

/// A tracker of the time between an agent's duty cycles. One counter holds the maximum, and another
/// the number of cycles above the threshold.
#[derive(Debug)]
pub(crate) struct StallTracker {
    max_ns: Word64,
    exceeded: Word64,
    time: CycleTime,
}

impl StallTracker {
    pub(crate) fn new(max_ns: Word64, exceeded: Word64, threshold_ns: i64) -> Self {
        Self {
            max_ns,
            exceeded,
            time: CycleTime::new(threshold_ns),
        }
    }

    /// Records the start of the first duty cycle.
    pub(crate) fn start(&mut self, now_ns: i64) {
        self.time.start(now_ns);
    }

    /// Records the start of a duty cycle, and measures the previous one.
    #[inline]
    pub(crate) fn measure(&mut self, now_ns: i64) {
        let status = self.time.turn(now_ns);
        self.max_ns.propose_max_release(status.cycle_ns);
        if status.exceeds {
            self.exceeded.add_release(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::mem::Region;

    use super::*;

    #[test]
    fn shows_the_longest_cycle_and_counts_the_long_ones() {
        let region = Region::heap(16);
        let (max_ns, exceeded) = (region.word64(0).unwrap(), region.word64(8).unwrap());
        let mut tracker = StallTracker::new(max_ns.clone(), exceeded.clone(), 100);
        tracker.start(1_000);
        for now_ns in [1_050, 1_151, 1_200] {
            tracker.measure(now_ns);
        }
        assert_eq!((max_ns.load_acquire(), exceeded.load_acquire()), (101, 1));
    }
}
