//! Snapshot entries in the recording log (08 §2.5, 09 §16, §17).
//!
//! A snapshot has one entry for each service and one for the consensus module. The consensus
//! module's entry is written last and invalidated first, so a valid one implies that the other
//! entries exist.

use taranis_runtime::io::Durability;

use super::{
    RecordingLog, Writing,
    layout::{self, Entry, Kind, NO_SERVICE},
    write,
};
use crate::{file_writer::Step, snapshot::At};

/// A recording that a snapshot is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    /// Of which service, or [`NO_SERVICE`].
    pub(crate) service_id: i32,
    pub(crate) recording_id: i64,
    /// Where the recording ends; Aeron does not say it.
    pub(crate) end: Option<i64>,
}

/// All of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotSet {
    pub(crate) at: At,
    /// By service, and the consensus module's last.
    pub(crate) parts: Vec<Part>,
}

impl SnapshotSet {
    /// Recordings of the services, by service.
    pub(crate) fn of_services(&self) -> impl Iterator<Item = i64> + '_ {
        let services = self
            .parts
            .iter()
            .filter(|part| part.service_id != NO_SERVICE);
        services.map(|part| part.recording_id)
    }
}

impl RecordingLog {
    /// Valid snapshots of so many services, newest first. One that lacks a service is none.
    pub(crate) fn snapshots(&self, services: usize) -> Vec<SnapshotSet> {
        let modules = self.valid().filter(|entry| entry.service_id == NO_SERVICE);
        let mut sets: Vec<SnapshotSet> = modules
            .filter_map(|module| self.set_of(module, services))
            .collect();
        sets.sort_by_key(|set| (set.at.leadership_term_id, set.at.log_position));
        sets.dedup_by_key(|set| set.at.log_position);
        sets.reverse();
        sets
    }

    /// Whether the log was begun anew from a snapshot (08 §7.1): no other is at its first byte.
    pub(crate) fn is_seeded(&self) -> bool {
        self.seed_term().is_some()
    }

    /// The term of that snapshot.
    pub(crate) fn seed_term(&self) -> Option<i64> {
        let mut entries = self.content.entries.iter();
        let seed = entries.find(|entry| entry.kind == Kind::Snapshot && entry.log_position == 0);
        seed.map(|seed| seed.leadership_term_id)
    }

    /// Whether that snapshot, or none, and a log that begins at `log_start` have all of the state.
    pub(crate) fn is_enough(&self, snapshot: Option<&SnapshotSet>, log_start: i64) -> bool {
        match snapshot {
            Some(set) => log_start <= set.at.log_position,
            None => log_start == 0 && !self.is_seeded(),
        }
    }

    pub(super) fn set_of(&self, module: &Entry, services: usize) -> Option<SnapshotSet> {
        let part = |service_id| {
            let is_its = |entry: &&Entry| {
                entry.is_valid
                    && entry.kind == module.kind
                    && entry.service_id == service_id
                    && entry.place() == module.place()
            };
            self.content.entries.iter().rfind(is_its).map(|entry| Part {
                service_id,
                recording_id: entry.recording_id,
                end: entry.end,
            })
        };
        let ids = (0..).take(services).chain([NO_SERVICE]);
        Some(SnapshotSet {
            at: At {
                leadership_term_id: module.leadership_term_id,
                log_position: module.log_position,
                timestamp: module.timestamp,
            },
            parts: ids.map(part).collect::<Option<_>>()?,
        })
    }

    fn valid(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.content.entries.iter();
        entries.filter(|entry| entry.is_valid_snapshot())
    }

    /// Writes a snapshot whose recordings are complete; [`Self::has_written_snapshots`] says when it counts. One that was taken of the same place before is
    /// written over: either has the same state.
    pub(crate) fn write_snapshot(&mut self, set: &SnapshotSet) {
        let steps = self.steps_of_snapshot(set);
        self.snapshots_under_way += 1;
        self.writer.stage(steps, Some(Writing::Snapshot));
    }

    /// Whether all of them are written.
    pub(crate) const fn has_written_snapshots(&self) -> bool {
        self.snapshots_under_way == 0
    }

    pub(super) fn steps_of_snapshot(&mut self, set: &SnapshotSet) -> Vec<Step> {
        let At {
            leadership_term_id,
            log_position,
            timestamp,
        } = set.at;
        let term = self.planned.entry(leadership_term_id);
        let term_base_log_position = term.map_or(0, |term| term.base);
        let services = set
            .parts
            .iter()
            .rev()
            .filter(|part| part.service_id != NO_SERVICE);
        let module = set
            .parts
            .iter()
            .filter(|part| part.service_id == NO_SERVICE);
        let mut steps = Vec::new();
        for part in services.chain(module) {
            let (index, at, before) = self.room_for(part.service_id, set.at);
            let entry = Entry {
                index,
                at,
                recording_id: part.recording_id,
                leadership_term_id,
                term_base_log_position,
                log_position,
                timestamp,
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

    /// Index and first byte of an entry for a service's snapshot, and which one was there for the same place of the log: valid or not, a second one would be taken
    /// by Aeron for the service before.
    fn room_for(&mut self, service_id: i32, place: At) -> (usize, usize, Option<usize>) {
        let is_same = |entry: &Entry| {
            entry.kind == Kind::Snapshot
                && entry.service_id == service_id
                && entry.leadership_term_id == place.leadership_term_id
                && entry.log_position == place.log_position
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

    /// Marks a snapshot as invalid that can't be loaded, the consensus module's entry first.
    pub(crate) fn invalidate_snapshot(&mut self, place: At) {
        let durability = self.durability;
        let mut steps = Vec::new();
        for entry in &mut self.content.entries {
            let is_its = entry.is_valid_snapshot()
                && entry.leadership_term_id == place.leadership_term_id
                && entry.log_position == place.log_position;
            if is_its {
                entry.is_valid = false;
                steps.push((entry.service_id, invalidation(entry, durability)));
            }
        }
        steps.sort_by_key(|(service_id, _)| *service_id);
        let steps: Vec<Step> = steps.into_iter().map(|(_, step)| step).collect();
        self.writer.stage(steps, None);
    }
}

fn invalidation(entry: &Entry, durability: Durability) -> Step {
    let bytes = entry.raw_type().to_le_bytes().to_vec();
    write(durability, entry.at + layout::TYPE_AT, bytes)
}
