//! Monitoring counters. The archive never waits for the driver to allocate them.

use taranis_runtime::mem::counters::MAX_LABEL_LEN;
use taranis_transport::client::{Aeron, Counter, Pending};

/// A monitoring counter that is added asynchronously. It shows its value once the driver has added
/// it. If the driver rejects it, the archive continues without it.
#[derive(Debug)]
pub(crate) struct Gauge {
    pending: Option<Pending<Counter>>,
    counter: Option<Counter>,
    /// The counter's current value. It is not stored again if unchanged, because that would
    /// invalidate the cache line for readers.
    shown: i64,
}

impl Gauge {
    /// Requests the counter from the driver. The label is `name` followed by `suffix`, with `name`
    /// truncated to fit.
    pub(crate) fn add(aeron: &Aeron, type_id: i32, key: &[u8], name: &str, suffix: &str) -> Self {
        let ascii = name.chars().map(|c| if c.is_ascii() { c } else { '?' });
        let label: String = ascii
            .take(MAX_LABEL_LEN - suffix.len())
            .chain(suffix.chars())
            .collect();
        Self {
            pending: aeron.async_add_counter(type_id, key, &label).ok(),
            counter: None,
            shown: 0,
        }
    }

    /// Sets the value. Call this regularly even if the value is unchanged, because it also checks
    /// whether the driver has added the counter.
    #[inline]
    pub(crate) fn show(&mut self, value: i64) {
        if self.pending.is_some() {
            self.poll();
        }
        if value != self.shown
            && let Some(counter) = &self.counter
        {
            counter.set(value);
            self.shown = value;
        }
    }

    /// Returns whether the driver has yet to add or reject the counter.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.is_some()
    }

    /// Returns the value of a counter that another process sets.
    #[inline]
    pub(crate) fn get(&self) -> i64 {
        self.counter.as_ref().map_or(0, Counter::get)
    }

    pub(crate) fn id(&self) -> Option<i32> {
        let open = self.counter.as_ref().filter(|it| !it.is_closed());
        open.map(Counter::id)
    }

    #[cold]
    fn poll(&mut self) {
        let Some(answer) = self
            .pending
            .as_mut()
            .and_then(|pending| pending.poll().transpose())
        else {
            return;
        };
        self.pending = None;
        match answer {
            Ok(counter) => self.counter = Some(counter),
            Err(error) => tracing::info!("could not add a monitoring counter: {error}"),
        }
    }
}
