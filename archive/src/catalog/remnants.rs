//! Keeps the bytes that recovery cuts off a recording, until an operator removes them.
//!
//! The next extension of a recording erases everything after its stop position. Recovery therefore
//! saves those bytes first, in files named `cut-<recording id>-<position>.dat`. The position is
//! that of the file's first byte. Neither Taranis nor Aeron reads or deletes these files.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{losses::UnwrittenRanges, recording::Recording};
use crate::segment::{SegmentFiles, SegmentName};

/// The number of bytes that are read at once.
const CHUNK: usize = 64 * 1024;

/// Saves the bytes of a recording from `stop` on, unless all of them are zero, or are the unsynced end of
/// [repeatable](Recording::is_repeatable) output.
///
/// The rest of the segment that contains `stop` is copied. Later segments are renamed, which needs
/// no space. The last segment is renamed first, so that a crash leaves no gap between the others.
pub(super) fn keep(
    disk: &mut dyn Disk,
    directory: &Path,
    recording: &Recording,
    files: &SegmentFiles,
    stop: i64,
) -> io::Result<()> {
    let recording_id = recording.id;
    let stop_base = recording.segment_base(stop);
    let is_repeatable = recording.stop.is_none() && recording.is_repeatable();
    let segments = files.of(recording_id).rev();
    for (base, length) in segments.take_while(|(base, _)| *base >= stop_base) {
        let segment = SegmentName { recording_id, base }.path_in(directory);
        if is_repeatable {
            if base > stop_base {
                disk.remove(&segment)?;
            }
            continue;
        }
        let position = stop.max(base);
        let from = (position - base).unsigned_abs();
        let Some(end) = end_of_data(disk, &segment, from..length)? else {
            continue;
        };
        let (kept, earlier) = unused_path(disk, directory, recording_id, position)?;
        let is_equal = |it: &PathBuf| base == stop_base && is_copy(disk, &segment, from..end, it);
        // The recovery that wrote an equal file may have been killed before it synced that file.
        if earlier
            .filter(is_equal)
            .is_some_and(|it| disk.sync(&it).is_ok())
        {
            continue;
        }
        let saved = if base == stop_base {
            copy(disk, &segment, from..end, &kept)
        } else {
            disk.rename(&segment, &kept)
        };
        let kept = kept.display();
        saved.map_err(|error| {
            let message = format!("recovery can't save what it cuts off in {kept}: {error}");
            io::Error::new(error.kind(), message)
        })?;
        tracing::warn!(
            "recovery cut off the bytes of recording {recording_id} from position {position} on \
             and saved them in {kept}, in case you need them"
        );
    }
    Ok(())
}

/// Returns the end of the last chunk of `range` that is not all zeros.
pub(crate) fn end_of_data(
    disk: &dyn Disk,
    path: &Path,
    range: Range<u64>,
) -> io::Result<Option<u64>> {
    let unwritten = UnwrittenRanges::of(disk, path, range.end)?;
    let (mut buffer, zeros) = (vec![0; CHUNK], vec![0; CHUNK]);
    let mut end = unwritten.written_end(range.end);
    while end > range.start {
        let at = end.saturating_sub(CHUNK as u64).max(range.start);
        let count = disk.read_at(path, at, &mut buffer[..(end - at) as usize])?;
        if buffer[..count] != zeros[..count] {
            return Ok(Some(end));
        }
        end = at;
    }
    Ok(None)
}

/// Returns a path for the cut-off bytes, with a number added if an earlier recovery has used the
/// name, and the path that was used last.
fn unused_path(
    disk: &dyn Disk,
    directory: &Path,
    recording_id: i64,
    position: i64,
) -> io::Result<(PathBuf, Option<PathBuf>)> {
    let entries = disk.list(directory)?;
    let stem = format!("cut-{recording_id}-{position}");
    let (mut name, mut number, mut earlier) = (format!("{stem}.dat"), 0, None);
    while entries.iter().any(|entry| entry.name == name) {
        (number, earlier) = (number + 1, Some(directory.join(name)));
        name = format!("{stem}.{number}.dat");
    }
    Ok((directory.join(name), earlier))
}

/// Returns whether the file `copy` begins with a range of the file `original`.
fn is_copy(disk: &dyn Disk, original: &Path, range: Range<u64>, copy: &Path) -> bool {
    let (mut ours, mut theirs) = (vec![0; CHUNK], vec![0; CHUNK]);
    range.clone().step_by(CHUNK).all(|at| {
        let length = (range.end - at).min(CHUNK as u64) as usize;
        let (ours, theirs) = (&mut ours[..length], &mut theirs[..length]);
        let is_whole = |read: io::Result<usize>| read.is_ok_and(|count| count == length);
        is_whole(disk.read_at(original, at, ours))
            && is_whole(disk.read_at(copy, at - range.start, theirs))
            && ours == theirs
    })
}

/// Copies a range of a file into a new file, and syncs the new file.
fn copy(disk: &mut dyn Disk, from: &Path, range: Range<u64>, to: &Path) -> io::Result<()> {
    disk.create(to, &[], range.end - range.start)?;
    let mut buffer = vec![0; CHUNK];
    for at in range.clone().step_by(CHUNK) {
        let length = (range.end - at).min(CHUNK as u64) as usize;
        let count = disk.read_at(from, at, &mut buffer[..length])?;
        disk.write_at(to, at - range.start, &buffer[..count])?;
    }
    disk.sync(to)
}
