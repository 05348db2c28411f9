//! Times what runs on the service's thread, for the log of slow events.

use std::mem;

use taranis_runtime::invoker::{SlowEntry, SlowKind, SlowLog};

use super::state::ServiceState;

/// It does nothing in a simulation and in an offline replay.
#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    pub(super) log: Option<SlowLog>,
    /// The time of the duty cycle.
    pub(super) now_ns: i64,
    /// The time that the next lap has had before something else was timed.
    earlier_ns: i64,
}

impl Stopwatch {
    #[inline]
    pub(super) fn start(&mut self) {
        if let Some(log) = &mut self.log {
            log.start();
            self.earlier_ns = 0;
        }
    }

    /// Notes what has run since the start or the last lap.
    #[inline(always)]
    pub(super) fn lap(&mut self, describe: impl FnOnce() -> SlowEntry) {
        if let Some(log) = &mut self.log {
            let took_ns = log.lap().saturating_add(mem::take(&mut self.earlier_ns));
            log.offer(took_ns, self.now_ns, describe);
        }
    }

    /// Starts to time something else, and returns the time that the present lap has had.
    fn interrupt(&mut self) -> i64 {
        let lap_ns = self.log.as_mut().map_or(0, SlowLog::lap);
        lap_ns.saturating_add(mem::take(&mut self.earlier_ns))
    }

    /// Notes what has run since the interruption, and continues the lap that had `earlier_ns` by then.
    fn resume(&mut self, earlier_ns: i64, describe: impl FnOnce() -> SlowEntry) {
        self.lap(describe);
        self.earlier_ns = earlier_ns;
    }
}

/// Times `run` apart from the callbacks before and after it.
#[inline(never)]
pub(super) fn timed<T>(
    kind: SlowKind,
    state: &mut ServiceState,
    run: impl FnOnce(&mut ServiceState) -> T,
) -> T {
    let earlier_ns = state.stopwatch().interrupt();
    let (result, position) = (run(state), state.standing().log_position);
    state.stopwatch().resume(earlier_ns, || SlowEntry {
        kind,
        position,
        ..SlowEntry::default()
    });
    result
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{clock::Now, mem::Region};

    use super::*;

    #[test]
    fn a_digest_within_a_pack_does_not_hide_the_requests_before_it() {
        let region = Region::heap(SlowLog::LENGTH);
        let mut stopwatch = Stopwatch {
            log: SlowLog::in_region(&region),
            ..Stopwatch::default()
        };
        let of = |kind| SlowEntry {
            kind,
            ..SlowEntry::default()
        };
        stopwatch.start();
        let end_ns = Now::read().mono_ns.saturating_add(100_000_000);
        while Now::read().mono_ns < end_ns {
            std::hint::spin_loop();
        }
        let earlier_ns = stopwatch.interrupt();
        stopwatch.resume(earlier_ns, || of(SlowKind::Digest));
        stopwatch.lap(|| of(SlowKind::Callback));
        let is_it = |it: SlowEntry| it.kind == SlowKind::Callback && it.took_ns > 50_000_000;
        assert!(SlowLog::read(&region).any(is_it));
    }
}
