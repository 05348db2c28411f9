//! Selects the entries and recordings that go when old snapshots are removed from the recording log
//! (09 §19.4 S).

use std::{collections::BTreeSet, ops::Range};

use super::{
    content_from_entries,
    layout::{Content, Entry, Kind},
};

/// A recording log's entries, divided into those of expired snapshots and all others.
pub(super) struct Expiry<'a> {
    expired: Vec<&'a Entry>,
    kept: Vec<&'a Entry>,
}

impl<'a> Expiry<'a> {
    /// Lets the snapshots within a range of log positions expire, including standby snapshots.
    pub(super) fn of(content: &'a Content, stretch: &Range<i64>) -> Self {
        let is_within =
            |entry: &&Entry| entry.kind != Kind::Term && stretch.contains(&entry.log_position);
        let (expired, kept) = content.entries.iter().partition(is_within);
        Self { expired, kept }
    }

    /// Returns the ids of the recordings to which only expired entries refer.
    pub(super) fn recordings(&self) -> Vec<i64> {
        let [expired, kept] = [&self.expired, &self.kept]
            .map(|it| BTreeSet::from_iter(own_recordings(it.iter().copied())));
        expired
            .difference(&kept)
            .copied()
            .filter(|id| *id >= 0)
            .collect()
    }

    /// Returns the content without the expired entries.
    pub(super) fn remainder(self) -> Content {
        content_from_entries(self.kept.into_iter().cloned())
    }
}

/// Omits the recording ids of standby snapshots, which belong to other archives.
pub(super) fn own_recordings<'a>(
    entries: impl IntoIterator<Item = &'a Entry>,
) -> impl Iterator<Item = i64> {
    let is_own = |entry: &&Entry| !matches!(entry.kind, Kind::StandbySnapshot { .. });
    entries
        .into_iter()
        .filter(is_own)
        .map(|entry| entry.recording_id)
}
