//! The queues between the ingress and the services, and the executor of the read index protocol.

use std::collections::VecDeque;

use taranis_runtime::sbe::Message;
use taranis_transport::log::Refused;

use super::{ReadsNeeds, refusal};
use crate::{
    consensus::{
        codecs::{
            consensus::CommitPosition,
            query::{QUERY_HEAD, Query},
        },
        protocol::To,
        read_index::{Output, ReadMessage, ReadProtocol},
    },
    module::{
        component::Due,
        error::ModuleError,
        sessions::{Batch, access::QueryAccess},
    },
};

/// The time after which a query that has not reached its service is dropped.
const TIMEOUT_NS: i64 = 5_000_000_000;
/// The part of the control stream's window that queries leave free. A service that stands still
/// must not keep the others from being told to join a log.
const CONTROL_RESERVE: usize = 8 * 1_024;
/// The length of the buffer for a message to another member.
const MESSAGE_MAX: usize = 64;

/// The queries on their way to the services.
#[derive(Debug)]
pub(super) struct Pipeline {
    protocol: ReadProtocol,
    outputs: Vec<Output>,
    /// The batches that wait for a read index, with their numbers in the protocol.
    unconfirmed: VecDeque<(u64, Batch)>,
    /// The batches that wait for room on the control stream.
    ready: VecDeque<Batch>,
}

impl Pipeline {
    pub(super) const fn new(protocol: ReadProtocol) -> Self {
        Self {
            protocol,
            outputs: Vec::new(),
            unconfirmed: VecDeque::new(),
            ready: VecDeque::new(),
        }
    }

    pub(super) fn due(&self, needs: &ReadsNeeds<'_>) -> Due {
        if !self.ready.is_empty() {
            // The queries wait while the member's replay is being checked, or a vote is open.
            let is_held = !needs.comparison.allows_queries();
            return if is_held { Due::Pending } else { Due::Busy };
        }
        let oldest = self.unconfirmed.front();
        let expiry_ns = oldest.map(|(_, batch)| batch.arrived_ns.saturating_add(TIMEOUT_NS));
        let deadlines = [expiry_ns, self.protocol.due_ns(&needs.view())];
        let due_ns = deadlines.into_iter().flatten().min();
        due_ns.map_or(Due::Idle, Due::By)
    }

    pub(super) fn on_message(&mut self, message: &ReadMessage, needs: &mut ReadsNeeds<'_>) {
        self.protocol
            .on_message(message, &needs.view(), &mut self.outputs);
        self.perform(needs);
    }

    pub(super) fn poll(&mut self, needs: &mut ReadsNeeds<'_>) -> Result<usize, ModuleError> {
        let work = self.admit(needs) + self.expire(needs);
        self.protocol.advance(&needs.view(), &mut self.outputs);
        Ok(work + self.perform(needs) + self.pass_on(needs)?)
    }

    pub(super) fn drop_queries(&mut self, sessions: &mut QueryAccess<'_>) {
        self.protocol.abandon_queries();
        let unconfirmed = self.unconfirmed.drain(..).map(|(_, batch)| batch);
        for batch in unconfirmed.chain(self.ready.drain(..)) {
            sessions.release_queries(batch);
        }
    }

    /// Queues or refuses the batches that have arrived.
    fn admit(&mut self, needs: &mut ReadsNeeds<'_>) -> usize {
        needs.sessions.review_early_queries(needs.now.mono_ns);
        let mut work = 0;
        while let Some(batch) = needs.sessions.take_queries() {
            work += 1;
            if let Some((code, detail)) = refusal::reason(&batch, needs) {
                needs.sessions.refuse_queries(batch, code, &detail);
            } else if batch.head.is_linearizable && !refusal::skips_read_index(&batch, needs) {
                let number = self.protocol.on_query();
                self.unconfirmed.push_back((number, batch));
            } else {
                self.ready.push_back(batch);
            }
        }
        work
    }

    fn expire(&mut self, needs: &mut ReadsNeeds<'_>) -> usize {
        let oldest_ns = needs.now.mono_ns.saturating_sub(TIMEOUT_NS);
        let is_expired = |batch: &Batch| batch.arrived_ns <= oldest_ns;
        let mut work = 0;
        while self.ready.front().is_some_and(is_expired)
            && let Some(batch) = self.ready.pop_front()
        {
            needs.sessions.release_queries(batch);
            work += 1;
        }
        while self.unconfirmed.front().is_some_and(|it| is_expired(&it.1))
            && let Some((_, batch)) = self.unconfirmed.pop_front()
        {
            needs.sessions.release_queries(batch);
            work += 1;
        }
        if self.unconfirmed.is_empty() {
            self.protocol.abandon_queries();
        }
        work
    }

    /// Carries out the protocol's outputs, and returns their number.
    fn perform(&mut self, needs: &mut ReadsNeeds<'_>) -> usize {
        let work = self.outputs.len();
        for output in self.outputs.drain(..) {
            match output {
                Output::Send(to, message) => send(to, &message, needs),
                Output::Release { through, index } => {
                    let covered = self.unconfirmed.partition_point(|it| it.0 <= through);
                    for (_, mut batch) in self.unconfirmed.drain(..covered) {
                        batch.head.log_position = batch.head.log_position.max(index);
                        self.ready.push_back(batch);
                    }
                }
            }
        }
        work
    }

    /// Offers the ready batches to the services, and returns how many the stream has taken.
    fn pass_on(&mut self, needs: &mut ReadsNeeds<'_>) -> Result<usize, ModuleError> {
        if !needs.comparison.allows_queries() {
            return Ok(0);
        }
        let control = needs.services.publication();
        let mut work = 0;
        while let Some(Batch { head, entries, .. }) = self.ready.front() {
            let needed = QUERY_HEAD + entries.len() + CONTROL_RESERVE;
            if control
                .available_window()
                .is_none_or(|window| window < needed as i64)
            {
                break;
            }
            let head = Query { entries, ..*head }.head();
            match control.offer_parts(&[&head, entries]) {
                Ok(_) => work += 1,
                Err(Refused::AdminAction) => return Ok(work + 1),
                Err(refused) if refused.is_temporary() => break,
                Err(cause) => {
                    let stream = "control stream";
                    return Err(ModuleError::Stream { stream, cause });
                }
            }
            if let Some(batch) = self.ready.pop_front() {
                needs.sessions.release_queries(batch);
            }
        }
        Ok(work)
    }
}

fn send(to: i32, message: &ReadMessage, needs: &mut ReadsNeeds<'_>) {
    match message {
        ReadMessage::ReadIndex(question) => offer(to, question, needs),
        ReadMessage::Confirm(confirm) => offer(to, confirm, needs),
        ReadMessage::Echo(echo) => offer(to, echo, needs),
        ReadMessage::Grant(grant) => {
            // The election may be holding this commit position back (09 §19.4 G 6).
            let commit = CommitPosition {
                leadership_term_id: grant.leadership_term_id,
                log_position: grant.log_position,
                leader_member_id: grant.leader_member_id,
            };
            offer(to, &commit, needs);
            offer(to, grant, needs);
        }
    }
}

/// Sends a message to a member without allocating.
fn offer(to: i32, message: &impl Message, needs: &mut ReadsNeeds<'_>) {
    let mut buffer = [0; MESSAGE_MAX];
    let length = message.encode(&mut buffer);
    let length = length.expect("the messages of a read have at most 64 bytes");
    let sent = needs
        .peers
        .send_bytes(To::Member(to), buffer.split_at(length).0);
    needs.faults.check(sent);
}
