//! Counters for the archive's read and write times, bytes transferred and duty cycle times
//! (07 §11).

use taranis_runtime::{
    clock::Now,
    cycle_time::CycleTime,
    io::{Wake, queues::TICK_NS},
};

use crate::gauge::Gauge;

/// The counters of the recorder or the replayer.
#[derive(Debug)]
pub(crate) struct Meters {
    /// The id of the archive's Aeron client, which owns the counters.
    pub(crate) client_id: i64,
    /// The counters for the maximum time, the total bytes and the total time, in that order.
    pub(crate) transfers: [Gauge; 3],
    /// The duty cycle counters, if the recorder or the replayer runs as a separate agent.
    pub(crate) cycles: Option<Cycles>,
}

/// Statistics of reads or writes. Each is timed from the duty cycle that submitted it to the one
/// that saw its completion.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    max_ns: i64,
    bytes: i64,
    total_ns: i64,
}

/// The duty cycle statistics of an agent, with their counters.
#[derive(Debug)]
pub(crate) struct Cycles {
    time: CycleTime,
    max_ns: i64,
    exceeded: i64,
    /// The counters for the longest cycle and for the number of cycles over the threshold.
    gauges: [Gauge; 2],
}

impl Meters {
    /// Returns whether the driver has yet to add a counter.
    pub(super) fn is_pending(&self) -> bool {
        self.transfers.iter().any(Gauge::is_pending)
            || self.cycles.as_ref().is_some_and(Cycles::is_pending)
    }

    pub(super) fn show(&mut self, transfers: &Transfers, now_ns: i64) {
        let [max, bytes, total] = &mut self.transfers;
        max.show(transfers.max_ns);
        bytes.show(transfers.bytes);
        total.show(transfers.total_ns);
        if let Some(cycles) = &mut self.cycles {
            cycles.show(now_ns);
        }
    }
}

impl Transfers {
    pub(crate) fn add(&mut self, bytes: i64, took_ns: i64) {
        self.max_ns = self.max_ns.max(took_ns);
        self.bytes += bytes;
        self.total_ns += took_ns;
    }
}

impl Cycles {
    pub(crate) fn new(threshold_ns: i64, gauges: [Gauge; 2]) -> Self {
        Self {
            time: CycleTime::new(threshold_ns),
            max_ns: 0,
            exceeded: 0,
            gauges,
        }
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.gauges.iter().any(Gauge::is_pending)
    }

    /// Requests a duty cycle at the last tick that is well within the threshold, so that an idle
    /// thread's sleep does not count as a stall.
    pub(crate) fn request_wake(&self, now: Now, wake: &mut Wake) {
        let wait_ns = self.time.threshold_ns().saturating_sub(2 * TICK_NS).max(0);
        wake.tick_from(now.mono_ns.saturating_add(wait_ns).saturating_add(1));
    }

    /// Measures the time since the last call, and updates the counters. Call this whenever the
    /// agent runs or is asked for work, so that a cycle which skips the agent also counts.
    #[inline]
    pub(crate) fn show(&mut self, now_ns: i64) {
        let status = self.time.turn(now_ns);
        if status.longest_ns.is_none() && !status.exceeds && !self.is_pending() {
            return;
        }
        self.max_ns = status.longest_ns.unwrap_or(self.max_ns);
        self.exceeded += i64::from(status.exceeds);
        let [max, exceeded] = &mut self.gauges;
        max.show(self.max_ns);
        exceeded.show(self.exceeded);
    }
}
