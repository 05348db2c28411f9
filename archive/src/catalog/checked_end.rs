//! Recovery of a recording that has sector checksums. They tell damage from a torn tail, so the
//! recording keeps its end if it is damaged before that, and no operator has to decide (07 §9.1).

use std::{io, path::Path};

use taranis_runtime::io::{Disk, Durability};

use super::{
    Recording,
    coverage::Coverage,
    losses::path_of,
    recover::run_tag,
    repair::Repair,
    walk::{FrameExpectations, Tail, walk_marked},
};
use crate::{
    checksum::Checksum,
    recorder::{Evidence, UNSYNCED_SEGMENTS},
    segment::SegmentFiles,
    sums::{RecentCrcs, Unstored, recovery},
};

/// What is known about an archive directory at startup.
pub(crate) struct Findings<'a> {
    pub(crate) directory: &'a Path,
    pub(crate) files: &'a SegmentFiles,
    pub(crate) evidence: &'a Evidence,
    pub(crate) checksum: Option<Checksum>,
    /// The durability of a completed write.
    pub(crate) durability: Durability,
}

/// Where a recording ends, and which of its entries may be incomplete.
pub(crate) struct CheckedEnd {
    pub(crate) repair: Repair,
    /// The position up to which entries were stored before the crash.
    pub(crate) stored_to: i64,
    incomplete_from: i64,
    unstored: Option<Unstored>,
    recent: RecentCrcs,
    /// The position before which nothing is torn, if a power failure may have torn data.
    pub(crate) certain_end: Option<i64>,
}

impl CheckedEnd {
    /// Completes the recording's checksum files. Call this before its data is cut.
    pub(crate) fn complete(
        &self,
        disk: &mut dyn Disk,
        directory: &Path,
        recording: &Recording,
        coverage: Coverage,
    ) -> io::Result<()> {
        let range = self.incomplete_from.max(recording.start_position)..self.repair.stop;
        let crash = recovery::Crash {
            unstored: self.unstored,
            recent: &self.recent,
            is_adopted: self.certain_end.is_some(),
            has_unchecked_part: coverage != Coverage::Whole,
        };
        recovery::complete(disk, directory, recording, range, crash)
    }
}

impl Findings<'_> {
    /// Finds the end of a recording without changing any file.
    pub(crate) fn end_of(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        is_sealed: bool,
    ) -> io::Result<CheckedEnd> {
        let (id, start, geometry) = (recording.id, recording.start_position, &recording.geometry);
        let stop = recording.stop.map(|stop| stop.position);
        let last = self.files.of(id).next_back();
        let limit = stop.or_else(|| last.map(|(base, _)| geometry.next_base(base)));
        let limit = limit.unwrap_or(start).max(start);
        let end = |stop, stored_to, incomplete_from, unstored: Option<_>| CheckedEnd {
            repair: self.repair(recording, stop, unstored.is_some()),
            stored_to,
            incomplete_from,
            unstored,
            recent: RecentCrcs::default(),
            certain_end: None,
        };
        let is_cached = self.evidence.is_of_this_boot();
        if is_sealed {
            // A power failure may have undone an extension, except for the entry of the last sector.
            let is_extended =
                !is_cached && recovery::is_entry_ahead(disk, self.directory, recording, limit)?;
            return Ok(end(limit, limit, limit - i64::from(is_extended), None));
        }
        if stop.is_none()
            && let Some((recorded, unstored, recent)) =
                self.evidence.unstored(id, run_tag(recording))
            && (start..=limit).contains(&recorded)
        {
            let stored_to = recovery::written_end(
                disk,
                self.directory,
                recording,
                &(unstored.from.max(start)..recorded),
            )?;
            return Ok(CheckedEnd {
                recent: recent.clone(),
                ..end(recorded, stored_to, unstored.from, Some(unstored))
            });
        }
        let unsynced = i64::from(geometry.segment_length()) * (UNSYNCED_SEGMENTS as i64 - 1);
        let first = (recording.segment_base(start.max(limit - 1)) - unsynced).max(start);
        let written = recovery::written_end(disk, self.directory, recording, &(first..limit))?;
        let mut certain_end = None;
        let position = if is_cached || self.durability == Durability::OnDisk {
            self.walk(disk, recording, stop.unwrap_or(written), limit)?
        } else {
            let found = recovery::survivors(disk, self.directory, recording, first..written)?;
            certain_end = Some(found.certain_end);
            self.walk(
                disk,
                recording,
                found.certain_end,
                found.first_lost.map_or(limit, |it| it.min(limit)),
            )?
        };
        let incomplete_from = if is_cached {
            written
        } else {
            first.min(position - 1)
        };
        Ok(CheckedEnd {
            certain_end,
            ..end(position, written, incomplete_from, None)
        })
    }

    /// Returns the end of the intact frames from `from` on that do not pass `limit`.
    fn walk(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        from: i64,
        limit: i64,
    ) -> io::Result<i64> {
        let mut marks = FrameExpectations::of(recording, self.checksum);
        if !self.evidence.is_of_this_boot() {
            marks = marks.after_power_failure(disk, self.directory);
        }
        (marks.cuts_torn_tail, marks.limit) = (true, Some(limit));
        let (geometry, mut intact_end) = (&recording.geometry, from);
        for base in geometry.bases(recording.start_position, from, limit) {
            if from >= limit || self.files.file_length(recording.id, base).is_none() {
                break;
            }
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
