//! The copies that a backup has had to give up, because it has missed a purge (09 §18).
//!
//! The recordings of such a copy stay in the archive until retention expires them. Its recording log stays
//! as `recording.log.former-N`, where `N` is the id of its log's recording.

use std::{
    collections::BTreeMap,
    error::Error,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{BlockingOp, BlockingOps, Completion, Disk, Durability, FileOps};

use crate::{
    archive_ops::store::Store,
    storage::{
        file_writer::{AsyncFile, FileWriter, WriteFailed, WriteStep},
        recording_log::RecordingLog,
        whole_file::read_existing,
    },
};

/// The start of the files' names.
pub const FORMER_LOG: &str = "recording.log.former-";

#[derive(Debug)]
pub(super) struct FormerCopies {
    directory: PathBuf,
    /// The copies by the ids of their logs' recordings, and so the oldest first.
    copies: BTreeMap<i64, FormerCopy>,
    /// The copies whose files are removed once the store has listed their recordings.
    expired: Vec<i64>,
    /// The writer of the latest file, and what it writes.
    writer: Option<(FileWriter<()>, WriteStep)>,
}

#[derive(Debug)]
struct FormerCopy {
    recordings: Vec<i64>,
    snapshots: usize,
}

impl FormerCopy {
    fn of(log: &RecordingLog) -> Self {
        Self {
            recordings: log.recordings().collect(),
            snapshots: log.snapshots(0).len(),
        }
    }

    fn read(disk: &dyn Disk, directory: &Path, name: &str) -> Result<Self, Box<dyn Error>> {
        let file = read_existing(disk, &directory.join(name))?;
        let log = RecordingLog::decode(directory, &file, Durability::Taken)?;
        Ok(Self::of(&log))
    }
}

impl FormerCopies {
    /// Reads the files. A copy whose file is unreadable never expires.
    pub(super) fn open(disk: &dyn Disk, directory: &Path) -> Self {
        let files = disk.list(directory).unwrap_or_default().into_iter();
        let copies = files.filter_map(|file| {
            let id = file.name.strip_prefix(FORMER_LOG)?.parse().ok()?;
            let copy = FormerCopy::read(disk, directory, &file.name).inspect_err(|why| {
                let path = directory.join(&file.name);
                tracing::warn!(
                    "{} is ignored, and its recordings stay: {why}",
                    path.display()
                );
            });
            Some((id, copy.ok()?))
        });
        Self {
            directory: directory.to_owned(),
            copies: copies.collect(),
            expired: Vec::new(),
            writer: None,
        }
    }

    pub(super) fn path_of(&self, recording_id: i64) -> PathBuf {
        self.directory.join(format!("{FORMER_LOG}{recording_id}"))
    }

    /// Stores the recording log that is about to be replaced, whose log has this recording. Returns
    /// `false` if it must be called again, because the file is not on disk yet.
    pub(super) fn keep(&mut self, log: &RecordingLog, recording_id: i64) -> bool {
        let file = log.whole_file();
        if !self.is_idle() || self.writer.as_ref().is_some_and(|it| it.1 == file) {
            return self.is_idle();
        }
        let mut writer = FileWriter::at(self.path_of(recording_id), FORMER_LOG);
        writer.stage([file.clone()], None);
        self.writer = Some((writer, file));
        self.copies.insert(recording_id, FormerCopy::of(log));
        self.expired.retain(|it| *it != recording_id);
        false
    }

    /// Has the store delete each copy after which there are `kept` snapshots, unless that is 0. `newer` is
    /// the number of snapshots that count in the present copy, which `log` lists.
    pub(super) fn expire(
        &mut self,
        kept: usize,
        mut newer: usize,
        log: &RecordingLog,
        store: &mut Store,
    ) {
        for (id, mut copy) in std::mem::take(&mut self.copies).into_iter().rev() {
            // The node may have stopped before it replaced this copy, and then continued it.
            if log.names(id) {
                self.expired.push(id);
            } else if (1..=newer).contains(&kept) {
                copy.recordings.retain(|it| !log.names(*it));
                store.retire(&copy.recordings);
                self.expired.push(id);
            } else {
                newer += copy.snapshots;
                self.copies.insert(id, copy);
            }
        }
    }

    /// Removes the file of an expired copy. If that fails, the copy expires again after a restart.
    pub(super) fn remove_expired(&mut self, store: &Store, blocking_ops: &mut BlockingOps) {
        if let Some(&id) = self.expired.last().filter(|_| store.is_stored()) {
            let path = self.path_of(id);
            if blocking_ops.ask(BlockingOp::Unlink { path }).is_ok() {
                self.expired.pop();
                self.writer.take_if(|it| it.0.is_idle());
            }
        }
    }
}

impl AsyncFile for FormerCopies {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        match &mut self.writer {
            Some((writer, _)) => writer.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        (self.writer.as_mut()).map_or(Ok(0), |it| it.0.work(files, blocking_ops))
    }

    fn is_idle(&self) -> bool {
        self.writer.as_ref().is_none_or(|it| it.0.is_idle())
    }
}
