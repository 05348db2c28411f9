//! The mapping of a recording's open segment file, through which small writes need no system call.
//!
//! Blocking operations map the file, make its pages writable ahead of the recorded position, and
//! unmap it. The recorder never waits for them: a write whose pages are not ready is an ordinary
//! write. So is every write after a failure, which then reports the real
//! cause, such as a full disk.

use std::{
    fmt, mem,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    bus_error::WriteMapping,
    io::{BlockingOp, BlockingOps, Completion, Outcome, Ticket},
    mem::Span,
};

use super::{ahead, pages::PAGE};
use crate::{catalog::Recording, context::Context, io_failure::failure_of, segment::SegmentName};

/// The maximum length of a small write. For longer ones, a system call costs less than the page faults.
const LENGTH_MAX: usize = PAGE;
/// The excess of bytes in large writes over those in small ones, above which no more pages are made
/// writable. A burst stays below it, and a flood does not.
const EXCESS_MAX: usize = 1 << 20;
/// The number of bytes that one operation makes writable.
const STEP: usize = 256 << 10;
/// How far ahead of the last write the pages should be writable.
const LEAD: usize = 3 * STEP;

/// Which recordings of an archive write through a mapping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mapping {
    None,
    /// Those in which recovery finds every torn frame after a power failure. A page that was mapped
    /// ahead hides its loss, which goes unnoticed only in the middle of a frame without a checksum.
    WhereSafe,
    All,
}

impl Mapping {
    pub(crate) fn includes(self, recording: &Recording, context: &Context) -> bool {
        let is_safe = recording.mtu_length as usize <= PAGE || context.record_checksum.is_some();
        self == Self::All || self == Self::WhereSafe && is_safe
    }
}

/// The mappings of a recording's open segment and of the next one.
#[derive(Debug)]
pub(super) struct SegmentMaps {
    open: SegmentMap,
    next: SegmentMap,
}

impl SegmentMaps {
    pub(super) fn new(directory: PathBuf, recording_id: i64) -> Self {
        Self {
            open: SegmentMap::new(directory.clone(), recording_id),
            next: SegmentMap::new(directory, recording_id),
        }
    }

    #[inline]
    pub(super) const fn open(&mut self) -> &mut SegmentMap {
        &mut self.open
    }

    pub(super) const fn has_work(&self) -> bool {
        self.open.must_retry || self.next.must_retry
    }

    /// Returns whether nothing is mapped or about to be.
    pub(super) fn is_closed(&self) -> bool {
        self.open.is_closed() && self.next.is_closed()
    }

    /// Submits the next blocking operations, and returns the work count. `open` and `next` are the
    /// base positions of the segment that is being written, and of one that was created ahead.
    #[inline]
    pub(super) fn work(
        &mut self,
        open: Option<i64>,
        next: Option<i64>,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        if open.is_some() && self.next.last_write.map(|(base, _)| base) == open {
            self.next.has_failed |= self.open.has_failed;
            self.next.excess = self.open.excess;
            mem::swap(&mut self.open, &mut self.next);
        }
        let path = |directory: &Path, segment: SegmentName| segment.path_in(directory);
        let work = self.open.work(open, path, blocking_ops);
        // A recording that has only large writes needs no mapping.
        let next = next.filter(|_| !self.open.is_closed() && self.open.excess < EXCESS_MAX);
        self.next.last_write = next.map(|base| (base, 0));
        if next.is_none() && self.next.is_closed() {
            self.next.must_retry = false;
            return work;
        }
        work + self.next.work(next, ahead::path_of, blocking_ops)
    }

    /// Takes the completion of a mapping's operation, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        self.next.ended(self.open.ended(completion)?)
    }
}

/// Returns the path of a segment file in a directory.
type PathOf = fn(&Path, SegmentName) -> PathBuf;

/// The mapping of one segment.
#[derive(Debug)]
pub(super) struct SegmentMap {
    directory: PathBuf,
    recording_id: i64,
    state: State,
    /// The blocking operation in progress.
    ticket: Option<Ticket>,
    /// The base position of the segment that got the last small write, and the offset after it.
    last_write: Option<(i64, usize)>,
    /// The recent bytes in large writes, less those in small ones.
    excess: usize,
    has_failed: bool,
    /// Whether the queue of blocking operations was full in the last duty cycle.
    must_retry: bool,
}

#[derive(Debug)]
enum State {
    Unmapped,
    Mapping {
        base: i64,
    },
    Mapped {
        base: i64,
        mapping: WriteMapping,
        /// The offset up to which the pages ahead are writable.
        writable_to: usize,
        /// The same offset once the operation in progress has completed.
        requested_to: usize,
    },
}

impl SegmentMap {
    fn new(directory: PathBuf, recording_id: i64) -> Self {
        Self {
            directory,
            recording_id,
            state: State::Unmapped,
            ticket: None,
            last_write: None,
            excess: 0,
            has_failed: false,
            must_retry: false,
        }
    }

    /// Notes a write of `length` bytes at offset `at` of the segment at `base`, and returns whether
    /// it can be [stored](Self::store).
    #[inline]
    pub(super) fn accepts(&mut self, base: i64, at: usize, length: usize) -> bool {
        if self.has_failed {
            return false;
        }
        if length > LENGTH_MAX {
            self.excess = (self.excess + length).min(2 * EXCESS_MAX);
        } else {
            // A small write counts as a whole page, so that the mapping soon resumes after a flood.
            self.excess = self.excess.saturating_sub(PAGE);
            if self.excess < EXCESS_MAX {
                self.last_write = Some((base, at + length));
            }
        }
        matches!(self.state, State::Mapped { base: mapped, writable_to, .. }
            if mapped == base && at + length <= writable_to)
    }

    /// Stores the bytes of an accepted write, and returns whether they are in the page cache.
    #[inline]
    pub(super) fn store(&mut self, at: usize, bytes: &Span) -> bool {
        let State::Mapped { mapping, .. } = &mut self.state else {
            return false;
        };
        let is_stored = mapping.store(at, bytes);
        if !is_stored {
            self.fail("a page cannot be written");
        }
        is_stored
    }

    #[cold]
    fn fail(&mut self, cause: impl fmt::Display) {
        let id = self.recording_id;
        tracing::warn!("recording {id} continues without a mapping of its segment file: {cause}");
        self.has_failed = true;
    }

    fn is_closed(&self) -> bool {
        matches!(self.state, State::Unmapped)
    }

    /// Submits the next blocking operation, and returns the work count. `open` is the base position
    /// of the segment to map, if there is one. Any other segment is unmapped.
    #[inline]
    fn work(
        &mut self,
        open: Option<i64>,
        path_of: PathOf,
        blocking_ops: &mut BlockingOps,
    ) -> usize {
        self.must_retry = false;
        if self.ticket.is_some() {
            return 0;
        }
        let open = open.filter(|_| !self.has_failed);
        let mut work = 0;
        if matches!(self.state, State::Mapped { base, .. } if Some(base) != open)
            && let State::Mapped { mapping, .. } = mem::replace(&mut self.state, State::Unmapped)
        {
            // If the queue is full, the region is dropped and thereby unmapped on this thread.
            let region = mapping.into_region();
            let _ = blocking_ops.ask(BlockingOp::Free { region });
            work += 1;
        }
        let Some((base, end)) = self.last_write.filter(|(base, _)| Some(*base) == open) else {
            return work;
        };
        let Some(blocking_op) = self.next_operation(base, end, path_of) else {
            return work;
        };
        self.ticket = blocking_ops.ask(blocking_op).ok();
        self.must_retry = self.ticket.is_none();
        if self.is_closed() && self.ticket.is_some() {
            self.state = State::Mapping { base };
        }
        work + usize::from(self.ticket.is_some())
    }

    /// Returns the operation that prepares for the writes after offset `end`, if one is needed.
    #[inline]
    fn next_operation(&mut self, base: i64, end: usize, path_of: PathOf) -> Option<BlockingOp> {
        let State::Mapped {
            mapping,
            writable_to,
            requested_to,
            ..
        } = &mut self.state
        else {
            let recording_id = self.recording_id;
            let path = path_of(&self.directory, SegmentName { recording_id, base });
            return Some(BlockingOp::OpenShared { path });
        };
        let (from, length) = (
            (*writable_to).max(end / PAGE * PAGE),
            mapping.region().len(),
        );
        if end + LEAD <= *writable_to || from >= length {
            return None;
        }
        *requested_to = length.min(from + STEP);
        let region = mapping.region().part(from, *requested_to - from).ok()?;
        Some(BlockingOp::Touch { region })
    }

    /// Handles the result of a blocking operation if this mapping submitted it, and otherwise
    /// returns it to the caller.
    fn ended(&mut self, completion: Completion) -> Option<Completion> {
        if self.ticket != Some(completion.ticket) {
            return Some(completion);
        }
        self.ticket = None;
        match &mut self.state {
            State::Mapped {
                writable_to,
                requested_to,
                ..
            } => *writable_to = *requested_to,
            &mut State::Mapping { base } => self.mapped(base, completion.outcome),
            State::Unmapped => {}
        }
        None
    }

    fn mapped(&mut self, base: i64, outcome: Outcome) {
        let mapping = match outcome {
            Outcome::Region(region) => WriteMapping::new(region),
            other => Err(failure_of(&other).into()),
        };
        self.state = match mapping {
            Ok(mapping) => State::Mapped {
                base,
                mapping,
                writable_to: 0,
                requested_to: 0,
            },
            Err(error) => {
                self.fail(error);
                State::Unmapped
            }
        };
    }
}
