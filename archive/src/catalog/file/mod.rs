//! The writer of the catalog file. It performs writes in order, and starts each one only after the
//! previous one has completed.

pub(super) mod unwritten;

use std::{
    collections::VecDeque,
    mem,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::{
        BlockingOp, BlockingOps, Completion, Durability, File, FileAccess, FileOps, FileToken,
        Full, IoFailure, Opening, Outcome, Ticket,
    },
    mem::Span,
};

use super::layout::FILE_NAME;
use crate::{
    io_failure::{NO_SPACE, TOO_MANY_FILES, failure_of, is_full},
    sums::span_of,
};

/// The ordered writes that bring the catalog file up to date with the in-memory catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "the in-memory catalog has changed, so these writes must be applied to its file"]
pub struct Changes {
    steps: Vec<FileChange>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FileChange {
    Write {
        at: u64,
        bytes: Vec<u8>,
        /// Whether the write is synced before the next one starts, at any sync level, because later
        /// steps rely on it even after a power failure.
        is_forced: bool,
        /// Whether the write is skipped if the disk is full.
        is_optional: bool,
    },
    /// Replaces the whole file. This is needed when entries have moved, which in-place writes
    /// cannot do in a crash-safe way. The new file is synced before it is renamed, at any sync
    /// level.
    Rewrite { image: Vec<u8> },
}

impl Changes {
    pub(super) fn write(&mut self, at: u64, bytes: Vec<u8>) {
        self.push(at, bytes, false);
    }

    /// Adds a write that is skipped on a full disk. A copy-on-write file system needs free space
    /// even to overwrite bytes.
    pub(super) fn write_if_room(&mut self, at: u64, bytes: Vec<u8>) {
        self.push(at, bytes, true);
    }

    fn push(&mut self, at: u64, bytes: Vec<u8>, is_optional: bool) {
        self.steps.push(FileChange::Write {
            at,
            bytes,
            is_forced: false,
            is_optional,
        });
    }

    /// Marks every write to be synced to disk before it counts as complete, even at sync level 0.
    pub(super) fn forced(mut self) -> Self {
        for step in &mut self.steps {
            if let FileChange::Write { is_forced, .. } = step {
                *is_forced = true;
            }
        }
        self
    }

    pub(super) fn rewrite(image: Vec<u8>) -> Self {
        Self {
            steps: vec![FileChange::Rewrite { image }],
        }
    }

    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Returns the number of writes.
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// Keeps only the first `count` writes, which simulates a crash after them.
    pub fn truncated(mut self, count: usize) -> Self {
        self.steps.truncate(count);
        self
    }

    /// Applies the writes to an in-memory copy of the file, for tests and for tools that write the
    /// whole file.
    pub fn apply_to(&self, file: &mut Vec<u8>) {
        for step in &self.steps {
            match step {
                FileChange::Write { at, bytes, .. } => {
                    let at = *at as usize;
                    file.resize(file.len().max(at + bytes.len()), 0);
                    file[at..at + bytes.len()].copy_from_slice(bytes);
                }
                FileChange::Rewrite { image } => file.clone_from(image),
            }
        }
    }

    fn has_rewrite(&self) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| matches!(step, FileChange::Rewrite { .. }))
    }

    pub(super) fn steps(&self) -> &[FileChange] {
        &self.steps
    }

    pub(super) fn into_steps(self) -> Vec<FileChange> {
        self.steps
    }
}

/// The disk space that an edit needs. It must be reserved before the in-memory catalog changes,
/// because the write to the file must then succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// Space in the current file.
    Here {
        /// The offset up to which the file must be allocated.
        end: u64,
    },
    /// A new file that replaces the current one, because entries move.
    NewFile {
        /// The length of the new file.
        length: u64,
    },
}

/// The catalog file of a running archive.
///
/// A full disk must not stop the archive, so changes that need space are queued only after
/// [`Self::has_room`] has confirmed that it is reserved.
///
/// # Threading
/// The file belongs to the conductor.
#[derive(Debug)]
pub struct CatalogFile {
    directory: PathBuf,
    file: File,
    durability: Durability,
    queue: VecDeque<FileChange>,
    state: State,
    staged: Mark,
    done: Mark,
    /// The offset up to which the file's blocks are known to be allocated. A catalog created by
    /// Aeron's archive is sparse.
    reserved: u64,
    /// The disk space that an edit has asked to reserve. After a failed reservation, `refused`
    /// holds that space and the error.
    wanted: Option<Room>,
    refused: Option<(Room, IoFailure)>,
    /// A fully allocated new file for a rewrite, and its length.
    spare: Option<(File, u64)>,
    /// The new file for the rewrite that is queued.
    rewritten: Option<File>,
}

/// A position in the sequence of catalog writes. Queueing changes returns a mark, and
/// [`CatalogFile::is_written`] reports whether the writes have reached it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(u64);

/// A write to the catalog file failed. The file may now differ from the in-memory catalog, so the
/// archive must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{FILE_NAME}: {doing} failed: {failure}")]
pub struct CatalogWriteFailed {
    /// The operation that failed.
    pub(crate) doing: &'static str,
    /// The I/O error.
    pub(crate) failure: IoFailure,
}

#[derive(Debug)]
enum State {
    Idle,
    Writing(Writing),
    /// Zeros are being written after the entries, up to this offset. Once the kernel has accepted
    /// the write, the space is reserved.
    Reserving(Writing, u64),
    /// A leftover temporary file is being deleted, before a new one of this length is created.
    Clearing(Ticket, u64),
    Creating(Ticket, u64),
    Filling(Writing),
    /// The new file is being renamed over the old one. The ticket, which identifies the rename
    /// operation, is `None` if the queue of blocking operations was full.
    Renaming(Option<Ticket>, File),
    Closing(Ticket),
    Failed(CatalogWriteFailed),
}

/// A write in progress. The first `done` bytes of `span` have been written.
#[derive(Debug)]
struct Writing {
    file: File,
    span: Span,
    done: usize,
    at: u64,
    durability: Durability,
    is_optional: bool,
    /// The submitted operation, or `None` if the queue of file operations was full.
    ticket: Option<Ticket>,
}

/// The maximum number of zero bytes in one write.
const ZEROS: u64 = 64 << 10;

/// The temporary name of the file that replaces the catalog, as in Aeron.
const REWRITTEN_NAME: &str = "archive.catalog.updated";

impl CatalogFile {
    /// Takes ownership of the catalog file in `directory`, which was opened with
    /// [`FileAccess::Buffered`]. Its entries end at offset `end`.
    ///
    /// # Errors
    /// [`Full`] if the agent has reached its limit of open files.
    pub fn adopt(
        directory: PathBuf,
        token: FileToken,
        end: u64,
        durability: Durability,
        files: &mut FileOps,
    ) -> Result<Self, Full> {
        Ok(Self {
            directory,
            file: files.adopt(token)?,
            durability,
            queue: VecDeque::new(),
            state: State::Idle,
            staged: Mark::default(),
            done: Mark::default(),
            reserved: end,
            wanted: None,
            refused: None,
            spare: None,
            rewritten: None,
        })
    }

    /// Returns whether the disk space for an edit is reserved. If not, this requests the
    /// reservation, and the caller should check again in the next duty cycle.
    ///
    /// # Errors
    /// The reason why the reservation failed. The next call tries again.
    pub fn has_room(&mut self, room: Room) -> Result<bool, IoFailure> {
        if let Some((_, failure)) = self.refused.take().filter(|(what, _)| *what == room) {
            return Err(failure);
        }
        let is_there = match room {
            Room::Here { end } => end <= self.reserved && !self.is_rewriting(),
            Room::NewFile { length } => self.spare.is_some_and(|(_, spare)| spare == length),
        };
        self.wanted = (!is_there).then_some(room);
        Ok(is_there)
    }

    /// Returns whether the file is about to be replaced, so that `reserved` still describes the old
    /// file.
    fn is_rewriting(&self) -> bool {
        self.rewritten.is_some() || matches!(self.state, State::Filling(_))
    }

    /// Queues changes after all earlier ones, and returns the mark at which they are written.
    ///
    /// # Panics
    /// Panics if the changes need a new file that was not reserved with [`Self::has_room`].
    pub fn stage(&mut self, changes: Changes) -> Mark {
        if changes.has_rewrite() {
            let (file, _) = self.spare.take().expect("has_room reserved a new file");
            self.rewritten = Some(file);
        }
        self.staged.0 += changes.steps.len() as u64;
        self.queue.extend(changes.steps);
        self.staged
    }

    /// Returns the mark that is reached once all changes queued so far are written.
    pub(crate) fn mark(&self) -> Mark {
        self.staged
    }

    /// Returns the mark that the completed writes have reached.
    pub(crate) fn written(&self) -> Mark {
        self.done
    }

    /// Returns whether all changes up to `mark` are written with their required durability.
    pub fn is_written(&self, mark: Mark) -> bool {
        self.done >= mark
    }

    /// Returns whether no operation is queued or in progress.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle) && self.queue.is_empty()
    }

    /// Starts the next write if the previous one has completed. Call this once per duty cycle,
    /// after handling completions.
    ///
    /// # Errors
    /// [`CatalogWriteFailed`] once a write has failed.
    pub fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, CatalogWriteFailed> {
        match &mut self.state {
            State::Failed(failed) => return Err(*failed),
            State::Writing(writing) | State::Reserving(writing, _) | State::Filling(writing) => {
                if writing.ticket.is_none() {
                    writing.ticket = writing.stage(files).ok();
                    return Ok(1);
                }
            }
            State::Renaming(ticket @ None, _) => {
                *ticket = blocking_ops.ask(rename_in(&self.directory)).ok();
                return Ok(1);
            }
            State::Idle => return Ok(self.begin(files, blocking_ops)),
            State::Clearing(..)
            | State::Creating(..)
            | State::Renaming(Some(_), _)
            | State::Closing(_) => {}
        }
        Ok(0)
    }

    /// Handles the result of an I/O operation if this writer submitted it, and otherwise returns it
    /// to the caller.
    pub fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        if self.ticket() != Some(completion.ticket) {
            return Some(completion);
        }
        let state = mem::replace(&mut self.state, State::Idle);
        self.state = self.next(state, completion.outcome, files, blocking_ops);
        None
    }

    fn ticket(&self) -> Option<Ticket> {
        match &self.state {
            State::Idle | State::Failed(_) => None,
            State::Writing(writing) | State::Reserving(writing, _) | State::Filling(writing) => {
                writing.ticket
            }
            State::Renaming(ticket, _) => *ticket,
            State::Clearing(ticket, _) | State::Creating(ticket, _) | State::Closing(ticket) => {
                Some(*ticket)
            }
        }
    }

    fn begin(&mut self, files: &mut FileOps, blocking_ops: &mut BlockingOps) -> usize {
        self.state = match self.queue.pop_front() {
            Some(FileChange::Write {
                at,
                bytes,
                is_forced,
                is_optional,
            }) => {
                let durability = if is_forced {
                    Durability::OnDisk
                } else {
                    self.durability
                };
                let mut writing = Writing::new(self.file, at, &bytes, durability);
                writing.is_optional = is_optional;
                State::Writing(writing.staged(files))
            }
            Some(FileChange::Rewrite { image }) => {
                let file = self
                    .rewritten
                    .take()
                    .expect("a queued rewrite has its file");
                // Sync first, because a rename may survive a power failure that loses earlier
                // writes.
                let durability = Durability::OnDisk;
                State::Filling(Writing::new(file, 0, &image, durability).staged(files))
            }
            None => match self.wanted.take() {
                Some(Room::Here { end }) => self.reserve(end, files),
                Some(room @ Room::NewFile { length }) => {
                    if let Some((file, _)) = self.spare.take() {
                        files.release(file);
                    }
                    let path = self.directory.join(REWRITTEN_NAME);
                    match blocking_ops.ask(BlockingOp::Unlink { path }) {
                        Ok(ticket) => State::Clearing(ticket, length),
                        Err(_) => self.refuse(room, TOO_MANY_FILES),
                    }
                }
                None => return 0,
            },
        };
        1
    }

    /// Writes the next chunk of zeros after the entries, to reserve space up to `end`.
    fn reserve(&mut self, end: u64, files: &mut FileOps) -> State {
        let length = end.saturating_sub(self.reserved).min(ZEROS);
        if length == 0 {
            return State::Idle;
        }
        let zeros = vec![0; length as usize];
        let writing = Writing::new(self.file, self.reserved, &zeros, self.durability);
        State::Reserving(writing.staged(files), end)
    }

    fn refuse(&mut self, room: Room, failure: IoFailure) -> State {
        self.refused = Some((room, failure));
        State::Idle
    }

    fn next(
        &mut self,
        state: State,
        outcome: Outcome,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> State {
        match (state, outcome) {
            (State::Writing(mut writing), Outcome::Moved(count)) => match writing.moved(count) {
                Moved::All => self.finish(),
                Moved::Part => State::Writing(writing),
                Moved::Nothing => failed("writing", NO_SPACE),
            },
            (State::Writing(writing), Outcome::Failed(failure))
                if writing.is_optional && is_full(failure.kind()) =>
            {
                self.finish()
            }
            (State::Reserving(mut writing, end), Outcome::Moved(count)) => {
                match writing.moved(count) {
                    Moved::All => {
                        self.reserved += writing.span.len() as u64;
                        self.reserve(end, files)
                    }
                    Moved::Part => State::Reserving(writing, end),
                    Moved::Nothing => self.refuse(Room::Here { end }, NO_SPACE),
                }
            }
            (State::Reserving(_, end), other) => {
                self.refuse(Room::Here { end }, failure_of(&other))
            }
            (State::Clearing(_, length), Outcome::Done) => self.create(length, blocking_ops),
            (State::Creating(_, length), Outcome::File(token)) => match files.adopt(token) {
                Ok(file) => {
                    self.spare = Some((file, length));
                    State::Idle
                }
                Err(_) => self.refuse(Room::NewFile { length }, TOO_MANY_FILES),
            },
            (State::Clearing(_, length) | State::Creating(_, length), other) => {
                self.refuse(Room::NewFile { length }, failure_of(&other))
            }
            (State::Filling(mut writing), Outcome::Moved(count)) => match writing.moved(count) {
                Moved::All => {
                    self.reserved = writing.span.len() as u64;
                    let ticket = blocking_ops.ask(rename_in(&self.directory)).ok();
                    State::Renaming(ticket, writing.file)
                }
                Moved::Part => State::Filling(writing),
                Moved::Nothing => failed("rewriting", NO_SPACE),
            },
            (State::Renaming(_, file), Outcome::Done) => {
                let old = mem::replace(&mut self.file, file);
                State::Closing(files.release(old))
            }
            (State::Closing(_), Outcome::Done) => self.finish(),
            (state, other) => failed(state.doing(), failure_of(&other)),
        }
    }

    fn create(&mut self, length: u64, blocking_ops: &mut BlockingOps) -> State {
        let blocking_op = BlockingOp::OpenFile {
            path: self.directory.join(REWRITTEN_NAME),
            access: FileAccess::Buffered,
            opening: Opening::New { len: length },
        };
        match blocking_ops.ask(blocking_op) {
            Ok(ticket) => State::Creating(ticket, length),
            Err(_) => self.refuse(Room::NewFile { length }, TOO_MANY_FILES),
        }
    }

    fn finish(&mut self) -> State {
        self.done.0 += 1;
        State::Idle
    }
}

impl State {
    fn doing(&self) -> &'static str {
        match self {
            Self::Idle | Self::Writing(_) | Self::Failed(_) => "writing",
            Self::Reserving(..) | Self::Clearing(..) | Self::Creating(..) => "making room",
            Self::Filling(_) => "rewriting",
            Self::Renaming(..) => "renaming",
            Self::Closing(_) => "closing",
        }
    }
}

fn rename_in(directory: &Path) -> BlockingOp {
    BlockingOp::Rename {
        from: directory.join(REWRITTEN_NAME),
        to: directory.join(FILE_NAME),
    }
}

enum Moved {
    All,
    Part,
    Nothing,
}

impl Writing {
    fn new(file: File, at: u64, bytes: &[u8], durability: Durability) -> Self {
        Self {
            file,
            span: span_of(bytes),
            done: 0,
            at,
            durability,
            is_optional: false,
            ticket: None,
        }
    }

    fn staged(mut self, files: &mut FileOps) -> Self {
        self.ticket = self.stage(files).ok();
        self
    }

    fn stage(&self, files: &mut FileOps) -> Result<Ticket, Full> {
        let left = self.span.len() - self.done;
        let span = self.span.region().span(self.done, left);
        let span = span.expect("what is left lies inside the region");
        files.write(self.file, span, self.at + self.done as u64, self.durability)
    }

    fn moved(&mut self, count: usize) -> Moved {
        self.done += count;
        self.ticket = None;
        match (self.span.len() - self.done, count) {
            (0, _) => Moved::All,
            (_, 0) => Moved::Nothing,
            _ => Moved::Part,
        }
    }
}

fn failed(doing: &'static str, failure: IoFailure) -> State {
    State::Failed(CatalogWriteFailed { doing, failure })
}
