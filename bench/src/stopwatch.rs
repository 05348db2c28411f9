//! The clock for measurements. Taking a timestamp costs a single clock read.

use std::time::Instant;

/// A monotonic clock that counts nanoseconds from its creation. Copies share the same origin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    /// Creates a stopwatch that starts now.
    #[expect(
        clippy::disallowed_methods,
        reason = "benchmarks run outside agents, and reading a duty cycle's clocks would cost two reads per message"
    )]
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }

    /// Returns the nanoseconds since the start. The value wraps after more than 500 years.
    pub(crate) fn ns(self) -> u64 {
        self.0.elapsed().as_nanos() as u64
    }
}
