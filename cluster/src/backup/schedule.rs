//! The time of a backup's next query. It runs on the monotonic clock. Its counter shows it as an epoch
//! time, as Aeron's does, and an operator may change it there.

use taranis_runtime::clock::Now;

use super::counters::Counters;

pub(super) const NS_PER_MS: i64 = 1_000_000;
/// The counter is corrected once a step of the wall clock has made it wrong by more than this.
const STEP_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct QuerySchedule {
    due_ns: i64,
    /// The last known value of the counter.
    shown_ms: i64,
}

impl QuerySchedule {
    pub(super) fn begin(&mut self, interval_ns: i64, counters: &Counters, now: Now) {
        self.due_ns = now.mono_ns.saturating_add(interval_ns);
        self.shown_ms = self.due_ms(now);
        counters.set_deadline(self.shown_ms);
    }

    /// Returns whether the next query is due.
    pub(super) fn poll(&mut self, counters: &Counters, now: Now) -> bool {
        let (value_ms, due_ms) = (counters.deadline(), self.due_ms(now));
        if value_ms != self.shown_ms {
            let left_ns = (value_ms.saturating_sub(now.epoch_ms())).saturating_mul(NS_PER_MS);
            // A time beyond the range of the monotonic clock stands for "never".
            (self.due_ns, self.shown_ms) = (now.mono_ns.saturating_add(left_ns), value_ms);
        } else if self.due_ns < i64::MAX
            && due_ms.abs_diff(value_ms) > STEP_MS
            && counters.swap_deadline(value_ms, due_ms)
        {
            self.shown_ms = due_ms;
        }
        now.mono_ns > self.due_ns
    }

    fn due_ms(&self, now: Now) -> i64 {
        now.epoch_ms() + self.due_ns.saturating_sub(now.mono_ns) / NS_PER_MS
    }
}
