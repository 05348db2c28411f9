//! Measures the duty cycles of each agent. Reading the monotonic clock for each of them would slow a
//! message down noticeably, so this reads the processor's time stamp counter where the kernel trusts it.

use std::sync::LazyLock;

use crate::{
    clock::Now,
    mem::{Region, Word64},
};

/// The file in a driver's directory that holds the times of its process's agents.
pub const AGENT_TIMES_FILE: &str = "taranis-agents.dat";
/// A duty cycle counts as long from this duration on.
const LONG_NS: i64 = 10_000_000;

/// The times of one agent's duty cycles. The agent's thread is the only writer of each word, and any
/// thread or process may read them, all with relaxed ordering.
#[derive(Clone, Debug)]
pub struct TurnTimes {
    /// The sum of all durations.
    pub busy_ns: Word64,
    /// The longest duration.
    pub longest_ns: Word64,
    /// The number of duty cycles that have taken over 10 ms.
    pub long_count: Word64,
    /// The number of duty cycles that have returned a fault.
    pub faults: Word64,
}

impl TurnTimes {
    /// Returns the times in the first 24 bytes of a region and the faults in its last 8, unless it is too short
    /// or misaligned.
    pub fn in_region(region: &Region) -> Option<Self> {
        let word = |index: usize| region.word64(8 * index).ok();
        Some(Self {
            busy_ns: word(0)?,
            longest_ns: word(1)?,
            long_count: word(2)?,
            faults: word((region.len() / 8).checked_sub(1)?)?,
        })
    }

    /// Counts a duty cycle if it has failed, and returns whether it has.
    #[inline]
    pub(super) fn count_fault(&self, has_failed: bool) -> bool {
        if has_failed {
            self.faults.add_release(1);
        }
        has_failed
    }

    #[inline]
    fn add(&self, ns: i64) {
        self.busy_ns
            .store_relaxed(self.busy_ns.load_relaxed().wrapping_add(ns));
        if ns > self.longest_ns.load_relaxed() {
            self.longest_ns.store_relaxed(ns);
        }
        if ns > LONG_NS {
            self.long_count.add_release(1);
        }
    }
}

impl Default for TurnTimes {
    fn default() -> Self {
        let [busy_ns, longest_ns, long_count, faults] = [0; 4].map(Word64::alone);
        Self {
            busy_ns,
            longest_ns,
            long_count,
            faults,
        }
    }
}

/// The timer of a thread. Within a cycle, one agent's duty cycle begins where the last has ended.
pub(super) struct TurnTimer {
    /// The clock, or `None` on a simulated thread.
    source: Option<Source>,
    /// The reading from which the time has not been added to any agent.
    mark: Option<u64>,
}

#[derive(Clone, Copy)]
pub(super) enum Source {
    Monotonic,
    /// The time stamp counter, with the nanoseconds of 2³² ticks.
    #[cfg(target_arch = "x86_64")]
    Counter(u64),
}

impl TurnTimer {
    pub(super) fn new(is_real: bool) -> Self {
        Self {
            source: is_real.then(Source::of_system),
            mark: None,
        }
    }

    /// Leaves out the time until the next duty cycle begins.
    #[inline]
    pub(super) const fn pause(&mut self) {
        self.mark = None;
    }

    #[inline]
    pub(super) fn begin(&mut self) {
        if self.mark.is_none() {
            self.mark = self.source.map(Source::read);
        }
    }

    /// Ends a duty cycle, and returns its duration if the thread is timed.
    #[inline]
    pub(super) fn end(&mut self, times: &TurnTimes) -> Option<i64> {
        let (source, mark) = self.source.zip(self.mark.as_mut())?;
        let from = std::mem::replace(mark, source.read());
        let ns = source.ns_of(mark.saturating_sub(from));
        times.add(ns);
        Some(ns)
    }
}

impl Source {
    pub(super) fn of_system() -> Self {
        static SOURCE: LazyLock<Source> = LazyLock::new(Source::choose);
        *SOURCE
    }

    fn choose() -> Self {
        #[cfg(target_arch = "x86_64")]
        if std::fs::read("/sys/devices/system/clocksource/clocksource0/current_clocksource")
            .is_ok_and(|name| name == b"tsc\n")
        {
            return Self::calibrate();
        }
        Self::Monotonic
    }

    /// Compares the counter with the monotonic clock for 100 µs.
    #[cfg(target_arch = "x86_64")]
    fn calibrate() -> Self {
        // An interrupt between two readings would distort the result, so the closest pair counts.
        let pair = || {
            let read = |_| [Self::Counter(0), Self::Monotonic, Self::Counter(0)].map(Self::read);
            let closest = (0..4).map(read).min_by_key(|it| it[2].wrapping_sub(it[0]));
            closest.unwrap_or_default()
        };
        let ([ticks, ns, _], mut last) = (pair(), pair());
        while last[1] < ns + 100_000 {
            last = pair();
        }
        let scale =
            (u128::from(last[1] - ns) << 32).checked_div(last[0].wrapping_sub(ticks).into());
        scale.map_or(Self::Monotonic, |it| Self::Counter(it as u64))
    }

    #[inline]
    pub(super) fn read(self) -> u64 {
        match self {
            Self::Monotonic => Now::read().mono_ns.cast_unsigned(),
            #[cfg(target_arch = "x86_64")]
            // SAFETY: the instruction touches no memory, and the kernel's own clock uses it too.
            Self::Counter(_) => unsafe { std::arch::x86_64::_rdtsc() },
        }
    }

    #[inline]
    pub(super) const fn ns_of(self, ticks: u64) -> i64 {
        match self {
            Self::Monotonic => ticks.cast_signed(),
            #[cfg(target_arch = "x86_64")]
            Self::Counter(scale) => ((ticks as u128 * scale as u128) >> 32) as i64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "reads the time stamp counter")]
    fn a_long_duty_cycle_is_counted_and_agrees_with_the_monotonic_clock() {
        let (mut timer, times) = (TurnTimer::new(true), TurnTimes::default());
        let before_ns = Now::read().mono_ns;
        timer.begin();
        let began_ns = Now::read().mono_ns;
        while Now::read().mono_ns < began_ns + 2 * LONG_NS {}
        timer.end(&times);
        let (ns, most_ns) = (
            times.busy_ns.load_relaxed(),
            Now::read().mono_ns - before_ns,
        );
        assert!((19_000_000..most_ns * 21 / 20).contains(&ns), "{ns}");
        assert_eq!(times.longest_ns.load_relaxed(), ns);
        assert_eq!(times.long_count.load_relaxed(), 1);
    }
}
