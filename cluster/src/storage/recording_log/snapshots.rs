//! Snapshot entries in the recording log (08 §2.5, 09 §16, §17).
//!
//! A snapshot has one entry for each service and one for the consensus module. The consensus
//! module's entry is written last and invalidated first, so a valid one implies that the other
//! entries exist.

use std::ops::Range;

use super::{
    PendingWrite, RecordingLog, TermMetadata, content_from_entries, entry_of, invalidate,
    layout::{self, Content, Entry, Kind, NO_SERVICE},
    retention::{Expiry, own_recordings},
    standby::StandbyEntries,
    write,
};
use crate::{
    consensus::term_history::{PlannedHistory, TermHistory},
    storage::file_writer::WriteStep,
};

/// The point in the log at which a snapshot is taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct At {
    pub(crate) leadership_term_id: i64,
    pub(crate) log_position: i64,
    /// The cluster time at that position.
    pub(crate) timestamp: i64,
}

impl At {
    const fn of(entry: &Entry) -> Self {
        Self {
            leadership_term_id: entry.leadership_term_id,
            log_position: entry.log_position,
            timestamp: entry.timestamp,
        }
    }
}

/// One of the recordings that make up a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    /// The id of the service, or [`NO_SERVICE`] for the consensus module.
    pub(crate) service_id: i32,
    pub(crate) recording_id: i64,
    /// The recording's end position. Entries written by Aeron do not have it.
    pub(crate) end: Option<i64>,
}

/// A complete snapshot, with one recording for each service and one for the consensus module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotSet {
    pub(crate) at: At,
    /// The services' parts in order of service id, followed by the consensus module's.
    pub(crate) parts: Vec<Part>,
}

impl SnapshotSet {
    /// Returns the recording ids of the services' parts, in order of service id.
    pub(crate) fn of_services(&self) -> impl Iterator<Item = i64> + '_ {
        let services = self
            .parts
            .iter()
            .filter(|part| part.service_id != NO_SERVICE);
        services.map(|part| part.recording_id)
    }
}

impl RecordingLog {
    /// Returns the valid snapshots for the given number of services, newest first. A snapshot that
    /// lacks one of the services is omitted.
    pub(crate) fn snapshots(&self, services: usize) -> Vec<SnapshotSet> {
        // The sort is stable, so the entries of one snapshot keep the order of the file.
        let mut entries: Vec<_> = self.valid().collect();
        entries.sort_by_key(|entry| entry.place());
        let set = |own: &[&Entry]| {
            let module = own.iter().find(|entry| entry.service_id == NO_SERVICE)?;
            set_of(module, own.iter().copied(), services)
        };
        let by_place = entries.chunk_by(|a, b| a.place() == b.place());
        let mut sets: Vec<_> = by_place.filter_map(set).collect();
        sets.dedup_by_key(|set| set.at.log_position);
        sets.reverse();
        sets
    }

    /// Returns whether an operator started this log anew from a snapshot, which is called seeding
    /// (08 §7.1). Only such a snapshot is at position 0.
    pub(crate) fn is_seeded(&self) -> bool {
        self.seed_term().is_some()
    }

    /// Returns the term of the snapshot that the log was seeded from, if any.
    pub(crate) fn seed_term(&self) -> Option<i64> {
        let mut entries = self.content.entries.iter();
        let seed = entries.find(|entry| entry.kind == Kind::Snapshot && entry.log_position == 0);
        seed.map(|seed| seed.leadership_term_id)
    }

    /// Returns whether the whole state can be recovered from `snapshot`, if there is one, and a log
    /// that begins at `log_start`.
    pub(crate) fn is_enough(&self, snapshot: Option<&SnapshotSet>, log_start: i64) -> bool {
        match snapshot {
            Some(set) => log_start <= set.at.log_position,
            None => log_start == 0 && !self.is_seeded(),
        }
    }

    fn valid(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.content.entries.iter();
        entries.filter(|entry| entry.is_valid_snapshot())
    }

    /// Queues the entries of a snapshot whose recordings are complete.
    /// [`Self::has_written_snapshots`] reports when they are written. An earlier snapshot at the
    /// same term and position is overwritten, since both hold the same state.
    pub(crate) fn write_snapshot(&mut self, set: &SnapshotSet) {
        let steps = self.steps_of_snapshot(set);
        self.snapshots_under_way += 1;
        self.stage(steps, Some(PendingWrite::Snapshot(None)));
    }

    /// Returns whether the consensus module's part of this snapshot is valid.
    pub(crate) fn has_snapshot(&self, at: At) -> bool {
        let place = (at.leadership_term_id, at.log_position);
        self.valid()
            .any(|it| it.service_id == NO_SERVICE && it.place() == place)
    }

    /// Returns whether all queued snapshot entries have been written.
    pub(crate) const fn has_written_snapshots(&self) -> bool {
        self.snapshots_under_way == 0
    }

    pub(super) fn steps_of_snapshot(&mut self, set: &SnapshotSet) -> Vec<WriteStep> {
        let term = self.planned.entry(set.at.leadership_term_id);
        let term_base_log_position = term.map_or(0, |term| term.base);
        let is_module = |part: &&Part| part.service_id == NO_SERVICE;
        let services = set.parts.iter().rev().filter(|part| !is_module(part));
        let module = set.parts.iter().filter(is_module);
        let mut steps = Vec::new();
        for part in services.chain(module) {
            let (index, at, before) = self.room_for(part.service_id, set.at);
            let entry = Entry {
                index,
                at,
                recording_id: part.recording_id,
                leadership_term_id: set.at.leadership_term_id,
                term_base_log_position,
                log_position: set.at.log_position,
                timestamp: set.at.timestamp,
                service_id: part.service_id,
                kind: Kind::Snapshot,
                is_valid: true,
                end: part.end,
            };
            steps.push(write(self.durability, at, entry.encode()));
            match before.and_then(|before| self.content.entries.get_mut(before)) {
                Some(before) => *before = entry,
                None => self.content.entries.push(entry),
            }
        }
        steps
    }

    /// Returns the file index and byte offset for a service's snapshot entry, and the index in
    /// `entries` of the entry that it replaces, if any. An entry at the same term and position is
    /// reused even if it is invalid, because Aeron would mistake a duplicate for the preceding
    /// service's entry.
    fn room_for(&mut self, service_id: i32, place: At) -> (usize, usize, Option<usize>) {
        let is_same = |entry: &Entry| {
            entry.kind == Kind::Snapshot
                && entry.service_id == service_id
                && entry.place() == (place.leadership_term_id, place.log_position)
        };
        let before = self.content.entries.iter().rposition(is_same);
        if let Some(index) = before
            && let Some(entry) = self.content.entries.get(index)
        {
            return (entry.index, entry.at, before);
        }
        let room = (self.content.count, self.content.end, None);
        self.content.count += 1;
        self.content.end += layout::ALIGNMENT;
        room
    }

    /// Invalidates the snapshots of earlier terms that lie beyond the `base` of a new `term`. Every
    /// member has lost the log before them, and other entries will take those positions.
    pub(super) fn invalidate_lost_snapshots(&mut self, term: i64, base: i64) {
        for SnapshotSet { at, .. } in self.snapshots(0) {
            if at.leadership_term_id < term && at.log_position > base {
                tracing::warn!(
                    "term {term} begins at log position {base}, so the committed entries from \
                     there to the snapshot at {} are lost, and that snapshot is no longer used. \
                     Only archive.file_sync_level 1 or 2, on all voters, survives a power failure of all members",
                    at.log_position
                );
                self.invalidate_snapshot(at);
            }
        }
    }

    /// Makes the snapshots with these recordings valid again, unless another snapshot or a later term has taken
    /// their place.
    pub(crate) fn revalidate(&mut self, recordings: &[i64]) {
        let is_replaced = |entry: &Entry| {
            self.content.entries.iter().any(|it| {
                it.is_valid_snapshot() && it.place() == entry.place()
                    || it.is_valid_term()
                        && it.leadership_term_id > entry.leadership_term_id
                        && it.term_base_log_position < entry.log_position
            })
        };
        let mut entries = self.content.entries.clone();
        for entry in entries.iter_mut().filter(|it| it.kind == Kind::Snapshot) {
            entry.is_valid |= recordings.contains(&entry.recording_id) && !is_replaced(entry);
        }
        if entries != self.content.entries {
            self.set_entries(entries);
        }
    }

    /// Invalidates a snapshot that cannot be loaded, starting with the consensus module's entry.
    pub(crate) fn invalidate_snapshot(&mut self, place: At) {
        let mut steps = Vec::new();
        for entry in &mut self.content.entries {
            let is_its = entry.is_valid_snapshot()
                && entry.place() == (place.leadership_term_id, place.log_position);
            if is_its {
                steps.push((entry.service_id, invalidate(entry, self.durability)));
            }
        }
        steps.sort_by_key(|(service_id, _)| *service_id);
        let steps: Vec<WriteStep> = steps.into_iter().map(|(_, step)| step).collect();
        self.stage(steps, None);
    }
}

/// Returns the snapshot of a consensus module's entry, if `entries` have all of its parts.
fn set_of<'a>(
    module: &Entry,
    entries: impl DoubleEndedIterator<Item = &'a Entry> + Clone,
    services: usize,
) -> Option<SnapshotSet> {
    let part = |service_id| {
        let is_its = |entry: &&Entry| {
            entry.is_valid
                && entry.kind == module.kind
                && entry.service_id == service_id
                && entry.place() == module.place()
        };
        entries.clone().rfind(is_its).map(|entry| Part {
            service_id,
            recording_id: entry.recording_id,
            end: entry.end,
        })
    };
    let ids = (0..).take(services).chain([NO_SERVICE]);
    Some(SnapshotSet {
        at: At::of(module),
        parts: ids.map(part).collect::<Option<_>>()?,
    })
}

/// Standby snapshots, and the removal of snapshots. These changes replace the file atomically, so a
/// crash leaves either the old file or the new one.
impl RecordingLog {
    /// Adds entries for parts of standby snapshots, replacing earlier entries for the same parts.
    /// It writes a new file, because an entry with its endpoint may be longer than a sector.
    pub(crate) fn write_standby_snapshot(&mut self, parts: &[Entry]) {
        self.content = StandbyEntries(&self.content.entries).with(parts);
        self.stage([self.whole_file()], None);
    }

    /// Returns each standby archive's endpoint with its newest snapshot that covers all `services`,
    /// newest first. Snapshots that are not newer than this node's own are omitted.
    pub(crate) fn standby_snapshots(&self, services: usize) -> Vec<(String, SnapshotSet)> {
        let own = self
            .snapshots(services)
            .first()
            .map(|set| set.at.log_position);
        StandbyEntries(&self.content.entries).newest(own, |module| {
            set_of(module, self.content.entries.iter(), services)
        })
    }

    /// Returns the recording ids of the valid and invalid snapshots taken before `log_position`,
    /// except those that another entry still refers to.
    pub(crate) fn recordings_before(&self, log_position: i64) -> Vec<i64> {
        self.recordings_within(&(i64::MIN..log_position))
    }

    /// Like `recordings_before`, but for the snapshots at one log position.
    pub(crate) fn recordings_at(&self, log_position: i64) -> Vec<i64> {
        self.recordings_within(&(log_position..log_position + 1))
    }

    /// Like `recordings_before`, but for the snapshots within a range of log positions.
    pub(crate) fn recordings_within(&self, stretch: &Range<i64>) -> Vec<i64> {
        Expiry::of(&self.content, stretch).recordings()
    }

    /// Returns the place of the snapshot, valid or not, to which a recording belongs.
    pub(crate) fn snapshot_with(&self, recording_id: i64) -> Option<At> {
        let mut entries = self.content.entries.iter();
        entries
            .find(|it| it.kind == Kind::Snapshot && it.recording_id == recording_id)
            .map(At::of)
    }

    /// Whether any entry, valid or not, refers to this recording of the member's own archive.
    pub(crate) fn names(&self, recording_id: i64) -> bool {
        self.recordings().any(|id| id == recording_id)
    }

    /// Returns the recordings that this log [names](Self::names), some of them several times.
    pub(crate) fn recordings(&self) -> impl Iterator<Item = i64> {
        own_recordings(&self.content.entries)
    }

    /// Removes the entries of all snapshots within a range of log positions, including standby
    /// snapshots.
    pub(crate) fn forget_within(&mut self, stretch: &Range<i64>) {
        self.content = Expiry::of(&self.content, stretch).remainder();
        self.stage([self.whole_file()], None);
    }

    /// Replaces all entries with another member's snapshot and the terms of the log that continues
    /// from it. [`Self::has_written_snapshots`] reports when the write has completed. `base` is the
    /// base position of the snapshot's term, and `stamp` has the log's new recording id.
    pub(crate) fn take_over(&mut self, set: &SnapshotSet, base: i64, stamp: TermMetadata) {
        let last_term = self.planned.entries().last().map_or(-1, |last| last.term);
        self.planned = PlannedHistory::of_snapshot(
            set.at.leadership_term_id,
            base,
            set.at.log_position,
            last_term,
        );
        let terms = self.planned.entries().iter();
        self.content = content_from_entries(terms.map(|term| entry_of(term, stamp, 0, 0)));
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
        let terms = Some(self.planned.clone());
        self.stage(steps, Some(PendingWrite::Snapshot(terms)));
    }
}
