//! What simulations and debug builds assert about the recording log before they write it.

use super::{layout::Content, term_entry};
use crate::consensus::term_history::PlannedHistory;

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
