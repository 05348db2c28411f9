//! Follows the frames of a recording across damage, where a crash has lost no completed write
//! (07 §9.1).

use std::{io, ops::Range, path::PathBuf};

use taranis_runtime::io::{Disk, Durability};

use super::Findings;
use crate::{
    catalog::{
        Recording,
        losses::path_of,
        walk::{Obstacle, PAGE_LENGTH, next_frame, obstacle_at, wrong_frames},
    },
    frame::HEADER,
    recorder::BYTES_PER_TURN,
    segment::SegmentPlace,
    sums::{SECTOR, recovery},
};

/// The distance between two positions at which a frame can start.
const STEP: i64 = HEADER as i64;

/// How the recorder writes to segment files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Writes {
    /// The durability of a completed write.
    pub(crate) durability: Durability,
    /// The setting `file_io_max_length`. It matters only for synced writes.
    pub(crate) io_length_max: usize,
}

impl Writes {
    pub(crate) const UNSYNCED: Self = Self {
        durability: Durability::Taken,
        io_length_max: 0,
    };

    /// Returns how a recording was written. Repeatable output is unsynced at any level.
    pub(super) fn of(self, recording: &Recording) -> Self {
        if recording.is_repeatable() {
            Self::UNSYNCED
        } else {
            self
        }
    }

    /// Returns a position from which nothing is written until the byte at `position` is on disk. A
    /// recorder that syncs has only one block of frames in flight, which lies in one term.
    fn later_than(self, recording: &Recording, position: i64) -> Option<i64> {
        // A direct write starts with the partial page before its block.
        let length = self.io_length_max.max(BYTES_PER_TURN) as i64 + PAGE_LENGTH.cast_signed();
        let left_in_term = recording.geometry.shape().left_in_term(position);
        (self.durability == Durability::OnDisk).then(|| position + length.min(left_in_term.into()))
    }
}

/// The damage that a scan has met.
#[derive(Default)]
pub(super) struct Gaps {
    /// The ranges from a frame that is readable but invalid to the next valid one, and one for each sector of
    /// a frame whose checksum is wrong.
    pub(super) skipped: Vec<Range<i64>>,
    /// Whether damage hides where the frames end.
    pub(super) is_end_hidden: bool,
}

impl Findings<'_> {
    /// Returns the end of the frames in a range. The frames after a gap are kept, so that it can be
    /// repaired, unless an interrupted write may have left it.
    pub(super) fn walk_past_damage(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        mut range: Range<i64>,
        has_checksums: bool,
    ) -> io::Result<(i64, Gaps)> {
        let mut gaps = Gaps::default();
        loop {
            let end = self.walk(disk, recording, range.clone(), has_checksums)?;
            if has_checksums {
                (gaps.skipped).extend(self.wrong_sectors(disk, recording, range.start..end)?);
            }
            let Some((path, place)) = self.file_at(recording, end) else {
                return Ok((end, gaps));
            };
            let obstacle = obstacle_at(disk, &path, &recording.geometry, place)?;
            let is_damage = match obstacle {
                Some(obstacle) => obstacle == Obstacle::Unreadable,
                // The entry of a sector of zeros may show that it had data.
                None => recovery::survivors(disk, self.directory, recording, end..end + 1)?
                    .first_lost
                    .is_some(),
            };
            if !is_damage && !self.has_later_write(disk, recording, end)? {
                // A kill can interrupt a write at any byte, but a power failure leaves whole sectors.
                gaps.is_end_hidden = obstacle.is_some() && !self.evidence.is_of_this_boot();
                return Ok((end, gaps));
            }
            range.start = match self.frame_from(disk, recording, end + STEP)? {
                // No other copy may exist of a gap that reaches into the last write.
                Some(next)
                    if is_damage || self.has_later_write(disk, recording, next - STEP)? =>
                {
                    next
                }
                _ => {
                    gaps.is_end_hidden = true;
                    return Ok((end, gaps));
                }
            };
            if obstacle != Some(Obstacle::Unreadable) {
                gaps.skipped.push(end..range.start);
            }
        }
    }

    /// Returns the sectors of the frames in a range that are damaged, although no write has torn them. Their
    /// entries are lost, and new ones must not vouch for them.
    fn wrong_sectors(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        mut range: Range<i64>,
    ) -> io::Result<Vec<Range<i64>>> {
        let mut sectors = Vec::new();
        while !range.is_empty()
            && let Some((path, place)) = self.file_at(recording, range.start)
        {
            for frame in wrong_frames(disk, &path, &recording.geometry, place, range.end)? {
                let starts = (frame.start & -SECTOR..frame.end).step_by(SECTOR as usize);
                sectors.extend(starts.map(|it| it..it + SECTOR));
            }
            range.start = recording.geometry.next_base(place.base);
        }
        Ok(sectors)
    }

    /// Returns whether a later frame proves that the byte at `position` has been on disk.
    fn has_later_write(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        position: i64,
    ) -> io::Result<bool> {
        match self.writes.of(recording).later_than(recording, position) {
            Some(from) => Ok(self.frame_from(disk, recording, from)?.is_some()),
            None => Ok(false),
        }
    }

    /// Returns the position of the first valid frame header from `from` on.
    fn frame_from(
        &self,
        disk: &dyn Disk,
        recording: &Recording,
        mut from: i64,
    ) -> io::Result<Option<i64>> {
        while let Some((path, place)) = self.file_at(recording, from) {
            if let Some(next) = next_frame(disk, &path, &recording.geometry, place)? {
                return Ok(Some(next));
            }
            from = recording.geometry.next_base(place.base);
        }
        Ok(None)
    }

    fn file_at(&self, recording: &Recording, position: i64) -> Option<(PathBuf, SegmentPlace)> {
        let place = recording.geometry.place(recording.start_position, position);
        self.files.file_length(recording.id, place.base)?;
        Some((path_of(self.directory, recording.id, place.base), place))
    }
}
