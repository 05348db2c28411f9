//! The term history as it will be once the pending writes have completed.

use super::{Change, TermEntry, TermHistory};

/// The entries as they will be. They prove nothing: there is no way from here to a [`super::TermOnDisk`] but by the write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Planned(TermHistory);

impl Planned {
    pub(super) const fn new(term_history: TermHistory) -> Self {
        Self(term_history)
    }

    /// Of a log that a snapshot at `position` leads to, in a term that began at `base`, in the place of one that had come to `last_term` (spec 09 §19.4 S 3). Earlier
    /// terms are not named: whoever is in one of them needs that snapshot, too.
    pub(crate) fn of_snapshot((term, base): (i64, i64), position: i64, last_term: i64) -> Self {
        let mut term_history = TermHistory::default();
        term_history.entries.push(TermEntry {
            term,
            base,
            end: None,
            event_in_log: false,
        });
        term_history.apply(Change::Term {
            term: last_term,
            base: position,
        });
        Self(term_history)
    }

    /// The entries, ascending by term.
    pub(crate) fn entries(&self) -> &[TermEntry] {
        self.0.entries()
    }

    /// The entry of `term`.
    pub(crate) fn entry(&self, term: i64) -> Option<&TermEntry> {
        self.0.entry(term)
    }

    /// Plans a change more.
    pub(crate) fn change(&mut self, change: Change) {
        self.0.apply(change);
    }

    /// For the writer of `recording.log`, when the write has completed.
    pub(crate) fn completed(self) -> TermHistory {
        self.0
    }
}
