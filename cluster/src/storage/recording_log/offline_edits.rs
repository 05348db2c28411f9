//! Offline edits that an operator makes to the recording log of a stopped node: sorting,
//! invalidating snapshots, ending the log early, and seeding a new log from a snapshot (08 §7.1).

use std::cmp::Reverse;

use super::layout::{Entry, Kind, NO_SERVICE};

/// Sorts the entries into the order that Aeron uses (08 §2.5).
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

/// Invalidates the newest snapshot and returns its log position. Standby snapshots at the same
/// position are invalidated too, because they would restore it.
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

/// Keeps only the newest snapshot and moves it to position 0, as the start of a new log. Returns
/// its former position.
pub fn seed(entries: &mut Vec<Entry>) -> Option<i64> {
    let latest = latest(entries, Entry::is_valid_snapshot)?;
    entries.retain(|entry| entry.is_valid_snapshot() && entry.place() == latest);
    for entry in entries.iter_mut() {
        (entry.term_base_log_position, entry.log_position) = (0, 0);
    }
    sort(entries);
    Some(latest.1)
}

/// Keeps only the valid terms and snapshots of a log that ends at `end`. Returns the recordings that
/// only the other entries have named.
pub(crate) fn end_at(entries: &mut Vec<Entry>, end: i64) -> Vec<i64> {
    let is_local = |it: &&Entry| it.kind == Kind::Snapshot;
    let mut dropped: Vec<i64> = entries
        .iter()
        .filter(is_local)
        .map(|it| it.recording_id)
        .collect();
    entries.retain(|it| match it.kind {
        Kind::Term => it.is_valid && it.term_base_log_position < end,
        Kind::Snapshot => it.is_valid && it.log_position <= end,
        Kind::StandbySnapshot { .. } => false,
    });
    sort(entries);
    if let Some(last) = entries.iter_mut().rfind(|it| it.kind == Kind::Term) {
        last.log_position = end;
    }
    dropped.retain(|id| entries.iter().all(|it| it.recording_id != *id));
    dropped.sort_unstable();
    dropped.dedup();
    dropped
}

/// Invalidates all entries of each snapshot that has a part for which `is_lost` is true. Returns
/// the log positions of those snapshots.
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

/// Returns the term and position of the newest consensus module entry for which `counts` is true.
pub(super) fn latest(entries: &[Entry], counts: impl Fn(&Entry) -> bool) -> Option<(i64, i64)> {
    let modules = entries
        .iter()
        .filter(|entry| entry.service_id == NO_SERVICE && counts(entry));
    modules.map(Entry::place).max()
}
