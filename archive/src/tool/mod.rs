//! Offline inspection and repair of an archive directory, the equivalent of Aeron's `ArchiveTool`
//! (07 §10).
//!
//! Start reading at [`ArchiveTool`]. `verify.rs` checks frames against the catalog, `tidy.rs`
//! deletes unused entries and files, `marks.rs` reads the mark file, `segments.rs` and `dump.rs`
//! iterate over frames, and `migrate.rs` converts an older format.
//!
//! Each change is synced before the next one begins. The changes are ordered so that the archive
//! can still start after a power failure at any point.

mod dump;
mod frame_checksums;
mod marks;
mod migrate;
mod segments;
mod tidy;
mod verify;

pub use dump::RecordedFrame;
pub use marks::{LoggedError, MarkInfo};
pub use migrate::migrate;
pub use tidy::CleanupSummary;
pub use verify::{Finding, Verification};

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::Disk,
    mem::{
        RegionSource,
        dir_lock::{Owner, Predecessors},
    },
};

use self::segments::{SegmentReader, damaged};
use crate::{
    catalog::{
        Catalog, CatalogError, Changes, Recording, RefusedEdit,
        layout::{CAPACITY_MAX, FILE_NAME},
        migration,
        setup::{self, at},
    },
    codecs::{RecordingState, catalog::RecordingDescriptor},
    mark::{ArchiveMarkError, check_not_running},
    segment::BadSegmentName,
};

/// Inspects and repairs an archive directory.
///
/// Nothing is written until the directory is [taken over](Self::take_over). Before that, methods
/// that would change it perform a dry run and report what they would do.
pub struct ArchiveTool<'a> {
    disk: &'a mut dyn Disk,
    names: &'a dyn RegionSource,
    directory: PathBuf,
    catalog: Catalog,
    /// The ids of entries that are marked valid but have invalid descriptors. They prevent an
    /// archive from starting.
    damaged: Vec<i64>,
    may_write: bool,
}

/// An error of the archive tool.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ToolError {
    /// A file cannot be read or written, or the catalog is corrupt.
    #[error(transparent)]
    File(#[from] CatalogError),
    /// An archive is running in the directory.
    #[error(transparent)]
    Live(#[from] ArchiveMarkError),
    /// An entry does not exist, or cannot be given the requested state.
    #[error(transparent)]
    Edit(#[from] RefusedEdit),
    /// A segment file has a malformed name.
    #[error(transparent)]
    Name(#[from] BadSegmentName),
    /// A recording is damaged, and must be repaired or marked invalid first.
    #[error("(recordingId={id}) {problem}")]
    Damaged {
        /// The recording id.
        id: i64,
        /// A description of the damage.
        problem: String,
    },
}

impl<'a> ArchiveTool<'a> {
    /// Reads the catalog without changing anything, so the archive may be running.
    ///
    /// # Errors
    /// [`ToolError::File`] if the catalog cannot be read or is corrupt.
    pub fn open(
        disk: &'a mut dyn Disk,
        names: &'a dyn RegionSource,
        directory: &Path,
    ) -> Result<Self, ToolError> {
        let path = directory.join(FILE_NAME);
        let file = disk.read_at_most(&path, CAPACITY_MAX).map_err(at(&path))?;
        let (catalog, damaged) =
            Catalog::decode_damaged(file).map_err(|problem| CatalogError::Bad { path, problem })?;
        Ok(Self {
            disk,
            names,
            directory: directory.to_owned(),
            catalog,
            damaged,
            may_write: false,
        })
    }

    /// Reads the catalog again and enables writing. `owner` identifies the caller, which must hold
    /// the directory's lock, and `previous` the lock's previous holders.
    ///
    /// # Errors
    /// [`ToolError::Live`] if an archive that does not use the lock is running, or
    /// [`ToolError::File`].
    pub fn take_over(self, owner: Owner, previous: Predecessors) -> Result<Self, ToolError> {
        check_not_running(self.disk, self.names, &self.directory, owner, previous)?;
        let mut tool = Self::open(self.disk, self.names, &self.directory)?;
        migration::finish_all(tool.disk, &tool.directory, &mut tool.catalog)
            .map_err(at(&tool.directory))?;
        tool.may_write = true;
        Ok(tool)
    }

    /// Returns the catalog.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the state and descriptor of the entry with this id, or of all entries in any state.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an unknown id.
    pub fn entries(
        &self,
        id: Option<i64>,
    ) -> Result<Vec<(RecordingState, RecordingDescriptor<'_>)>, ToolError> {
        let entry = |id| self.catalog.state(id).zip(self.catalog.descriptor(id));
        Ok(self.ids(id)?.into_iter().filter_map(entry).collect())
    }

    /// Marks a recording as valid, so that the archive uses it again. Returns whether that changed
    /// anything.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an entry that is unknown, deleted or has an invalid descriptor, or
    /// [`ToolError::File`].
    pub fn mark_valid(&mut self, id: i64) -> Result<bool, ToolError> {
        let changes = self.catalog.marked(id, RecordingState::Valid)?;
        self.write(changes)
    }

    /// Marks a recording as invalid, so that the archive ignores it, and keeps its files. Returns
    /// whether that changed anything.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an entry that is unknown or deleted, or [`ToolError::File`].
    pub fn mark_invalid(&mut self, id: i64) -> Result<bool, ToolError> {
        let changes = if self.damaged.contains(&id) {
            self.damaged.retain(|other| *other != id);
            self.catalog.set_state(id, RecordingState::Invalid)
        } else {
            self.catalog.marked(id, RecordingState::Invalid)?
        };
        self.write(changes)
    }

    /// Passes each data frame of a recording to `visit`, until it returns `Break`. A recording
    /// without a stop position is read up to its last intact frame.
    ///
    /// # Errors
    /// [`ToolError`] for an unknown id, and at the first invalid frame or file.
    pub fn dump(
        &self,
        id: i64,
        visit: impl FnMut(RecordedFrame<'_>) -> ControlFlow<()>,
    ) -> Result<(), ToolError> {
        dump::dump(&self.reader(), &self.recording(id)?, visit)
    }

    /// Reads the mark file, which is in another directory if a link file (`archive-mark.lnk`)
    /// points there.
    ///
    /// # Errors
    /// [`ToolError::File`] if the mark file cannot be read or decoded.
    pub fn mark(&self) -> Result<MarkInfo, ToolError> {
        MarkInfo::read(self.disk, &self.directory)
    }

    fn reader(&self) -> SegmentReader<'_> {
        SegmentReader {
            disk: self.disk,
            names: self.names,
            directory: &self.directory,
        }
    }

    fn recording(&self, id: i64) -> Result<Recording, ToolError> {
        let descriptor = self
            .catalog
            .descriptor(id)
            .ok_or(RefusedEdit::Unknown(id))?;
        Recording::of(&descriptor).map_err(|problem| damaged(id, problem))
    }

    fn ids(&self, only: Option<i64>) -> Result<Vec<i64>, RefusedEdit> {
        match only {
            None => Ok(self.catalog.ids().collect()),
            Some(id) => self
                .catalog
                .state(id)
                .map(|_| vec![id])
                .ok_or(RefusedEdit::Unknown(id)),
        }
    }

    /// Writes and syncs changes unless this is a dry run. Returns whether there were any.
    fn write(&mut self, changes: Changes) -> Result<bool, ToolError> {
        let is_change = !changes.is_empty();
        if is_change && self.may_write {
            let path = self.directory.join(FILE_NAME);
            setup::write(self.disk, &path, changes)
                .and_then(|()| self.disk.sync(&path))
                .map_err(at(&path))?;
        }
        Ok(is_change)
    }
}

/// Atomically replaces the catalog file with `image`, using a temporary file called `name`.
fn replace_catalog(
    disk: &mut dyn Disk,
    directory: &Path,
    name: &str,
    image: &[u8],
) -> Result<(), CatalogError> {
    let new = directory.join(name);
    disk.remove(&new)
        .and_then(|()| disk.create(&new, image, image.len() as u64))
        .and_then(|()| disk.rename(&new, &directory.join(FILE_NAME)))
        .map_err(at(&new))
}
