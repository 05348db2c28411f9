//! The writer of the catalog file. It performs writes in order, and starts each one only after the
//! previous one has completed.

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
    mem::Region,
};

use super::layout::FILE_NAME;
use crate::io_failure::{NO_SPACE, TOO_MANY_FILES, UNEXPECTED, failure_of, is_full};

/// Writes that make the file say what the catalog in memory says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "the catalog in memory has changed, its file has not"]
pub struct Changes {
    steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Write {
        at: u64,
        bytes: Vec<u8>,
        /// On disk before the next one begins, whatever the sync level: what follows relies on it after a power cut, too.
        is_forced: bool,
        /// The archive goes on without this write if the disk is full.
        is_optional: bool,
    },
    /// A new file takes the place of the old one: entries have moved, which no sequence of writes does so that a crash in
    /// its middle leaves a catalog. It is on disk before its name is, whatever the sync level.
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
        self.steps.push(Step::Write {
            at,
            bytes,
            is_forced: false,
            is_optional,
        });
    }

    /// Has every write on disk before the next one begins, and the last before it counts as written, whatever the sync level.
    pub(super) fn forced(mut self) -> Self {
        for step in &mut self.steps {
            if let Step::Write { is_forced, .. } = step {
                *is_forced = true;
            }
        }
        self
    }

    pub(super) fn rewrite(image: Vec<u8>) -> Self {
        Self {
            steps: vec![Step::Rewrite { image }],
        }
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// How many writes there are.
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// The first `count` writes alone: what a crash leaves of them.
    pub fn truncated(mut self, count: usize) -> Self {
        self.steps.truncate(count);
        self
    }

    /// The file after the writes, for checks and for tools that write it whole.
    pub fn apply_to(&self, file: &mut Vec<u8>) {
        for step in &self.steps {
            match step {
                Step::Write { at, bytes, .. } => {
                    let at = *at as usize;
                    file.resize(file.len().max(at + bytes.len()), 0);
                    file[at..at + bytes.len()].copy_from_slice(bytes);
                }
                Step::Rewrite { image } => file.clone_from(image),
            }
        }
    }

    fn has_rewrite(&self) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| matches!(step, Step::Rewrite { .. }))
    }

    pub(super) fn into_steps(self) -> Vec<Step> {
        self.steps
    }
}

/// What an edit needs of the disk before the catalog in memory may change: from then on the file has to follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// In the file, up to that byte.
    Here {
        /// Behind the last one.
        end: u64,
    },
    /// Entries move: a new file is to take the old one's place.
    NewFile {
        /// Its length.
        length: u64,
    },
}

/// The catalog file of a running archive.
///
/// A full disk must not stop the archive, so nothing that needs room is staged before [`Self::has_room`] has said that there is.
///
/// # Threading
/// Belongs to the conductor.
#[derive(Debug)]
pub struct CatalogFile {
    directory: PathBuf,
    file: File,
    durability: Durability,
    queue: VecDeque<Step>,
    state: State,
    staged: Mark,
    done: Mark,
    /// Up to here the file has its blocks, whoever made it: files of Aeron's archive are sparse.
    reserved: u64,
    /// Room that is asked for, and room that there is none for.
    wanted: Option<Room>,
    refused: Option<(Room, IoFailure)>,
    /// A new file with all its blocks, and its length.
    spare: Option<(File, u64)>,
    /// The same for the rewrite that is staged.
    rewritten: Option<File>,
}

/// How far the writes have got: what staging changes returns, to be asked for with [`CatalogFile::is_written`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(u64);

/// A write of the catalog failed: the file may no longer say what memory says, so the archive must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{FILE_NAME}: {doing} failed: {failure}")]
pub struct CatalogWriteFailed {
    /// What was being done.
    pub doing: &'static str,
    /// What the system said.
    pub failure: IoFailure,
}

#[derive(Debug)]
enum State {
    Idle,
    Writing(Writing),
    /// Zeros are written behind the entries, up to that byte: what the system has taken has its room.
    Reserving(Writing, u64),
    /// A new file of that length is being made; what is left of an earlier one is removed first.
    Clearing(Ticket, u64),
    Creating(Ticket, u64),
    Filling(Writing),
    /// The new file takes the old one's place; `None` while too many chores were under way.
    Renaming(Option<Ticket>, File),
    Closing(Ticket),
    Failed(CatalogWriteFailed),
}

/// A write under way: the rest of it, from where it stands in the region.
#[derive(Debug)]
struct Writing {
    file: File,
    region: Region,
    done: usize,
    at: u64,
    durability: Durability,
    is_optional: bool,
    /// `None` while the queue for file operations was full.
    ticket: Option<Ticket>,
}

/// Zeros that are written at once.
const ZEROS: u64 = 64 << 10;

/// Name of the file that takes the catalog's place; Aeron's own temporary name.
const REWRITTEN_NAME: &str = "archive.catalog.updated";

impl CatalogFile {
    /// Takes over the catalog file of an archive's directory, opened [`FileAccess::Buffered`]; its entries end at byte `end`.
    ///
    /// # Errors
    /// [`Full`] when the agent holds as many files as it may.
    pub fn adopt(
        directory: PathBuf,
        (token, end): (FileToken, u64),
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

    /// Whether there is room for an edit. It is made where there is none: ask again in the next turn.
    ///
    /// # Errors
    /// Why there will be none. The next time it is tried again.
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

    /// Returns whether `reserved` still describes a file that is about to be replaced.
    fn is_rewriting(&self) -> bool {
        self.rewritten.is_some() || matches!(self.state, State::Filling(_))
    }

    /// Takes changes to be written behind all others.
    ///
    /// # Panics
    /// For changes that need a new file, which was not asked for with [`Self::has_room`].
    pub fn stage(&mut self, changes: Changes) -> Mark {
        if changes.has_rewrite() {
            let (file, _) = self.spare.take().expect("a new file is asked for before");
            self.rewritten = Some(file);
        }
        self.staged.0 += changes.steps.len() as u64;
        self.queue.extend(changes.steps);
        self.staged
    }

    /// How far the writes have got once everything staged until now is written.
    pub fn mark(&self) -> Mark {
        self.staged
    }

    /// Whether everything up to a mark is in the file, as durably as it was to be.
    pub fn is_written(&self, mark: Mark) -> bool {
        self.done >= mark
    }

    /// Whether everything is written.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle) && self.queue.is_empty()
    }

    /// Goes on: begins the next write when the one before is complete. Call it once per turn, after the completions.
    ///
    /// # Errors
    /// [`CatalogWriteFailed`] once a write has failed.
    pub fn work(
        &mut self,
        files: &mut FileOps,
        chores: &mut BlockingOps,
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
                *ticket = chores.ask(rename_in(&self.directory)).ok();
                return Ok(1);
            }
            State::Idle => return Ok(self.begin(files, chores)),
            State::Clearing(..)
            | State::Creating(..)
            | State::Renaming(Some(_), _)
            | State::Closing(_) => {}
        }
        Ok(0)
    }

    /// Takes a completion, if it is one of this file's. Gives it back otherwise.
    pub fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        chores: &mut BlockingOps,
    ) -> Option<Completion> {
        if self.ticket() != Some(completion.ticket) {
            return Some(completion);
        }
        let state = mem::replace(&mut self.state, State::Idle);
        self.state = self.next(state, completion.outcome, files, chores);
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

    fn begin(&mut self, files: &mut FileOps, chores: &mut BlockingOps) -> usize {
        self.state = match self.queue.pop_front() {
            Some(Step::Write {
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
            Some(Step::Rewrite { image }) => {
                let file = self.rewritten.take().expect("it was staged with its file");
                // A name may survive what was written before it.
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
                    match chores.ask(BlockingOp::Unlink { path }) {
                        Ok(ticket) => State::Clearing(ticket, length),
                        Err(_) => self.refuse(room, TOO_MANY_FILES),
                    }
                }
                None => return 0,
            },
        };
        1
    }

    /// The next zeros behind the entries.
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
        chores: &mut BlockingOps,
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
                        self.reserved += writing.region.len() as u64;
                        self.reserve(end, files)
                    }
                    Moved::Part => State::Reserving(writing, end),
                    Moved::Nothing => self.refuse(Room::Here { end }, NO_SPACE),
                }
            }
            (State::Reserving(_, end), other) => {
                self.refuse(Room::Here { end }, failure_of(&other))
            }
            (State::Clearing(_, length), Outcome::Done) => self.create(length, chores),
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
                    self.reserved = writing.region.len() as u64;
                    let ticket = chores.ask(rename_in(&self.directory)).ok();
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
            (State::Failed(failed), _) => State::Failed(failed),
            (state, Outcome::Failed(failure)) => failed(state.doing(), failure),
            // No operation ends in a way that is not its own.
            (state, _) => failed(state.doing(), UNEXPECTED),
        }
    }

    fn create(&mut self, length: u64, chores: &mut BlockingOps) -> State {
        let blocking_op = BlockingOp::OpenFile {
            path: self.directory.join(REWRITTEN_NAME),
            access: FileAccess::Buffered,
            opening: Opening::New { len: length },
        };
        match chores.ask(blocking_op) {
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
        let region = Region::heap(bytes.len().max(1));
        region
            .write(0, bytes)
            .expect("the region was made as long as the bytes");
        Self {
            file,
            region,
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
        let left = self.region.len() - self.done;
        let span = self.region.span(self.done, left);
        let span = span.expect("what is left lies inside the region");
        files.write(self.file, span, self.at + self.done as u64, self.durability)
    }

    fn moved(&mut self, count: usize) -> Moved {
        self.done += count;
        self.ticket = None;
        match (self.region.len() - self.done, count) {
            (0, _) => Moved::All,
            (_, 0) => Moved::Nothing,
            _ => Moved::Part,
        }
    }
}

fn failed(doing: &'static str, failure: IoFailure) -> State {
    State::Failed(CatalogWriteFailed { doing, failure })
}
