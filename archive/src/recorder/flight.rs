//! The in-flight writes of one recording, kept in stream order.

use std::{collections::VecDeque, ops::Range};

use taranis_runtime::{
    io::{Durability, File, FileOps, IoFailure, Outcome, Ticket},
    mem::Span,
};

use super::pages::PAGE;
use crate::{
    frame::HEADER,
    io_failure::{NO_SPACE, failure_of},
};

/// The maximum number of in-flight writes per recording.
pub(super) const WRITES_MAX: usize = 4;
/// The maximum number of attempts to finish a write that the kernel completes only in part.
const TRIES_MAX: u32 = 16;

/// The in-flight writes of a recording. They may complete in any order, and only the data before
/// the first incomplete write counts as recorded.
#[derive(Debug)]
pub(super) struct WriteQueue {
    writes: VecDeque<InFlightWrite>,
    durability: Durability,
    /// The alignment at which the remainder of a short direct write must start.
    block: usize,
    /// Whether writes stay off the ring.
    uses_helper: bool,
}

/// A request to write a span of memory to a segment file.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) file: File,
    /// The bytes, until they have been written.
    span: Option<Span>,
    /// The file offset.
    at: u64,
    /// The recorded position once this write and all earlier ones have completed.
    pub(super) recorded_to: i64,
    /// The buffer that the write holds until it completes.
    hold: WriteBuffer,
    /// Whether the bytes after the first header must still be written by themselves.
    is_body_due: bool,
}

impl Write {
    pub(super) fn new(
        file: File,
        span: Span,
        at: u64,
        recorded_to: i64,
        hold: WriteBuffer,
    ) -> Self {
        Self {
            file,
            span: Some(span),
            at,
            recorded_to,
            hold,
            is_body_due: false,
        }
    }

    /// Returns the file offsets of the bytes, which are empty once they have been written.
    pub(super) fn bytes(&self) -> Range<u64> {
        self.at..self.at + self.span.as_ref().map_or(0, Span::len) as u64
    }

    /// Has the bytes after the first frame header reach the page cache before that header does. A kill can end a
    /// write between two pages, and without a checksum, recovery cannot tell the missing bytes from zeros.
    pub(super) fn with_header_last(mut self) -> Self {
        let length = self.span.as_ref().map_or(0, Span::len);
        self.is_body_due = self.at as usize % PAGE + length > PAGE;
        self
    }
}

/// An in-flight write and its progress.
#[derive(Debug)]
struct InFlightWrite {
    write: Write,
    state: WriteState,
    uses_helper: bool,
    done: usize,
    tries: u32,
}

/// The recorder's buffer that a write takes its data from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteBuffer {
    /// None, because the data comes straight from the term buffer.
    Term,
    /// The page buffer with this index, which is full and is released when the write completes.
    Page(usize),
    /// The page buffer that is still being filled, which stays in use after the write.
    OpenPage,
    /// A checksummed copy of frames.
    Copy(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteState {
    /// The write must be submitted. It is new, has written only part of its bytes, or found the
    /// queue of file operations full.
    Waiting,
    Staged(Ticket),
    Complete,
    /// The write failed. It is no longer in the kernel and will not be retried.
    Failed,
}

impl WriteQueue {
    pub(super) fn new(durability: Durability) -> Self {
        Self {
            writes: VecDeque::with_capacity(WRITES_MAX),
            durability,
            block: 1,
            uses_helper: false,
        }
    }

    /// Sets the block size to which later writes must be aligned.
    pub(super) fn set_block(&mut self, block: usize) {
        self.block = block;
    }

    /// Sets whether later writes go to the helper thread, because they may wait for the file system's
    /// journal.
    pub(super) fn use_helper(&mut self, uses_helper: bool) {
        self.uses_helper = uses_helper;
    }

    /// Returns the writes in stream order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Write> {
        self.writes.iter().map(|it| &it.write)
    }

    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Returns how many more writes may be added. With synced writes, this is 0 while one is in
    /// flight, so that data arriving meanwhile is batched into one write and one fsync. Recovery
    /// relies on that to tell damage from a torn write.
    pub(super) fn room(&self) -> usize {
        if self.durability == Durability::OnDisk && !self.writes.is_empty() {
            return 0;
        }
        WRITES_MAX - self.writes.len()
    }

    /// Returns whether a synced write may be added although there is no [room](Self::room). It then begins
    /// only once the one in flight is on disk, so the disk still has one at a time.
    pub(super) fn has_room_behind(&self) -> bool {
        self.writes.len() == 1 && self.is_on_helper()
    }

    /// Returns whether the helper thread makes the first write.
    pub(super) fn is_on_helper(&self) -> bool {
        self.writes.front().is_some_and(|it| it.uses_helper)
    }

    /// Returns whether a write of the partly filled page is in flight.
    pub(super) fn has_open_page(&self) -> bool {
        self.writes
            .iter()
            .any(|it| it.write.hold == WriteBuffer::OpenPage)
    }

    /// Adds a write, and submits it if the queue of file operations has space.
    pub(super) fn add(&mut self, write: Write, files: &mut FileOps) {
        self.writes.push_back(InFlightWrite {
            done: if write.is_body_due { HEADER } else { 0 },
            write,
            state: WriteState::Waiting,
            uses_helper: self.uses_helper,
            tries: 0,
        });
        self.stage(files);
    }

    /// Submits the waiting writes, and returns how many were submitted.
    pub(super) fn stage(&mut self, files: &mut FileOps) -> usize {
        if !self.has_waiting() {
            return 0;
        }
        let mut staged = 0;
        for (index, write) in self.writes.iter_mut().enumerate() {
            if write.state != WriteState::Waiting {
                continue;
            }
            let Some(ticket) = write.stage(files, self.durability, index > 0) else {
                break;
            };
            write.state = WriteState::Staged(ticket);
            staged += 1;
        }
        staged
    }

    /// Returns whether a write can be submitted. The rest of a synced one first waits until the write behind it
    /// has been refused, so that the file's last synced write is always the one that a new one must follow.
    pub(super) fn has_waiting(&self) -> bool {
        let mut rest = self
            .writes
            .iter()
            .skip_while(|it| it.state != WriteState::Waiting);
        rest.next().is_some()
            && (self.durability == Durability::Taken
                || rest.all(|it| it.state == WriteState::Waiting))
    }

    pub(super) fn owns(&self, ticket: Ticket) -> bool {
        self.writes
            .iter()
            .any(|write| write.state == WriteState::Staged(ticket))
    }

    /// Handles a completion. If its write is now complete, returns the buffer that the write held.
    pub(super) fn ended(
        &mut self,
        ticket: Ticket,
        outcome: &Outcome,
    ) -> Result<Option<WriteBuffer>, IoFailure> {
        let state = WriteState::Staged(ticket);
        let Some(write) = self.writes.iter_mut().find(|write| write.state == state) else {
            return Ok(None);
        };
        match write.ended(outcome, self.block) {
            Ok(true) => Ok(Some(write.write.hold)),
            Ok(false) => Ok(None),
            Err(failure) => {
                write.state = WriteState::Failed;
                Err(failure)
            }
        }
    }

    /// Removes the completed writes at the front, and returns the new recorded position if there
    /// were any.
    pub(super) fn contiguous(&mut self) -> Option<i64> {
        let mut recorded = None;
        while let Some(front) = self.writes.front()
            && front.state == WriteState::Complete
        {
            recorded = Some(front.write.recorded_to);
            self.writes.pop_front();
        }
        recorded
    }

    /// Returns whether a write is in the kernel. Its buffer must not be reused until it completes.
    pub(super) fn is_staged(&self) -> bool {
        self.writes
            .iter()
            .any(|write| matches!(write.state, WriteState::Staged(_)))
    }
}

impl InFlightWrite {
    fn stage(&self, files: &mut FileOps, durability: Durability, follows: bool) -> Option<Ticket> {
        let Write { file, span, at, .. } = &self.write;
        let span = span.as_ref()?;
        let rest = part(span, self.done, span.len() - self.done);
        if follows && durability == Durability::OnDisk {
            return files.write_behind(*file, rest, at + self.done as u64).ok();
        }
        let write = if self.uses_helper {
            FileOps::write_on_helper
        } else {
            FileOps::write
        };
        let durability = if self.write.is_body_due {
            Durability::Taken
        } else {
            durability
        };
        write(files, *file, rest, at + self.done as u64, durability).ok()
    }

    /// Accounts for the bytes written, and returns whether the write is complete.
    fn ended(&mut self, outcome: &Outcome, block: usize) -> Result<bool, IoFailure> {
        match outcome {
            Outcome::Moved(0) => return Err(NO_SPACE),
            Outcome::Moved(count) => self.done += count,
            Outcome::Failed(failure) if failure.is_would_block() => {}
            other => return Err(failure_of(other)),
        }
        if self.write.span.iter().all(|it| self.done >= it.len()) {
            // The second write covers all bytes again, because it syncs only its own range.
            if std::mem::take(&mut self.write.is_body_due) {
                (self.done, self.state) = (0, WriteState::Waiting);
                return Ok(false);
            }
            (self.write.span, self.state) = (None, WriteState::Complete);
            return Ok(true);
        }
        self.tries += 1;
        if self.tries == TRIES_MAX {
            return Err(NO_SPACE);
        }
        self.done -= self.done % block;
        self.state = WriteState::Waiting;
        Ok(false)
    }
}

pub(super) fn part(span: &Span, from: usize, length: usize) -> Span {
    span.region()
        .span(span.offset() + from, length)
        .expect("a part of a span lies inside its region")
}
