//! Crash recovery for segment migration, which moves segment files from one recording to another
//! (07 §5.6).
//!
//! A migration renames many files and changes two catalog entries, which cannot be done atomically.
//! It therefore first creates an empty intent file (the "note"), whose name describes the
//! migration. Until that file exists, nothing has changed. Once it exists, the migration will be
//! completed, if necessary by [`finish_all`] at the next startup.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{Disk, Entry};

use super::{Catalog, Changes, Recording, RefusedEdit, layout::FILE_NAME, losses::path_of, setup};
use crate::{segment::SegmentName, sums};

/// The name that an intent file gets before it is deleted. A file that was only unlinked may
/// reappear after a power failure.
pub(crate) const SPENT_NOTE: &str = "migrated.note";

/// A migration of the whole recording `src`, from `start` to `stop`, into the recording `dst`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) src: i64,
    pub(crate) dst: i64,
    pub(crate) start: i64,
    pub(crate) stop: i64,
}

impl Move {
    pub(crate) fn note_in(self, directory: &Path) -> PathBuf {
        let Self {
            src,
            dst,
            start,
            stop,
        } = self;
        directory.join(format!("migrating-{src}-{dst}-{start}-{stop}.note"))
    }

    pub(crate) fn of_note(name: &str) -> Option<Self> {
        let numbers = name
            .strip_prefix("migrating-")?
            .strip_suffix(".note")?
            .split('-');
        let numbers: Option<Vec<i64>> = numbers.map(|number| number.parse().ok()).collect();
        let [src, dst, start, stop] = numbers?.try_into().ok()?;
        Some(Self {
            src,
            dst,
            start,
            stop,
        })
    }

    /// Returns the stream position at which each of the moved segment files begins.
    pub(crate) fn bases(self, src: &Recording) -> impl Iterator<Item = i64> {
        src.geometry.bases(self.start, self.start, self.stop)
    }

    /// Returns the path of a segment file before and after the move.
    pub(crate) fn paths(self, directory: &Path, base: i64) -> (PathBuf, PathBuf) {
        (
            path_of(directory, self.src, base),
            path_of(directory, self.dst, base),
        )
    }

    /// Like [`Self::paths`], for a checksum file.
    pub(crate) fn sum_paths(self, directory: &Path, base: i64) -> (PathBuf, PathBuf) {
        let path = |recording_id| sums::path_of(directory, SegmentName { recording_id, base });
        (path(self.src), path(self.dst))
    }

    /// Returns the files that the migration deletes: the source's empty segment file at its stop
    /// position, and any segment file of either recording that was already renamed for deletion.
    pub(crate) fn leftovers(self, directory: &Path, entries: &[Entry]) -> Vec<PathBuf> {
        let renamed = entries.iter().filter(|entry| {
            SegmentName::parse_deleted(&entry.name)
                .is_some_and(|name| [self.src, self.dst].contains(&name.recording_id))
        });
        let renamed = renamed.map(|entry| directory.join(&entry.name));
        let follower = path_of(directory, self.src, self.stop);
        renamed.chain([follower]).collect()
    }

    /// Applies the migration to the catalog. The destination grows before the source is emptied, so
    /// an empty source means that the migration is complete.
    pub(crate) fn entered(self, catalog: &mut Catalog) -> Result<[Changes; 2], RefusedEdit> {
        let dst = catalog
            .get(self.dst)
            .ok_or(RefusedEdit::Unknown(self.dst))?;
        let gained = if dst.start_position == self.stop {
            catalog.start_moved(self.dst, self.start)?
        } else if dst.stop.is_some_and(|stop| stop.position == self.start) {
            catalog.stop_moved(self.dst, self.stop)?
        } else {
            Changes::default()
        };
        Ok([gained, catalog.stop_moved(self.src, self.start)?])
    }

    /// Returns the source recording if both recordings are still as an interrupted migration would
    /// leave them. Aeron's archive may have changed them since.
    fn unfinished(self, catalog: &Catalog) -> Option<&Recording> {
        let (src, dst) = (catalog.get(self.src)?, catalog.get(self.dst)?);
        let ends = [self.start, self.stop];
        let touches = ends.contains(&dst.start_position)
            || dst.stop.is_some_and(|stop| ends.contains(&stop.position));
        (touches && [src.start_position, src.stop?.position] == ends).then_some(src)
    }

    fn finish(
        self,
        disk: &mut dyn Disk,
        directory: &Path,
        catalog: &mut Catalog,
    ) -> io::Result<()> {
        let Some(src) = self.unfinished(catalog) else {
            return Ok(());
        };
        let sums = self.bases(src).filter(|_| catalog.has_sums(self.src));
        let sums = sums.map(|base| self.sum_paths(directory, base));
        for (from, to) in self
            .bases(src)
            .map(|base| self.paths(directory, base))
            .chain(sums)
        {
            match disk.rename(&from, &to) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                renamed => renamed?,
            }
        }
        for path in self.leftovers(directory, &disk.list(directory)?) {
            disk.remove(&path)?;
        }
        let path = directory.join(FILE_NAME);
        for changes in self.entered(catalog).map_err(io::Error::other)? {
            setup::write(disk, &path, changes)?;
            disk.sync(&path)?;
        }
        Ok(())
    }
}

/// Completes all interrupted migrations. This must run before recordings are repaired, or the
/// repair would find files missing.
pub(crate) fn finish_all(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &mut Catalog,
) -> io::Result<()> {
    let spent = directory.join(SPENT_NOTE);
    for entry in disk.list(directory)? {
        if let Some(cut_short) = Move::of_note(&entry.name) {
            cut_short.finish(disk, directory, catalog)?;
            // Sync the catalog before giving up the intent file, because the last writes of a
            // killed archive may not be on disk yet.
            disk.sync(&directory.join(FILE_NAME))?;
            disk.rename(&directory.join(&entry.name), &spent)?;
        }
    }
    disk.remove(&spent)
}
