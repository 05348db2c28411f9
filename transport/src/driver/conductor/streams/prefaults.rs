//! The pre-faulting of log buffers, which keeps page faults off the data path of a young stream.
//!
//! A blocking worker faults in the pages just ahead of each stream's position. The lead is as long
//! as the data that the stream has carried so far, so an idle stream costs no memory, and a busy
//! one at most twice what it has used. A limited number of streams also get a head start.

use std::collections::VecDeque;

use taranis_runtime::{
    idmap::IdMap,
    io::{BlockingOp, BlockingOps, Ticket},
    mem::Region,
};

use crate::{
    driver::conductor::completions::Completions,
    log::{
        LogBuffer, Place,
        prefault::{Extent, PAGE, Prefault},
    },
};

/// The lead of a stream that has a head start, and the number of streams that can have one. They
/// suffice for a cluster member's own streams and its first sessions.
const HEAD_START: usize = 512 << 10;
const HEAD_STARTS_MAX: usize = 64;
/// The longest lead, in bytes.
const LEAD_MAX: usize = 8 << 20;
/// The number of bytes of one blocking operation. Other operations wait for at most one piece.
const PIECE: usize = 256 << 10;

/// The pre-faulting of all of the driver's log buffers.
#[derive(Debug, Default)]
pub(crate) struct Prefaults {
    is_disabled: bool,
    is_huge: bool,
    logs: IdMap<Log>,
    /// The logs whose extent is not faulted in completely.
    queue: VecDeque<i64>,
    /// The piece that is being faulted in, and the id of its log.
    in_progress: Option<(i64, Ticket)>,
    /// A piece that waits for room among the blocking operations, and the id of its log.
    unsent: Option<(i64, Region)>,
    head_starts: usize,
}

#[derive(Debug)]
struct Log {
    prefault: Prefault,
    extent: Extent,
    /// The stream position at which the extent starts.
    origin: i64,
    has_head_start: bool,
}

impl Prefaults {
    pub(crate) fn disable(&mut self) {
        self.is_disabled = true;
    }

    pub(crate) fn use_huge_pages(&mut self) {
        self.is_huge = true;
    }

    /// Starts to pre-fault a new log from `position` on. One that is not sparse is faulted in
    /// completely.
    pub(crate) fn add(&mut self, id: i64, log: &LogBuffer, position: i64) {
        let Some(prefault) = Prefault::of(log) else {
            return;
        };
        if self.is_huge {
            prefault.terms().advise_huge_pages();
        }
        let origin = position - position % PAGE as i64;
        let is_whole = !log.constants().sparse && (!self.is_disabled || self.is_huge);
        let extent = Extent {
            start: Place::of(log.shape(), origin).file_offset(log.shape()),
            len: if is_whole { prefault.terms().len() } else { 0 },
            is_huge: self.is_huge,
        };
        prefault.publish(extent);
        let has_head_start = !is_whole && self.head_starts < HEAD_STARTS_MAX;
        self.head_starts += usize::from(has_head_start);
        let log = Log {
            prefault,
            extent,
            origin,
            has_head_start,
        };
        self.logs.insert(id, log);
        self.queue.reserve(self.logs.len());
        if is_whole {
            self.queue.push_back(id);
        }
        self.on_position(id, position);
    }

    pub(crate) fn remove(&mut self, id: i64) {
        if let Some(log) = self.logs.remove(id) {
            self.head_starts -= usize::from(log.has_head_start);
        }
    }

    /// Extends a log's extent once the stream has used up half of its lead.
    pub(crate) fn on_position(&mut self, id: i64, position: i64) {
        let Some(log) = self.logs.get_mut(id).filter(|_| !self.is_disabled) else {
            return;
        };
        let whole = log.prefault.terms().len();
        let used = position.saturating_sub(log.origin).clamp(0, whole as i64) as usize;
        if log.has_head_start && used >= HEAD_START.min(whole) {
            log.has_head_start = false;
            self.head_starts -= 1;
        }
        let lead = if log.has_head_start {
            HEAD_START
        } else {
            used.min(LEAD_MAX)
        };
        if (used + lead / 2).min(whole) <= log.extent.len {
            return;
        }
        if log.prefault.done() == log.extent.len {
            self.queue.push_back(id);
        }
        log.extent.len = (used + lead).next_multiple_of(PAGE).min(whole);
        log.prefault.publish(log.extent);
    }

    /// Returns the most bytes of a log's extent that are not faulted in yet, if the log is known.
    pub(crate) fn left_of(&self, id: i64) -> Option<usize> {
        let log = self.logs.get(id)?;
        let has_piece = self.in_progress.is_some_and(|(of, _)| of == id)
            || self.unsent.as_ref().is_some_and(|(of, _)| *of == id);
        Some(log.extent.len - log.prefault.done() + usize::from(has_piece) * PIECE)
    }

    pub(crate) fn has_work(&self) -> bool {
        self.in_progress.is_none() && (self.unsent.is_some() || !self.queue.is_empty())
    }

    /// Submits the next piece once the previous one is done, and returns the work count. The logs
    /// take turns.
    pub(crate) fn poll(
        &mut self,
        blocking_ops: &mut BlockingOps,
        completions: &mut Completions,
    ) -> usize {
        self.in_progress
            .take_if(|(_, ticket)| completions.take(*ticket).is_some());
        if self.in_progress.is_some() {
            return 0;
        }
        if let Some((id, region)) = self.unsent.take() {
            self.submit(id, region, blocking_ops);
            return usize::from(self.in_progress.is_some());
        }
        let Some(id) = self.queue.pop_front() else {
            return 0;
        };
        if let Some(log) = self.logs.get_mut(id)
            && let Some(region) = log.prefault.next_piece(log.extent, PIECE)
        {
            if log.prefault.done() < log.extent.len {
                self.queue.push_back(id);
            }
            self.submit(id, region, blocking_ops);
        }
        1
    }

    /// Submits a piece, or keeps it for later. It must not be skipped, because a log that is not
    /// sparse may rely on it for its allocation.
    fn submit(&mut self, id: i64, region: Region, blocking_ops: &mut BlockingOps) {
        let touch = BlockingOp::Touch {
            region: region.clone(),
        };
        match blocking_ops.ask(touch) {
            Ok(ticket) => self.in_progress = Some((id, ticket)),
            Err(_) => self.unsent = Some((id, region)),
        }
    }
}
