//! An asynchronous writer for a small durable file, shared by `recording.log` and `node-state.dat`.
//!
//! A job consists of a few steps that must reach the disk in order, and a value that is returned to
//! the caller when they have completed. Each step starts only after the previous one has completed.

#[cfg(test)]
pub(crate) mod bench;

use std::{
    collections::VecDeque,
    io, mem,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::{
        BlockingOp, BlockingOps, Completion, Disk, Durability, File, FileAccess, FileOps,
        IoFailure, Opening, Outcome, Ticket,
    },
    mem::Region,
};

/// A write failed. The file may no longer say what memory says, and what a failed sync has dropped can't be had back by another: the node must stop, and
/// read its files anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {doing} failed: {failure}")]
pub struct WriteFailed {
    /// The file's name.
    pub file: &'static str,
    /// What was being done.
    pub doing: &'static str,
    /// What the system said.
    pub failure: IoFailure,
}

/// Puts a file that was read at start on the disk. A sync that failed leaves pages that the system takes for written, so another one alone
/// would say yes to what the disk does not have: they are written again first.
pub(crate) fn write_again(disk: &mut dyn Disk, path: &Path, file: &[u8]) -> io::Result<()> {
    disk.write_at(path, 0, file)?;
    disk.sync(path)
}

/// One thing that happens to the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Bytes in place.
    Write {
        at: u64,
        bytes: Vec<u8>,
        durability: Durability,
    },
    /// A new file takes the place of the old one: for what no single write says, and no sequence of writes may be cut in. Forced before it gets its name,
    /// whatever the sync level: a name may survive what was written before it.
    Replace { image: Vec<u8> },
}

#[derive(Debug)]
struct Job<D> {
    steps: VecDeque<Step>,
    done: Option<D>,
}

/// The writer of one file, which exists.
///
/// # Threading
/// Belongs to one agent.
#[derive(Debug)]
pub(crate) struct FileWriter<D> {
    path: PathBuf,
    name: &'static str,
    /// Opened with the first write.
    file: Option<File>,
    jobs: VecDeque<Job<D>>,
    said: VecDeque<D>,
    state: State,
}

#[derive(Debug)]
enum State {
    Idle,
    /// Without a ticket where the queue was full.
    Busy(Doing, Option<Ticket>),
    Failed(WriteFailed),
}

#[derive(Debug)]
enum Doing {
    Open,
    Write(Transfer),
    /// What is left of an earlier replacement is removed first.
    Clear(Vec<u8>),
    Create(Vec<u8>),
    Fill(Transfer),
    Rename(File),
    Close(File),
}

/// A write under way: the rest of it, from where it stands in the region.
#[derive(Debug)]
struct Transfer {
    file: File,
    region: Region,
    moved: usize,
    at: u64,
    durability: Durability,
}

impl<D> FileWriter<D> {
    pub(crate) fn new(directory: PathBuf, name: &'static str) -> Self {
        Self {
            path: directory.join(name),
            name,
            file: None,
            jobs: VecDeque::new(),
            said: VecDeque::new(),
            state: State::Idle,
        }
    }

    /// Takes a job to be done behind all others; `done` is said when its last step is complete.
    pub(crate) fn stage(&mut self, steps: impl Into<VecDeque<Step>>, done: Option<D>) {
        self.jobs.push_back(Job {
            steps: steps.into(),
            done,
        });
        self.say_finished();
    }

    /// What has been done since, in the order of asking.
    pub(crate) fn next_done(&mut self) -> Option<D> {
        self.said.pop_front()
    }

    /// Whether nothing is left to be written, or nothing can be.
    pub(crate) fn is_idle(&self) -> bool {
        match self.state {
            State::Idle => self.jobs.is_empty(),
            State::Busy(..) => false,
            State::Failed(_) => true,
        }
    }

    /// Goes on. Call it once per turn, after the completions.
    pub(crate) fn work(
        &mut self,
        files: &mut FileOps,
        chores: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        match mem::replace(&mut self.state, State::Idle) {
            State::Failed(failed) => {
                self.state = State::Failed(failed);
                Err(failed)
            }
            State::Busy(doing, Some(ticket)) => {
                self.state = State::Busy(doing, Some(ticket));
                Ok(0)
            }
            State::Busy(doing, None) => Ok(self.go(doing, files, chores)),
            State::Idle => match self.next_step() {
                Some(doing) => Ok(self.go(doing, files, chores)),
                None => Ok(0),
            },
        }
    }

    /// Takes a completion, if it is one of this file's. Gives it back otherwise.
    pub(crate) fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        chores: &mut BlockingOps,
    ) -> Option<Completion> {
        match mem::replace(&mut self.state, State::Idle) {
            State::Busy(doing, Some(ticket)) if ticket == completion.ticket => {
                match self.next(doing, completion.outcome, files) {
                    Ok(Some(doing)) => _ = self.go(doing, files, chores),
                    Ok(None) => self.step_done(files, chores),
                    Err(failed) => self.state = State::Failed(failed),
                }
                None
            }
            state => {
                self.state = state;
                Some(completion)
            }
        }
    }

    fn go(&mut self, doing: Doing, files: &mut FileOps, chores: &mut BlockingOps) -> usize {
        let ticket = self.ask(&doing, files, chores);
        self.state = State::Busy(doing, ticket);
        usize::from(ticket.is_some())
    }

    fn ask(&self, doing: &Doing, files: &mut FileOps, chores: &mut BlockingOps) -> Option<Ticket> {
        let blocking_op = match doing {
            Doing::Write(transfer) | Doing::Fill(transfer) => return transfer.stage(files),
            Doing::Close(file) => return Some(files.release(*file)),
            Doing::Open => opening(self.path.clone(), Opening::Existing),
            Doing::Clear(_) => BlockingOp::Unlink {
                path: self.replacement(),
            },
            Doing::Create(image) => {
                let len = image.len() as u64;
                opening(self.replacement(), Opening::New { len })
            }
            Doing::Rename(_) => BlockingOp::Rename {
                from: self.replacement(),
                to: self.path.clone(),
            },
        };
        chores.ask(blocking_op).ok()
    }

    fn replacement(&self) -> PathBuf {
        self.path.with_file_name(format!("{}.tmp", self.name))
    }

    /// What follows a completion within its step; none: the step is done.
    fn next(
        &mut self,
        doing: Doing,
        outcome: Outcome,
        files: &mut FileOps,
    ) -> Result<Option<Doing>, WriteFailed> {
        let what = doing.name();
        let failed = |failure| WriteFailed {
            file: self.name,
            doing: what,
            failure,
        };
        Ok(match (doing, outcome) {
            (Doing::Open, Outcome::File(token)) => {
                // Members wait for this one's word.
                let adopted = files.adopt(token.patient());
                self.file = Some(adopted.map_err(|_| failed(TOO_MANY_FILES))?);
                self.next_step()
            }
            (Doing::Write(mut transfer), Outcome::Moved(count)) => {
                let is_whole = transfer.moved(count).map_err(failed)?;
                (!is_whole).then_some(Doing::Write(transfer))
            }
            (Doing::Clear(image), Outcome::Done) => Some(Doing::Create(image)),
            (Doing::Create(image), Outcome::File(token)) => {
                let adopted = files.adopt(token.patient());
                let file = adopted.map_err(|_| failed(TOO_MANY_FILES))?;
                Some(if image.is_empty() {
                    Doing::Rename(file)
                } else {
                    Doing::Fill(Transfer::new(file, 0, &image, Durability::OnDisk))
                })
            }
            (Doing::Fill(mut transfer), Outcome::Moved(count)) => {
                let is_whole = transfer.moved(count).map_err(failed)?;
                Some(if is_whole {
                    Doing::Rename(transfer.file)
                } else {
                    Doing::Fill(transfer)
                })
            }
            (Doing::Rename(file), Outcome::Done) => self.file.replace(file).map(Doing::Close),
            (Doing::Close(_), Outcome::Done) => None,
            (_, Outcome::Failed(failure)) => return Err(failed(failure)),
            // No operation ends in a way that is not its own.
            (_, _) => return Err(failed(UNEXPECTED)),
        })
    }

    /// What the next step of the first job begins with. The step is taken out, unless the file has to be opened for it first.
    fn next_step(&mut self) -> Option<Doing> {
        let steps = &mut self.jobs.front_mut()?.steps;
        Some(match (steps.pop_front()?, self.file) {
            (
                Step::Write {
                    at,
                    bytes,
                    durability,
                },
                Some(file),
            ) => Doing::Write(Transfer::new(file, at, &bytes, durability)),
            (step @ Step::Write { .. }, None) => {
                steps.push_front(step);
                Doing::Open
            }
            (Step::Replace { image }, _) => Doing::Clear(image),
        })
    }

    fn step_done(&mut self, files: &mut FileOps, chores: &mut BlockingOps) {
        self.say_finished();
        if let Some(doing) = self.next_step() {
            self.go(doing, files, chores);
        }
    }

    /// Ends the jobs at the front that have no step left; only between steps.
    fn say_finished(&mut self) {
        while matches!(self.state, State::Idle)
            && self.jobs.front().is_some_and(|job| job.steps.is_empty())
            && let Some(job) = self.jobs.pop_front()
        {
            self.said.extend(job.done);
        }
    }
}

impl Doing {
    const fn name(&self) -> &'static str {
        match self {
            Self::Open => "opening",
            Self::Write(_) => "writing",
            Self::Clear(_) | Self::Create(_) | Self::Fill(_) => "writing anew",
            Self::Rename(_) => "renaming",
            Self::Close(_) => "closing",
        }
    }
}

impl Transfer {
    fn new(file: File, at: u64, bytes: &[u8], durability: Durability) -> Self {
        let region = Region::heap(bytes.len().max(1));
        region
            .write(0, bytes)
            .expect("the region was made as long as the bytes");
        Self {
            file,
            region,
            moved: 0,
            at,
            durability,
        }
    }

    fn stage(&self, files: &mut FileOps) -> Option<Ticket> {
        let left = self.region.len() - self.moved;
        let span = self.region.span(self.moved, left);
        let span = span.expect("what is left lies inside the region");
        let at = self.at + self.moved as u64;
        files.write(self.file, span, at, self.durability).ok()
    }

    /// Whether it is whole now. A write that moves nothing has found no room.
    fn moved(&mut self, count: usize) -> Result<bool, IoFailure> {
        self.moved += count;
        match (self.region.len().checked_sub(self.moved), count) {
            (Some(0), _) => Ok(true),
            (Some(_), 0) => Err(NO_SPACE),
            (Some(_), _) => Ok(false),
            (None, _) => Err(UNEXPECTED),
        }
    }
}

fn opening(path: PathBuf, opening: Opening) -> BlockingOp {
    BlockingOp::OpenFile {
        path,
        access: FileAccess::Buffered,
        opening,
    }
}

/// `ENOSPC`.
const NO_SPACE: IoFailure = IoFailure { errno: 28 };
/// `EMFILE`.
const TOO_MANY_FILES: IoFailure = IoFailure { errno: 24 };
/// `EIO`.
const UNEXPECTED: IoFailure = IoFailure { errno: 5 };
