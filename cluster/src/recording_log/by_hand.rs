//! Offline edits that an operator makes to the recording log of a stopped node: sorting,
//! invalidating snapshots, and seeding a new log from a snapshot (08 §7.1).

use std::cmp::Reverse;

use super::layout::{Entry, Kind, NO_SERVICE};

/// Into the order in which Aeron looks at them (08 §2.5).
pub(crate) fn sort(entries: &mut [Entry]) {
    entries.sort_by_key(|entry| {
        let within_term = match entry.kind {
            Kind::Term => (0, 0),
            Kind::StandbySnapshot { .. } => (1, entry.log_position),
            Kind::Snapshot => (2, entry.log_position),
        };
        let term = (entry.leadership_term_id, entry.term_base_log_position);
        (term, within_term, Reverse(entry.service_id))
    });
}

/// Marks the newest snapshot as invalid, and standby ones of the same place, which would bring it back. Gives its position in the log.
pub(crate) fn invalidate_latest(entries: &mut [Entry]) -> Option<i64> {
    let is_snapshot = |entry: &Entry| entry.is_valid && entry.kind != Kind::Term;
    let latest = latest(entries, is_snapshot)?;
    for entry in entries {
        if is_snapshot(entry) && entry.place() == latest {
            entry.is_valid = false;
        }
    }
    Some(latest.1)
}

/// Keeps only the newest snapshot, as that of a new log's first byte. Gives the position that it had.
pub(crate) fn seed(entries: &mut Vec<Entry>) -> Option<i64> {
    let latest = latest(entries, Entry::is_valid_snapshot)?;
    entries.retain(|entry| entry.is_valid_snapshot() && entry.place() == latest);
    for entry in entries.iter_mut() {
        (entry.term_base_log_position, entry.log_position) = (0, 0);
    }
    sort(entries);
    Some(latest.1)
}

/// Marks all entries of a snapshot as invalid of which a part `is_lost`. Gives the positions of these.
pub(crate) fn invalidate_lost(entries: &mut [Entry], is_lost: impl Fn(&Entry) -> bool) -> Vec<i64> {
    let lost = entries
        .iter()
        .filter(|entry| entry.is_valid_snapshot() && is_lost(entry));
    let mut places: Vec<(i64, i64)> = lost.map(Entry::place).collect();
    places.sort_unstable();
    places.dedup();
    for entry in entries {
        if entry.kind == Kind::Snapshot && places.contains(&entry.place()) {
            entry.is_valid = false;
        }
    }
    places.into_iter().map(|(_, position)| position).collect()
}

/// A snapshot counts by its consensus module's entry.
fn latest(entries: &[Entry], counts: impl Fn(&Entry) -> bool) -> Option<(i64, i64)> {
    let modules = entries
        .iter()
        .filter(|entry| entry.service_id == NO_SERVICE && counts(entry));
    modules.map(Entry::place).max()
}
