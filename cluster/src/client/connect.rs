//! The non-blocking state machine that opens a session with a cluster (08 §4.2, §4.3).

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::{
    client::{
        Aeron, ClientError, ExclusivePublication, ImageHandlers, Pending, RetriedRequest,
        Subscription,
    },
    log::{Action, Refused},
    security::CredentialsSupplier,
    uri::{ChannelUri, Media, keys},
};

use super::{
    context::ClusterContext,
    endpoints::Endpoints,
    error::ClusterError,
    pending_ingress::PendingIngress,
    session::{ClusterSession, SessionInfo},
};
use crate::codecs::{
    EgressMessage, EventCode,
    ingress::{ChallengeResponse, SessionConnectRequest},
    resumption,
};

/// The version of the client protocol, 0.3.0 (08 §1.3).
pub(crate) const PROTOCOL_VERSION: i32 = 3 << 8;
/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The leader heartbeat timeout to assume if the cluster does not report one.
const HEARTBEAT_TIMEOUT_NS: i64 = 10_000_000_000;

/// A non-blocking attempt to open a session. Poll it once per duty cycle until it returns the
/// session.
#[derive(Debug)]
pub struct Connect {
    context: ClusterContext,
    endpoints: Endpoints,
    credentials: Option<Box<dyn CredentialsSupplier>>,
    deadline_ns: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Egress(RetriedRequest<Subscription>),
    /// Adding publications to the members. The request goes to the first one that connects.
    Ingress {
        egress: Subscription,
        members: Vec<PendingIngress>,
    },
    Request {
        egress: Subscription,
        ingress: Ingress,
    },
    Response {
        egress: Subscription,
        ingress: Ingress,
        correlation_id: i64,
    },
    /// Sending the response to the cluster's authentication challenge.
    AnswerChallenge {
        egress: Subscription,
        ingress: Ingress,
        cluster_session_id: i64,
        encoded_credentials: Vec<u8>,
    },
    /// A placeholder during a state transition, and the state after success or an error.
    Vacant,
}

/// The ingress publication on which the connect request is sent.
#[derive(Debug)]
struct Ingress {
    publication: ExclusivePublication,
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
}

impl Connect {
    /// Starts to connect. The context's `message_timeout` counts from `now`.
    ///
    /// # Errors
    /// Fails if a channel or the endpoints cannot be parsed, or are required but not set.
    pub fn new(context: ClusterContext, now: Now) -> Result<Self, ClusterError> {
        let endpoints = Endpoints::parse(&context.ingress_endpoints)?;
        let context = context.concluded(&endpoints)?;
        let deadline_ns = now.mono_ns.saturating_add(context.message_timeout.0);
        Ok(Self {
            context,
            endpoints,
            credentials: None,
            deadline_ns,
            step: Step::Egress(RetriedRequest::unsent()),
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
        let step = std::mem::replace(&mut self.step, Step::Vacant);
        let waiting_for = step.waiting_for();
        self.step = match step {
            Step::Egress(mut request) => match request.poll(|| self.add_egress(aeron))? {
                Some(egress) => Step::Ingress {
                    egress,
                    members: self.members(),
                },
                None => Step::Egress(request),
            },
            Step::Ingress { egress, members } => self.await_member(aeron, egress, members)?,
            Step::Request { egress, ingress } => self.request(aeron, egress, ingress)?,
            Step::Response {
                mut egress,
                ingress,
                correlation_id,
            } => match poll_answer(&mut egress, correlation_id)? {
                None => Step::Response {
                    egress,
                    ingress,
                    correlation_id,
                },
                Some(Answer::Redirect {
                    leader_member_id,
                    endpoints,
                }) => self.redirect(egress, leader_member_id, &endpoints)?,
                Some(Answer::Challenge {
                    cluster_session_id,
                    challenge,
                }) => {
                    let supplier = self.credentials.as_mut();
                    let supplier = supplier.ok_or(ClusterError::Challenged)?;
                    Step::AnswerChallenge {
                        egress,
                        ingress,
                        cluster_session_id,
                        encoded_credentials: supplier.on_challenge(&challenge),
                    }
                }
                Some(Answer::SessionInfo(opened)) => {
                    let both = (ingress.publication, egress);
                    let settings = (self.context.clone(), self.endpoints.clone());
                    return Ok(Some(ClusterSession::new(
                        aeron.clone(),
                        settings,
                        both,
                        opened,
                    )));
                }
            },
            Step::AnswerChallenge {
                egress,
                ingress,
                cluster_session_id,
                encoded_credentials,
            } => {
                let correlation_id = resumption::marked(aeron.next_correlation_id());
                let response = ChallengeResponse {
                    correlation_id,
                    cluster_session_id,
                    encoded_credentials: &encoded_credentials,
                };
                match self.ask(egress, ingress, (correlation_id, &response.to_vec()))? {
                    Step::Request { egress, ingress } => Step::AnswerChallenge {
                        egress,
                        ingress,
                        cluster_session_id,
                        encoded_credentials,
                    },
                    asked => asked,
                }
            }
            Step::Vacant => {
                return Err(ClusterError::Closed {
                    why: "the connection attempt has ended",
                });
            }
        };
        if now.mono_ns > self.deadline_ns {
            let timeout_ms = self.context.message_timeout.0 / 1_000_000;
            return Err(ClusterError::Timeout {
                waiting_for,
                timeout_ms,
            });
        }
        Ok(None)
    }

    fn add_egress(&self, aeron: &Aeron) -> Result<Pending<Subscription>, ClusterError> {
        let mut uri = ChannelUri::parse(&self.context.egress_channel)?;
        if uri.media() == Media::Udp {
            uri.put(keys::REJOIN, "false")?;
        }
        let stream_id = self.context.egress_stream_id;
        Ok(aeron.async_add_subscription(&uri.to_string(), stream_id, ImageHandlers::default())?)
    }

    fn members(&self) -> Vec<PendingIngress> {
        if self.endpoints.is_empty() {
            vec![PendingIngress::to(-1)]
        } else {
            self.endpoints.ids().map(PendingIngress::to).collect()
        }
    }

    fn await_member(
        &self,
        aeron: &Aeron,
        egress: Subscription,
        mut members: Vec<PendingIngress>,
    ) -> Result<Step, ClusterError> {
        let mut left = members
            .iter()
            .filter(|pending_ingress| !pending_ingress.is_refused())
            .count();
        for pending_ingress in &mut members {
            match pending_ingress.advance(aeron, (&self.context, &self.endpoints)) {
                Err(error) if pending_ingress.is_refused() && left > 1 => {
                    left -= 1;
                    let member = pending_ingress.member_id;
                    tracing::warn!(member, "the ingress publication was refused: {error}");
                }
                advanced => advanced?,
            }
        }
        let is_resolved = egress.try_resolve_channel_endpoint_port().is_some();
        let connected = members
            .iter_mut()
            .find(|pending_ingress| pending_ingress.is_connected());
        Ok(
            match connected
                .filter(|_| is_resolved)
                .and_then(PendingIngress::take)
            {
                Some(publication) => Step::Request {
                    egress,
                    ingress: Ingress { publication },
                },
                None => Step::Ingress { egress, members },
            },
        )
    }

    fn request(
        &mut self,
        aeron: &Aeron,
        egress: Subscription,
        ingress: Ingress,
    ) -> Result<Step, ClusterError> {
        let Some(response_channel) = egress.try_resolve_channel_endpoint_port() else {
            return Ok(Step::Request { egress, ingress });
        };
        let correlation_id = resumption::marked(aeron.next_correlation_id());
        let client_info = format!(
            "name={} version={}",
            self.context.client_name,
            env!("CARGO_PKG_VERSION")
        );
        let credentials = match &mut self.credentials {
            Some(supplier) => supplier.encoded_credentials(),
            None => self.context.credentials.as_bytes().to_vec(),
        };
        let request = SessionConnectRequest {
            correlation_id,
            response_stream_id: self.context.egress_stream_id,
            version: PROTOCOL_VERSION,
            response_channel: &response_channel,
            encoded_credentials: &credentials,
            client_info: &client_info,
        };
        self.ask(egress, ingress, (correlation_id, &request.to_vec()))
    }

    /// Offers a message whose response will carry `correlation_id`. Returns `Step::Request` if the
    /// offer must be retried.
    fn ask(
        &self,
        egress: Subscription,
        mut ingress: Ingress,
        (correlation_id, message): (i64, &[u8]),
    ) -> Result<Step, ClusterError> {
        match ingress.publication.offer(message) {
            Ok(_) => Ok(Step::Response {
                egress,
                ingress,
                correlation_id,
            }),
            Err(refused) if refused.is_temporary() && ingress.publication.is_connected() => {
                Ok(Step::Request { egress, ingress })
            }
            Err(refused @ Refused::MessageTooLong { .. }) => Err(ClusterError::NotTaken(refused)),
            // The member disconnected before the request was sent. Start again with all members.
            Err(_) => Ok(Step::Ingress {
                egress,
                members: self.members(),
            }),
        }
    }

    /// Connects to the leader, using the endpoints in the redirect.
    fn redirect(
        &mut self,
        egress: Subscription,
        leader: i32,
        endpoints: &str,
    ) -> Result<Step, ClusterError> {
        self.endpoints = Endpoints::parse(endpoints)?;
        let members = vec![PendingIngress::to(leader)];
        Ok(Step::Ingress { egress, members })
    }
}

impl Step {
    fn waiting_for(&self) -> &'static str {
        match self {
            Self::Egress(_) => "adding the egress subscription",
            Self::Ingress { members, .. } if members.iter().any(PendingIngress::is_refused) => {
                "waiting for a member to listen; the media driver refused the publication to \
                 another, and this client's log says why"
            }
            Self::Ingress { .. } | Self::Request { .. } => "waiting for a member to listen",
            Self::Response { .. } | Self::AnswerChallenge { .. } => "waiting for the session event",
            Self::Vacant => "failing",
        }
    }
}

fn poll_answer(
    egress: &mut Subscription,
    correlation_id: i64,
) -> Result<Option<Answer>, ClusterError> {
    let mut answer = Ok(None);
    egress.controlled_poll(FRAGMENT_LIMIT, |message| {
        match EgressMessage::decode(message.payload) {
            Ok(EgressMessage::SessionEvent(event)) if event.correlation_id == correlation_id => {
                answer = match event.code {
                    EventCode::Ok => Ok(Some(Answer::SessionInfo(SessionInfo {
                        cluster_session_id: event.cluster_session_id,
                        leadership_term_id: event.leadership_term_id,
                        leader_member_id: event.leader_member_id,
                        heartbeat_timeout_ns: event
                            .leader_heartbeat_timeout_ns
                            .unwrap_or(HEARTBEAT_TIMEOUT_NS),
                        image_id: message.header.session_id,
                    }))),
                    EventCode::Redirect => Ok(Some(Answer::Redirect {
                        leader_member_id: event.leader_member_id,
                        endpoints: event.detail.to_owned(),
                    })),
                    EventCode::Error | EventCode::AuthenticationRejected => {
                        Err(ClusterError::Refused {
                            detail: event.detail.to_owned(),
                        })
                    }
                    EventCode::Closed => Ok(None),
                };
                Action::Break
            }
            Ok(EgressMessage::Challenge(challenge))
                if challenge.correlation_id == correlation_id =>
            {
                answer = Ok(Some(Answer::Challenge {
                    cluster_session_id: challenge.cluster_session_id,
                    challenge: challenge.encoded_challenge.to_vec(),
                }));
                Action::Break
            }
            Ok(_) => Action::Continue,
            Err(malformed) => {
                answer = Err(malformed.into());
                Action::Break
            }
        }
    });
    answer
}
