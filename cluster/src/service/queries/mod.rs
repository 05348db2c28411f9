//! Answers queries between the events of the log (09 §19.4 Q 4).
//!
//! A batch of queries waits here until the service has reached its log position and its client can
//! take the answers. Nothing else waits for it, except later batches of the same session if the
//! client is the cause. Answers bypass the digest of the service's output, because only one member
//! produces them. A repeated query gets the answer that was kept, and does not run again.
#![expect(
    clippy::arithmetic_side_effects,
    reason = "the terms are buffer lengths, local counts and times of the local clock"
)]

pub(super) mod api;
mod kept;
mod outlet;
mod responder;

use std::{collections::VecDeque, mem};

use taranis_transport::client::Aeron;

pub(super) use kept::KeptAnswer;
pub(super) use outlet::Outlet;
pub(super) use responder::{Sink, Turn};

use self::responder::{Progress, Responder};
use super::{
    buffer_pool::BufferPool, error::ContainerError, log::burst::Burst, output::Publisher,
    panics::read_only, state::ServiceState,
};
use crate::consensus::{codecs::query, output::SERVICE_ID_OFFSET};

/// The number of batches that may wait. A further one displaces the oldest.
const BATCHES_MAX: usize = 2_048;
/// The time after which a batch that still waits is dropped.
const TIMEOUT_NS: i64 = 5_000_000_000;
/// The highest number of queries that one duty cycle answers.
const BURST_MAX: usize = 4_096;

/// The queries of one message from the consensus module.
#[derive(Debug)]
struct Batch {
    /// The message without its entries. `first_id` is that of the first unanswered query.
    head: query::Query<'static>,
    entries: Vec<u8>,
    /// The length of the entries that have been answered.
    answered: usize,
    /// Whether the message has exactly one query, with an id of the client's choice.
    may_be_repeated: bool,
    /// The time of the first duty cycle in which the batch has waited.
    since_ns: Option<i64>,
}

/// The queries that wait for one service.
#[derive(Debug)]
pub(crate) struct Queries {
    service_id: i32,
    waiting: VecDeque<Batch>,
    pool: BufferPool,
    burst: Burst,
    responder: Responder,
    /// The number of duty cycles in which queries have waited.
    pass: u64,
}

impl Queries {
    pub(super) fn of_service(service_id: i32, aeron: &Aeron) -> Self {
        Self {
            service_id,
            waiting: VecDeque::new(),
            pool: BufferPool::default(),
            burst: Burst::new(BURST_MAX, aeron),
            responder: Responder::default(),
            pass: 0,
        }
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Drops the queries that wait. Their clients ask again.
    pub(super) fn clear(&mut self) {
        for batch in self.waiting.drain(..) {
            self.pool.give_back(batch.entries);
        }
    }

    /// Queues a message from the control stream, unless it is for another service.
    pub(super) fn on_message(&mut self, message: &query::Query<'_>) {
        if ![self.service_id, self.service_id + SERVICE_ID_OFFSET].contains(&message.service_id) {
            return;
        }
        if self.waiting.len() == BATCHES_MAX
            && let Some(oldest) = self.waiting.pop_front()
        {
            self.pool.give_back(oldest.entries);
        }
        let mut entries = self.pool.take();
        entries.extend_from_slice(message.entries);
        self.waiting.push_back(Batch {
            head: query::Query {
                entries: &[],
                ..*message
            },
            entries,
            answered: 0,
            may_be_repeated: !message.is_plain && query::Entries(message.entries).nth(1).is_none(),
            since_ns: None,
        });
    }

    /// Answers the queries that the turn's log position satisfies, and returns the work count. That position
    /// is the image's, which may lie behind an event that the service skips or inside a message.
    pub(super) fn answer(&mut self, mut turn: Turn<'_>, publisher: &mut Publisher) -> usize {
        let (log_position, now_ns) = (turn.log_position, turn.now_ns);
        let share = self.burst.begin(now_ns);
        self.pass += 1;
        (turn.pass, turn.budget) = (self.pass, share);
        let before = self.waiting.len();
        self.waiting.retain_mut(|batch| {
            let since_ns = *batch.since_ns.get_or_insert(now_ns);
            let is_due = turn.budget > 0 && batch.head.log_position <= log_position;
            let is_done = if is_due && batch.head.service_id != self.service_id {
                subscribe(batch, &mut turn, publisher);
                true
            } else {
                // A repetition need not wait for its later position. Its client's next query might
                // replace the kept answer meanwhile.
                (is_due || has_answer(batch, turn.state))
                    && self.responder.answer(batch, &mut turn) == Progress::Done
            };
            let stays = !is_done && now_ns - since_ns < TIMEOUT_NS;
            if !stays {
                self.pool.give_back(mem::take(&mut batch.entries));
            }
            stays
        });
        let answered = share - turn.budget;
        self.burst.end(now_ns, answered);
        answered.max(before - self.waiting.len())
    }
}

/// Returns whether the batch repeats a query whose answer is kept.
fn has_answer(batch: &Batch, state: &mut ServiceState) -> bool {
    let (session_id, id) = (batch.head.cluster_session_id, batch.head.first_id);
    batch.may_be_repeated
        && (state.sessions().get(session_id))
            .is_some_and(|session| session.kept_answer.to(session_id, id).is_some())
}

/// Passes a consumer's query on, if its session is open.
fn subscribe(batch: &Batch, turn: &mut Turn<'_>, publisher: &mut Publisher) {
    if let Some(session) = turn.state.sessions().get(batch.head.cluster_session_id) {
        let is_allowed = read_only(|| turn.service.may_consume(&session.encoded_principal));
        let is_allowed = is_allowed.unwrap_or_else(|| {
            let callback = "may_consume";
            turn.state.report(ContainerError::ReadPanicked { callback });
            turn.budget = 0;
            false
        });
        let request = query::Entries(&batch.entries).next().unwrap_or_default();
        publisher.on_query(&batch.head, is_allowed.then_some(request), turn.now_ns);
    }
}
