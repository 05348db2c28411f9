//! Sends a backup query to each known member in turn, until one of them responds (09 §18).

use std::mem;

use taranis_runtime::{cycle::Rng, sbe::Message as _};
use taranis_transport::{
    client::{Adding, Aeron, ExclusivePublication, Subscription},
    security::{CredentialsSupplier, channel_for_credentials},
    uri::{ChannelUri, keys},
};

use super::{
    error::BackupError,
    identity::BackupIdentity,
    known_members::{Known, KnownMembers},
    start::Contexts,
    watch::Report,
};
use crate::{
    archive_ops::{
        login::Credentials,
        offer::{Appendix, BackupInfo},
    },
    client::PROTOCOL_VERSION,
    consensus::{
        codecs::{
            ConsensusMessage, EgressMessage, EventCode, backup::BackupQuery, egress::Challenge,
            ingress::ChallengeResponse,
        },
        identity::Trailer,
        known_nodes::{BackupProgress, revocations},
        members::Members,
        output::hash,
    },
};

/// The maximum number of fragments read per poll.
const FRAGMENT_LIMIT: usize = 10;

/// The pause after each answer in the survey.
const SURVEY_NS: i64 = 5_000_000_000;

/// A member's response.
pub(super) struct Answer {
    pub(super) info: BackupInfo,
    pub(super) report: Report,
    pub(super) committed: Option<i64>,
    voters: Option<u32>,
    trailer: Option<Trailer>,
}

/// What a query needs in each step.
pub(super) struct QueryContext<'a> {
    pub(super) aeron: &'a Aeron,
    pub(super) contexts: &'a Contexts,
    pub(super) identity: &'a mut BackupIdentity,
    /// The position up to which the copy restores the cluster's log, if that is known.
    pub(super) recorded: Option<i64>,
    pub(super) now_ns: i64,
}

/// The index of an endpoint that is being queried, or is queried next. It wraps around.
#[derive(Debug, Default)]
struct Cursor {
    at: usize,
    query: Option<PendingQuery>,
}

impl Cursor {
    fn advance(&mut self) {
        (self.at, self.query) = (self.at + 1, None);
    }
}

/// The members to query, and the subscription for their responses.
#[derive(Debug)]
pub(super) struct Sources {
    answers: Subscription,
    /// The resolved channel of the `answers` subscription, to which members send responses.
    response_channel: String,
    configured: Vec<String>,
    pub(super) known: KnownMembers,
    /// The configured and the learned endpoints.
    endpoints: Vec<String>,
    /// The member that is asked for a snapshot and a log.
    source: Cursor,
    /// The member that the survey asks, and from when on.
    survey: Cursor,
    survey_ns: i64,
    /// Whether to request the oldest snapshot instead of the latest. An operator may have begun the
    /// cluster's log anew from a snapshot (the seed), and such a log is useless without that
    /// snapshot (09 §19.4 S 5).
    pub(super) seeks_seed: bool,
}

/// A backup query to one member that is awaiting its response.
#[derive(Debug)]
struct PendingQuery {
    endpoint: String,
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
        mut configured: Vec<String>,
        known: KnownMembers,
        rng: &mut Rng,
    ) -> Self {
        rng.shuffle(&mut configured);
        Self {
            answers,
            response_channel,
            endpoints: known.merged_with(&configured),
            configured,
            known,
            source: Cursor::default(),
            survey: Cursor::default(),
            survey_ns: i64::MAX,
            seeks_seed: false,
        }
    }

    /// Returns the endpoint that is being queried for a snapshot and a log, or is queried next.
    pub(super) fn endpoint(&self) -> String {
        self.endpoint_at(self.source.at)
    }

    fn endpoint_at(&self, at: usize) -> String {
        let at = at % self.endpoints.len().max(1);
        self.endpoints.get(at).cloned().unwrap_or_default()
    }

    /// Abandons the current query and moves on to the next member.
    pub(super) fn next_member(&mut self) {
        self.source.advance();
    }

    /// Makes the member at `endpoint` the next one to be queried.
    pub(super) fn prefer(&mut self, endpoint: &str) {
        let at = self.endpoints.iter().position(|it| it == endpoint);
        self.source.at = at.unwrap_or(self.source.at);
    }

    /// Advances the query, and returns the response once a member of this node's cluster has sent
    /// it.
    pub(super) fn ask(
        &mut self,
        ctx: &mut QueryContext<'_>,
    ) -> Result<Option<Answer>, BackupError> {
        (self.survey.query, self.survey_ns) = (None, ctx.now_ns.saturating_add(SURVEY_NS));
        let mut cursor = mem::take(&mut self.source);
        let polled = self.poll(&mut cursor, ctx);
        self.source = cursor;
        polled
    }

    /// Queries one member after the other, between the queries for snapshots. That shows how far the
    /// cluster has come, and keeps the list of members current. Otherwise all members that the node
    /// knows could be replaced while it follows the log of the last one.
    pub(super) fn survey(
        &mut self,
        ctx: &mut QueryContext<'_>,
    ) -> Result<Option<Answer>, BackupError> {
        if ctx.now_ns < self.survey_ns {
            return Ok(None);
        }
        let mut cursor = mem::take(&mut self.survey);
        let polled = self.poll(&mut cursor, ctx);
        if !matches!(polled, Ok(None)) {
            cursor.advance();
            self.survey_ns = ctx.now_ns.saturating_add(SURVEY_NS);
        }
        self.survey = cursor;
        polled
    }

    /// Returns the longest time in which the survey reaches every member.
    pub(super) fn round_ns(&self, contexts: &Contexts) -> i64 {
        let one_ns = SURVEY_NS.saturating_add(contexts.backup.response_timeout.0);
        one_ns.saturating_mul(self.endpoints.len() as i64)
    }

    /// Takes a roster's members, and keeps the cursors at their endpoints.
    fn learn(&mut self, members: &Members, voters: u32, cursor: &mut Cursor) {
        let known = members
            .iter()
            .zip(0..u32::BITS)
            .map(|(member, at)| match voters >> at & 1 {
                0 => Known::Other(member.consensus.clone()),
                _ => Known::Voter(member.clone()),
            });
        if self.known.replace(known.collect()) {
            let (source, queried) = (self.endpoint(), self.endpoint_at(cursor.at));
            self.endpoints = self.known.merged_with(&self.configured);
            self.prefer(&source);
            cursor.at = (self.endpoints.iter().position(|it| *it == queried)).unwrap_or(0);
        }
    }

    /// Advances the query of a cursor, which moves on if its member does not answer in time.
    fn poll(
        &mut self,
        cursor: &mut Cursor,
        ctx: &mut QueryContext<'_>,
    ) -> Result<Option<Answer>, BackupError> {
        let Some(query) = &mut cursor.query else {
            cursor.query = Some(self.begin(self.endpoint_at(cursor.at), ctx)?);
            return Ok(None);
        };
        if let Some(publication) = query.publication.poll_mut()? {
            (query.unsent).take_if(|message| publication.offer(message).is_ok());
        }
        let answer = query.poll_response(&mut self.answers, ctx.aeron);
        let answer = answer.map_err(|why| BackupError::Refused {
            endpoint: query.endpoint.clone(),
            why,
        })?;
        let Some(answer) = answer else {
            if ctx.now_ns.saturating_sub(query.since_ns) > ctx.contexts.backup.response_timeout.0 {
                cursor.advance();
            }
            return Ok(None);
        };
        cursor.query = None;
        (ctx.identity).check(
            answer.trailer.and_then(|it| it.identity),
            &answer.report.endpoint,
        )?;
        if answer.trailer.is_some_and(|it| it.sender.is_some())
            && let Ok(members) = answer.info.cluster_members.parse::<Members>()
        {
            self.learn(&members, answer.voters.unwrap_or(0), cursor);
        }
        Ok(Some(answer))
    }

    fn begin(&self, endpoint: String, ctx: &QueryContext<'_>) -> Result<PendingQuery, BackupError> {
        let (aeron, contexts) = (ctx.aeron, ctx.contexts);
        let mut channel = ChannelUri::parse(&contexts.module.consensus_channel)?;
        channel.put(keys::ENDPOINT, &endpoint)?;
        if !channel.contains(keys::TERM_LENGTH) {
            channel.put(keys::TERM_LENGTH, "64k")?;
        }
        let stream_id = self.answers.stream_id();
        let mut supplier = contexts.credentials.as_ref().map(Credentials::supplier);
        let supplied = supplier.as_mut().map(|it| it.encoded_credentials());
        let set = contexts.backup.credentials.as_bytes();
        let mut channel = channel.to_string();
        if supplier.is_some() || !set.is_empty() {
            channel = channel_for_credentials(aeron, &channel)?;
        }
        let query = BackupQuery {
            correlation_id: aeron.next_correlation_id(),
            response_stream_id: stream_id,
            version: PROTOCOL_VERSION,
            log_position: Some(if self.seeks_seed { 0 } else { i64::MAX }),
            response_channel: &self.response_channel,
            encoded_credentials: supplied.as_deref().unwrap_or(set),
        };
        let progress = BackupProgress {
            backup_id: hash(0, contexts.module.dir.as_os_str().as_encoded_bytes()).cast_signed()
                & i64::MAX,
            log_position: ctx.recorded,
            free_bytes: contexts.space.shortage(),
            revocations: Some(revocations(aeron.counters())),
        };
        Ok(PendingQuery {
            endpoint,
            since_ns: ctx.now_ns,
            publication: Adding::Pending(
                aeron.async_add_exclusive_publication(&channel, stream_id)?,
            ),
            correlation_id: query.correlation_id,
            unsent: Some([query.to_vec(), progress.to_vec()].concat()),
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
                    // Without a commit position, only the last term's first entry is known.
                    let in_term = response.last_term_base_log_position.saturating_add(1);
                    let appendix = Appendix::of(&response, message.payload);
                    let committed = appendix.map(|it| it.commit_position);
                    let report = Report {
                        endpoint: self.endpoint.clone(),
                        term: response.last_leadership_term_id,
                        committed: committed.unwrap_or(in_term),
                    };
                    answer = Some(Answer {
                        info: BackupInfo::of(&response),
                        report,
                        committed,
                        voters: appendix.and_then(|it| it.voters),
                        trailer: Trailer::of(message.payload),
                    });
                }
                return;
            }
            match EgressMessage::decode(message.payload) {
                Ok(EgressMessage::SessionEvent(event)) if event.correlation_id == query_id => {
                    let reason = || format!("{} {}", event.code.aeron_name(), event.detail);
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
