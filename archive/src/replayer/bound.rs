//! The limit counter of a bounded replay. The replay must not pass the counter's value.

use taranis_runtime::mem::counters::ReadableCounter;

/// A counter of whoever asked for the replay: how far it may go now, and for good once the counter is gone (07 §7.3). Its id
/// may be another counter's by then.
#[derive(Debug)]
pub(crate) struct Bound {
    counter: ReadableCounter,
    last: i64,
}

impl Bound {
    /// `None` for a counter that is gone already.
    pub(crate) fn new(counter: ReadableCounter) -> Option<Self> {
        let last = counter.get_if_alive()?;
        Some(Self { counter, last })
    }

    pub(crate) fn position(&self) -> i64 {
        self.last
    }

    /// How far the replay may go, and whether it never may go further.
    pub(super) fn look(&mut self) -> (i64, bool) {
        let value = self.counter.get_if_alive();
        self.last = value.unwrap_or(self.last);
        (self.last, value.is_none())
    }
}
