//! The note which tells recovery that recordings may have been written through a mapping.
//!
//! Such a recording makes pages writable before it has data for them, and the kernel may write them
//! back as zeros. The file system then reports them as written, although a power failure may have
//! lost the data that was stored in them later.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use super::Catalog;

/// The name of the note, which is an empty file in the archive directory.
pub(crate) const FILE_NAME: &str = "mapped-recording.note";

/// Returns whether the directory has the note, or may have it.
pub(super) fn exists(disk: &dyn Disk, directory: &Path) -> bool {
    let read = disk.read(&directory.join(FILE_NAME));
    !read.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Creates the note durably, unless it exists.
pub(crate) fn create(disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
    if exists(disk, directory) {
        return Ok(());
    }
    disk.create(&directory.join(FILE_NAME), &[], 0)
}

/// Removes the note if all recordings are completely on disk. A note that cannot be removed only
/// makes recovery more cautious.
pub(crate) fn remove_if_spent(disk: &mut dyn Disk, directory: &Path, catalog: &Catalog) {
    if exists(disk, directory) && catalog.from(i64::MIN).all(|it| catalog.is_sealed(it)) {
        let _ = disk.remove(&directory.join(FILE_NAME));
    }
}
