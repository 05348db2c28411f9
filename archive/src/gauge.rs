//! Monitoring counters. The archive never waits for the driver to allocate them.

use taranis_runtime::mem::counters::MAX_LABEL_LEN;
use taranis_transport::client::{Aeron, Counter, Pending};

/// A counter that nothing waits for: it shows its value once the driver has added it, and work goes on without one that is refused.
#[derive(Debug)]
pub(crate) struct Gauge {
    pending: Option<Pending<Counter>>,
    counter: Option<Counter>,
    /// What the counter says. Storing the same again would take its cache line from those who watch.
    shown: i64,
}

impl Gauge {
    /// Its label is as much of `name` as leaves room for `suffix`.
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

    /// To be called again and again, also with the same value.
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

    pub(crate) fn id(&self) -> Option<i32> {
        self.counter.as_ref().map(Counter::id)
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
            Err(error) => tracing::info!("a counter is not shown: {error}"),
        }
    }
}
