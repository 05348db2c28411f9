//! Opens the catalog file at startup, or creates it if there is none.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{
    file::{Changes, Step},
    index::Catalog,
    layout::{self, BadCatalog, FILE_NAME},
};
use crate::{checksum::Checksum, io_failure::is_full, segment::SegmentName};

/// An archive's catalog can't be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CatalogError {
    /// The system refused.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// What the system said.
        error: io::Error,
    },
    /// There is nothing in the file, or it is not there, and recordings are: they would be lost with a new one.
    #[error(
        "{path}: the catalog is gone, and segment files of recordings are there, {first} for one. Put a copy of it back, or take the segment files away to begin anew"
    )]
    Gone {
        /// The file.
        path: PathBuf,
        /// A segment file beside it.
        first: String,
    },
    /// The file is no catalog, or a damaged one.
    #[error("{path}: {problem}")]
    Bad {
        /// The file.
        path: PathBuf,
        /// Where, and what was expected.
        problem: BadCatalog,
    },
}

/// Reads the catalog of an archive's directory; creates it, and the directory, where there is none. One that is shorter
/// than `capacity` is made as long.
///
/// # Errors
/// [`CatalogError`], with the path, and with the offset for a damaged file. A damaged file is not touched. One without anything in it
/// is damaged where there are segment files; else a creation was cut short.
pub fn open(
    disk: &mut dyn Disk,
    directory: &Path,
    capacity: u64,
    checksum: Option<Checksum>,
) -> Result<Catalog, CatalogError> {
    let path = directory.join(FILE_NAME);
    let at = |path: &Path| {
        let path = path.to_owned();
        move |error| CatalogError::Io { path, error }
    };
    disk.create_directory(directory).map_err(at(directory))?;
    let bytes = match disk.read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(at(&path)(error)),
    };
    if bytes.iter().all(|byte| *byte == 0) {
        let beside = disk.list(directory).map_err(at(directory))?;
        if let Some(first) = beside.into_iter().find(|entry| is_segment(&entry.name)) {
            let first = first.name;
            return Err(CatalogError::Gone { path, first });
        }
        disk.remove(&path).map_err(at(&path))?;
        return create(disk, &path, capacity, checksum).map_err(at(&path));
    }
    let mut catalog = Catalog::decode(&bytes, checksum).map_err(|problem| CatalogError::Bad {
        path: path.clone(),
        problem,
    })?;
    let capacity = capacity.min(layout::CAPACITY_MAX);
    if catalog.capacity < capacity {
        match disk.write_at(&path, capacity - 1, &[0]) {
            Ok(()) => catalog.capacity = capacity,
            // It grows when there is room again, and it has to.
            Err(error) if is_full(error.kind()) => {}
            Err(error) => return Err(at(&path)(error)),
        }
    }
    Ok(catalog)
}

/// Refuses a catalog of an older format. Whatever else is wrong with one, [`open`] says.
pub(crate) fn must_not_be_old(disk: &dyn Disk, directory: &Path) -> Result<(), CatalogError> {
    let (path, mut word) = (directory.join(FILE_NAME), [0; 4]);
    let is_read = disk.read_at(&path, 0, &mut word).is_ok();
    let version = i32::from_le_bytes(word);
    if is_read && (1..layout::VERSION_MAJOR << 16).contains(&version) {
        let problem = BadCatalog::Version { version };
        return Err(CatalogError::Bad { path, problem });
    }
    Ok(())
}

/// Puts a catalog that was read on the disk, for what is said from here on. A sync that failed leaves pages that the system takes for
/// written, so a sync alone would say yes to them: they are written again first.
///
/// # Errors
/// [`CatalogError::Io`].
pub(crate) fn write_again(disk: &mut dyn Disk, directory: &Path) -> Result<(), CatalogError> {
    let path = directory.join(FILE_NAME);
    let written = disk
        .read(&path)
        .and_then(|bytes| disk.write_at(&path, 0, &bytes))
        .and_then(|()| disk.sync(&path));
    written.map_err(|error| CatalogError::Io { path, error })
}

/// Writes changes at start, before the first turn; sync the file afterwards.
///
/// # Errors
/// As the system reports it.
pub(crate) fn write(disk: &mut dyn Disk, path: &Path, changes: Changes) -> io::Result<()> {
    for step in changes.into_steps() {
        match step {
            Step::Write { at, bytes, .. } => disk.write_at(path, at, &bytes)?,
            // Nothing that happens at start moves entries.
            Step::Rewrite { .. } => return Err(io::ErrorKind::Unsupported.into()),
        }
    }
    Ok(())
}

fn is_segment(name: &str) -> bool {
    matches!(SegmentName::parse(name), Ok(Some(_)))
}

fn create(
    disk: &mut dyn Disk,
    path: &Path,
    capacity: u64,
    checksum: Option<Checksum>,
) -> io::Result<Catalog> {
    let catalog = Catalog::new(capacity, checksum);
    let header = layout::encode_header(catalog.next_recording_id);
    disk.create(path, &header, catalog.capacity)?;
    Ok(catalog)
}
