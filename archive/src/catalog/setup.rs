//! Opens the catalog file at startup, or creates it if there is none.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::{
    file::{Changes, FileChange, Room},
    index::Catalog,
    layout::{self, BadCatalog, FILE_NAME},
    recording::{ChannelDamage, Recording},
};
use crate::{
    checksum::Checksum,
    io_failure::is_full,
    recorder::UNSYNCED_SEGMENTS,
    segment::{BadSegmentName, SegmentName},
    sums,
};

/// The reason why an archive's catalog cannot be opened, or its recordings cannot be repaired.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CatalogError {
    /// An I/O operation failed.
    #[error("{path}: {error}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// The catalog is missing or blank, but segment files exist. A new catalog would lose those
    /// recordings.
    #[error(
        "{path}: the catalog is missing or blank, but segment files such as {first} exist. Check archive.dir, and whether a copy is incomplete. Restore the catalog from a backup, or move the segment files and their .sum files aside to start with an empty archive"
    )]
    Gone {
        /// The path of the catalog file.
        path: PathBuf,
        /// The name of one of the segment files.
        first: String,
    },
    /// The file is not a catalog, or is corrupt.
    #[error("{path}: {problem}")]
    Bad {
        /// The path of the catalog file.
        path: PathBuf,
        /// The location and nature of the problem.
        problem: BadCatalog,
    },
    /// A segment file has a malformed name.
    #[error("{directory}: {problem}")]
    Name {
        /// The directory.
        directory: PathBuf,
        /// The malformed name.
        problem: BadSegmentName,
    },
    /// The last frame of a recording may be torn. No file was
    /// changed.
    #[error(
        "Found potentially incomplete last fragment straddling page boundary in file: {path}\n\
         Run `ArchiveTool verify` for corrective action! (The fragment begins at byte {begin}; `taranis archive verify DIR --cut-torn-tail` cuts it off.)"
    )]
    Torn {
        /// The segment file.
        path: PathBuf,
        /// The file offset of the frame.
        begin: u64,
    },
}

/// Returns the conversion of an I/O error on `path`.
pub(crate) fn at(path: &Path) -> impl FnOnce(io::Error) -> CatalogError {
    |error| CatalogError::Io {
        path: path.to_owned(),
        error,
    }
}

/// Reads the catalog in an archive directory, creating the directory and the catalog if necessary.
/// A file shorter than `capacity` is extended to that length.
///
/// # Errors
/// [`CatalogError`], with the path, and with the offset if the file is corrupt. A corrupt file is
/// not modified. A blank file is an error if segment files exist. Otherwise its creation was
/// interrupted, and it is created again.
pub fn open(
    disk: &mut dyn Disk,
    directory: &Path,
    capacity: u64,
    checksum: Option<Checksum>,
) -> Result<Catalog, CatalogError> {
    let path = directory.join(FILE_NAME);
    disk.create_directory(directory).map_err(at(directory))?;
    let mut bytes = match disk.read_at_most(&path, layout::CAPACITY_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(at(&path)(error)),
    };
    if bytes.iter().all(|byte| *byte == 0) {
        let beside = disk.list(directory).map_err(at(directory))?;
        if let Some(first) = beside.into_iter().find(|entry| is_of_segment(&entry.name)) {
            let first = first.name;
            return Err(CatalogError::Gone { path, first });
        }
        disk.remove(&path).map_err(at(&path))?;
        let catalog = Catalog::new(capacity, checksum);
        let header = layout::encode_header(catalog.next_recording_id);
        disk.create_in_place(&path, &header, catalog.capacity)
            .map_err(at(&path))?;
        return Ok(catalog);
    }
    super::stamp::correct(disk, directory, &mut bytes).map_err(at(&path))?;
    let mut catalog = Catalog::decode(&bytes, checksum).map_err(|problem| CatalogError::Bad {
        path: path.clone(),
        problem,
    })?;
    restore_channels(disk, &path, &mut catalog).map_err(at(&path))?;
    let capacity = capacity.min(layout::CAPACITY_MAX);
    if catalog.capacity < capacity {
        match disk.write_at(&path, capacity - 1, &[0]) {
            Ok(()) => catalog.capacity = capacity,
            // A full disk does not prevent startup. The file grows later, when an edit needs the
            // space.
            Err(error) if is_full(error.kind()) => {}
            Err(error) => return Err(at(&path)(error)),
        }
    }
    Ok(catalog)
}

/// Repairs or reports the original channels that are damaged. No stamp covers them, but a cluster
/// recognises its snapshots and output streams by them.
fn restore_channels(disk: &mut dyn Disk, path: &Path, catalog: &mut Catalog) -> io::Result<()> {
    let damaged = (catalog.from(0))
        .filter_map(|it| Some((it.id, it.channel_damage()?, it.original_channel.clone())));
    let name = path.display();
    for (id, damage, original) in damaged.collect::<Vec<_>>() {
        if let ChannelDamage::Restorable(channel) = &damage
            && let Ok(Room::Here { .. }) = catalog.room_to_update_channel(id, channel, channel)
            && let Ok(changes) = catalog.channel_restored(id, channel)
        {
            write(disk, path, changes)?;
            disk.sync(path)?;
            tracing::warn!(
                "{name} had the damaged channel {original:?} in recording {id}, which is repaired"
            );
        } else {
            tracing::warn!(
                "{name}: the channel of recording {id} is damaged. The recording is kept, but a \
                 search by channel may not find it"
            );
        }
    }
    Ok(())
}

/// Rejects a catalog in an older format. Any other problem is left for [`open`] to report.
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

/// Rewrites and syncs the catalog file, so that later responses rest on durable data. After a
/// failed sync, the kernel treats the affected pages as clean, so syncing without rewriting them
/// would falsely succeed.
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

/// Writes changes synchronously during startup. The caller must sync the file afterwards.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write(disk: &mut dyn Disk, path: &Path, changes: Changes) -> io::Result<()> {
    for step in changes.into_steps() {
        match step {
            FileChange::Write { at, bytes, .. } => disk.write_at(path, at, &bytes)?,
            // No edit made at startup moves entries.
            FileChange::Rewrite { .. } => return Err(io::ErrorKind::Unsupported.into()),
        }
    }
    Ok(())
}

/// Syncs the catalog, and the segment files and checksum files of its recordings that may be unsynced.
pub(super) fn sync_unsealed(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &Catalog,
) -> Result<(), CatalogError> {
    let unsealed = catalog.from(i64::MIN).filter(|it| !catalog.is_sealed(it));
    let files = unsealed
        .flat_map(last_segments)
        .flat_map(|it| [it.path_in(directory), sums::path_of(directory, it)]);
    for path in files.chain([directory.join(FILE_NAME)]) {
        // A segment that holds no byte of its recording need not exist, and not all have checksums.
        if let Err(error) = disk.sync(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(CatalogError::Io { path, error });
        }
    }
    Ok(())
}

/// Returns the segments of a stopped recording that may be unsynced, including the empty one that
/// follows a full last segment.
fn last_segments(recording: &Recording) -> impl Iterator<Item = SegmentName> {
    let (geometry, start) = (&recording.geometry, recording.start_position);
    let stop = recording.stop.map_or(start, |stop| stop.position);
    let back = i64::from(geometry.segment_length()) * UNSYNCED_SEGMENTS as i64;
    let from = stop.saturating_sub(back).max(start);
    recording.segments(from, stop.saturating_add(1))
}

/// Removes a file, if it exists, so that a power failure cannot bring it back. A rename syncs the
/// directory, which a removal does not.
pub(super) fn remove_durably(disk: &mut dyn Disk, path: &Path) -> io::Result<()> {
    let retired = path.with_extension("retired");
    match disk.rename(path, &retired) {
        Ok(()) => disk.remove(&retired),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => disk.remove(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns whether a file is a segment or its checksums.
fn is_of_segment(name: &str) -> bool {
    matches!(SegmentName::parse(name), Ok(Some(_))) || sums::segment_of(name).is_some()
}
