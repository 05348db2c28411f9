//! The result types of measurements: round-trip times, throughput and allocation counts.

use hdrhistogram::Histogram;

/// The highest latency that the histogram can distinguish: one minute.
pub(crate) const LONGEST_NS: u64 = 60_000_000_000;

/// The numbers of heap allocations during a measurement, after its warm-up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Allocated {
    /// Allocations by the thread that sends and measures.
    pub(crate) near: u64,
    /// Allocations by the thread that echoes or receives.
    pub(crate) far: u64,
    /// Allocations by all other threads, such as the embedded driver and the client conductor.
    pub(crate) others: u64,
}

/// A histogram of round-trip times.
#[derive(Clone, Debug)]
pub struct Trips(Histogram<u64>);

impl Trips {
    /// Creates an empty histogram. Recording into it does not allocate.
    pub(crate) fn new() -> Self {
        let histogram = Histogram::new_with_bounds(1, LONGEST_NS, 3);
        Self(histogram.expect("three digits from 1 ns to a minute are a valid histogram"))
    }

    /// Records one round trip of `ns` nanoseconds.
    pub(crate) fn record(&mut self, ns: u64) {
        self.0.saturating_record(ns);
    }

    /// Records `count` round trips of `ns` nanoseconds each.
    pub(crate) fn record_many(&mut self, ns: u64, count: u64) {
        self.0.saturating_record_n(ns, count);
    }

    /// Adds the round trips of `other`, and empties it.
    pub(crate) fn take_from(&mut self, other: &mut Self) {
        self.0.add(&other.0).expect("both have the same bounds");
        other.0.reset();
    }

    /// Returns the underlying histogram, with values in nanoseconds.
    pub fn histogram(&self) -> &Histogram<u64> {
        &self.0
    }

    /// Returns the round-trip time at `quantile` (0 to 1), in nanoseconds.
    pub fn at(&self, quantile: f64) -> u64 {
        self.0.value_at_quantile(quantile)
    }

    /// Returns the longest round-trip time in nanoseconds.
    pub fn max(&self) -> u64 {
        self.0.max()
    }
}

/// The result of a throughput measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flow {
    /// The number of messages received.
    pub(crate) messages: u64,
    /// The number of payload bytes received.
    pub(crate) bytes: u64,
    /// The time from the first measured message to the last.
    pub(crate) elapsed_ns: u64,
}

impl Flow {
    /// Returns the throughput in messages per second.
    pub(crate) fn messages_per_second(&self) -> f64 {
        per_second(self.messages, self.elapsed_ns)
    }

    /// Returns the throughput in payload bytes per second.
    pub(crate) fn bytes_per_second(&self) -> f64 {
        per_second(self.bytes, self.elapsed_ns)
    }
}

fn per_second(count: u64, elapsed_ns: u64) -> f64 {
    count as f64 * 1e9 / elapsed_ns.max(1) as f64
}
