//! Sends a backup query to each known member in turn, until one of them responds (09 §18).

use taranis_runtime::{cycle::Rng, sbe::Message as _};
use taranis_transport::{
    client::{Adding, Aeron, ExclusivePublication, Subscription},
    security::CredentialsSupplier,
};

use super::{
    error::BackupError, identity::BackupIdentity, known_members::KnownMembers, start::Contexts,
};
use crate::{
    archive_ops::{login::Credentials, offer::BackupInfo},
    client::PROTOCOL_VERSION,
    consensus::{
        codecs::{
            ConsensusMessage, EgressMessage, EventCode, backup::BackupQuery, egress::Challenge,
            ingress::ChallengeResponse,
        },
        identity::Trailer,
        members::Members,
    },
};

/// The maximum number of fragments read per poll.
const FRAGMENT_LIMIT: usize = 10;

/// The interval at which a cluster with a roster is queried for its members.
const REFRESH_NS: i64 = 5_000_000_000;

/// A member's response, and its trailer if it has one.
type Answer = (BackupInfo, Option<Trailer>);

/// The members to query, and the subscription for their responses.
#[derive(Debug)]
pub(super) struct Sources {
    answers: Subscription,
    /// The resolved channel of the `answers` subscription, to which members send responses.
    response_channel: String,
    configured: Vec<String>,
    pub(super) known: KnownMembers,
    /// The time of the next query for the members, or `None` if the cluster has no roster.
    refresh_ns: Option<i64>,
    /// The configured and the learned endpoints.
    endpoints: Vec<String>,
    /// The index of the endpoint that is being queried, or is queried next.
    at: usize,
    pending_query: Option<PendingQuery>,
    /// Whether to request the oldest snapshot instead of the latest. An operator may have begun the
    /// cluster's log anew from a snapshot (the seed), and such a log is useless without that
    /// snapshot (09 §19.4 S 5).
    pub(super) seeks_seed: bool,
}

/// A backup query to one member that is awaiting its response.
#[derive(Debug)]
struct PendingQuery {
    since_ns: i64,
    publication: Adding<ExclusivePublication>,
    /// The correlation id of the query, or of the latest challenge response.
    correlation_id: i64,
    /// The encoded query or challenge response, until it has been sent.
    unsent: Option<Vec<u8>>,
    supplier: Option<Box<dyn CredentialsSupplier>>,
}

impl Sources {
    /// Creates the list of members to query. It shuffles the endpoints, so that backup nodes do not
    /// all copy from the same member.
    pub(super) fn new(
        answers: Subscription,
        response_channel: String,
        (mut configured, known): (Vec<String>, KnownMembers),
        rng: &mut Rng,
    ) -> Self {
        rng.shuffle(&mut configured);
        Self {
            answers,
            response_channel,
            endpoints: known.merged_with(&configured),
            configured,
            known,
            refresh_ns: None,
            at: 0,
            pending_query: None,
            seeks_seed: false,
        }
    }

    /// Returns the endpoint that is being queried, or is queried next.
    pub(super) fn endpoint(&self) -> String {
        self.endpoints.get(self.at).cloned().unwrap_or_default()
    }

    /// Abandons the current query and moves on to the next member.
    pub(super) fn next_member(&mut self) {
        self.pending_query = None;
        self.at = (self.at + 1) % self.endpoints.len().max(1);
    }

    /// Advances the query, and returns the response once a member of this node's cluster has sent
    /// it.
    pub(super) fn ask(
        &mut self,
        aeron: &Aeron,
        contexts: &Contexts,
        identity: &mut BackupIdentity,
        now_ns: i64,
    ) -> Result<Option<BackupInfo>, BackupError> {
        let Some((info, trailer)) = self.poll(aeron, contexts, now_ns)? else {
            return Ok(None);
        };
        identity.check(trailer.and_then(|it| it.identity), &self.endpoint())?;
        let has_roster = trailer.is_some_and(|it| it.sender.is_some());
        self.refresh_ns = has_roster.then(|| now_ns.saturating_add(REFRESH_NS));
        if has_roster && let Ok(members) = info.cluster_members.parse::<Members>() {
            self.learn(&members);
        }
        Ok(Some(info))
    }

    /// Keeps the list of members current between the queries for snapshots. Otherwise all members
    /// that the node knows could be replaced while it follows the log of the last one.
    pub(super) fn refresh(
        &mut self,
        aeron: &Aeron,
        contexts: &Contexts,
        identity: &mut BackupIdentity,
        now_ns: i64,
    ) -> Result<(), BackupError> {
        if self.refresh_ns.is_none_or(|at_ns| now_ns < at_ns) {
            return Ok(());
        }
        let polled = self.ask(aeron, contexts, identity, now_ns);
        polled.map(drop).inspect_err(|_| {
            self.next_member();
            self.refresh_ns = Some(now_ns.saturating_add(REFRESH_NS));
        })
    }

    fn learn(&mut self, members: &Members) {
        let endpoints = members.iter().map(|it| it.consensus.clone());
        if self.known.replace(endpoints.collect()) {
            let current = self.endpoint();
            self.endpoints = self.known.merged_with(&self.configured);
            self.at = (self.endpoints.iter().position(|it| *it == current)).unwrap_or(0);
        }
    }

    fn poll(
        &mut self,
        aeron: &Aeron,
        contexts: &Contexts,
        now_ns: i64,
    ) -> Result<Option<Answer>, BackupError> {
        let Some(pending_query) = &mut self.pending_query else {
            self.pending_query = Some(self.begin(aeron, contexts, now_ns)?);
            return Ok(None);
        };
        if let Some(publication) = pending_query.publication.poll_mut()? {
            pending_query
                .unsent
                .take_if(|message| publication.offer(message).is_ok());
        }
        let waited_ns = now_ns.saturating_sub(pending_query.since_ns);
        let answer = pending_query.poll_response(&mut self.answers, aeron);
        let answer = answer.map_err(|why| BackupError::Refused {
            endpoint: self.endpoint(),
            why,
        })?;
        if answer.is_some() {
            self.pending_query = None;
        } else if waited_ns > contexts.backup.response_timeout.0 {
            self.next_member();
        }
        Ok(answer)
    }

    fn begin(
        &self,
        aeron: &Aeron,
        contexts: &Contexts,
        now_ns: i64,
    ) -> Result<PendingQuery, BackupError> {
        let channel = format!("aeron:udp?endpoint={}|term-length=64k", self.endpoint());
        let stream_id = self.answers.stream_id();
        let mut supplier = contexts.credentials.as_ref().map(Credentials::supplier);
        let supplied = supplier.as_mut().map(|it| it.encoded_credentials());
        let set = contexts.backup.credentials.as_bytes();
        let query = BackupQuery {
            correlation_id: aeron.next_correlation_id(),
            response_stream_id: stream_id,
            version: PROTOCOL_VERSION,
            log_position: Some(if self.seeks_seed { 0 } else { i64::MAX }),
            response_channel: &self.response_channel,
            encoded_credentials: supplied.as_deref().unwrap_or(set),
        };
        Ok(PendingQuery {
            since_ns: now_ns,
            publication: Adding::Pending(
                aeron.async_add_exclusive_publication(&channel, stream_id)?,
            ),
            correlation_id: query.correlation_id,
            unsent: Some(query.to_vec()),
            supplier,
        })
    }
}

impl PendingQuery {
    /// Polls for the response. Returns the reason as an error if the query was rejected.
    fn poll_response(
        &mut self,
        answers: &mut Subscription,
        aeron: &Aeron,
    ) -> Result<Option<Answer>, String> {
        let (query_id, mut answer, mut refusal) = (self.correlation_id, None, None);
        answers.poll(FRAGMENT_LIMIT, |message| {
            if let Ok(ConsensusMessage::BackupResponse(response)) =
                ConsensusMessage::decode(message.payload)
            {
                if response.correlation_id == query_id {
                    answer = Some((BackupInfo::of(&response), Trailer::of(message.payload)));
                }
                return;
            }
            match EgressMessage::decode(message.payload) {
                Ok(EgressMessage::SessionEvent(event)) if event.correlation_id == query_id => {
                    let reason = || format!("{:?} {}", event.code, event.detail);
                    refusal = (event.code != EventCode::Ok).then(reason);
                }
                Ok(EgressMessage::Challenge(challenge)) if challenge.correlation_id == query_id => {
                    refusal = self.answer_challenge(&challenge, aeron).err();
                }
                // Ignore responses to abandoned queries and messages for other nodes.
                Ok(_) | Err(_) => {}
            }
        });
        refusal.map_or(Ok(answer), Err)
    }

    fn answer_challenge(&mut self, challenge: &Challenge<'_>, aeron: &Aeron) -> Result<(), String> {
        let supplier = self.supplier.as_mut();
        let supplier = supplier.ok_or("it sent a challenge, but no credentials supplier is set")?;
        self.correlation_id = aeron.next_correlation_id();
        let response = ChallengeResponse {
            correlation_id: self.correlation_id,
            cluster_session_id: challenge.cluster_session_id,
            encoded_credentials: &supplier.on_challenge(challenge.encoded_challenge),
        };
        self.unsent = Some(response.to_vec());
        Ok(())
    }
}
