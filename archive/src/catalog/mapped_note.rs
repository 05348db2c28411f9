//! The note which tells recovery that pages of recordings may have been written before their data.
//!
//! A mapped recording makes pages writable ahead, and the kernel may write them back as zeros. A synced
//! one writes zeros ahead itself. The file system then reports those pages as written, although a power
//! failure may have lost the data that was stored in them later.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{Catalog, CatalogError, Recording, layout, losses::path_of};
use crate::recorder::UNSYNCED_SEGMENTS;

/// The name of the note, which is an empty file in the archive directory.
pub(crate) const FILE_NAME: &str = "mapped-recording.note";

/// Returns whether the directory has the note, or may have it.
pub(super) fn exists(disk: &dyn Disk, directory: &Path) -> bool {
    let read = disk.read_at(&directory.join(FILE_NAME), 0, &mut [0]);
    !read.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Creates the note durably, unless it exists.
pub(crate) fn create(disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
    if exists(disk, directory) {
        return Ok(());
    }
    disk.create(&directory.join(FILE_NAME), &[], 0)
}

/// Syncs what the note covers, and then removes the note. Every start calls this after recovery and
/// before it records, so that the note never applies to data of a run that writes no page ahead.
pub(crate) fn retire(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &Catalog,
) -> Result<(), CatalogError> {
    if !exists(disk, directory) {
        return Ok(());
    }
    let unsealed = catalog.from(i64::MIN).filter(|it| !catalog.is_sealed(it));
    let segments = unsealed.flat_map(|it| last_segments(directory, it));
    for path in segments.chain([directory.join(layout::FILE_NAME)]) {
        // A segment that holds no byte of its recording need not exist.
        if let Err(error) = disk.sync(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(CatalogError::Io { path, error });
        }
    }
    let path = directory.join(FILE_NAME);
    remove_durably(disk, &path).map_err(|error| CatalogError::Io { path, error })
}

/// Removes the note so that a power failure cannot bring it back. A rename syncs the directory,
/// which a removal does not.
fn remove_durably(disk: &mut dyn Disk, path: &Path) -> io::Result<()> {
    let retired = path.with_extension("retired");
    match disk.rename(path, &retired) {
        Ok(()) => disk.remove(&retired),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => disk.remove(path),
        Err(error) => Err(error),
    }
}

/// Returns the paths of a stopped recording's segments that may be unsynced, including the empty
/// one that follows a full last segment.
fn last_segments(directory: &Path, recording: &Recording) -> Vec<PathBuf> {
    let (geometry, start) = (&recording.geometry, recording.start_position);
    let stop = recording.stop.map_or(start, |stop| stop.position);
    let back = i64::from(geometry.segment_length()) * UNSYNCED_SEGMENTS as i64;
    let from = stop.saturating_sub(back).max(start);
    let bases = geometry.bases(start, from, stop.saturating_add(1));
    bases
        .map(|base| path_of(directory, recording.id, base))
        .collect()
}
