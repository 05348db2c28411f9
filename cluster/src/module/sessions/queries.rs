//! Accepts the queries that arrive on the ingress, and tells clients of those that are refused
//! (09 §19.4 Q 1, Q 5).

use std::collections::VecDeque;

use taranis_transport::{
    client::{ImageInfo, origin_of},
    log::{Action, Origin},
    uri::{ChannelUri, UriError, keys},
};

use super::{
    egress::Progress,
    messenger::Messenger,
    open::OpenSessions,
    session::{ClusterSession, IngressPosition},
    table::Time,
};
use crate::{
    consensus::codecs::{
        EventCode,
        query::{
            ALIAS, Answer, AnswerCode, Entries, Query, is_for_queries, push_answer, push_query,
        },
    },
    service::buffer_pool::BufferPool,
};

/// The number of batches that a member holds. Beyond it, queries stay in their ingress images.
const BATCHES_MAX: usize = 1_024;
/// The number of batches that a follower holds for sessions that it does not know, and for how
/// long. It learns of a new session a moment after the client does (09 §19.4 G 6).
const EARLY_MAX: usize = 64;
const EARLY_NS: i64 = 100_000_000;
/// The length from which the refusals of a batch continue in another message.
const REFUSALS_LENGTH: usize = 1_024;

/// The queries of one ingress message.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The message without its entries.
    pub(in crate::module) head: Query<'static>,
    pub(crate) entries: Vec<u8>,
    pub(in crate::module) arrived_ns: i64,
}

/// The batches that the ingress has accepted.
#[derive(Debug, Default)]
pub(super) struct Intake {
    arrived: VecDeque<Batch>,
    /// The batches whose session this follower does not know yet, and their senders.
    early: VecDeque<(Batch, Origin)>,
    pool: BufferPool,
}

impl Intake {
    #[inline]
    pub(super) fn has_arrivals(&self) -> bool {
        !(self.arrived.is_empty() && self.early.is_empty())
    }

    /// Takes the oldest batch. It counts against the limit until it is given back.
    pub(super) fn take(&mut self) -> Option<Batch> {
        self.arrived.pop_front()
    }

    pub(super) fn give_back(&mut self, batch: Batch) {
        self.pool.give_back(batch.entries);
    }

    /// Accepts a message of a session that sends only queries.
    pub(super) fn on_plain(
        &mut self,
        session: &mut ClusterSession,
        query: &[u8],
        taken: IngressPosition,
        time: Time,
    ) -> Action {
        let head = Query {
            cluster_session_id: session.id(),
            first_id: 0,
            log_position: session.opened_log_position(),
            service_id: 0,
            is_linearizable: true,
            is_plain: true,
            entries: &[],
        };
        let action = self.accept(head, time, |entries| push_query(entries, query));
        session.on_heard(time.mono_ns);
        if action == Action::Continue {
            session.on_taken(taken);
        }
        action
    }

    /// Accepts the queries of an open session.
    pub(super) fn on_query(
        &mut self,
        open: &mut OpenSessions,
        query: &Query<'_>,
        image: &ImageInfo,
        is_leader: bool,
        time: Time,
    ) -> Action {
        let mut head = Query {
            is_plain: false,
            entries: &[],
            ..*query
        };
        let fill = |entries: &mut Vec<u8>| entries.extend_from_slice(query.entries);
        match open.get_mut(query.cluster_session_id) {
            Some(session) if session.is_open() => {
                // Another sender is not reported: a client may not know yet that this member leads.
                if !session.may_ask(image, is_leader) {
                    return Action::Continue;
                }
                session.on_heard(time.mono_ns);
                // The service must know the session in order to answer it.
                head.log_position = head.log_position.max(session.opened_log_position());
                return self.accept(head, time, fill);
            }
            None if !is_leader && self.early.len() < EARLY_MAX => {
                let batch = self.batch(head, time, fill);
                self.early.push_back((batch, origin_of(image).clone()));
            }
            Some(_) | None => {}
        }
        Action::Continue
    }

    /// Accepts the batches whose sessions a follower has learned of, and drops those that have waited
    /// in vain.
    pub(super) fn review_early(&mut self, open: &OpenSessions, now_ns: i64) {
        while let Some((mut batch, origin)) = self.early.pop_front() {
            if let Some(session) = open.get(batch.head.cluster_session_id) {
                if !origin.may_act_for(&session.response().channel) {
                    self.give_back(batch);
                    continue;
                }
                batch.head.log_position =
                    batch.head.log_position.max(session.opened_log_position());
                self.arrived.push_back(batch);
            } else if now_ns - batch.arrived_ns >= EARLY_NS {
                self.give_back(batch);
            } else {
                return self.early.push_front((batch, origin));
            }
        }
    }

    fn accept(
        &mut self,
        head: Query<'static>,
        time: Time,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> Action {
        if self.pool.in_use() >= BATCHES_MAX {
            return Action::Abort;
        }
        let batch = self.batch(head, time, fill);
        self.arrived.push_back(batch);
        Action::Continue
    }

    fn batch(
        &mut self,
        head: Query<'static>,
        time: Time,
        fill: impl FnOnce(&mut Vec<u8>),
    ) -> Batch {
        let mut entries = self.pool.take();
        fill(&mut entries);
        Batch {
            head,
            entries,
            arrived_ns: time.mono_ns,
        }
    }
}

/// Tells a client why a batch is refused. A follower first has to connect to the client, so only a
/// repetition of the query gets the response.
#[cold]
pub(super) fn refuse(
    batch: &Batch,
    open: &mut OpenSessions,
    messenger: &mut Messenger,
    code: AnswerCode,
    detail: &str,
) {
    let id = batch.head.cluster_session_id;
    let Some(session) = open.get_mut(id) else {
        return;
    };
    if !messenger.leads() {
        session.connect_for_one_answer();
    }
    if session.poll_egress(messenger) == Progress::Awaited {
        return;
    }
    if batch.head.is_plain {
        messenger.send_event(session.egress(), id, -1, EventCode::Error, detail);
        return;
    }
    let mut entry = Vec::new();
    push_answer(&mut entry, code, detail.as_bytes());
    let (mut first_id, mut left) = (batch.head.first_id, Entries(&batch.entries).count());
    while left > 0 {
        let count = left.min(REFUSALS_LENGTH.div_ceil(entry.len()));
        session.egress().send(&Answer {
            cluster_session_id: id,
            first_id,
            log_position: 0,
            entries: &entry.repeat(count),
        });
        (first_id, left) = (first_id.wrapping_add(count as i64), left - count);
    }
}

/// Returns `refined`, the response channel to use for the one `received`, such that both are for
/// queries or neither is. The cluster's own `egress_channel` must not turn queries into writes, or
/// writes into queries.
pub(super) fn keep_alias(received: &str, refined: String) -> Result<String, UriError> {
    let is_wanted = is_for_queries(received);
    if is_wanted == is_for_queries(&refined) {
        return Ok(refined);
    }
    let mut channel = ChannelUri::parse(&refined)?;
    channel.put(keys::ALIAS, if is_wanted { ALIAS } else { "egress" })?;
    Ok(channel.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_client_decides_whether_its_session_is_for_queries() {
        let (plain, marked) = ("aeron:ipc?alias=queries-too", "aeron:ipc?alias=queries");
        for received in [plain, marked] {
            for refined in [plain, marked, "aeron:udp?endpoint=queries:1"] {
                let channel = keep_alias(received, refined.to_owned()).unwrap();
                assert_eq!(is_for_queries(&channel), received == marked, "{channel}");
            }
        }
    }
}
