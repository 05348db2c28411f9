//! Counters for the archive's read and write times, bytes transferred and duty cycle times
//! (07 §11).

use crate::gauge::Gauge;

/// The counters of a worker.
#[derive(Debug)]
pub(crate) struct Meters {
    /// The archive's Aeron client, whose they are.
    pub(crate) client_id: i64,
    /// Longest time, bytes, total time.
    pub(crate) transfers: [Gauge; 3],
    /// Of one that is an agent.
    pub(crate) cycles: Option<Cycles>,
}

/// Reads or writes, each timed from the turn that began it to the turn that saw its end.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    max_ns: i64,
    bytes: i64,
    total_ns: i64,
}

/// The duty cycles of an agent, with their counters.
#[derive(Debug)]
pub(crate) struct Cycles {
    threshold_ns: i64,
    begun_ns: Option<i64>,
    max_ns: i64,
    exceeded: i64,
    /// The longest, and how many were over the threshold.
    gauges: [Gauge; 2],
}

impl Meters {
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
            threshold_ns,
            begun_ns: None,
            max_ns: 0,
            exceeded: 0,
            gauges,
        }
    }

    /// Once in every turn.
    pub(crate) fn show(&mut self, now_ns: i64) {
        if let Some(begun_ns) = self.begun_ns.replace(now_ns) {
            let took_ns = now_ns - begun_ns;
            self.max_ns = self.max_ns.max(took_ns);
            self.exceeded += i64::from(took_ns > self.threshold_ns);
        }
        let [max, exceeded] = &mut self.gauges;
        max.show(self.max_ns);
        exceeded.show(self.exceeded);
    }
}
