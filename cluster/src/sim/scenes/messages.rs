//! Captures the `tracing` messages of the simulated members, which all run on the test's thread.

use std::{cell::RefCell, fmt::Debug, sync::Once};

use tracing::{
    Event, Level, Metadata, Subscriber,
    field::Field,
    span::{Attributes, Id, Record},
    subscriber::{Interest, set_global_default},
};

thread_local! {
    /// The fields of each event, as `name=value`. It is `None` unless this thread captures.
    static EVENTS: RefCell<Option<Vec<Vec<String>>>> = const { RefCell::new(None) };
}

/// Captures the messages that this thread logs, until it is dropped.
pub(in crate::sim) struct Messages(());

impl Messages {
    pub(in crate::sim) fn capture() -> Self {
        // Install one global subscriber, because a subscriber for one thread would miss events. If
        // a thread without a subscriber reaches an event first, `tracing` caches it as disabled for
        // all threads.
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| set_global_default(Collector).unwrap());
        EVENTS.set(Some(Vec::new()));
        Self(())
    }

    /// Asserts that a message contains `text`. If `member` is given, the message must name it.
    #[track_caller]
    pub(in crate::sim) fn assert_logged(&self, member: Option<usize>, text: &str) {
        let events = EVENTS.with_borrow(Clone::clone).unwrap();
        let is_logged = self.count(member, text) > 0;
        assert!(is_logged, "no message contains `{text}`: {events:?}");
    }

    /// Asserts that no message contains `text`.
    #[track_caller]
    pub(in crate::sim) fn assert_not_logged(&self, text: &str) {
        let events = EVENTS.with_borrow(Clone::clone).unwrap();
        let is_logged = self.count(None, text) > 0;
        assert!(!is_logged, "a message contains `{text}`: {events:?}");
    }

    /// Counts the messages that contain `text` and, if it is given, name `member`.
    #[expect(
        clippy::unused_self,
        reason = "messages are captured only while this value lives"
    )]
    pub(in crate::sim) fn count(&self, member: Option<usize>, text: &str) -> usize {
        let member = member.map(|member| format!("member={member}"));
        let matches = |fields: &&Vec<String>| {
            member.as_ref().is_none_or(|it| fields.contains(it))
                && fields.iter().any(|field| field.contains(text))
        };
        EVENTS.with_borrow(|events| events.iter().flatten().filter(matches).count())
    }
}

impl Drop for Messages {
    fn drop(&mut self) {
        EVENTS.set(None);
    }
}

struct Collector;

impl Subscriber for Collector {
    fn register_callsite(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::sometimes()
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO && EVENTS.with_borrow(Option::is_some)
    }

    fn event(&self, event: &Event<'_>) {
        let mut fields = Vec::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            fields.push(format!("{field}={value:?}"));
        });
        EVENTS.with_borrow_mut(|events| {
            if let Some(events) = events {
                events.push(fields);
            }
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
