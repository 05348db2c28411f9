//! The non-blocking state machine that opens a session with a cluster (08 §4.2, §4.3).
//!
//! A connect request can go unanswered: a member that begins an election discards the requests that
//! it has not read, and followers redirect clients to a dead leader until they notice its death.
//! The request is therefore repeated, always with the same correlation id. By that id a leader
//! recognises a repetition, and the session recognises spare sessions (`spares`).

mod admission;
mod contacts;
pub(super) mod spares;
#[cfg(test)]
mod tests;

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::{
    client::{Aeron, ClientError, ImageHandlers, Pending, RetriedRequest, Subscription},
    log::Action,
    security::CredentialsSupplier,
    uri::{ChannelUri, Media, keys},
};

use super::{
    affiliation::{Affiliation, trailer_of},
    context::ClusterContext,
    endpoints::Endpoints,
    error::{AWAITING_LEADER, AWAITING_MEMBER, AWAITING_SESSION, ClusterError, password_hint},
    local,
    protection::protect,
    session::{ClusterSession, SessionInfo},
};
use crate::consensus::{
    codecs::{
        EgressMessage, EventCode,
        ingress::{ChallengeResponse, SessionConnectRequest},
        resumption,
    },
    identity::{Identity, Trailer},
};
use admission::Admission;
use contacts::Contacts;
use spares::Spares;

/// The version of the client protocol, 0.3.0 (08 §1.3).
pub const PROTOCOL_VERSION: i32 = 3 << 8;
/// The detail with which Aeron and Taranis refuse a session because they have too many.
pub(super) const SESSION_LIMIT: &str = "concurrent session limit";
/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The leader heartbeat timeout to assume if the cluster does not report one.
const HEARTBEAT_TIMEOUT_NS: i64 = 10_000_000_000;
/// The longest wait before the first repetition. Each later wait is twice as long.
const FIRST_RETRY_NS: i64 = 1_000_000_000;
const LONGEST_RETRY_NS: i64 = 4_000_000_000;
/// The bounds of the pause before a request that follows a second or later redirect. While the leader's
/// name leads to a follower, each request is redirected, and costs that follower two log buffers.
const FIRST_PAUSE_NS: i64 = 10_000_000;
const LONGEST_PAUSE_NS: i64 = 250_000_000;

/// A non-blocking attempt to open a session. Poll it once per duty cycle until it returns the
/// session.
///
/// An unanswered request is repeated after a second, or after a quarter of the `message_timeout` if
/// that is shorter, and then at intervals that grow to 4 s. A Taranis leader recognises a
/// repetition. If another leader opens a second session for it, the client closes that session.
#[derive(Debug)]
pub struct Connect {
    context: ClusterContext,
    endpoints: Endpoints,
    pub(super) credentials: Option<Box<dyn CredentialsSupplier>>,
    deadline_ns: i64,
    step: Step,
    contacts: Contacts,
    admission: Admission,
    correlation_id: Option<i64>,
    /// The number of requests that have no final response yet.
    unanswered: usize,
    retry_interval_ns: i64,
    repeat_ns: Option<i64>,
    /// The pause after the next redirect or discarded request, and the end of the last one.
    pause_ns: i64,
    paused_until_ns: i64,
    /// Whether the session limit was reported while an earlier request may have held a place.
    has_met_limit: bool,
    affiliation: Affiliation,
    /// Another cluster that has answered, and whether the client's own has.
    other_cluster: Option<Identity>,
    has_met_own: bool,
}

#[derive(Debug)]
enum Step {
    Egress(RetriedRequest<Subscription>),
    /// The egress of a client on a member's driver gets its destinations.
    Destinations(Box<Subscription>, Vec<Pending<()>>),
    Asking(Box<Subscription>),
    /// A placeholder during a poll, and the state after success or an error.
    Vacant,
}

/// The cluster's response to the connect request.
enum Answer {
    SessionInfo(SessionInfo),
    Redirect {
        leader_member_id: i32,
        endpoints: String,
    },
    Challenge {
        cluster_session_id: i64,
        challenge: Vec<u8>,
    },
    Refused(String),
    LoginRefused(String),
    /// The leader has discarded the request, because an election has begun.
    Discarded,
}

impl Connect {
    /// Starts to connect. The context's `message_timeout` counts from `now`.
    ///
    /// # Errors
    /// Fails if a channel or the endpoints cannot be parsed, or are required but not set.
    pub fn new(context: ClusterContext, now: Now) -> Result<Self, ClusterError> {
        Self::again(context, None, now)
    }

    /// Like `new`, for a session that succeeds one with the cluster `identity`.
    pub(crate) fn again(
        context: ClusterContext,
        identity: Option<Identity>,
        now: Now,
    ) -> Result<Self, ClusterError> {
        Self::with_learned(context, &Endpoints::default(), identity, now)
    }

    /// Like `new`, but also tries the endpoints that an earlier session has learned. If a member's
    /// learned and configured endpoints differ, either may be stale, so both are tried. Only the
    /// cluster with that session's `identity` may open this one.
    pub(super) fn with_learned(
        context: ClusterContext,
        learned: &Endpoints,
        identity: Option<Identity>,
        now: Now,
    ) -> Result<Self, ClusterError> {
        let configured = Endpoints::parse(&context.ingress_endpoints)?;
        let context = context.concluded(&configured)?;
        let endpoints = learned.extended(&configured);
        let timeout_ns = context.message_timeout.0;
        let contacts = Contacts::new(&endpoints, configured.contradicted_by(learned));
        Ok(Self {
            affiliation: Affiliation::new(identity, context.accepts_other_cluster),
            other_cluster: None,
            has_met_own: false,
            context,
            endpoints,
            credentials: None,
            deadline_ns: now.mono_ns.saturating_add(timeout_ns),
            step: Step::Egress(RetriedRequest::unsent()),
            contacts,
            admission: Admission::default(),
            correlation_id: None,
            unanswered: 0,
            retry_interval_ns: FIRST_RETRY_NS.min(timeout_ns / 4),
            repeat_ns: None,
            pause_ns: 0,
            paused_until_ns: i64::MIN,
            has_met_limit: false,
        })
    }

    /// Authenticates with the credentials from `supplier`, which also answers challenges. Without a
    /// supplier, the context's credentials are sent and a challenge is an error.
    #[must_use]
    pub fn with_credentials(mut self, supplier: Box<dyn CredentialsSupplier>) -> Self {
        self.credentials = Some(supplier);
        self
    }

    /// Advances the attempt, and returns the session once it is open. Do not call this again after
    /// it has returned a session or an error.
    ///
    /// # Errors
    /// - [`ClusterError::Timeout`] if the message timeout has passed.
    /// - [`ClusterError::Refused`] if the cluster refuses the session.
    /// - [`ClusterError::Challenged`] if the cluster sends a challenge and there is no credentials
    ///   supplier.
    /// - [`ClusterError::Client`] if the Aeron client is closed, or the media driver refuses the
    ///   publications to all members.
    pub fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
    ) -> Result<Option<ClusterSession>, ClusterError> {
        if aeron.is_closed() {
            return Err(ClientError::Closed.into());
        }
        self.step = match std::mem::replace(&mut self.step, Step::Vacant) {
            Step::Egress(mut request) => match request.poll(|| self.add_egress(aeron))? {
                Some(egress) if self.is_local() => {
                    let channel = ChannelUri::parse(&self.context.egress_channel)?;
                    let pending = local::add_destinations(&egress, &channel)?;
                    Step::Destinations(Box::new(egress), pending)
                }
                Some(egress) => Step::Asking(Box::new(egress)),
                None => Step::Egress(request),
            },
            Step::Destinations(egress, mut pending) => {
                while let Some(last) = pending.last_mut()
                    && last.poll()?.is_some()
                {
                    pending.pop();
                }
                match pending.is_empty() {
                    true => Step::Asking(egress),
                    false => Step::Destinations(egress, pending),
                }
            }
            Step::Asking(mut egress) => {
                if let Some(opened) = self.ask(aeron, &mut egress, now)?
                    && let Some(ingress) = self.contacts.take(opened.leader_member_id)
                {
                    let (context, endpoints) = (self.context.clone(), self.endpoints.clone());
                    let mut session = ClusterSession::new(
                        aeron.clone(),
                        context,
                        endpoints,
                        ingress,
                        *egress,
                        opened,
                    );
                    let repeated = self.correlation_id.filter(|_| self.unanswered > 1);
                    session.on_opened(&mut self.affiliation, repeated.map(Spares::of_request));
                    session.keep_credentials(self.credentials.take());
                    return Ok(Some(session));
                }
                Step::Asking(egress)
            }
            Step::Vacant => {
                return Err(ClusterError::Closed {
                    why: "the connection attempt has ended",
                });
            }
        };
        if now.mono_ns > self.deadline_ns {
            return Err(self.timeout());
        }
        Ok(None)
    }

    /// Gives an attempt that has timed out another timeout, if only its own media driver has held it up. Returns
    /// whether it did. A new attempt would queue the same commands behind these, and so keep that driver behind.
    pub(super) fn prolong(&mut self, now: Now) -> bool {
        let is_held_up = self.contacts.awaits_driver();
        if is_held_up {
            self.deadline_ns = now.mono_ns.saturating_add(self.context.message_timeout.0);
        }
        is_held_up
    }

    fn add_egress(&self, aeron: &Aeron) -> Result<Pending<Subscription>, ClusterError> {
        let mut uri = ChannelUri::parse(&self.context.egress_channel)?;
        if uri.media() == Media::Udp {
            uri.put(keys::REJOIN, "false")?;
        }
        if self.is_local() {
            local::make_manual(&mut uri)?;
        }
        let (channel, stream_id) = (
            protect(aeron, uri.to_string(), false)?,
            self.context.egress_stream_id,
        );
        Ok(aeron.async_add_subscription(&channel, stream_id, ImageHandlers::default())?)
    }

    fn is_local(&self) -> bool {
        local::is_local(&self.context.egress_channel)
    }

    fn response_channel(&self, egress: &Subscription) -> Option<String> {
        match self.is_local() {
            true => local::response_channel(egress, &self.context.egress_channel),
            false => egress.try_resolve_channel_endpoint_port(),
        }
    }

    /// Handles a response, or sends the request where it is due. Returns the session's ids once the
    /// cluster has opened it.
    fn ask(
        &mut self,
        aeron: &Aeron,
        egress: &mut Subscription,
        now: Now,
    ) -> Result<Option<SessionInfo>, ClusterError> {
        if let Some(correlation_id) = self.correlation_id
            && self.contacts.has_contacted()
            && let Some((answer, trailer)) = poll_answer(egress, correlation_id)?
        {
            match trailer {
                Some(trailer) if self.affiliation.is_foreign(trailer) => {
                    self.on_foreign_answer(trailer, now);
                    return Ok(None);
                }
                Some(trailer) if matches!(answer, Answer::SessionInfo(_)) => {
                    self.affiliation.learn(trailer);
                }
                _ => self.has_met_own = true,
            }
            return self.on_answer(answer, correlation_id, now);
        }
        self.admission.poll(aeron, &self.endpoints, now.mono_ns);
        if self.repeat_ns.is_some_and(|at_ns| now.mono_ns >= at_ns) {
            self.retry_interval_ns = LONGEST_RETRY_NS.min(self.retry_interval_ns.saturating_mul(2));
            self.wait_from(now);
            self.contacts.ask_again(&self.endpoints);
        }
        if now.mono_ns >= self.paused_until_ns {
            self.contacts.has_credentials =
                self.credentials.is_some() || !self.context.credentials.as_bytes().is_empty();
            self.contacts
                .advance(aeron, &self.context, &self.endpoints)?;
        }
        if self.contacts.needs_request()
            && let Some(response_channel) = self.response_channel(egress)
        {
            let request = self.request(aeron, &response_channel);
            self.contacts.queue_request(request);
            self.unanswered += 1;
            self.wait_from(now);
        }
        self.contacts.send().map_err(ClusterError::NotTaken)?;
        Ok(None)
    }

    fn wait_from(&mut self, now: Now) {
        self.repeat_ns = Some(now.mono_ns.saturating_add(self.retry_interval_ns));
    }

    fn pause(&mut self, now: Now) {
        self.paused_until_ns = now.mono_ns.saturating_add(self.pause_ns);
        self.pause_ns = (2 * self.pause_ns).clamp(FIRST_PAUSE_NS, LONGEST_PAUSE_NS);
    }

    fn request(&mut self, aeron: &Aeron, response_channel: &str) -> Vec<u8> {
        let next_id = || resumption::marked(aeron.next_correlation_id());
        let client_info = format!(
            "name={} version={}",
            self.context.client_name,
            env!("CARGO_PKG_VERSION")
        );
        let credentials = match &mut self.credentials {
            Some(supplier) => supplier.encoded_credentials(),
            None => self.context.credentials.as_bytes().to_vec(),
        };
        let mut request = SessionConnectRequest {
            correlation_id: *self.correlation_id.get_or_insert_with(next_id),
            response_stream_id: self.context.egress_stream_id,
            version: PROTOCOL_VERSION,
            response_channel,
            encoded_credentials: &credentials,
            client_info: &client_info,
        }
        .to_vec();
        // The leader of another cluster then opens no session.
        if let Some(identity) = self.affiliation.required() {
            request.extend(Trailer::naming(Some(identity), -1).to_bytes());
        }
        request
    }

    /// Goes on to the other members.
    fn on_foreign_answer(&mut self, trailer: Trailer, now: Now) {
        self.other_cluster = trailer.identity.or(self.other_cluster);
        self.contacts.pass_over_latest();
        self.settle_request();
        self.contacts.seek_any(&self.endpoints);
        self.pause(now);
    }

    fn on_answer(
        &mut self,
        answer: Answer,
        correlation_id: i64,
        now: Now,
    ) -> Result<Option<SessionInfo>, ClusterError> {
        match answer {
            Answer::SessionInfo(opened) => return Ok(Some(opened)),
            Answer::Redirect {
                leader_member_id,
                endpoints,
            } => {
                self.endpoints = Endpoints::parse(&endpoints)?;
                self.settle_request();
                self.contacts.seek(leader_member_id);
                self.admission = Admission::Redirected;
                self.pause(now);
                self.wait_from(now);
            }
            Answer::Challenge {
                cluster_session_id,
                challenge,
            } => {
                let supplier = self.credentials.as_mut().ok_or(ClusterError::Challenged)?;
                let response = ChallengeResponse {
                    correlation_id,
                    cluster_session_id,
                    encoded_credentials: &supplier.on_challenge(&challenge),
                };
                self.contacts.queue_for_all(&response.to_vec());
                self.wait_from(now);
            }
            // The last place may have gone to an earlier request, whose session is about to open.
            Answer::Refused(detail) if detail == SESSION_LIMIT && self.unanswered > 1 => {
                self.has_met_limit = true;
                self.settle_request();
            }
            Answer::Refused(detail) => return Err(ClusterError::Refused { detail }),
            Answer::LoginRefused(detail) => {
                let detail = detail + password_hint(self.context.credentials.as_bytes());
                return Err(ClusterError::Refused { detail });
            }
            Answer::Discarded => {
                self.settle_request();
                self.contacts.seek_any(&self.endpoints);
                self.pause(now);
            }
        }
        Ok(None)
    }

    /// Counts a response that opens no session. The publications are kept for as long as any
    /// request may still open one, because a session belongs to the publication of its request.
    fn settle_request(&mut self) {
        self.unanswered = self.unanswered.saturating_sub(1);
        if self.unanswered == 0 {
            self.contacts.close_contacted();
        }
    }

    fn timeout(&self) -> ClusterError {
        if self.has_met_limit {
            let detail = SESSION_LIMIT.to_owned();
            return ClusterError::Refused { detail };
        }
        let found = self.other_cluster.filter(|_| !self.has_met_own);
        if let Some((expected, found)) = self.affiliation.required().zip(found) {
            let (expected, found) = (expected.get(), found.get());
            return ClusterError::OtherCluster { expected, found };
        }
        ClusterError::Timeout {
            waiting_for: self.waiting_for(),
            timeout_ms: self.context.message_timeout.0 / 1_000_000,
        }
    }

    /// Returns the step that is in progress.
    pub(super) fn waiting_for(&self) -> &'static str {
        match self.step {
            Step::Egress(_) | Step::Destinations(..) => "adding the egress subscription",
            _ if self.contacts.has_contacted() => AWAITING_SESSION,
            _ if self.contacts.has_refusal() => {
                "waiting for a member to listen; the media driver refused the publication to \
                 another, and this client's log says why"
            }
            // A member does not listen during an election.
            _ if self.is_local() || self.admission == Admission::Proven => AWAITING_LEADER,
            _ => AWAITING_MEMBER,
        }
    }
}

/// Reads the egress up to the first response to the request, and returns it with its trailer.
fn poll_answer(
    egress: &mut Subscription,
    correlation_id: i64,
) -> Result<Option<(Answer, Option<Trailer>)>, ClusterError> {
    let mut answer = Ok(None);
    egress.controlled_poll(FRAGMENT_LIMIT, |message| {
        // `Break` ends only one image's poll, and another member may have responded too.
        if !matches!(answer, Ok(None)) {
            return Action::Abort;
        }
        let found = match EgressMessage::decode(message.payload) {
            Ok(EgressMessage::SessionEvent(event)) if event.correlation_id == correlation_id => {
                match event.code {
                    EventCode::Ok => Answer::SessionInfo(SessionInfo {
                        cluster_session_id: event.cluster_session_id,
                        leadership_term_id: event.leadership_term_id,
                        leader_member_id: event.leader_member_id,
                        heartbeat_timeout_ns: event
                            .leader_heartbeat_timeout_ns
                            .unwrap_or(HEARTBEAT_TIMEOUT_NS),
                        image_id: message.header.session_id,
                    }),
                    EventCode::Redirect => Answer::Redirect {
                        leader_member_id: event.leader_member_id,
                        endpoints: event.detail.to_owned(),
                    },
                    EventCode::Error => Answer::Refused(event.detail.to_owned()),
                    EventCode::AuthenticationRejected => {
                        Answer::LoginRefused(event.detail.to_owned())
                    }
                    EventCode::Closed => Answer::Discarded,
                }
            }
            Ok(EgressMessage::Challenge(challenge))
                if challenge.correlation_id == correlation_id =>
            {
                Answer::Challenge {
                    cluster_session_id: challenge.cluster_session_id,
                    challenge: challenge.encoded_challenge.to_vec(),
                }
            }
            Ok(_) => return Action::Continue,
            Err(malformed) => {
                answer = Err(malformed.into());
                return Action::Break;
            }
        };
        answer = Ok(Some((found, trailer_of(message.payload))));
        Action::Break
    });
    answer
}
