//! Removes entries from the recording log: those of old snapshots, or all of them when another
//! member's snapshot is installed (09 §19.4 S).
//!
//! Both operations replace the file atomically, so a crash leaves either the old file or the new
//! one.

use std::ops::Range;

use super::{
    PendingWrite, RecordingLog, SnapshotSet, Stamp, content_from_entries, entry_of,
    layout::{Content, Entry, Kind},
};
use crate::term_history::{PlannedHistory, TermHistory};

impl RecordingLog {
    /// Returns the recording ids of the valid and invalid snapshots taken before `log_position`,
    /// except those that another entry still refers to.
    pub(crate) fn recordings_before(&self, log_position: i64) -> Vec<i64> {
        self.recordings_within(&(i64::MIN..log_position))
    }

    /// Like `recordings_before`, but for the snapshots within a range of log positions.
    pub(crate) fn recordings_within(&self, stretch: &Range<i64>) -> Vec<i64> {
        let entries = self.content.entries.iter();
        // The recording ids of standby snapshots belong to other archives.
        let entries = entries.filter(|entry| !matches!(entry.kind, Kind::StandbySnapshot { .. }));
        let (old, kept): (Vec<&Entry>, Vec<&Entry>) =
            entries.partition(|entry| is_within(entry, stretch));
        let is_kept = |id: i64| kept.iter().any(|entry| entry.recording_id == id);
        let mut ids: Vec<i64> = old.iter().map(|entry| entry.recording_id).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.retain(|id| *id >= 0 && !is_kept(*id));
        ids
    }

    /// Whether any entry, valid or not, refers to this recording of the member's own archive.
    pub(crate) fn names(&self, recording_id: i64) -> bool {
        let mut entries = self.content.entries.iter();
        entries.any(|entry| {
            entry.recording_id == recording_id
                && !matches!(entry.kind, Kind::StandbySnapshot { .. })
        })
    }

    /// Removes the entries of all snapshots taken before `log_position`, including standby
    /// snapshots.
    pub(crate) fn forget_before(&mut self, log_position: i64) {
        self.forget_within(&(i64::MIN..log_position));
    }

    /// Removes the entries of all snapshots within a range of log positions, including standby
    /// snapshots.
    pub(crate) fn forget_within(&mut self, stretch: &Range<i64>) {
        let entries = self.content.entries.iter();
        let kept = entries.filter(|entry| !is_within(entry, stretch));
        self.content = content_from_entries(kept.cloned());
        let steps = vec![self.whole_file()];
        self.writer.stage(steps, None);
    }

    /// Replaces all entries with another member's snapshot and the terms of the log that continues
    /// from it. [`Self::has_written_snapshots`] reports when the write has completed. `base` is the
    /// base position of the snapshot's term, and `stamp` has the log's new recording id.
    pub(crate) fn take_over(&mut self, set: &SnapshotSet, base: i64, stamp: Stamp) {
        let last_term = self.planned.entries().last().map_or(-1, |last| last.term);
        let term = (set.at.leadership_term_id, base);
        self.planned = PlannedHistory::of_snapshot(term, set.at.log_position, last_term);
        let terms = self.planned.entries().iter();
        self.content = content_from_entries(terms.map(|term| entry_of(term, stamp, (0, 0))));
        self.write_anew_with(set);
    }

    /// Replaces all entries with a snapshot at position 0. The result is the same as when an
    /// operator starts a new log from a snapshot (seeds it).
    pub(crate) fn take_seed(&mut self, set: &SnapshotSet) {
        self.planned = TermHistory::default().planned();
        self.content = Content::default();
        self.write_anew_with(set);
    }

    fn write_anew_with(&mut self, set: &SnapshotSet) {
        // Add the snapshot's entries in memory only. The new file below includes them.
        drop(self.steps_of_snapshot(set));
        let steps = vec![self.whole_file()];
        self.snapshots_under_way += 1;
        self.writer.stage(steps, Some(PendingWrite::Snapshot));
    }
}

fn is_within(entry: &Entry, stretch: &Range<i64>) -> bool {
    entry.kind != Kind::Term && stretch.contains(&entry.log_position)
}
