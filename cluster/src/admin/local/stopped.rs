//! Offline edits to the `recording.log` and the checkpoints of a stopped node (08 §7.1).

use std::{
    fs::{self, Metadata, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};

use taranis_runtime::{
    clock::Now,
    io::{
        OsDisk,
        permissions::{create_new, without_others},
    },
    mem::{
        dir_lock::{DirectoryLock, LockError, Owner},
        mark_file::layout::{PID, START_TIMESTAMP},
    },
};

use super::{
    error::{OperatorError, of_file},
    files::{MODULE_MARK, entries_in, mark_at},
    plan::ArchiveCatalog,
};
use crate::{
    admin::output::{Cell, Table},
    storage::{
        checkpoints, damage,
        mark::LIVENESS_MS,
        recording_log::{
            copy,
            layout::{Entry, FILE_NAME, image},
            offline_edits,
        },
        whole_file::read_existing,
    },
};

/// The locked `cluster.dir` of a stopped node. No Taranis node can start in the directory while
/// this value exists.
///
/// Each change replaces `recording.log` atomically, so a power failure leaves either the old or the
/// new file. The old file is kept as `recording.log.bak`.
#[derive(Debug)]
pub struct StoppedNode {
    dir: PathBuf,
    entries: Vec<Entry>,
    /// The directory lock, or `None` if the file system does not support locks.
    _lock: Option<DirectoryLock>,
}

impl StoppedNode {
    /// Locks the directory and reads its recording log.
    ///
    /// # Errors
    /// [`OperatorError::Running`] if a Taranis or Aeron node is running there, and
    /// [`OperatorError::File`] if the directory cannot be locked or its files cannot be read.
    pub fn hold(cluster_dir: &Path) -> Result<Self, OperatorError> {
        // Check for the recording log first, so that no lock file is left in an unrelated
        // directory.
        let path = cluster_dir.join(FILE_NAME);
        fs::metadata(&path).map_err(of_file(&path))?;
        let lock = lock_stopped(cluster_dir)?;
        Ok(Self {
            dir: cluster_dir.to_owned(),
            entries: entries_in(cluster_dir)?,
            _lock: lock,
        })
    }

    /// Marks the latest snapshot as invalid, so that the node starts from the previous snapshot or
    /// from the beginning of the log.
    ///
    /// # Errors
    /// [`OperatorError::NoSnapshot`] if there is no valid snapshot, and [`OperatorError::File`] if
    /// `recording.log` cannot be replaced.
    pub fn invalidate_latest_snapshot(mut self) -> Result<Table, OperatorError> {
        let position = offline_edits::invalidate_latest(&mut self.entries);
        self.write("invalidated", &[self.found(position)?])
    }

    /// Makes the node begin a new log from the state in its latest snapshot. All later log entries
    /// are lost.
    ///
    /// # Errors
    /// [`OperatorError::NoSnapshot`] if there is no valid snapshot, and [`OperatorError::File`] if
    /// `recording.log` cannot be replaced.
    pub fn seed_from_snapshot(mut self) -> Result<Table, OperatorError> {
        let position = offline_edits::seed(&mut self.entries);
        self.write("seeds", &[self.found(position)?])
    }

    /// Makes the node accept its next replay of the log as the history, as long as its state agrees
    /// with the leader's. The old checkpoints are kept as `checkpoints.dat.bak`.
    ///
    /// # Errors
    /// [`OperatorError::File`] if `checkpoints.dat` cannot be replaced.
    pub fn accept_history(self) -> Result<Table, OperatorError> {
        let like = fs::metadata(self.dir.join(FILE_NAME)).map_err(of_file(&self.dir))?;
        let (path, new) = (
            self.dir.join(checkpoints::FILE_NAME),
            checkpoints::accepting(),
        );
        let old = damage::read(&OsDisk, &path).map_err(of_file(&path))?;
        let is_changed = old.as_ref() != Some(&new);
        if is_changed {
            let kept = old.map(|old| (path.with_extension("dat.bak"), old));
            for (path, bytes) in kept.into_iter().chain([(path, new)]) {
                self.replace(&path, &bytes, &like).map_err(of_file(&path))?;
            }
        }
        Ok(Table::of_row([("changed", is_changed.into())]))
    }

    /// Sorts the entries of the recording log into log order.
    ///
    /// # Errors
    /// [`OperatorError::File`] if `recording.log` cannot be replaced.
    pub fn sort(mut self) -> Result<Table, OperatorError> {
        offline_edits::sort(&mut self.entries);
        Ok(Table::of_row([("changed", self.store()?.into())]))
    }

    /// Invalidates the snapshots that are missing or incomplete in the archive in `archive_dir`,
    /// and drops a last entry that a crash left partly written.
    ///
    /// # Errors
    /// [`OperatorError::File`] if a file cannot be read or replaced, or if the archive does not
    /// contain this node's log.
    pub fn repair(mut self, archive_dir: &Path) -> Result<Table, OperatorError> {
        let archive = ArchiveCatalog::read(archive_dir)?;
        if let Some(term) = self.entries.iter().find(|entry| entry.is_valid_term()) {
            archive.log(term.recording_id)?;
        }
        let is_lost = |entry: &Entry| !archive.has(entry.recording_id, entry.end);
        let lost = offline_edits::invalidate_lost(&mut self.entries, is_lost);
        self.write("invalidated", &lost)
    }

    fn found(&self, snapshot: Option<i64>) -> Result<i64, OperatorError> {
        snapshot.ok_or_else(|| OperatorError::NoSnapshot {
            cluster_dir: self.dir.clone(),
        })
    }

    /// Stores the entries, and returns a table of whether the file changed and of the affected
    /// snapshot positions.
    fn write(&self, head: &'static str, positions: &[i64]) -> Result<Table, OperatorError> {
        let snapshots = Table::of(positions).column("log_position", |it| *it);
        Ok(Table::of_row([
            ("changed", self.store()?.into()),
            (head, Cell::Rows(snapshots.build())),
        ]))
    }

    /// Stores the entries if they differ from the file, and returns whether they did. Repeating a
    /// command that changes nothing therefore keeps the earlier backup file.
    fn store(&self) -> Result<bool, OperatorError> {
        let path = self.dir.join(FILE_NAME);
        let old = read_existing(&OsDisk, &path).map_err(of_file(&path))?;
        let new = image(&self.entries);
        // Compare entries rather than bytes, because Aeron leaves arbitrary bytes in the padding.
        if old.len() == new.len() && entries_in(&self.dir)? == self.entries {
            return Ok(false);
        }
        let like = fs::metadata(&path).map_err(of_file(&path))?;
        // If a crash separates the last two, the node starts with either the old or the new entries.
        let copy = (self.dir.join(copy::FILE_NAME), copy::encode(&new));
        for (path, bytes) in [(path.with_extension("log.bak"), old), (path, new), copy] {
            self.replace(&path, &bytes, &like).map_err(of_file(&path))?;
        }
        Ok(true)
    }

    /// Replaces a file atomically and durably: it syncs the data, renames the file, and syncs the
    /// directory. The file keeps the owner of `like` even if root runs this, and the access of its group.
    fn replace(&self, path: &Path, bytes: &[u8], like: &Metadata) -> io::Result<()> {
        let draft = self.dir.join(FILE_NAME).with_extension("log.tmp");
        match fs::remove_file(&draft) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut file = create_new(OpenOptions::new().write(true), &draft)?;
        if file.metadata()?.uid() != like.uid() {
            fchown(&file, Some(like.uid()), Some(like.gid())).map_err(|error| {
                let _ = fs::remove_file(&draft);
                let owner = like.uid();
                let text = format!("the new file cannot be given to user {owner}: {error}; run as that user or as root");
                io::Error::new(error.kind(), text)
            })?;
        }
        file.set_permissions(without_others(like))?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&draft, path)?;
        OpenOptions::new().read(true).open(&self.dir)?.sync_all()
    }
}

/// Locks a directory in which no Taranis or Aeron node runs. Returns `None` if the file system does
/// not support locks.
pub(crate) fn lock_stopped(directory: &Path) -> Result<Option<DirectoryLock>, OperatorError> {
    let running = |pid| OperatorError::Running {
        cluster_dir: directory.to_owned(),
        pid,
    };
    let me = Owner {
        pid: std::process::id(),
        start_ms: Now::read().epoch_ms(),
    };
    let lock = match DirectoryLock::acquire(directory, me) {
        Ok(lock) => Some(lock),
        Err(LockError::Unsupported { .. }) => None,
        Err(LockError::Held { holder, .. }) => {
            return Err(running(holder.map(|it| it.pid.into())));
        }
        Err(error) => return Err(of_file(directory)(error)),
    };
    // Aeron's nodes take no lock, so check the mark file's heartbeat too. If the mark file
    // belongs to a Taranis node that held the lock before, that node is dead, however recent
    // its heartbeat is.
    if let Some(mark) = mark_at(directory, MODULE_MARK)? {
        let signed = (mark.get64(PID), mark.get64(START_TIMESTAMP));
        let previous = lock
            .as_ref()
            .map(DirectoryLock::previous)
            .unwrap_or_default();
        let is_dead = previous
            .iter()
            .any(|it| signed == (Some(it.pid.into()), Some(it.start_ms)));
        if !is_dead && mark.is_active(me.start_ms, LIVENESS_MS) {
            return Err(running(signed.0));
        }
    }
    Ok(lock)
}
