//! Detection of data that unsynced segment files lost in a power failure. The check runs at
//! startup, so that no replay reaches the missing data.
//!
//! The kernel writes dirty pages back in any order, within about 30 seconds, so any page may be
//! missing, not only the last. Bytes that were never written read as zeros. Some file systems
//! report unwritten ranges ([`Disk::next_unwritten`]), which distinguishes them from written zeros.
//! However, a page that was written back while half full may lack its remainder, and only the
//! frames in it can reveal that.
//!
//! Segment files are allocated in full, so a lost write leaves an unwritten extent and never a
//! hole. A file with holes is a sparse copy, was written by Aeron, or was trimmed after a sync. In
//! such a file, only the frames are used to detect a loss.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{
    index::Catalog,
    recording::Recording,
    recover::first_frame,
    walk::{FrameExpectations, Frames, Window},
};
use crate::{
    checksum::Checksum,
    recorder::UNSYNCED_SEGMENTS,
    segment::{Geometry, SegmentFiles, SegmentName},
};

/// The time within which written data is assumed to reach the disk. It is twice as long as Linux
/// keeps a page dirty by default.
const WRITTEN_WITHIN_MS: i64 = 60_000;

/// The byte ranges of a file that were never written.
#[derive(Debug, Default)]
pub(super) struct UnwrittenRanges {
    ranges: Vec<Range<u64>>,
    /// Whether the file system reports unwritten ranges.
    is_known: bool,
    /// Whether the file has holes. If so, a range that is reported as unwritten may hold zeros that
    /// were in fact written.
    is_sparse: bool,
    /// The length of a file that is shorter than it should be.
    short_length: Option<u64>,
}

impl UnwrittenRanges {
    /// Queries the unwritten ranges of a file of `length` bytes, and notes whether it is shorter
    /// than the expected length `to`. A file created just before a power failure may have lost its
    /// length.
    fn of_short(disk: &dyn Disk, path: &Path, length: u64, to: u64) -> io::Result<Self> {
        let mut unwritten = Self::of(disk, path, to)?;
        unwritten.short_length = (length < to).then_some(length);
        Ok(unwritten)
    }

    /// Queries the file system for the unwritten ranges of a file, up to offset `to`.
    pub(super) fn of(disk: &dyn Disk, path: &Path, to: u64) -> io::Result<Self> {
        let mut ranges = Vec::new();
        let mut at = 0;
        while at < to {
            match disk.next_unwritten(path, at) {
                Ok(Some(range)) => {
                    at = range.end;
                    ranges.push(range);
                }
                Ok(None) => break,
                Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                    return Ok(Self::default());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Self {
            is_sparse: !ranges.is_empty() && disk.is_sparse(path)?,
            ranges,
            is_known: true,
            short_length: None,
        })
    }

    /// Returns whether the file system shows that some of these bytes never reached the disk.
    pub(super) fn proves_lost(&self, bytes: &Range<u64>) -> bool {
        self.short_length.is_some_and(|length| length < bytes.end)
            || (!self.is_sparse && self.overlaps(bytes))
    }

    /// Returns whether the file system shows that all of these bytes were written.
    pub(super) fn proves_written(&self, bytes: &Range<u64>) -> bool {
        self.is_known && !self.overlaps(bytes)
    }

    /// Returns the offset from which the bytes up to `length` are known to read as zeros.
    pub(super) fn written_end(&self, length: u64) -> u64 {
        let trailing = self.ranges.iter().rev();
        trailing.fold(length, |end, range| {
            if range.end >= end {
                end.min(range.start)
            } else {
                end
            }
        })
    }

    fn overlaps(&self, bytes: &Range<u64>) -> bool {
        let mut ranges = self.ranges.iter();
        ranges.any(|range| range.start < bytes.end && bytes.start < range.end)
    }
}

/// The place from which a recording has lost data, or may have lost it.
pub(super) struct Loss {
    /// The stream position at which the intact frames end.
    pub(super) position: i64,
    /// The segment file and the offset of the frame at that position, if that frame may be intact.
    pub(super) doubtful: Option<(PathBuf, u64)>,
}

impl Loss {
    /// Returns the loss in the segment at `base`, whose frames should reach the offset `limit`.
    fn in_segment(found: &Frames, path: PathBuf, base: i64, limit: u64) -> Option<Self> {
        let end = found.doubtful.unwrap_or(found.end);
        (end < limit).then(|| Self {
            position: base.saturating_add_unsigned(end),
            doubtful: found.doubtful.map(|begin| (path, begin)),
        })
    }
}

/// Checks the segments that start before the stream position `before` for lost data. Returns the
/// first loss, or `None` if nothing is missing.
pub(super) fn end_before(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    before: i64,
    checksum: Option<Checksum>,
) -> io::Result<Option<Loss>> {
    let (geometry, start) = (&recording.geometry, recording.start_position);
    let marks = FrameExpectations::of(recording, checksum).after_power_failure(disk, directory);
    // Only the last `UNSYNCED_SEGMENTS` segments can be unsynced, and the one that starts at
    // `before` is among them.
    let synced = before.saturating_sub(length_of(geometry, UNSYNCED_SEGMENTS - 1));
    for base in geometry.bases(start, start, before) {
        let from = first_frame(geometry, start, base);
        let Some(there) = files.file_length(recording.id, base) else {
            return Ok(Some(Loss {
                position: base.max(start),
                doubtful: None,
            }));
        };
        let path = path_of(directory, recording.id, base);
        let length = u64::from(geometry.segment_length().unsigned_abs());
        let unwritten = UnwrittenRanges::of_short(disk, &path, there, length)?;
        let lacks_some = unwritten.proves_lost(&(from.offset..length));
        let is_suspect = lacks_some || base >= synced;
        if !is_suspect {
            continue;
        }
        let mut found =
            Window::new(disk, &path).frames(geometry, from, length, &unwritten, marks)?;
        trust_if_continued(&mut found, disk, directory, recording, files, base)?;
        if let Some(loss) = Loss::in_segment(&found, path, base, length) {
            return Ok(Some(loss));
        }
    }
    Ok(None)
}

/// Returns the first loss in a stopped recording, or `None` if nothing is missing. Checks only the
/// segments that may not have been synced when it stopped. A missing file is assumed to have been
/// removed by an operator.
pub(super) fn end_of_stopped(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    stop: i64,
    checksum: Option<Checksum>,
) -> io::Result<Option<Loss>> {
    let (geometry, start) = (&recording.geometry, recording.start_position);
    let marks = FrameExpectations::of(recording, checksum).after_power_failure(disk, directory);
    let back = length_of(geometry, UNSYNCED_SEGMENTS - 1);
    let last = geometry.base(start, stop.saturating_sub(1).max(start));
    for base in geometry.bases(start, last.saturating_sub(back).max(start), stop) {
        let from = first_frame(geometry, start, base);
        let Some(there) = files.file_length(recording.id, base) else {
            return Ok(None);
        };
        let path = path_of(directory, recording.id, base);
        let limit = (stop - base).unsigned_abs();
        let limit = limit.min(geometry.segment_length().unsigned_abs().into());
        let unwritten = UnwrittenRanges::of_short(disk, &path, there, limit)?;
        let mut found =
            Window::new(disk, &path).frames(geometry, from, limit, &unwritten, marks)?;
        trust_if_continued(&mut found, disk, directory, recording, files, base)?;
        if let Some(loss) = Loss::in_segment(&found, path, base, limit) {
            return Ok(Some(loss));
        }
    }
    Ok(None)
}

/// Drops the doubt about a frame that fills the segment at `base` if a frame follows in the next
/// segment, because it is then not the last frame.
fn trust_if_continued(
    found: &mut Frames,
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    base: i64,
) -> io::Result<()> {
    let geometry = &recording.geometry;
    let next = geometry.next_base(base);
    if found.doubtful.is_none()
        || base.saturating_add_unsigned(found.end) < next
        || files.file_length(recording.id, next).is_none()
    {
        return Ok(());
    }
    let path = path_of(directory, recording.id, next);
    let from = first_frame(geometry, recording.start_position, next);
    let (unwritten, marks) = (UnwrittenRanges::default(), FrameExpectations::default());
    if Window::new(disk, &path)
        .frames(geometry, from, 1, &unwritten, marks)?
        .end
        > 0
    {
        found.doubtful = None;
    }
    Ok(())
}

/// Returns a cutoff time: recordings that stopped before it were on disk when the power failed. It
/// is derived from the latest timestamp in the catalog, which precedes the power failure.
pub(super) fn written_until_ms(catalog: &Catalog) -> i64 {
    let latest = catalog.from(i64::MIN).map(|it| {
        it.stop
            .map_or(it.start_timestamp_ms, |stop| stop.timestamp_ms)
    });
    latest.max().unwrap_or(0).saturating_sub(WRITTEN_WITHIN_MS)
}

fn length_of(geometry: &Geometry, segments: usize) -> i64 {
    i64::from(geometry.segment_length()) * segments as i64
}

pub(super) fn path_of(directory: &Path, recording_id: i64, base: i64) -> PathBuf {
    SegmentName { recording_id, base }.path_in(directory)
}
