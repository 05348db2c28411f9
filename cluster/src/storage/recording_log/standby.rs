//! Recording log entries for snapshots that are stored in the archives of standby nodes (09 §17.4,
//! §17.5).

use std::cmp::Reverse;

use super::{
    SnapshotSet, content_from_entries,
    layout::{Content, Entry, Kind, NO_SERVICE},
};

/// The standby snapshots among a recording log's entries.
pub(super) struct StandbyEntries<'a>(pub(super) &'a [Entry]);

impl StandbyEntries<'_> {
    /// Returns the content with `parts` added. They replace earlier entries for the same parts.
    pub(super) fn with(&self, parts: &[Entry]) -> Content {
        let is_replaced = |old: &Entry| {
            let of = |entry: &Entry| (entry.place(), entry.service_id);
            parts
                .iter()
                .any(|new| new.kind == old.kind && of(new) == of(old))
        };
        let kept = self.0.iter().filter(|old| !is_replaced(old));
        content_from_entries(kept.chain(parts).cloned())
    }

    /// Returns each standby archive's endpoint with its newest snapshot after the position `own`,
    /// newest first. `set_of` completes a consensus module's entry to a snapshot.
    pub(super) fn newest(
        &self,
        own: Option<i64>,
        set_of: impl Fn(&Entry) -> Option<SnapshotSet>,
    ) -> Vec<(String, SnapshotSet)> {
        let mut sets: Vec<(String, SnapshotSet)> = self
            .0
            .iter()
            .filter(|entry| {
                entry.service_id == NO_SERVICE && own.is_none_or(|own| entry.log_position > own)
            })
            .filter_map(|module| match &module.kind {
                Kind::StandbySnapshot { endpoint } => Some((endpoint.clone(), set_of(module)?)),
                Kind::Term | Kind::Snapshot => None,
            })
            .collect();
        sets.sort_by_key(|(endpoint, set)| (endpoint.clone(), Reverse(set.at.log_position)));
        sets.dedup_by(|older, newer| older.0 == newer.0);
        sets.sort_by_key(|(_, set)| Reverse(set.at.log_position));
        sets
    }
}
