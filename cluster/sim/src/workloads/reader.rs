//! The simulated client's reads, which go to all members and are checked against its bids.
//!
//! A query has the format of a bid, and its answer carries the number of bids that the service has
//! applied. That makes the history one of a register with increments and reads. A service that does
//! not implement `on_query` is not read.

use std::collections::VecDeque;

use taranis_runtime::clock::Now;

use super::bidder::ClientEvent;
use crate::checks::linearizability::RealTimeOrder;
use taranis_cluster::{
    client::{ClusterError, ClusterSession, Level, QueryOptions},
    demo::workload::{decode_answer, request},
};

/// A member is read again once this many further bids are answered, or after `PAUSE_NS`.
const BIDS_PER_READ: i64 = 6;
const PAUSE_NS: i64 = 1_000_000_000;
/// The pause after the last bid, until the member has answered.
const FINAL_PAUSE_NS: i64 = 50_000_000;
/// One in this many reads has the level `AtLeast`.
const AT_LEAST_ONE_IN: i64 = 5;
/// The number of unanswered reads whose late answers are still checked.
const PENDING_MAX: usize = 1_024;

/// Sends reads, and checks their answers.
pub(crate) struct Reader {
    members: Vec<MemberReads>,
    pending: VecDeque<Read>,
    session_id: i64,
    /// The highest number that a read of this session has returned.
    seen: i64,
    sent: i64,
    is_finished: bool,
}

#[derive(Clone, Copy, Default)]
struct MemberReads {
    /// The time of the last read, and the highest number answered by then.
    last: Option<(i64, i64)>,
    /// Whether the member has answered a linearizable read that was sent after the last bid.
    has_final: bool,
}

#[derive(Clone, Copy)]
struct Read {
    id: i64,
    member: usize,
    level: Level,
    /// The lowest number that the read may return.
    required: i64,
    is_final: bool,
}

impl Reader {
    /// Creates a reader of the members with the ids `0..members`.
    pub(crate) fn new(members: usize) -> Self {
        Self {
            members: vec![MemberReads::default(); members],
            pending: VecDeque::new(),
            session_id: -1,
            seen: 0,
            sent: 0,
            is_finished: false,
        }
    }

    /// Takes the next session for a new one. A cluster that has lost its log may give it the same id.
    pub(crate) const fn forget_session(&mut self) {
        self.session_id = -1;
    }

    /// Checks the answers and sends the reads that are due. Returns the work count. Once the bids
    /// are done, it reads until every member has answered.
    pub(crate) fn work(
        &mut self,
        session: &mut ClusterSession,
        order: &mut RealTimeOrder,
        are_bids_done: bool,
        now: Now,
        mut report: impl FnMut(ClientEvent),
    ) -> Result<usize, ClusterError> {
        if self.is_finished {
            return Ok(0);
        }
        if self.session_id != session.cluster_session_id() {
            self.pending.clear();
            (self.session_id, self.seen) = (session.cluster_session_id(), 0);
        }
        let (mut work, mut is_supported) = (0, true);
        while let Some((id, answer)) = session.queries().take_answer() {
            work += 1;
            match answer {
                Ok(answer) => {
                    let checked = self.check(id, answer.bytes, order);
                    checked.unwrap_or_else(|violation| report(ClientEvent::Violation(violation)));
                }
                Err(ClusterError::QueriesUnsupported { .. }) if self.seen == 0 => {
                    is_supported = false;
                }
                Err(error) => report(ClientEvent::Violation(format!("a read failed: {error}"))),
            }
        }
        if !is_supported || self.members.iter().all(|member| member.has_final) {
            self.is_finished = true;
            report(ClientEvent::ReadsDone);
            return Ok(1);
        }
        for member in 0..self.members.len() {
            work += self.send(member, session, order.greatest(), are_bids_done, now)?;
        }
        Ok(work)
    }

    fn send(
        &mut self,
        member: usize,
        session: &mut ClusterSession,
        greatest: i64,
        is_final: bool,
        now: Now,
    ) -> Result<usize, ClusterError> {
        let pause_ns = if is_final { FINAL_PAUSE_NS } else { PAUSE_NS };
        let is_due = self.members[member].last.is_none_or(|(at_ns, number)| {
            now.mono_ns >= at_ns + pause_ns || greatest >= number + BIDS_PER_READ
        });
        if !is_due {
            return Ok(0);
        }
        let (level, required) = if self.sent % AT_LEAST_ONE_IN == 0 && !is_final {
            (Level::AtLeast(0), self.seen)
        } else {
            (Level::Linearizable, greatest)
        };
        let options = QueryOptions::default().with_member(member as i32);
        let query = request(self.sent, 0, 0);
        let offered = session
            .queries()
            .offer(options.with_level(level), &query, now);
        let Some(id) = offered? else {
            return Ok(0);
        };
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_front();
        }
        self.pending.push_back(Read {
            id,
            member,
            level,
            required,
            is_final,
        });
        self.members[member].last = Some((now.mono_ns, greatest));
        self.sent += 1;
        Ok(1)
    }

    fn check(&mut self, id: i64, answer: &[u8], order: &mut RealTimeOrder) -> Result<(), String> {
        let at = self.pending.iter().position(|read| read.id == id);
        let Some(read) = at.and_then(|at| self.pending.remove(at)) else {
            return Ok(());
        };
        let (member, level, required) = (read.member, read.level, read.required);
        let (_, number) = decode_answer(answer).ok_or("the answer to a read is malformed")?;
        if number < required {
            return Err(format!(
                "a read is stale: member {member} answered a read at {level:?} with {number} bids, \
                 but it was sent after number {required} had been answered"
            ));
        }
        self.seen = self.seen.max(number);
        self.members[member].has_final |= read.is_final;
        order.on_read(number)
    }
}
