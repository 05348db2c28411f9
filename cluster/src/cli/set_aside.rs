//! Moves the data of a stopped member or backup out of its way, and deletes nothing.

use std::{
    fs, io,
    path::{self, Path, PathBuf},
};

use taranis_runtime::{
    io::{Disk as _, OsDisk},
    mem::dir_lock::DirectoryLock,
};

use super::sync;
use crate::{
    admin::local::{
        error::{OperatorError, of_file},
        stopped::lock_stopped,
    },
    node::{NodeSettings, checks::file_systems::has_files, founding::evidence_files},
};

/// The directories of a stopped node, in which no node can start while this value exists.
#[derive(Debug)]
pub(crate) struct StoppedData<'a> {
    settings: &'a NodeSettings,
    /// Those that hold anything, each with the name that it gets.
    directories: Vec<(PathBuf, &'static str)>,
    _locks: Vec<DirectoryLock>,
}

impl<'a> StoppedData<'a> {
    pub(crate) fn hold(settings: &'a NodeSettings) -> Result<Self, OperatorError> {
        let (mut directories, mut locks) = (Vec::new(), Vec::new());
        for (dir, name) in [
            (&settings.cluster.context.dir, "cluster"),
            (&settings.archive.storage.dir, "archive"),
        ] {
            if has_files(dir) {
                locks.extend(lock_stopped(dir)?);
                directories.push((path::absolute(dir).map_err(of_file(dir))?, name));
            }
        }
        Ok(Self {
            settings,
            directories,
            _locks: locks,
        })
    }

    /// Moves each directory into a new `set-aside-N` beside it. Returns what has moved, and where to.
    pub(crate) fn set_aside(&self) -> Result<Vec<[PathBuf; 2]>, OperatorError> {
        let mut all = self.directories.clone();
        // One of the two may lie inside the other.
        all.sort();
        all.dedup_by(|inner, outer| inner.0.starts_with(&outer.0));
        let place = |dir: &Path, number: u32| dir.with_file_name(format!("set-aside-{number}"));
        let is_free = |number: &u32| all.iter().all(|(dir, _)| !place(dir, *number).exists());
        let number = (1..).find(is_free).unwrap_or_default();
        let each = all.iter().map(|(dir, name)| {
            let place = place(dir, number);
            OsDisk.create_directory(&place).map_err(of_file(&place))?;
            move_to(dir, place.join(name))
        });
        each.collect()
    }

    /// Renames the files outside the directories that show a member's cluster, so that it may found another.
    pub(crate) fn forget_cluster(&self) -> Result<Vec<[PathBuf; 2]>, OperatorError> {
        let each = evidence_files(self.settings).into_iter().map(|file| {
            let old = file.with_extension("old");
            move_to(&file, old)
        });
        each.collect()
    }
}

/// Moves the checksums of a stopped archive's segment out of its way. Returns their old and their new path.
pub(crate) fn ignore_checksums(segment: &Path) -> Result<[PathBuf; 2], OperatorError> {
    let segment = path::absolute(segment).map_err(of_file(segment))?;
    let (sums, ignored) = (
        segment.with_extension("sum"),
        segment.with_extension("sum.ignored"),
    );
    // No lock file may be left in an unrelated directory.
    fs::metadata(&sums).map_err(of_file(&sums))?;
    let _lock = lock_stopped(&segment.with_file_name("."))?;
    move_to(&sums, ignored)
}

fn move_to(from: &Path, to: PathBuf) -> Result<[PathBuf; 2], OperatorError> {
    let explain = |error: io::Error| match error.kind() {
        io::ErrorKind::ResourceBusy => io::Error::other(
            "it is a mount point, which cannot be moved. Replace the volume, or name a directory below it in the settings",
        ),
        _ => error,
    };
    fs::rename(from, &to)
        .map_err(explain)
        .map_err(of_file(from))?;
    for parent in [&to, from].map(|it| it.with_file_name(".")) {
        sync(&parent).map_err(of_file(&parent))?;
    }
    Ok([from.to_owned(), to])
}

/// Describes what has moved, with a line for each path.
pub(crate) fn describe(moved: &[[PathBuf; 2]]) -> String {
    let line =
        |[from, to]: &[PathBuf; 2]| format!("moved {} to {}\n", from.display(), to.display());
    moved.iter().map(line).collect()
}
