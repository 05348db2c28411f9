//! The pre-faulting of the client's own mappings of log buffers, as far ahead of each stream as the
//! driver has published. Aeron's drivers publish nothing.

use std::collections::VecDeque;

use taranis_runtime::{idmap::IdMap, io::BlockingOp};

use super::logs::Mapper;
use crate::log::{LogBuffer, prefault::Prefault};

/// The minimum time between two checks, unless a log was added or an inline check fell short.
const INTERVAL_NS: i64 = 4_000_000;
/// The maximum number of logs of each queue that one check looks at.
const LOGS_PER_CHECK: usize = 64;
/// The maximum number of bytes that one check faults in.
const BYTES_PER_CHECK: usize = 4 << 20;
/// The same limit on the application's thread, where the next duty cycle continues the work.
const INLINE_BYTES_PER_CHECK: usize = 64 << 10;
/// The extent from which a log counts as busy.
const BUSY_BYTES: usize = 256 << 10;

/// The logs that are not faulted in completely.
#[derive(Debug, Default)]
pub(super) struct Prefaults {
    logs: IdMap<Prefault>,
    /// The ids of the busy logs and of the others, each in the order of their next check. Thousands
    /// of idle streams thus do not delay the busy ones.
    queues: [VecDeque<i64>; 2],
    next_ns: Option<i64>,
}

impl Prefaults {
    pub(super) fn add(&mut self, id: i64, log: &LogBuffer) {
        let Some(prefault) = Prefault::of(log).filter(|_| !self.logs.contains_key(id)) else {
            return;
        };
        if prefault.published().is_huge {
            prefault.terms().advise_huge_pages();
        }
        self.logs.insert(id, prefault);
        self.queues[0].push_front(id);
        self.queues[1].reserve(self.logs.len().saturating_sub(self.queues[1].len()));
        self.next_ns = None;
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.logs.remove(id);
    }

    /// Faults in the pages that the driver has published since the last check, if a check is due.
    pub(super) fn check(&mut self, now_ns: i64, mapper: &mut Mapper<'_>) {
        if self.next_ns.is_some_and(|next_ns| now_ns < next_ns) {
            return;
        }
        self.next_ns = Some(now_ns.saturating_add(INTERVAL_NS));
        let is_inline = matches!(mapper, Mapper::Now(_));
        let mut left = if is_inline {
            INLINE_BYTES_PER_CHECK
        } else {
            BYTES_PER_CHECK
        };
        for queue in 0..self.queues.len() {
            for _ in 0..self.queues[queue].len().min(LOGS_PER_CHECK) {
                if left > 0
                    && let Some(id) = self.queues[queue].pop_front()
                {
                    left -= self.check_one(id, left, mapper);
                }
            }
        }
        if is_inline && left == 0 {
            self.next_ns = None;
        }
    }

    /// Faults in at most `most` bytes of a log, and returns their number.
    fn check_one(&mut self, id: i64, most: usize, mapper: &mut Mapper<'_>) -> usize {
        let Some(log) = self.logs.get_mut(id) else {
            return 0;
        };
        let (extent, before) = (log.published(), log.done());
        match (log.next_piece(extent, most), mapper) {
            (None, _) => {}
            (Some(region), Mapper::Now(_)) => region.prefault(),
            (Some(region), Mapper::Later(blocking_ops)) => {
                // If too many operations are in flight, these pages are faulted in on first use.
                let _ = blocking_ops.ask(BlockingOp::Touch { region });
            }
        }
        let done = log.done();
        if done == log.terms().len() {
            self.logs.remove(id);
        } else {
            self.queues[usize::from(extent.len < BUSY_BYTES)].push_back(id);
        }
        done - before
    }
}
