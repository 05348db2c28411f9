//! The recording log, `recording.log`, which is a member's on-disk index of its leadership terms
//! and snapshots (08 §2.5, 09 §16, §19.4 F and R).
//!
//! At startup, the file is read into the term history ([`TermHistory`]). Each later change to that
//! history is written as a sequence of entry writes, ordered so that a crash at any point leaves a
//! valid file. When the writes complete, the caller receives a value which proves that the change
//! is on disk.

pub mod copy;
mod invariants;
pub mod layout;
pub mod offline_edits;
mod retention;
mod snapshots;
mod standby;

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{BlockingOps, Completion, Disk, Durability, FileOps};
use taranis_runtime::sim::checks_all_invariants;

use super::{
    file_writer::{AsyncFile, FileWriter, WriteFailed, WriteStep, write_again},
    whole_file,
};
use crate::consensus::{
    protocol::{Outcome, Ticket},
    term_history::{Change, PlannedHistory, TermEntry, TermHistory, TermHistoryWritten},
};
pub(crate) use snapshots::{At, Part, SnapshotSet};

use copy::LogCopy;
use layout::{BadRecordingLog, Content, Entry, FILE_NAME, Kind, NO_SERVICE};

/// The error returned when a recording log cannot be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum RecordingLogError {
    /// An I/O operation failed.
    #[error("{}: {error}", path.display())]
    Io {
        /// The path of the file or directory.
        path: PathBuf,
        /// The error from the operating system.
        error: io::Error,
    },
    /// The file is corrupt or is not a recording log.
    #[error("{}: {problem}", path.display())]
    Bad {
        /// The path of the file.
        path: PathBuf,
        /// The location and nature of the problem.
        problem: BadRecordingLog,
    },
}

/// A snapshot that is listed in the recording log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotEntry {
    /// The term in which the snapshot was taken.
    pub(crate) leadership_term_id: i64,
    /// The log position at which the snapshot was taken.
    pub(crate) log_position: i64,
}

/// The log's recording id and the cluster time, which are stored in each new `TERM` entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TermMetadata {
    pub(crate) recording_id: i64,
    pub(crate) timestamp: i64,
}

/// The contents of `recording.log` and its pending writes.
///
/// # Threading
/// It is owned by the consensus module's agent.
#[derive(Debug)]
pub struct RecordingLog {
    writer: FileWriter<PendingWrite>,
    /// `None` if the writes are not synced.
    copy: Option<LogCopy>,
    durability: Durability,
    /// The file's contents as they will be once all queued writes have completed.
    content: Content,
    /// The term history as it will be once all queued writes have completed.
    planned: PlannedHistory,
    /// The term history that is on disk now.
    term_history: TermHistory,
    /// The number of snapshots whose entries are still being written.
    snapshots_under_way: usize,
    is_new: bool,
    /// Whether a simulation or a debug build has yet to compare the last writes with the memory.
    is_unchecked: bool,
}

/// What a queued write to the file stores. When a write of terms completes, the election receives
/// proof that they are on disk.
#[derive(Debug)]
enum PendingWrite {
    Change(Ticket, Change),
    Whole(Ticket, PlannedHistory),
    /// A snapshot's entries, with the term history that replaces the former one in the same write.
    Snapshot(Option<PlannedHistory>),
}

impl RecordingLog {
    /// Reads the recording log in a cluster directory, creating it if it is missing. This function
    /// blocks, so call it only during startup.
    ///
    /// With [`Durability::OnDisk`], it keeps a checksummed copy beside the file, and repairs a
    /// damaged file from that.
    ///
    /// # Errors
    /// Returns [`RecordingLogError`] if an I/O operation fails or the file is corrupt.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        durability: Durability,
    ) -> Result<Self, RecordingLogError> {
        let path = directory.join(FILE_NAME);
        let io = |error| RecordingLogError::Io {
            path: path.clone(),
            error,
        };
        let file = match durability {
            Durability::OnDisk => copy::read_repaired(disk, directory).map_err(io)?,
            Durability::Taken => whole_file::read(disk, &path).map_err(io)?,
        };
        let is_new = file.is_none();
        if is_new {
            disk.create(&path, &[], 0).map_err(io)?;
        }
        let file = file.unwrap_or_default();
        let mut log = Self::decode(directory, &file, durability)?;
        log.is_new = is_new;
        // Write the file again and sync it: a killed process may have left unsynced data, which
        // this process is about to rely on.
        if durability == Durability::OnDisk {
            write_again(disk, &path, &file).map_err(io)?;
            let path = directory.join(copy::FILE_NAME);
            let copy = LogCopy::open(disk, directory, file);
            log.copy = Some(copy.map_err(|error| RecordingLogError::Io { path, error })?);
        }
        Ok(log)
    }

    /// Decodes the bytes of the file in a cluster directory.
    pub(crate) fn decode(
        directory: &Path,
        file: &[u8],
        durability: Durability,
    ) -> Result<Self, RecordingLogError> {
        let path = directory.join(FILE_NAME);
        let content =
            layout::decode(file).map_err(|problem| RecordingLogError::Bad { path, problem })?;
        let term_history = TermHistory::read(content.valid_terms().map(term_entry).collect());
        Ok(Self {
            writer: FileWriter::new(directory.to_path_buf(), FILE_NAME),
            copy: None,
            durability,
            content,
            planned: term_history.planned(),
            term_history,
            snapshots_under_way: 0,
            is_new: false,
            is_unchecked: false,
        })
    }

    /// Returns whether the file was missing when it was opened.
    pub(crate) const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the term history that is on disk.
    pub(crate) fn term_history(&self) -> &TermHistory {
        &self.term_history
    }

    /// Returns the log's recording id, or `None` if there is no valid `TERM` entry.
    pub(crate) fn recording_id(&self) -> Option<i64> {
        Some(self.content.valid_terms().next()?.recording_id)
    }

    /// Returns the newest valid snapshot of the consensus module.
    pub(crate) fn snapshot(&self) -> Option<SnapshotEntry> {
        let (leadership_term_id, log_position) =
            offline_edits::latest(&self.content.entries, Entry::is_valid_snapshot)?;
        Some(SnapshotEntry {
            leadership_term_id,
            log_position,
        })
    }

    /// Queues the writes for a change to the term history. `next_done` returns `ticket` when they
    /// have completed.
    pub(crate) fn write(&mut self, ticket: Ticket, change: Change, stamp: TermMetadata) {
        if let Change::Term { term, base } = change {
            self.invalidate_lost_snapshots(term, base);
        }
        let steps = self.steps_of(change, stamp);
        self.stage(steps, Some(PendingWrite::Change(ticket, change)));
    }

    /// Replaces the whole term history. It writes a new file, so a crash leaves either the old
    /// history or the new one.
    pub(crate) fn replace(
        &mut self,
        ticket: Ticket,
        term_history: PlannedHistory,
        stamp: TermMetadata,
    ) {
        let is_same = same_terms(self.planned.entries(), term_history.entries());
        let mut steps = Vec::new();
        if !is_same {
            self.content = rewritten(&self.content, &term_history, stamp);
            steps.push(self.whole_file());
        }
        self.planned = term_history.clone();
        self.stage(steps, Some(PendingWrite::Whole(ticket, term_history)));
    }

    /// Returns the entries as they will be once all queued writes have completed.
    pub(crate) fn entries(&self) -> &[Entry] {
        &self.content.entries
    }

    /// Replaces all entries at once. The term history counts as written
    /// at once, so do not use it before the file is idle.
    pub(crate) fn set_entries(&mut self, entries: Vec<Entry>) {
        self.content = content_from_entries(entries.into_iter());
        self.term_history = TermHistory::read(self.content.valid_terms().map(term_entry).collect());
        self.planned = self.term_history.planned();
        self.stage([self.whole_file()], None);
    }

    fn stage(&mut self, steps: impl Into<Vec<WriteStep>>, done: Option<PendingWrite>) {
        let steps = steps.into();
        if let Some(copy) = &mut self.copy {
            steps.iter().for_each(|step| copy.apply(step));
        }
        self.is_unchecked = checks_all_invariants();
        self.writer.stage(steps, done);
    }

    fn is_copying(&self) -> bool {
        self.copy.as_ref().is_some_and(|it| !it.is_idle())
    }

    /// Returns a step that replaces the file with the contents in memory.
    pub(crate) fn whole_file(&self) -> WriteStep {
        WriteStep::Replace {
            image: layout::image(&self.content.entries),
        }
    }

    /// Returns the ticket and outcome of the next completed write that the election requested.
    pub(crate) fn next_done(&mut self) -> Option<(Ticket, Outcome)> {
        if self.is_copying() {
            return None;
        }
        loop {
            let Some(done) = self.writer.next_done() else {
                self.check_restart();
                return None;
            };
            return Some(match done {
                PendingWrite::Change(ticket, change) => {
                    let written = TermHistoryWritten::completed(change);
                    self.term_history.complete(written);
                    (ticket, Outcome::TermHistoryWritten(written))
                }
                PendingWrite::Whole(ticket, term_history) => {
                    self.term_history = term_history.completed();
                    (
                        ticket,
                        Outcome::TermHistoryChecked(self.term_history.clone()),
                    )
                }
                PendingWrite::Snapshot(replaced) => {
                    if let Some(term_history) = replaced {
                        self.term_history = term_history.completed();
                    }
                    self.snapshots_under_way = self.snapshots_under_way.saturating_sub(1);
                    continue;
                }
            });
        }
    }

    /// Asserts once after each series of writes that a restart would read what is in memory.
    #[inline]
    fn check_restart(&mut self) {
        if self.is_unchecked
            && self.writer.is_idle()
            && let Some(copy) = &self.copy
        {
            self.is_unchecked = false;
            invariants::check_restart(copy.image(), &self.content, &self.term_history);
        }
    }

    /// Plans a change to the term history, and returns its writes. They first update the positions
    /// of existing entries, then append new entries in term order, and finally invalidate entries
    /// from the highest term down. A crash in between therefore leaves a shorter history, never a
    /// gap. Each write lies within one sector.
    fn steps_of(&mut self, change: Change, stamp: TermMetadata) -> Vec<WriteStep> {
        self.planned.change(change);
        let mut steps = Vec::new();
        let mut invalid = Vec::new();
        for entry in &mut self.content.entries {
            if !entry.is_valid_term() {
                continue;
            }
            match self.planned.entry(entry.leadership_term_id) {
                Some(term) => {
                    let positions = (term.base, term.end.unwrap_or(-1));
                    if positions != (entry.term_base_log_position, entry.log_position) {
                        (entry.term_base_log_position, entry.log_position) = positions;
                        let bytes = [positions.0, positions.1].map(i64::to_le_bytes).concat();
                        steps.push(write(self.durability, entry.at + layout::BASE_AT, bytes));
                    }
                }
                None => {
                    invalid.push((entry.leadership_term_id, invalidate(entry, self.durability)));
                }
            }
        }
        let there = self.content.valid_terms();
        let there: BTreeSet<i64> = there.map(|one| one.leadership_term_id).collect();
        let missing = |term: &&TermEntry| !there.contains(&term.term);
        for term in self.planned.entries().iter().filter(missing) {
            let entry = entry_of(term, stamp, self.content.count, self.content.end);
            let bytes = entry.encode();
            self.content.end += bytes.len();
            self.content.count += 1;
            match (steps.last_mut(), self.content.entries.last()) {
                // Merge closing a term and opening the next, so an election waits for one fsync,
                // not two.
                (
                    Some(WriteStep::Write {
                        at, bytes: both, ..
                    }),
                    Some(before),
                ) if *at == (before.at + layout::BASE_AT) as u64
                    && share_a_sector(before, &entry) =>
                {
                    *both = [&before.encode()[layout::BASE_AT..], &bytes].concat();
                }
                _ => steps.push(write(self.durability, entry.at, bytes)),
            }
            self.content.entries.push(entry);
        }
        invalid.sort_by_key(|(term, _)| Reverse(*term));
        steps.extend(invalid.into_iter().map(|(_, step)| step));
        steps
    }
}

impl AsyncFile for RecordingLog {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        let completion = self.writer.take(completion, files, blocking_ops)?;
        match &mut self.copy {
            Some(copy) => copy.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        if checks_all_invariants() && !self.is_idle() {
            invariants::check_invariants(&self.content, &self.planned);
        }
        let mut work = self.writer.work(files, blocking_ops)?;
        if let Some(copy) = &mut self.copy {
            work += copy.work(files, blocking_ops)?;
        }
        Ok(work)
    }

    #[inline]
    fn is_idle(&self) -> bool {
        self.writer.is_idle() && !self.is_copying()
    }
}

/// Returns whether two entries are adjacent and in the same sector, which a disk writes atomically.
fn share_a_sector(first: &Entry, second: &Entry) -> bool {
    const SECTOR: usize = 512;
    first.at + layout::ALIGNMENT == second.at && first.at / SECTOR == second.at / SECTOR
}

fn write(durability: Durability, at: usize, bytes: Vec<u8>) -> WriteStep {
    WriteStep::Write {
        at: at as u64,
        bytes,
        durability,
    }
}

/// Marks an entry as invalid, and returns the write that stores the mark.
fn invalidate(entry: &mut Entry, durability: Durability) -> WriteStep {
    entry.is_valid = false;
    let bytes = entry.raw_type().to_le_bytes().to_vec();
    write(durability, entry.at + layout::TYPE_AT, bytes)
}

const fn term_entry(entry: &Entry) -> TermEntry {
    TermEntry {
        term: entry.leadership_term_id,
        base: entry.term_base_log_position,
        end: if entry.log_position < 0 {
            None
        } else {
            Some(entry.log_position)
        },
        event_in_log: false,
    }
}

const fn entry_of(term: &TermEntry, stamp: TermMetadata, index: usize, at: usize) -> Entry {
    Entry {
        index,
        at,
        recording_id: stamp.recording_id,
        leadership_term_id: term.term,
        term_base_log_position: term.base,
        log_position: match term.end {
            Some(end) => end,
            None => -1,
        },
        timestamp: stamp.timestamp,
        service_id: NO_SERVICE,
        kind: Kind::Term,
        is_valid: true,
        end: None,
    }
}

/// Compares the fields that are stored in the file, which do not include `event_in_log`.
fn same_terms(left: &[TermEntry], right: &[TermEntry]) -> bool {
    let plain = |entry: &TermEntry| (entry.term, entry.base, entry.end);
    left.iter().map(plain).eq(right.iter().map(plain))
}

/// Returns `content` with its valid `TERM` entries replaced by those of `term_history`. Invalid
/// `TERM` entries of another recording are dropped too, because all `TERM` entries in a file must
/// refer to one recording.
fn rewritten(content: &Content, term_history: &PlannedHistory, stamp: TermMetadata) -> Content {
    let is_kept = |entry: &&Entry| {
        let is_own = entry.recording_id == stamp.recording_id && !entry.is_valid;
        entry.kind != Kind::Term || is_own
    };
    let kept = content.entries.iter().filter(is_kept).cloned();
    let terms = term_history
        .entries()
        .iter()
        .map(|term| entry_of(term, stamp, 0, 0));
    content_from_entries(kept.chain(terms))
}

/// Builds a file's contents from the entries, assigning them consecutive indexes and offsets.
fn content_from_entries(entries: impl Iterator<Item = Entry>) -> Content {
    let mut content = Content::default();
    for mut entry in entries {
        (entry.index, entry.at) = (content.count, content.end);
        content.end += entry.encode().len();
        content.count += 1;
        content.entries.push(entry);
    }
    content
}

#[cfg(test)]
mod copy_tests;
#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod retention_tests;
#[cfg(test)]
mod snapshot_tests;
#[cfg(test)]
mod tests;
