//! The note which tells recovery that pages of recordings may have been written before their data.
//!
//! A mapped recording makes pages writable ahead, and the kernel may write them back as zeros. A synced
//! one writes zeros ahead itself. The file system then reports those pages as written, although a power
//! failure may have lost the data that was stored in them later.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use super::{
    Catalog, CatalogError,
    setup::{at, remove_durably, sync_unsealed},
};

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
    sync_unsealed(disk, directory, catalog)?;
    let path = directory.join(FILE_NAME);
    remove_durably(disk, &path).map_err(at(&path))
}
