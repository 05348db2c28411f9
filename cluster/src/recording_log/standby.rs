//! Recording log entries for snapshots that are stored in the archives of standby nodes (09 §17.4,
//! §17.5).

use std::cmp::Reverse;

use super::{
    RecordingLog, SnapshotSet, content_from_entries,
    layout::{Entry, Kind, NO_SERVICE},
};

impl RecordingLog {
    /// Adds entries for parts of standby snapshots, replacing earlier entries for the same parts.
    /// It writes a new file, because an entry with its endpoint may be longer than a sector.
    pub(crate) fn write_standby_snapshot(&mut self, parts: &[Entry]) {
        let is_replaced = |old: &Entry| {
            let of = |entry: &Entry| (entry.place(), entry.service_id);
            parts
                .iter()
                .any(|new| new.kind == old.kind && of(new) == of(old))
        };
        let kept = self.content.entries.iter().filter(|old| !is_replaced(old));
        self.content = content_from_entries(kept.chain(parts).cloned());
        let steps = vec![self.whole_file()];
        self.writer.stage(steps, None);
    }

    /// Returns each standby archive's endpoint with its newest snapshot that covers all `services`,
    /// newest first. Snapshots that are not newer than this node's own are omitted.
    pub(crate) fn standby_snapshots(&self, services: usize) -> Vec<(String, SnapshotSet)> {
        let own = self
            .snapshots(services)
            .first()
            .map(|set| set.at.log_position);
        let entries = self.content.entries.iter();
        let mut sets: Vec<(String, SnapshotSet)> = entries
            .filter(|entry| entry.service_id == NO_SERVICE && Some(entry.log_position) > own)
            .filter_map(|module| match &module.kind {
                Kind::StandbySnapshot { endpoint } => {
                    Some((endpoint.clone(), self.set_of(module, services)?))
                }
                Kind::Term | Kind::Snapshot => None,
            })
            .collect();
        sets.sort_by_key(|(endpoint, set)| (endpoint.clone(), Reverse(set.at.log_position)));
        sets.dedup_by(|older, newer| older.0 == newer.0);
        sets.sort_by_key(|(_, set)| Reverse(set.at.log_position));
        sets
    }
}
