//! The checkpoints of a replay for which this member has no record, and so asks its leader.

use std::collections::VecDeque;

use crate::{
    consensus::checkpoint::{Checkpoint, CheckpointQuery},
    storage::checkpoints::SLOTS,
};

/// The number of questions that may be unanswered at once.
const WINDOW: usize = 16;
/// The time after which unanswered questions are repeated.
const RETRY_NS: i64 = 100_000_000;
/// The number of repetitions after which a leader counts as one that keeps no checkpoints.
const RETRIES_MAX: u32 = 20;

/// The checkpoints that wait for the leader's, oldest first.
#[derive(Debug, Default)]
pub(super) struct Questions {
    waiting: VecDeque<Checkpoint>,
    /// How many of them have been sent since the last repetition.
    sent: usize,
    retry_ns: i64,
    retries: u32,
}

impl Questions {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Queues a checkpoint. The oldest makes room if the leader cannot have it any more.
    pub(super) fn push(&mut self, checkpoint: Checkpoint) {
        if self.waiting.len() >= SLOTS as usize {
            self.pop();
        }
        self.waiting.push_back(checkpoint);
    }

    pub(super) fn pop(&mut self) -> Option<Checkpoint> {
        (self.sent, self.retries) = (self.sent.saturating_sub(1), 0);
        self.waiting.pop_front()
    }

    /// Takes the oldest checkpoint, if an answer is for it. Other answers are asked for again.
    pub(super) fn pop_if_for(&mut self, service_id: i32, position: i64) -> Option<Checkpoint> {
        let oldest = self.waiting.front()?;
        let is_for_it = (oldest.service_id, oldest.position) == (service_id, position);
        is_for_it.then(|| self.pop())?
    }

    /// Returns when [`Self::ask`] has something to send.
    pub(super) fn due_ns(&self) -> i64 {
        if self.sent < self.waiting.len().min(WINDOW) {
            i64::MIN
        } else {
            self.retry_ns
        }
    }

    /// Sends the questions that are due. Returns `false` if the leader does not answer.
    pub(super) fn ask(
        &mut self,
        member_id: i32,
        now_ns: i64,
        mut send: impl FnMut(&CheckpointQuery),
    ) -> bool {
        if self.sent > 0 && now_ns >= self.retry_ns {
            (self.sent, self.retries) = (0, self.retries + 1);
        }
        for checkpoint in self.waiting.iter().take(WINDOW).skip(self.sent) {
            send(&CheckpointQuery {
                timestamp: checkpoint.timestamp,
                position: checkpoint.position,
                service_id: checkpoint.service_id,
                member_id,
            });
            (self.sent, self.retry_ns) = (self.sent + 1, now_ns + RETRY_NS);
        }
        self.retries < RETRIES_MAX
    }
}
