//! The clock for measurements. Taking a timestamp costs a single clock read.

use std::time::Instant;

/// Nanoseconds since it was made; the same on all threads it is copied to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts now.
    #[expect(
        clippy::disallowed_methods,
        reason = "what is measured here is the world outside agents; a cycle's clocks would be read twice per message"
    )]
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }

    /// Since the start. Wraps after five hundred years.
    pub(crate) fn ns(self) -> u64 {
        self.0.elapsed().as_nanos() as u64
    }
}
