//! The limit counter of a bounded replay. The replay must not pass the counter's value.

use taranis_runtime::mem::counters::ReadableCounter;

/// The client's counter that limits a bounded replay (07 §7.3). Once the counter is freed, its last
/// value is final, because its id may be reused for another counter.
#[derive(Debug)]
pub(crate) struct Bound {
    counter: ReadableCounter,
    last: i64,
}

impl Bound {
    /// Creates a bound, or returns `None` if the counter has already been freed.
    pub(crate) fn new(counter: ReadableCounter) -> Option<Self> {
        let last = counter.get_if_alive()?;
        Some(Self { counter, last })
    }

    pub(crate) fn position(&self) -> i64 {
        self.last
    }

    /// Reads the counter. Returns the limit, and whether it is final because the counter was freed.
    pub(super) fn read_limit(&mut self) -> (i64, bool) {
        let value = self.counter.get_if_alive();
        self.last = value.unwrap_or(self.last);
        (self.last, value.is_none())
    }
}
