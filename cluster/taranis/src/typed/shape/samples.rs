//! Chooses values that a type accepts. A type may validate its input, so a choice that fails is replaced by the
//! next candidate, and the one that succeeds is kept.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    io::{self, Write as _},
};

use taranis_cluster::NOTICE;

pub(super) const NUMBERS: [u8; 4] = [1, 0, 10, 100];
/// The lengths of strings of bytes, such as a UUID, a hash or a key.
pub(super) const LENGTHS: [usize; 9] = [16, 32, 0, 1, 4, 8, 12, 20, 64];
pub(super) const TEXTS: [&str; 16] = [
    "1",
    "a",
    "2000-01-01T00:00:00Z",
    "2000-01-01T00:00:00",
    "2000-01-01T00:00:00+00:00[UTC]",
    "2000-01-01",
    "00:00:00",
    "PT1S",
    "UTC",
    "USD",
    "00000000-0000-0000-0000-000000000000",
    "127.0.0.1",
    "https://example.org/",
    "a@example.org",
    "1.0.0",
    "",
];

/// The name of the type of a field or an element, and its index. Fields with `deserialize_with` share a name.
pub(super) type Slot = (&'static str, usize);

/// The choices so far.
#[derive(Default)]
pub(super) struct Samples {
    /// How many candidates have failed in each slot.
    failed: RefCell<BTreeMap<Slot, usize>>,
    /// The slots that are being filled, innermost last, and whether each has chosen a candidate.
    open: RefCell<Vec<(Slot, bool)>>,
    /// The innermost slot whose candidate has failed in this walk.
    culprit: Cell<Option<Slot>>,
    /// The application's types that the log has named.
    announced: RefCell<BTreeSet<&'static str>>,
}

impl Samples {
    /// Returns whether a value of this slot would contain itself.
    pub(super) fn is_open(&self, slot: Slot) -> bool {
        self.open.borrow().iter().any(|it| it.0 == slot)
    }

    /// Runs the deserialization of one slot.
    pub(super) fn fill<T, E>(
        &self,
        slot: Slot,
        run: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        self.open.borrow_mut().push((slot, false));
        let result = run();
        if let Some((slot, true)) = self.open.borrow_mut().pop()
            && result.is_err()
        {
            self.culprit.set(self.culprit.get().or(Some(slot)));
        }
        result
    }

    /// Returns the index of the current slot's candidate, unless all `count` have failed.
    pub(super) fn choose(&self, count: usize) -> Option<usize> {
        let mut open = self.open.borrow_mut();
        let (slot, has_chosen) = open.last_mut()?;
        let failed = self.failed.borrow().get(slot).copied().unwrap_or(0);
        *has_chosen = failed < count;
        has_chosen.then_some(failed)
    }

    /// Returns whether the current slot may get a made-up text or string of bytes. A type that panics on one would
    /// end a process that cannot unwind.
    pub(super) fn may_guess(&self) -> bool {
        let is_plain = |it: &(Slot, bool)| it.0.0.ends_with("::string::String>");
        cfg!(panic = "unwind") || self.open.borrow().last().is_some_and(is_plain)
    }

    /// Logs that a type's own code is about to run on a sample, unless it has before. It may never return.
    pub(super) fn announce(&self, name: &'static str, path: &str) {
        if !self.announced.borrow_mut().insert(name) {
            return;
        }
        let text = format_args!(
            "tracing `{path}` builds a `{name}` from made-up values. If that hangs or ends the process, set \
             Service::TRACES_TYPES to false"
        );
        if cfg!(panic = "abort") && tracing::enabled!(target: NOTICE, tracing::Level::INFO) {
            // A panic would end the process before another thread has written the line.
            let _ = writeln!(io::stderr(), "taranis: {text}");
        } else {
            tracing::info!(target: NOTICE, "{text}");
        }
    }

    /// Ends a walk that has failed, and returns whether another one would make another choice.
    pub(super) fn try_next(&self) -> bool {
        // Slots are still open only after a panic. Each further one would print its message too.
        let panicked = self.open.take().into_iter().rfind(|it| it.1);
        let mut failed = self.failed.borrow_mut();
        match (self.culprit.take(), panicked) {
            (_, Some((slot, _))) => _ = failed.insert(slot, usize::MAX),
            (Some(slot), None) => *failed.entry(slot).or_default() += 1,
            (None, None) => return false,
        }
        true
    }

    /// Ends a walk that has reached its place, although the type has seen an error.
    pub(super) fn keep(&self) {
        self.culprit.take();
        self.open.take();
    }
}
