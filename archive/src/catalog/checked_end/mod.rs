//! Recovery of a recording that has sector checksums. They tell damage from a torn tail, so the
//! recording keeps its end if it is damaged before that, and no operator has to decide (07 §9.1).

mod gaps;

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::Disk;

use self::gaps::Gaps;
pub(crate) use self::gaps::Writes;
use super::{
    Catalog, Recording,
    coverage::{Coverage, Names},
    losses::path_of,
    recover::{Decision, EntryState, Search, SummedFacts, decide, run_tag},
    repair::Repair,
    walk::{FrameExpectations, Tail, walk_marked},
};
use crate::{
    checksum::Checksum,
    context::{is_snapshot, output_alias},
    recorder::{Evidence, UNSYNCED_SEGMENTS},
    segment::SegmentFiles,
    sums::{RecentCrcs, Unstored, recovery},
};

/// What is known about an archive directory at startup.
pub(crate) struct Findings<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) files: &'a SegmentFiles,
    pub(crate) names: &'a Names,
    pub(crate) evidence: &'a Evidence,
    pub(crate) checksum: Option<Checksum>,
    pub(crate) writes: Writes,
}

/// Where a recording ends, and which of its entries may be incomplete.
pub(crate) struct CheckedEnd {
    pub(crate) repair: Repair,
    /// The position up to which entries were stored before the crash.
    pub(crate) stored_to: i64,
    incomplete_from: i64,
    unstored: Option<Unstored>,
    recent: RecentCrcs,
    synced: i64,
    /// A position before which no power failure has torn the recording.
    pub(crate) certain_end: i64,
    /// Whether a power failure may have torn any data after that position.
    is_rest_suspect: bool,
    gaps: Gaps,
}

impl CheckedEnd {
    pub(crate) fn may_be_torn(&self) -> bool {
        self.is_rest_suspect && self.certain_end < self.repair.stop
    }

    /// Returns whether a power failure has cut a stopped recording or may have torn it, or whether
    /// damage hides a recording's end.
    pub(crate) fn is_doubtful(&self, recording: &Recording) -> bool {
        let stop = recording.stop.map(|it| it.position);
        self.gaps.is_end_hidden
            || self.is_rest_suspect && stop.is_some_and(|stop| self.certain_end < stop)
    }

    /// Completes the recording's checksum files. Call this before its data is cut. Returns the position
    /// from which that has left the recording unverified.
    pub(crate) fn complete(
        &self,
        disk: &mut dyn Disk,
        directory: &Path,
        recording: &Recording,
        coverage: Coverage,
    ) -> io::Result<Option<i64>> {
        // Only a log is compared with other copies.
        let channel = &recording.original_channel;
        let may_be_log = !is_snapshot(channel) && output_alias(channel).is_none();
        let range = self.incomplete_from.max(recording.start_position)..self.repair.stop;
        let crash = recovery::Crash {
            unstored: self.unstored,
            recent: &self.recent,
            synced: self.synced,
            gaps: &self.gaps.skipped,
            is_adopted: self.is_rest_suspect,
            has_unchecked_part: coverage != Coverage::Whole,
            is_unverified: may_be_log && self.unstored.is_none(),
            is_repeated: false,
        };
        recovery::complete(disk, directory, recording, range, crash)
    }
}

impl Findings<'_> {
    /// Gathers the evidence about the end of a recording, and weighs it.
    pub(super) fn decision(
        &self,
        disk: &dyn Disk,
        catalog: &Catalog,
        recording: &Recording,
    ) -> io::Result<Decision> {
        let (id, start) = (recording.id, recording.start_position);
        let saved = self.evidence.unstored(id, run_tag(recording));
        let state = match (recording.stop, saved) {
            (Some(stop), _) if catalog.is_sealed(recording) => EntryState::Sealed(stop.position),
            (Some(stop), _) => EntryState::Stopped(stop.position),
            (None, Some((position, ..))) if position >= start => EntryState::Saved(position),
            (None, _) => EntryState::Active,
        };
        let has_later_checksum = match state {
            // A snapshot is never extended.
            EntryState::Sealed(_) if is_snapshot(&recording.original_channel) => false,
            EntryState::Sealed(end) | EntryState::Stopped(end) | EntryState::Saved(end) => {
                recovery::is_entry_ahead(disk, self.directory, recording, end)?
            }
            EntryState::Active => false,
        };
        let synced = catalog.synced(id);
        // A recorder creates the next segment file before the full one counts as synced, and a
        // checksum file only after its segment has data.
        let reached = (synced > start).then(|| recording.segment_base(synced));
        let with_sums = self.names.last_with_sums(id);
        let last = [reached, with_sums].into_iter().flatten().max();
        let length = u64::from(recording.geometry.segment_length().unsigned_abs());
        Ok(decide(&SummedFacts {
            state,
            synced: synced.max(start),
            is_cached: self.evidence.is_of_this_boot(),
            durability: self.writes.of(recording).durability,
            has_later_checksum,
            lacks_last_file: last.is_some_and(|it| {
                self.files
                    .file_length(id, it)
                    .is_none_or(|found| found < length)
            }),
        }))
    }

    /// Finds the end of a recording without changing any file.
    pub(crate) fn end_of(
        &self,
        disk: &dyn Disk,
        catalog: &Catalog,
        recording: &Recording,
    ) -> io::Result<CheckedEnd> {
        let decision = self.decision(disk, catalog, recording)?;
        let (id, geometry, floor) = (recording.id, &recording.geometry, decision.floor);
        let synced = catalog.synced(id).max(recording.start_position);
        let stop = recording.stop.map(|stop| stop.position);
        let last = recording.last_base_among(self.files);
        let limit = stop.or_else(|| last.map(|base| geometry.next_base(base)));
        let limit = limit.unwrap_or(floor).max(floor);
        let end = |stop, stored_to, incomplete_from, unstored: Option<_>| CheckedEnd {
            repair: self.repair(recording, stop, unstored.is_some()),
            stored_to,
            incomplete_from,
            unstored,
            recent: RecentCrcs::default(),
            synced,
            certain_end: synced,
            is_rest_suspect: false,
            gaps: Gaps::default(),
        };
        let written_end = |range| recovery::written_end(disk, self.directory, recording, &range);
        if catalog.is_sealed(recording) {
            return Ok(end(floor, floor, floor, None));
        }
        let saved = self.evidence.unstored(id, run_tag(recording));
        if let (Search::None, None, Some((_, unstored, recent))) = (decision.search, stop, saved) {
            let stored_to = written_end(unstored.from.max(recording.start_position)..floor)?;
            return Ok(CheckedEnd {
                recent: recent.clone(),
                ..end(floor, stored_to, unstored.from, Some(unstored))
            });
        }
        let unsynced = i64::from(geometry.segment_length()) * (UNSYNCED_SEGMENTS as i64 - 1);
        let first = (recording.segment_base(synced.max(limit - 1)) - unsynced).max(synced);
        let written = written_end(first..limit)?;
        let survivors = || recovery::survivors(disk, self.directory, recording, first..written);
        let (from, limit) = match decision.search {
            Search::None => (floor, floor),
            Search::Written => (written.max(floor), limit),
            Search::Survivors => {
                let found = survivors()?;
                let lost = found.first_lost.unwrap_or(limit);
                (found.certain_end.max(floor), lost.min(limit))
            }
        };
        let (position, gaps) = if decision.search == Search::Written {
            // What follows the last entry is of the last run, unless a part of the recording has no entries.
            let has_checksums = self.checksum.is_some() && catalog.coverage(id) == Coverage::Whole;
            self.walk_past_damage(disk, recording, from..limit, has_checksums)?
        } else {
            (
                self.walk(disk, recording, from..limit, false)?,
                Gaps::default(),
            )
        };
        // An extension may have been undone, except for the entry of the last sector.
        let incomplete_from = if self.evidence.is_of_this_boot() {
            written.min(position - i64::from(decision.is_uncertain))
        } else {
            first.min(position - 1)
        };
        let (certain_end, is_rest_suspect) = match decision.search {
            Search::Survivors => (self.confirmed_end(disk, recording, from..position)?, true),
            // An earlier start may have met the power failure, and may have raised the sync level.
            Search::None if catalog.is_uncertain(id) => (
                self.confirmed_end(disk, recording, survivors()?.certain_end..position)?,
                recovery::is_end_adopted(disk, self.directory, recording, first..position)?,
            ),
            Search::None | Search::Written => (synced, false),
        };
        Ok(CheckedEnd {
            certain_end,
            is_rest_suspect,
            gaps,
            ..end(position, written, incomplete_from, None)
        })
    }

    /// Returns the end of the frames in a range whose entries show that they have lost no write.
    fn confirmed_end(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        range: Range<i64>,
    ) -> io::Result<i64> {
        let end = recovery::confirmed_end(disk, self.directory, recording, range.clone())?;
        if end >= range.end {
            return Ok(range.end);
        }
        self.walk(disk, recording, range.start..end, false)
    }

    /// Returns the end of the intact frames within a range. `has_checksums` says that all have checksums.
    fn walk(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        Range {
            start: from,
            end: limit,
        }: Range<i64>,
        has_checksums: bool,
    ) -> io::Result<i64> {
        let mut marks = FrameExpectations::of(recording, self.checksum);
        marks.has_checksums = has_checksums;
        if !self.evidence.is_of_this_boot() {
            marks = marks.after_power_failure(disk, self.directory);
        }
        (marks.cuts_torn_tail, marks.tolerates_damage) = (true, true);
        let (geometry, mut intact_end) = (&recording.geometry, from);
        for base in geometry.bases(recording.start_position, from, limit) {
            if from >= limit || self.files.file_length(recording.id, base).is_none() {
                break;
            }
            marks.limit = Some(limit.min(self.files.file_end(recording.id, base)));
            let path = path_of(self.directory, recording.id, base);
            let place = geometry.place(recording.start_position, from.max(base));
            let named = |error: io::Error| {
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            };
            let (intact, end) =
                match walk_marked(disk, &path, geometry, place, marks).map_err(named)? {
                    Tail::Whole { end } => (end, end),
                    Tail::Doubtful { begin, end } => (begin, end),
                };
            // A frame in this segment ends the doubt about the last frame of the previous one.
            if end > place.offset {
                intact_end = base.saturating_add_unsigned(intact);
            }
            if base.saturating_add_unsigned(end) < geometry.next_base(base) {
                break;
            }
        }
        Ok(intact_end)
    }

    fn repair(&self, recording: &Recording, stop: i64, is_exact: bool) -> Repair {
        let place = recording.geometry.place(recording.start_position, stop);
        let has_file = self.files.file_length(recording.id, place.base).is_some();
        Repair {
            recording_id: recording.id,
            stop,
            cut: (is_exact && has_file).then_some(place),
            added: (is_exact && !has_file && stop == place.base).then_some(place.base),
            torn: !is_exact,
        }
    }
}
