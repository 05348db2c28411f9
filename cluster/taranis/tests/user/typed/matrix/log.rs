//! Captures what a simulated cluster logs, which runs on the test's thread.

use std::{cell::RefCell, fmt, sync::LazyLock};

use tracing::{
    Dispatch, Event, Level, Metadata, Subscriber, dispatcher,
    field::Field,
    span::{Attributes, Id, Record},
};

thread_local! {
    static LINES: RefCell<Vec<(Level, String)>> = const { RefCell::new(Vec::new()) };
}

struct Capture;

/// Returns the result of `run`, and the lines that it has logged about types and states.
pub fn captured<T>(run: impl FnOnce() -> T) -> (T, Vec<(Level, String)>) {
    // With only one subscriber, `tracing` lets a thread that has none disable an event for all threads.
    static BOTH: LazyLock<[Dispatch; 2]> =
        LazyLock::new(|| [Dispatch::new(Capture), Dispatch::new(Capture)]);
    (dispatcher::with_default(&BOTH[0], run), LINES.take())
}

impl Subscriber for Capture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let module = metadata.module_path().unwrap_or_default();
        module.starts_with("taranis::typed")
            || module.starts_with("taranis_cluster::service::safeguards")
    }

    fn event(&self, event: &Event<'_>) {
        let level = *event.metadata().level();
        event.record(&mut |_: &Field, text: &dyn fmt::Debug| {
            LINES.with_borrow_mut(|lines| lines.push((level, format!("{text:?}"))));
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
