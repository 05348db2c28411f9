//! An asynchronous writer for a small durable file, such as `recording.log` or `node-state.dat`.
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

/// The error for a failed write. The file may no longer match the state in memory, and retrying
/// cannot recover data that a failed fsync has dropped. The node must stop and read its files
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {doing} failed: {failure}")]
pub struct WriteFailed {
    /// The file's name.
    pub(crate) file: &'static str,
    /// The operation that failed.
    pub(crate) doing: &'static str,
    /// The error from the operating system.
    pub(crate) failure: IoFailure,
}

/// Rewrites and syncs a file that was read at startup. After a failed fsync, the kernel treats the
/// unwritten pages as clean, so another fsync alone would succeed without persisting them.
pub(crate) fn write_again(disk: &mut dyn Disk, path: &Path, file: &[u8]) -> io::Result<()> {
    disk.write_at(path, 0, file)?;
    disk.sync(path)
}

/// One modification of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WriteStep {
    /// Writes bytes in place.
    Write {
        at: u64,
        bytes: Vec<u8>,
        durability: Durability,
    },
    /// Replaces the file atomically, for a change that needs several writes and must not be applied
    /// in part. The new file is synced before it is renamed, whatever the sync level, because a
    /// rename can survive a crash that loses the data written before it.
    Replace { image: Vec<u8> },
}

#[derive(Debug)]
struct Job<D> {
    steps: VecDeque<WriteStep>,
    done: Option<D>,
}

/// The asynchronous writer of one file.
///
/// # Threading
/// It is owned by a single agent.
#[derive(Debug)]
pub(crate) struct FileWriter<D> {
    path: PathBuf,
    name: &'static str,
    /// The open file. It is opened for the first write.
    file: Option<File>,
    jobs: VecDeque<Job<D>>,
    completed: VecDeque<D>,
    state: State,
}

#[derive(Debug)]
enum State {
    Idle,
    /// An operation is in progress. It has no ticket if the queue was full, and is then
    /// resubmitted.
    Busy(Operation, Option<Ticket>),
    Failed(WriteFailed),
}

#[derive(Debug)]
enum Operation {
    Open,
    Write(Transfer),
    /// Removes any temporary file that an earlier replacement left behind.
    Clear(Vec<u8>),
    Create(Vec<u8>),
    Fill(Transfer),
    Rename(File),
    Close(File),
}

/// A write in progress. The bytes of `region` from offset `moved` have yet to be written.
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
        Self::at(directory.join(name), name)
    }

    /// Creates the writer of any path. `name` stands for it in errors.
    pub(crate) const fn at(path: PathBuf, name: &'static str) -> Self {
        Self {
            path,
            name,
            file: None,
            jobs: VecDeque::new(),
            completed: VecDeque::new(),
            state: State::Idle,
        }
    }

    /// Queues a job after all others. `next_done` returns `done` once the job's last step
    /// completes.
    pub(crate) fn stage(&mut self, steps: impl Into<VecDeque<WriteStep>>, done: Option<D>) {
        self.jobs.push_back(Job {
            steps: steps.into(),
            done,
        });
        self.complete_finished_jobs();
    }

    /// Returns the value of the next completed job, in the order in which the jobs were queued.
    pub(crate) fn next_done(&mut self) -> Option<D> {
        self.completed.pop_front()
    }

    fn start_operation(
        &mut self,
        doing: Operation,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        let ticket = self.ask(&doing, files, blocking_ops);
        self.state = State::Busy(doing, ticket);
        usize::from(ticket.is_some())
    }

    fn ask(
        &self,
        doing: &Operation,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Ticket> {
        let blocking_op = match doing {
            Operation::Write(transfer) | Operation::Fill(transfer) => return transfer.stage(files),
            Operation::Close(file) => return Some(files.release(*file)),
            Operation::Open => opening(self.path.clone(), Opening::Existing),
            Operation::Clear(_) => BlockingOp::Unlink {
                path: self.replacement(),
            },
            Operation::Create(image) => {
                let len = image.len() as u64;
                opening(self.replacement(), Opening::New { len })
            }
            Operation::Rename(_) => BlockingOp::Rename {
                from: self.replacement(),
                to: self.path.clone(),
            },
        };
        blocking_ops.ask(blocking_op).ok()
    }

    fn replacement(&self) -> PathBuf {
        super::whole_file::suffixed(&self.path, ".tmp")
    }

    /// Returns the operation that follows a completed one, or `None` if the step is finished.
    fn next(
        &mut self,
        doing: Operation,
        outcome: Outcome,
        files: &mut FileOps,
    ) -> Result<Option<Operation>, WriteFailed> {
        let what = doing.name();
        let failed = |failure| WriteFailed {
            file: self.name,
            doing: what,
            failure,
        };
        Ok(match (doing, outcome) {
            (Operation::Open, Outcome::File(token)) => {
                // Other members wait on this agent, so it must never block on a write. `patient`
                // sends the file's writes to a worker thread.
                let adopted = files.adopt(token.patient());
                self.file = Some(adopted.map_err(|_| failed(TOO_MANY_FILES))?);
                self.next_step()
            }
            (Operation::Write(mut transfer), Outcome::Moved(count)) => {
                let is_whole = transfer.moved(count).map_err(failed)?;
                (!is_whole).then_some(Operation::Write(transfer))
            }
            (Operation::Clear(image), Outcome::Done) => Some(Operation::Create(image)),
            (Operation::Create(image), Outcome::File(token)) => {
                let adopted = files.adopt(token.patient());
                let file = adopted.map_err(|_| failed(TOO_MANY_FILES))?;
                Some(if image.is_empty() {
                    Operation::Rename(file)
                } else {
                    Operation::Fill(Transfer::new(file, 0, &image, Durability::OnDisk))
                })
            }
            (Operation::Fill(mut transfer), Outcome::Moved(count)) => {
                let is_whole = transfer.moved(count).map_err(failed)?;
                Some(if is_whole {
                    Operation::Rename(transfer.file)
                } else {
                    Operation::Fill(transfer)
                })
            }
            (Operation::Rename(file), Outcome::Done) => {
                self.file.replace(file).map(Operation::Close)
            }
            (Operation::Close(_), Outcome::Done) => None,
            (_, Outcome::Failed(failure)) => return Err(failed(failure)),
            // An operation never completes with the outcome of another kind of operation.
            (_, _) => return Err(failed(UNEXPECTED)),
        })
    }

    /// Returns the first operation of the next step. The step is removed from its job, unless the
    /// file has to be opened first.
    fn next_step(&mut self) -> Option<Operation> {
        let steps = &mut self.jobs.front_mut()?.steps;
        Some(match (steps.pop_front()?, self.file) {
            (
                WriteStep::Write {
                    at,
                    bytes,
                    durability,
                },
                Some(file),
            ) => Operation::Write(Transfer::new(file, at, &bytes, durability)),
            (step @ WriteStep::Write { .. }, None) => {
                steps.push_front(step);
                Operation::Open
            }
            (WriteStep::Replace { image }, _) => Operation::Clear(image),
        })
    }

    fn step_done(&mut self, files: &mut FileOps, blocking_ops: &mut BlockingOps) {
        self.complete_finished_jobs();
        if let Some(doing) = self.next_step() {
            self.start_operation(doing, files, blocking_ops);
        }
    }

    /// Completes the jobs at the front of the queue that have no steps left. Does nothing while a
    /// step is in progress.
    fn complete_finished_jobs(&mut self) {
        while matches!(self.state, State::Idle)
            && self.jobs.front().is_some_and(|job| job.steps.is_empty())
            && let Some(job) = self.jobs.pop_front()
        {
            self.completed.extend(job.done);
        }
    }
}

/// A file whose writes are driven by an agent's duty cycle.
pub(crate) trait AsyncFile {
    /// Takes an I/O completion if it belongs to this file, and returns it otherwise.
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion>;

    /// Advances the writes, and returns the work count. Call it in each duty cycle, after the completions.
    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed>;

    /// Returns whether no write is pending.
    fn is_idle(&self) -> bool;
}

impl<D> AsyncFile for FileWriter<D> {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        match mem::replace(&mut self.state, State::Idle) {
            State::Busy(doing, Some(ticket)) if ticket == completion.ticket => {
                match self.next(doing, completion.outcome, files) {
                    Ok(Some(doing)) => _ = self.start_operation(doing, files, blocking_ops),
                    Ok(None) => self.step_done(files, blocking_ops),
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

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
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
            State::Busy(doing, None) => Ok(self.start_operation(doing, files, blocking_ops)),
            State::Idle => match self.next_step() {
                Some(doing) => Ok(self.start_operation(doing, files, blocking_ops)),
                None => Ok(0),
            },
        }
    }

    #[inline]
    fn is_idle(&self) -> bool {
        match self.state {
            State::Idle => self.jobs.is_empty(),
            State::Busy(..) => false,
            State::Failed(_) => true,
        }
    }
}

impl Operation {
    const fn name(&self) -> &'static str {
        match self {
            Self::Open => "opening",
            Self::Write(_) => "writing",
            Self::Clear(_) | Self::Create(_) | Self::Fill(_) => "rewriting",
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

    /// Records that `count` more bytes were written, and returns whether the write is complete. A
    /// write of zero bytes means that the disk is full.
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

/// `ENOSPC`, reported when a write stores no bytes.
const NO_SPACE: IoFailure = IoFailure { errno: 28 };
/// `EMFILE`, reported when the agent cannot take on another open file.
const TOO_MANY_FILES: IoFailure = IoFailure { errno: 24 };
/// `EIO`, reported when an operation completes with the wrong kind of outcome.
const UNEXPECTED: IoFailure = IoFailure { errno: 5 };
