//! A member's questions for a read index, and the queries that each covers (09 §19.4 Q 1).

use std::collections::VecDeque;

use super::{Output, View};
use crate::consensus::codecs::query::read_index::{Grant, ReadIndex};

/// The number of unanswered questions that are remembered.
const OPEN_MAX: usize = 256;

/// The questions of one member. Queries are numbered from 1 in the order of their arrival.
#[derive(Debug)]
pub(super) struct Questions {
    next_nonce: i64,
    retry_ns: i64,
    /// The number of the last query that has arrived.
    arrived: u64,
    /// The number of the last query that needs no index any more.
    settled: u64,
    /// The unanswered questions, oldest first: the nonce, and the last query that came before it.
    open: VecDeque<(i64, u64)>,
    sent_ns: i64,
}

impl Questions {
    pub(super) const fn new(first_nonce: i64, retry_ns: i64) -> Self {
        Self {
            next_nonce: first_nonce,
            retry_ns,
            arrived: 0,
            settled: 0,
            open: VecDeque::new(),
            sent_ns: 0,
        }
    }

    pub(super) const fn on_query(&mut self) -> u64 {
        self.arrived += 1;
        self.arrived
    }

    pub(super) fn abandon(&mut self) {
        self.settled = self.arrived;
        self.open.clear();
    }

    /// Returns when the next question is due. Queries that arrive while a question is open share
    /// the next one.
    pub(super) fn due_ns(&self, view: &View<'_>) -> Option<i64> {
        if self.settled == self.arrived || view.leader().is_none() {
            None
        } else if self.open.is_empty() {
            Some(i64::MIN)
        } else {
            Some(self.sent_ns.saturating_add(self.retry_ns))
        }
    }

    /// Returns the leader's id and a question for it, if one is due. A repetition has a new nonce
    /// too, because it covers later queries than the question that it replaces.
    pub(super) fn ask(&mut self, view: &View<'_>) -> Option<(i32, ReadIndex)> {
        if view.now_ns < self.due_ns(view)? {
            return None;
        }
        let (nonce, member_id) = (self.next_nonce, view.own_id);
        self.next_nonce = nonce.wrapping_add(1);
        if self.open.len() == OPEN_MAX {
            self.open.pop_front();
        }
        self.open.push_back((nonce, self.arrived));
        self.sent_ns = view.now_ns;
        Some((view.leader()?, ReadIndex { nonce, member_id }))
    }

    /// Releases the queries that had arrived when the granted question was asked.
    pub(super) fn on_grant(&mut self, grant: &Grant) -> Option<Output> {
        let at = self.open.iter().position(|it| it.0 == grant.nonce)?;
        let (_, through) = self.open.drain(..=at).next_back()?;
        self.settled = through;
        self.open.retain(|it| it.1 > through);
        let index = grant.log_position;
        Some(Output::Release { through, index })
    }
}
