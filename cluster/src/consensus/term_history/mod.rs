//! The term history: the `TERM` entries of the recording log that have been written to disk (spec
//! 09 §16, §19.4 F and R).
//!
//! Start with [`TermHistory`]. It changes only when a write has completed, and it is the only
//! source of [`TermOnDisk`], the proof that a term's entry is on disk.

mod planned;
mod repair;

pub use planned::PlannedHistory;
pub use repair::TermEvent;

/// Proof that a term's `TERM` entry is on disk. A member needs it before it reports that term to
/// others (spec 09 §19.4 F).
///
/// ```
/// # use taranis_cluster::consensus::term_history::{TermHistory, TermOnDisk};
/// let proof: Option<TermOnDisk> = TermHistory::default().proof(3);
/// ```
/// Code outside this crate cannot create the proof directly or from made-up entries:
/// ```compile_fail
/// # use taranis_cluster::consensus::term_history::{TermHistory, TermOnDisk};
/// let proof: Option<TermOnDisk> = Some(TermOnDisk { term: 3, base: 0 });
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::term_history::{TermHistory, TermOnDisk};
/// let proof: Option<TermOnDisk> = TermHistory::read(vec![]).proof(3);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermOnDisk {
    term: i64,
    base: i64,
}

/// Keeps the `compile_fail` doc test meaningful: if this constructor were renamed, the test would
/// pass for the wrong reason.
const _: fn(Vec<TermEntry>) -> TermHistory = TermHistory::read;

impl TermOnDisk {
    /// Returns the leadership term.
    #[must_use]
    pub(crate) const fn term(self) -> i64 {
        self.term
    }

    /// Returns the log position at which the term begins.
    #[must_use]
    pub(crate) const fn base(self) -> i64 {
        self.base
    }
}

/// A `TERM` entry of the recording log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermEntry {
    /// The term (`leadershipTermId`).
    pub term: i64,
    /// The log position at which the term begins (`termBaseLogPosition`).
    pub base: i64,
    /// The log position at which the next term begins (`logPosition`), or `None` while the term is
    /// open.
    pub end: Option<i64>,
    /// Whether the frame at `base` is known to be this term's `NewLeadershipTermEvent`. Only that
    /// frame, not the entry, shows that the term really began (§19.4 G).
    pub(crate) event_in_log: bool,
}

/// A change to the `TERM` entries. It is synced to disk if the sync level requires that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Opens a term, like Aeron's `ensureCoherent` but as amended by §19.4 F. The last term's end
    /// is set to `base` regardless of its old value, each skipped term gets an empty entry at
    /// `base`, and then the new term's open entry is added.
    Term {
        /// The term to open.
        term: i64,
        /// The log position at which the term begins.
        base: i64,
    },
    /// Opens a term exactly as Aeron's `ensureCoherent` does (§16.4). If the last term already has
    /// an end position, that is used instead of `base`.
    AeronTerm {
        /// The term to open.
        term: i64,
        /// The log position at which the term begins, unless the last entry already has an end.
        base: i64,
        /// The term's end position, if it is known.
        end: Option<i64>,
    },
    /// Sets the end position of a term.
    End {
        /// The term to update.
        term: i64,
        /// The log position at which the next term begins.
        end: i64,
    },
    /// Adjusts the entries after a log truncation, by lowering every base and end position above
    /// `to` to `to`. An entry whose base is lowered also ends there (§19.4 R (c)).
    Clamp {
        /// The position to which the log was truncated.
        to: i64,
    },
    /// Invalidates the entries whose base lies beyond the recorded log. The node must first record
    /// in `node-state.dat` that it has lost log data (§19.4 D).
    Invalidate {
        /// The append position. Entries whose base is above it are invalidated.
        above: i64,
    },
}

/// Proof that a change has been written. A `TermHistory` accepts changes only in this form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermHistoryWritten(Change);

impl TermHistoryWritten {
    /// Creates the proof. Only the writer of `recording.log` may call this, after the write and any
    /// fsync have completed.
    pub const fn completed(change: Change) -> Self {
        Self(change)
    }
}

/// The maximum number of terms that a node can skip at once. Each skipped term needs an entry and
/// terms never decrease, so without a limit one corrupt or forged message could disable a cluster
/// permanently. However, an isolated member starts an election about once a second, and must still
/// be able to rejoin after ten days of that.
pub(crate) const GAP_MAX: i64 = 1 << 20;

/// The `TERM` entries that are on disk, in ascending order of term.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermHistory {
    entries: Vec<TermEntry>,
}

/// The result of looking up the term that follows another member's last term (spec 09 §11.6, the
/// `next*` fields).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The entry of the next term.
    Entry(TermEntry),
    /// This node's history has no term above the member's last term.
    End,
    /// This node's history has a later term but lacks the next one, so no correct answer can be
    /// given (§19.4 R).
    Hole,
}

impl TermHistory {
    /// Creates a history from the valid `TERM` entries of `recording.log`. Only that file's reader
    /// may call this.
    pub(crate) fn read(mut entries: Vec<TermEntry>) -> Self {
        entries.sort_by_key(|entry| entry.term);
        Self { entries }
    }

    /// Returns the entries in ascending order of term.
    #[must_use]
    pub fn entries(&self) -> &[TermEntry] {
        &self.entries
    }

    /// Returns the entry of the highest term.
    #[must_use]
    pub fn last(&self) -> Option<&TermEntry> {
        self.entries.last()
    }

    /// Returns the highest term on disk, or -1 if there is none.
    #[must_use]
    pub fn last_term(&self) -> i64 {
        self.last().map_or(-1, |entry| entry.term)
    }

    /// Returns the entry of `term`.
    #[must_use]
    pub fn entry(&self, term: i64) -> Option<&TermEntry> {
        let index = self
            .entries
            .binary_search_by_key(&term, |entry| entry.term)
            .ok()?;
        self.entries.get(index)
    }

    /// Returns proof that `term` is on disk, or `None` if it has no entry.
    #[must_use]
    pub fn proof(&self, term: i64) -> Option<TermOnDisk> {
        self.entry(term).map(|entry| TermOnDisk {
            term,
            base: entry.base,
        })
    }

    /// Looks up the next term for a member whose last term is `term`.
    #[must_use]
    pub(crate) fn next_after(&self, term: i64) -> Next {
        match self.entry(term.saturating_add(1)) {
            Some(entry) => Next::Entry(*entry),
            None if self.last_term() > term => Next::Hole,
            None => Next::End,
        }
    }

    /// Returns the base position of the newest term whose first event is in the log, provided that
    /// the term is at least `strict_from`, the first term that this node recorded under Taranis's
    /// strict consensus rules. Under those rules, the event proves that a quorum had adopted the
    /// term at that base, so the log before it is committed. This is the third of the spec's lower
    /// bounds on the commit position (§19.4 G, "floor").
    #[must_use]
    pub(crate) fn proven_base(&self, strict_from: i64) -> Option<i64> {
        let newest = self.entries.iter().rev().find(|entry| entry.event_in_log)?;
        (newest.term >= strict_from).then_some(newest.base)
    }

    /// Applies a change that has been written. If the change opens a term, returns the proof for
    /// it.
    pub fn complete(&mut self, written: TermHistoryWritten) -> Option<TermOnDisk> {
        self.apply(written.0);
        match written.0 {
            Change::Term { term, .. } | Change::AeronTerm { term, .. } => self.proof(term),
            Change::End { .. } | Change::Clamp { .. } | Change::Invalidate { .. } => None,
        }
    }

    /// Returns a copy on which to plan changes that have not been written yet.
    pub(crate) fn planned(&self) -> PlannedHistory {
        PlannedHistory::new(self.clone())
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Term { term, base } => self.open(term, base),
            Change::AeronTerm { term, base, end } => {
                let from = self.last().and_then(|last| last.end).unwrap_or(base);
                if self.last_term() < term {
                    self.open(term, from);
                }
                if let Some(end) = end {
                    self.set_end(term, end);
                }
            }
            Change::End { term, end } => self.set_end(term, end),
            Change::Clamp { to } => self.clamp(to),
            Change::Invalidate { above } => self.entries.retain(|entry| entry.base <= above),
        }
    }

    /// Records that the first event of `term` has been appended to the log or read from it.
    pub(crate) fn event_seen(&mut self, term: i64) {
        if let Ok(index) = self.entries.binary_search_by_key(&term, |entry| entry.term) {
            self.entries[index].event_in_log = true;
        }
    }

    fn open(&mut self, term: i64, base: i64) {
        if self.last_term() >= term {
            return;
        }
        // A log that starts above position 0, from a snapshot, needs no entries for earlier terms.
        let first = match self.entries.last_mut() {
            Some(last) => {
                last.end = Some(base);
                last.term.saturating_add(1)
            }
            None if base == 0 => 0,
            None => term,
        };
        let empty = |term| TermEntry {
            term,
            base,
            end: Some(base),
            event_in_log: false,
        };
        let gap = first..term.min(first.saturating_add(GAP_MAX));
        self.entries.extend(gap.map(empty));
        self.entries.push(TermEntry {
            end: None,
            ..empty(term)
        });
    }

    fn set_end(&mut self, term: i64, end: i64) {
        if let Ok(index) = self.entries.binary_search_by_key(&term, |entry| entry.term) {
            self.entries[index].end = Some(end);
        }
    }

    fn clamp(&mut self, to: i64) {
        for entry in &mut self.entries {
            if entry.base > to {
                entry.base = to;
                entry.end = Some(to);
            } else if entry.end.is_some_and(|end| end > to) {
                entry.end = Some(to);
            }
            entry.event_in_log &= entry.base < to;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(term_history: &mut TermHistory, change: Change) -> Option<TermOnDisk> {
        term_history.complete(TermHistoryWritten::completed(change))
    }

    fn term_history(bases: &[(i64, i64)]) -> TermHistory {
        let mut term_history = TermHistory::default();
        for &(term, base) in bases {
            write(&mut term_history, Change::Term { term, base });
        }
        term_history
    }

    fn shown(term_history: &TermHistory) -> Vec<(i64, i64, Option<i64>)> {
        term_history
            .entries
            .iter()
            .map(|entry| (entry.term, entry.base, entry.end))
            .collect()
    }

    #[test]
    fn a_new_term_closes_the_last_one_and_fills_the_gap_09_19_4_f() {
        let mut term_history = term_history(&[(0, 0), (1, 100)]);
        write(&mut term_history, Change::End { term: 1, end: 700 });
        let proof = write(&mut term_history, Change::Term { term: 4, base: 500 });
        assert_eq!(proof, Some(TermOnDisk { term: 4, base: 500 }));
        let expected = [
            (0, 0, Some(100)),
            (1, 100, Some(500)),
            (2, 500, Some(500)),
            (3, 500, Some(500)),
            (4, 500, None),
        ];
        assert_eq!(shown(&term_history), expected);
    }

    #[test]
    fn a_huge_gap_between_terms_is_filled_only_up_to_a_limit() {
        let term_history = term_history(&[(0, 0), (i64::MAX, 100)]);
        assert_eq!(term_history.last_term(), i64::MAX);
        assert_eq!(term_history.entries().len() as i64, GAP_MAX + 2);
        assert!(matches!(term_history.next_after(0), Next::Entry(_)));
        assert_eq!(term_history.next_after(GAP_MAX), Next::Hole);
    }

    #[test]
    fn under_aeron_rules_the_written_end_takes_precedence_over_the_base_09_16_4() {
        let mut term_history = term_history(&[(0, 0), (1, 100)]);
        write(&mut term_history, Change::End { term: 1, end: 700 });
        write(
            &mut term_history,
            Change::AeronTerm {
                term: 2,
                base: 500,
                end: None,
            },
        );
        assert_eq!(
            shown(&term_history),
            [(0, 0, Some(100)), (1, 100, Some(700)), (2, 700, None)]
        );
    }

    #[test]
    fn truncation_clamps_every_later_entry_and_removes_none_09_19_4_r() {
        let mut term_history = term_history(&[(3, 1000), (4, 3000)]);
        write(&mut term_history, Change::Clamp { to: 2000 });
        assert_eq!(
            shown(&term_history),
            [(3, 1000, Some(2000)), (4, 2000, Some(2000))]
        );
        write(
            &mut term_history,
            Change::Term {
                term: 5,
                base: 2000,
            },
        );
        assert_eq!(
            shown(&term_history),
            [
                (3, 1000, Some(2000)),
                (4, 2000, Some(2000)),
                (5, 2000, None)
            ]
        );
    }

    #[test]
    fn a_hole_is_not_answered_with_a_guess_09_19_4_r() {
        let term_history = TermHistory::read(vec![
            TermEntry {
                term: 2,
                base: 0,
                end: Some(96),
                event_in_log: true,
            },
            TermEntry {
                term: 5,
                base: 96,
                end: None,
                event_in_log: true,
            },
        ]);
        assert_eq!(term_history.next_after(2), Next::Hole);
        assert_eq!(term_history.next_after(5), Next::End);
        assert!(matches!(
            term_history.next_after(4),
            Next::Entry(TermEntry { term: 5, .. })
        ));
    }
}
