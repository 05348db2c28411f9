//! The term history (the `TERM` entries of the recording log) as it will be once the pending writes
//! have completed.

use super::{Change, TermEntry, TermHistory};

/// A term history that includes changes which have not been written yet. It cannot prove that a
/// term is on disk ([`super::TermOnDisk`]) until the write completes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedHistory(TermHistory);

impl PlannedHistory {
    pub(super) const fn new(term_history: TermHistory) -> Self {
        Self(term_history)
    }

    /// Returns the history of a log that is replaced by a snapshot at `position` (spec 09 §19.4 S
    /// 3). The snapshot's term began at `base`, and the replaced log had reached `last_term`.
    /// Earlier terms are omitted, because a member that is still in one of them needs the snapshot
    /// too.
    pub fn of_snapshot(term: i64, base: i64, position: i64, last_term: i64) -> Self {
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

    /// Returns the entries in ascending order of term.
    pub(crate) fn entries(&self) -> &[TermEntry] {
        self.0.entries()
    }

    /// Returns the entry of `term`.
    pub(crate) fn entry(&self, term: i64) -> Option<&TermEntry> {
        self.0.entry(term)
    }

    /// Applies another change to the plan.
    pub(crate) fn change(&mut self, change: Change) {
        self.0.apply(change);
    }

    /// Converts the plan into a `TermHistory`. Only the writer of `recording.log` may call this,
    /// after the write has completed.
    pub fn completed(self) -> TermHistory {
        self.0
    }
}
