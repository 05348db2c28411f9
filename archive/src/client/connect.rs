//! The non-blocking state machine that connects a client to an archive (06 §7).

use taranis_runtime::{clock::Now, cycle::Rng};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, ImageHandlers, RetriedRequest, Subscription},
    security::{CredentialsSupplier, channel_for_credentials},
    uri::{ChannelUri, keys},
};

use super::{
    context::ArchiveContext,
    error::ArchiveError,
    session::{Incoming, Response, Session},
    sole_archive::SoleArchive,
};
use crate::codecs::{
    PROTOCOL_VERSION,
    control::{ArchiveIdRequest, AuthConnectRequest, ChallengeResponse},
};

/// The first protocol version in which an archive reports its id, 1.11.0.
const ARCHIVE_ID_VERSION: i32 = 1 << 16 | 11 << 8;

/// An archive connection in progress. Poll it once per duty cycle.
#[derive(Debug)]
pub struct Connect {
    context: ArchiveContext,
    credentials: Vec<u8>,
    supplier: Option<Box<dyn CredentialsSupplier>>,
    deadline_ns: i64,
    /// `None` if any archive that reads the requests may answer.
    sole_archive: Option<SoleArchive>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Subscription {
        channels: Channels,
        request: RetriedRequest<Subscription>,
    },
    Publication {
        channels: Channels,
        subscription: Box<Subscription>,
        request: RetriedRequest<ExclusivePublication>,
    },
    Handshake(Box<Session>, Handshake),
    /// A placeholder while `poll` has moved the current step out. It stays in place once connecting
    /// has succeeded or failed.
    Taken,
}

/// The steps once both streams are added. A step that waits for a response holds the correlation id
/// of its request.
#[derive(Debug)]
enum Handshake {
    Request,
    Response(i64),
    /// The archive has sent an authentication challenge, and these credentials must be sent.
    AnswerChallenge(Vec<u8>),
    AskArchiveId,
    ArchiveId(i64),
}

#[derive(Clone, Debug)]
struct Channels {
    request: String,
    response: String,
    /// Whether the response channel has `control-mode=response`. Responses then follow the
    /// requests' route back, and need no session id to separate them from other clients'.
    is_response_mode: bool,
}

impl Channels {
    /// Builds the request and response channels. Adds the term length, MTU and sparse setting where
    /// the URI omits them, and the session id unless the response channel is in response mode.
    fn new(context: &ArchiveContext, session_id: i32) -> Result<Self, ArchiveError> {
        let is_response_mode =
            ChannelUri::parse(&context.control_response_channel)?.has_control_mode_response();
        let complete = |channel: &str| -> Result<String, ArchiveError> {
            let mut uri = ChannelUri::parse(channel)?;
            let settings = [
                (
                    keys::TERM_LENGTH,
                    context.control_term_buffer_length.0.to_string(),
                ),
                (keys::MTU, context.control_mtu_length.0.to_string()),
                (keys::SPARSE, context.control_term_buffer_sparse.to_string()),
            ];
            for (key, value) in settings {
                if !uri.contains(key) {
                    uri.put(key, &value)?;
                }
            }
            if !is_response_mode {
                uri.set_session_id(session_id)?;
            }
            Ok(uri.to_string())
        };
        Ok(Self {
            request: complete(&context.control_channel)?,
            response: complete(&context.control_response_channel)?,
            is_response_mode,
        })
    }

    fn request_answered_on(&self, subscription: &Subscription) -> Result<String, ArchiveError> {
        let mut uri = ChannelUri::parse(&self.request)?;
        if self.is_response_mode {
            uri.put(
                keys::RESPONSE_CORRELATION_ID,
                &subscription.registration_id().to_string(),
            )?;
        }
        Ok(uri.to_string())
    }
}

impl Connect {
    /// Starts connecting to an archive.
    ///
    /// # Errors
    /// Fails if the Aeron client is closed, or if a channel is missing or cannot be parsed.
    pub fn new(context: ArchiveContext, aeron: &Aeron, now: Now) -> Result<Self, ArchiveError> {
        let context = context.concluded()?;
        ChannelUri::parse(&context.control_channel)?;
        ChannelUri::parse(&context.control_response_channel)?;
        let session_id = draw_session_id(&context, aeron, now);
        let step = Step::Subscription {
            channels: Channels::new(&context, session_id)?,
            request: RetriedRequest::unsent(),
        };
        let deadline_ns = now.mono_ns.saturating_add(context.message_timeout.0);
        let credentials = context.credentials.as_bytes().to_vec();
        Ok(Self {
            context,
            credentials,
            supplier: None,
            deadline_ns,
            sole_archive: None,
            step,
        })
    }

    /// Presents these credentials instead of those in the context. If the archive sends a
    /// challenge, connecting fails.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Vec<u8>) -> Self {
        self.credentials = credentials;
        self
    }

    /// Uses `supplier` to provide the credentials and to answer challenges.
    #[must_use]
    pub fn with_supplier(mut self, supplier: Box<dyn CredentialsSupplier>) -> Self {
        self.supplier = Some(supplier);
        self
    }

    /// Makes a connection over IPC wait while several archives read its requests.
    #[must_use]
    pub fn with_sole_archive(mut self) -> Self {
        self.sole_archive = Some(SoleArchive::default());
        self
    }

    /// Advances the connection by at most one step, and returns the session once it is connected.
    /// Do not call this method again after it has returned a session or an error.
    ///
    /// # Errors
    /// [`ArchiveError::Timeout`] after the message timeout, and [`ArchiveError::Refused`] if the
    /// archive rejects the connection.
    pub fn poll(&mut self, aeron: &Aeron, now: Now) -> Result<Option<Session>, ArchiveError> {
        let step = std::mem::replace(&mut self.step, Step::Taken);
        let (waiting_for, next) = if let Step::Handshake(session, handshake) = &step
            && !matches!(
                handshake,
                Handshake::AnswerChallenge(_) | Handshake::AskArchiveId
            )
            && self.is_ambiguous(session, aeron)
        {
            ("several archives read the control stream", step)
        } else {
            (step.waiting_for(), self.advance(step, aeron)?)
        };
        // Check again, because the response may have come from an archive that has just started.
        match next {
            Step::Handshake(session, Handshake::Response(_) | Handshake::ArchiveId(_))
                if session.is_ready() && !self.is_ambiguous(&session, aeron) =>
            {
                return Ok(Some(*session));
            }
            next => self.step = next,
        }
        if now.mono_ns > self.deadline_ns {
            let timeout_ns = self.context.message_timeout.0;
            return Err(ArchiveError::timeout(waiting_for, timeout_ns));
        }
        Ok(None)
    }

    /// Returns whether the connection must wait, because the wrong archive could answer.
    fn is_ambiguous(&mut self, session: &Session, aeron: &Aeron) -> bool {
        let check = self.sole_archive.as_mut();
        check.is_some_and(|it| it.is_violated(aeron.counters(), &session.publication))
    }

    fn advance(&mut self, step: Step, aeron: &Aeron) -> Result<Step, ArchiveError> {
        Ok(match step {
            Step::Subscription {
                channels,
                mut request,
            } => {
                let stream_id = self.context.control_response_stream_id;
                let add = || {
                    aeron.async_add_subscription(
                        &channels.response,
                        stream_id,
                        ImageHandlers::default(),
                    )
                };
                match request.poll(add)? {
                    Some(subscription) => Step::Publication {
                        channels,
                        subscription: Box::new(subscription),
                        request: RetriedRequest::unsent(),
                    },
                    None => Step::Subscription { channels, request },
                }
            }
            Step::Publication {
                channels,
                subscription,
                mut request,
            } => {
                let stream_id = self.context.control_stream_id;
                let add = || -> Result<_, ArchiveError> {
                    let mut channel = channels.request_answered_on(&subscription)?;
                    if self.supplier.is_some() || !self.credentials.is_empty() {
                        channel = channel_for_credentials(aeron, &channel)?;
                    }
                    Ok(aeron.async_add_exclusive_publication(&channel, stream_id)?)
                };
                match request.poll(add)? {
                    Some(publication) => {
                        let session = Session::new(publication, *subscription, aeron.clone());
                        Step::Handshake(Box::new(session), Handshake::Request)
                    }
                    None => Step::Publication {
                        channels,
                        subscription,
                        request,
                    },
                }
            }
            Step::Handshake(mut session, handshake) => {
                let next = match handshake {
                    Handshake::Request => self.request(&mut session),
                    Handshake::Response(id) => self.await_response(&mut session, id),
                    Handshake::AnswerChallenge(answer) => answer_challenge(&mut session, answer),
                    Handshake::AskArchiveId => ask_archive_id(&mut session),
                    Handshake::ArchiveId(id) => await_archive_id(&mut session, id),
                };
                Step::Handshake(session, next?)
            }
            Step::Taken => return Err(ArchiveError::Disconnected),
        })
    }

    fn request(&mut self, session: &mut Session) -> Result<Handshake, ArchiveError> {
        let Some(response_channel) = session.resolved_response_channel() else {
            return Ok(Handshake::Request);
        };
        if !session.publication.is_connected() {
            return Ok(Handshake::Request);
        }
        let correlation_id = session.next_correlation_id();
        let client_info = format!(
            "name={} version={}",
            self.context.client_name,
            env!("CARGO_PKG_VERSION")
        );
        if let Some(supplier) = &mut self.supplier {
            self.credentials = supplier.encoded_credentials();
        }
        let request = AuthConnectRequest {
            correlation_id,
            response_stream_id: self.context.control_response_stream_id,
            version: PROTOCOL_VERSION,
            response_channel: &response_channel,
            encoded_credentials: &self.credentials,
            client_info: &client_info,
        };
        match session.offer("connect request", &request) {
            Ok(()) => Ok(Handshake::Response(correlation_id)),
            Err(ArchiveError::Send { .. }) => Ok(Handshake::Request),
            Err(error) => Err(error),
        }
    }

    fn await_response(
        &mut self,
        session: &mut Session,
        correlation_id: i64,
    ) -> Result<Handshake, ArchiveError> {
        let taken = take_response(session, correlation_id);
        if let Err(ArchiveError::Challenged) = &taken
            && let Some(supplier) = &mut self.supplier
            && let Some((control_session_id, challenge)) = session.challenge.take()
        {
            session.control_session_id = control_session_id;
            return Ok(Handshake::AnswerChallenge(
                supplier.on_challenge(&challenge),
            ));
        }
        let Some((response, version)) = taken? else {
            return Ok(Handshake::Response(correlation_id));
        };
        session.control_session_id = response.control_session_id;
        response.into_result()?;
        if version < ARCHIVE_ID_VERSION {
            session.set_ready(-1);
            return Ok(Handshake::Response(correlation_id));
        }
        Ok(Handshake::AskArchiveId)
    }
}

impl Step {
    fn waiting_for(&self) -> &'static str {
        match self {
            Self::Subscription { .. } => "adding the response subscription",
            Self::Publication { .. } => "adding the request publication",
            Self::Handshake(_, Handshake::Request) => "waiting for the archive to listen",
            Self::Handshake(_, Handshake::Response(_) | Handshake::AnswerChallenge(_)) => {
                "waiting for the connect response"
            }
            Self::Handshake(_, Handshake::AskArchiveId | Handshake::ArchiveId(_)) => {
                "waiting for the archive id"
            }
            Self::Taken => "failing",
        }
    }
}

/// Draws the session id of the control streams at random, as Aeron's client did before 1.49. The
/// driver could provide one, but it broadcasts that response, and some old clients end on an event
/// that they do not know.
fn draw_session_id(context: &ArchiveContext, aeron: &Aeron, now: Now) -> i32 {
    // The channel tells apart clients on different machines whose clocks and drivers agree.
    let place = crc32c::crc32c(context.control_response_channel.as_bytes());
    let seed = now.epoch_ns ^ (aeron.next_correlation_id() ^ i64::from(place)).rotate_left(32);
    Rng::with_seed(seed.cast_unsigned()).i32(..)
}

fn answer_challenge(
    session: &mut Session,
    encoded_credentials: Vec<u8>,
) -> Result<Handshake, ArchiveError> {
    let correlation_id = session.next_correlation_id();
    let response = ChallengeResponse {
        control_session_id: session.control_session_id(),
        correlation_id,
        encoded_credentials: &encoded_credentials,
    };
    match session.offer("challenge response", &response) {
        Ok(()) => Ok(Handshake::Response(correlation_id)),
        Err(ArchiveError::Send { .. }) => Ok(Handshake::AnswerChallenge(encoded_credentials)),
        Err(error) => Err(error),
    }
}

fn ask_archive_id(session: &mut Session) -> Result<Handshake, ArchiveError> {
    let correlation_id = session.next_correlation_id();
    let request = ArchiveIdRequest {
        control_session_id: session.control_session_id(),
        correlation_id,
    };
    match session.offer("archive id request", &request) {
        Ok(()) => Ok(Handshake::ArchiveId(correlation_id)),
        Err(ArchiveError::Send { .. }) => Ok(Handshake::AskArchiveId),
        Err(error) => Err(error),
    }
}

fn await_archive_id(session: &mut Session, correlation_id: i64) -> Result<Handshake, ArchiveError> {
    if let Some((response, _)) = take_response(session, correlation_id)? {
        let archive_id = response.into_result()?;
        session.set_ready(archive_id);
    }
    Ok(Handshake::ArchiveId(correlation_id))
}

/// Polls for the response to one request, and returns it with the archive's protocol version. A
/// challenge is an error, and all other messages are discarded.
fn take_response(
    session: &mut Session,
    correlation_id: i64,
) -> Result<Option<(Response, i32)>, ArchiveError> {
    let mut found = None;
    let mut is_challenged = false;
    session.poll_any(|incoming, version| match incoming {
        Incoming::Response(response) if response.correlation_id == correlation_id => {
            found = Some((response, version));
        }
        Incoming::Challenged => is_challenged = true,
        Incoming::Response(_) | Incoming::Descriptor(_) | Incoming::Signal(_) => {}
    })?;
    if is_challenged {
        return Err(ArchiveError::Challenged);
    }
    Ok(found)
}
