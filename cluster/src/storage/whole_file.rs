//! Reads and replaces whole files at startup and in tools. These functions block.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

/// The length from which a file counts as damaged. A recording log of it has four million entries.
pub(super) const LENGTH_MAX: u64 = 256 << 20;

/// Reads a file that must exist.
pub(crate) fn read_existing(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    disk.read_at_most(path, LENGTH_MAX)
}

/// Reads a file, or returns `None` if there is none.
pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match read_existing(disk, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Replaces a file atomically, by writing it with the suffix `.new` and renaming it.
pub(super) fn replace_at(disk: &mut dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = suffixed(path, ".new");
    // An earlier attempt may have left the file. If it cannot be removed, `create` says why.
    let _ = disk.remove(&new);
    disk.create(&new, bytes, bytes.len() as u64)?;
    disk.rename(&new, path)
}

pub(super) fn suffixed(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.to_owned();
    path.as_mut_os_string().push(suffix);
    path
}
