//! Offline inspection and repair of an archive directory, the equivalent of Aeron's `ArchiveTool`
//! (07 §10).
//!
//! Start reading at [`ArchiveTool`]. `verify.rs` checks frames against the catalog, `tidy.rs`
//! deletes unused entries and files, `marks.rs` reads the mark file, `dump.rs` iterates over
//! frames, and `migrate.rs` converts an older format.
//!
//! Each change is synced before the next one begins. The changes are ordered so that the archive
//! can still start after a power failure at any point.

mod dump;
mod marks;
mod migrate;
mod tidy;
mod verify;

pub use dump::RecordedFrame;
pub use marks::{LoggedError, MarkFacts};
pub use tidy::Tidied;
pub use verify::{Finding, Verification};

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::Disk,
    mem::{
        RegionSource,
        dir_lock::{Owner, Predecessors},
    },
};

use crate::{
    catalog::{Catalog, CatalogError, Changes, RefusedEdit, layout::FILE_NAME, migration, setup},
    codecs::{RecordingState, catalog::RecordingDescriptor},
    mark::{ArchiveMarkError, must_not_live},
    segment::BadSegmentName,
};

/// An archive's directory. Until it is [taken over](Self::take_over) nothing is written: what would change it says what it would do.
pub struct ArchiveTool<'a> {
    disk: &'a mut dyn Disk,
    names: &'a dyn RegionSource,
    directory: PathBuf,
    catalog: Catalog,
    /// Entries that are valid in the file and describe no recording. No archive starts on them.
    damaged: Vec<i64>,
    may_write: bool,
}

/// What kept a tool from its work.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ToolError {
    /// A file can't be read or written, or is no catalog.
    #[error(transparent)]
    File(#[from] CatalogError),
    /// An archive is at work there.
    #[error(transparent)]
    Live(#[from] ArchiveMarkError),
    /// An entry is not there, or can't have that state.
    #[error(transparent)]
    Edit(#[from] RefusedEdit),
    /// A file has a name that is none.
    #[error(transparent)]
    Name(#[from] BadSegmentName),
    /// A recording has to be looked after first.
    #[error("(recordingId={id}) {problem}")]
    Damaged {
        /// The recording.
        id: i64,
        /// What is wrong with it.
        problem: String,
    },
}

impl<'a> ArchiveTool<'a> {
    /// Reads the catalog, also of an archive that runs.
    ///
    /// # Errors
    /// [`ToolError::File`].
    pub fn open(
        disk: &'a mut dyn Disk,
        names: &'a dyn RegionSource,
        directory: &Path,
    ) -> Result<Self, ToolError> {
        let path = directory.join(FILE_NAME);
        let file = disk.read(&path).map_err(at(&path))?;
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

    /// Reads the catalog again, to change it. `owners`: the caller, who holds the directory's lock, and who held it before.
    ///
    /// # Errors
    /// [`ToolError::Live`] for an archive that knows nothing of the lock; [`ToolError::File`].
    pub fn take_over(self, owners: (Owner, Predecessors)) -> Result<Self, ToolError> {
        must_not_live(self.disk, self.names, &self.directory, owners)?;
        let mut tool = Self::open(self.disk, self.names, &self.directory)?;
        migration::finish_all(tool.disk, &tool.directory, &mut tool.catalog)
            .map_err(at(&tool.directory))?;
        tool.may_write = true;
        Ok(tool)
    }

    /// The catalog.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// All entries of every state, or the one with that id.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an id that no entry has.
    pub fn entries(
        &self,
        id: Option<i64>,
    ) -> Result<Vec<(RecordingState, RecordingDescriptor<'_>)>, ToolError> {
        let entry = |id| self.catalog.state(id).zip(self.catalog.descriptor(id));
        Ok(self.ids(id)?.into_iter().filter_map(entry).collect())
    }

    /// Makes an invalid recording known to the archive again; whether that changed anything.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an entry that is unknown, deleted, or describes no recording; [`ToolError::File`].
    pub fn mark_valid(&mut self, id: i64) -> Result<bool, ToolError> {
        let changes = self.catalog.marked_valid(id)?;
        self.write(changes)
    }

    /// Makes a recording unknown to the archive, and keeps its files; whether that changed anything.
    ///
    /// # Errors
    /// [`ToolError::Edit`] for an entry that is unknown or deleted; [`ToolError::File`].
    pub fn mark_invalid(&mut self, id: i64) -> Result<bool, ToolError> {
        let changes = if self.damaged.contains(&id) {
            self.damaged.retain(|other| *other != id);
            self.catalog.set_state(id, RecordingState::Invalid)
        } else {
            self.catalog.marked_invalid(id)?
        };
        self.write(changes)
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

    /// Whether there was something to write.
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

/// Puts a catalog in the place of the directory's at one stroke, by way of a file of that name.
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

fn at(path: &Path) -> impl FnOnce(io::Error) -> CatalogError {
    |error| CatalogError::Io {
        path: path.to_owned(),
        error,
    }
}
