//! The result types of measurements: round-trip times, throughput and allocation counts.

use hdrhistogram::Histogram;

/// Longest time that is told from a longer one: a minute.
const LONGEST_NS: u64 = 60_000_000_000;

/// Allocations in the steady phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allocated {
    /// By the thread that sends and measures.
    pub near: u64,
    /// By the thread that answers, or takes.
    pub far: u64,
    /// By all other threads of the process: an own driver's, and the client's conductor.
    pub others: u64,
}

impl Allocated {
    /// Whether the way from a publication to a subscription was free of them.
    pub fn is_none_on_the_path(&self) -> bool {
        self.near == 0 && self.far == 0
    }
}

/// Round trips.
#[derive(Clone, Debug)]
pub struct Trips(Histogram<u64>);

impl Trips {
    /// None yet. Recording does not allocate.
    pub(crate) fn new() -> Self {
        let histogram = Histogram::new_with_bounds(1, LONGEST_NS, 3);
        Self(histogram.expect("three digits from 1 ns to a minute are a valid histogram"))
    }

    /// One of that many nanoseconds.
    pub(crate) fn record(&mut self, ns: u64) {
        self.0.saturating_record(ns);
    }

    /// Several of that many nanoseconds.
    pub(crate) fn record_many(&mut self, ns: u64, count: u64) {
        self.0.saturating_record_n(ns, count);
    }

    /// All of them, in nanoseconds.
    pub fn histogram(&self) -> &Histogram<u64> {
        &self.0
    }

    /// Nanoseconds that this part of them took at most.
    pub fn at(&self, quantile: f64) -> u64 {
        self.0.value_at_quantile(quantile)
    }

    /// The longest, in nanoseconds.
    pub fn max(&self) -> u64 {
        self.0.max()
    }
}

/// What went through in a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// Messages taken at the far end.
    pub messages: u64,
    /// Bytes of their payload.
    pub bytes: u64,
    /// From the first to the last.
    pub elapsed_ns: u64,
}

impl Flow {
    /// Messages per second.
    pub fn messages_per_second(&self) -> f64 {
        per_second(self.messages, self.elapsed_ns)
    }

    /// Payload per second, in bytes.
    pub fn bytes_per_second(&self) -> f64 {
        per_second(self.bytes, self.elapsed_ns)
    }
}

fn per_second(count: u64, elapsed_ns: u64) -> f64 {
    count as f64 * 1e9 / elapsed_ns.max(1) as f64
}
