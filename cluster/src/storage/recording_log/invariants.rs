//! What simulations and debug builds assert about the recording log before and after they write it.

use super::{
    layout::{self, Content},
    term_entry,
};
use crate::consensus::term_history::{PlannedHistory, TermEntry, TermHistory};

/// Asserts that the entries do not overlap, and that the valid `TERM` entries are exactly the
/// planned ones. Otherwise a completed write would prove a term that the file does not hold
/// (09 §19.4 F).
pub(super) fn check_invariants(content: &Content, planned: &PlannedHistory) {
    let entries = &content.entries;
    assert!(
        entries.is_sorted_by(|first, second| first.at < second.at && first.index < second.index)
            && entries
                .last()
                .is_none_or(|it| it.at < content.end && it.index < content.count),
        "the entries overlap: {content:?}"
    );
    let terms = entries.iter().filter(|entry| entry.is_valid_term());
    let is_planned = terms.clone().map(term_entry).all(|stored| {
        let planned = planned.entry(stored.term);
        planned.is_some_and(|it| (it.base, it.end) == (stored.base, stored.end))
    });
    assert!(
        is_planned && terms.count() == planned.entries().len(),
        "the file's terms are not the planned ones: {content:?}, {planned:?}"
    );
}

/// Asserts that a restart would read from `file` the entries and the terms that are in memory.
pub(super) fn check_restart(file: &[u8], content: &Content, term_history: &TermHistory) {
    let read = layout::decode(file).expect("a restart would refuse recording.log");
    assert_eq!(
        read.entries, content.entries,
        "a restart would read other entries"
    );
    let stored = |it: TermEntry| (it.term, it.base, it.end);
    let in_memory = term_history.entries().iter().copied().map(stored);
    assert_eq!(
        Vec::from_iter(read.valid_terms().map(term_entry).map(stored)),
        Vec::from_iter(in_memory),
        "a restart would read other terms"
    );
}
