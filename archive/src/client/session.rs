//! The client side of a control session, which sends requests and polls for responses, descriptors
//! and recording signals (06 §8).

use taranis_runtime::sbe::Message;
use taranis_transport::{
    client::{Aeron, ClientError, ExclusivePublication, Refused, Subscription},
    log::Action,
    security::channel_for_credentials,
};

use super::{error::ArchiveError, subscriptions::RecordingSubscription};
use crate::{
    codecs::{
        ControlResponseCode, RecordingSignal,
        catalog::RecordingDescriptor,
        control::CloseSessionRequest,
        response::{ControlReply, RecordingSignalEvent},
    },
    error::ErrorCode,
};

/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The number of times a request is offered before an error is returned.
const OFFERS: usize = 3;

/// A connected control session with an archive. It never blocks.
///
/// # Threading
/// A session belongs to one agent or application thread.
#[derive(Debug)]
pub struct Session {
    pub(super) publication: ExclusivePublication,
    subscription: Subscription,
    pub(super) aeron: Aeron,
    buffer: Vec<u8>,
    pub(super) control_session_id: i64,
    archive_id: Option<i64>,
    /// The control session id and the authentication challenge, received while connecting.
    pub(super) challenge: Option<(i64, Vec<u8>)>,
    /// The correlation id of the last listing of recording subscriptions, and its results that have
    /// not been taken yet.
    pub(super) listed: (i64, Vec<RecordingSubscription>),
}

/// A message from the archive to this session.
#[derive(Clone, Debug, PartialEq)]
pub enum Incoming<'a> {
    /// The response to a request.
    Response(Response),
    /// The descriptor of one recording in a listing.
    Descriptor(Descriptor<'a>),
    /// A recording signal, which reports a change to a recording.
    Signal(Signal),
    /// An authentication challenge.
    Challenged,
}

/// The descriptor of a recording (06 §2.4).
pub type Descriptor<'a> = RecordingDescriptor<'a>;

/// A recording signal, which reports a change to a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The correlation id of the request that caused the signal.
    pub correlation_id: i64,
    /// The recording id.
    pub recording_id: i64,
    /// The id of the archive's recording subscription, or −1 if none applies.
    pub subscription_id: i64,
    /// The position in the recording, or −1 if none applies.
    pub position: i64,
    /// The kind of signal.
    pub signal: RecordingSignal,
}

/// The archive's response to a control request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The id of the control session.
    pub control_session_id: i64,
    /// The correlation id of the request.
    pub correlation_id: i64,
    /// The result, such as a position or a subscription id, or the error code if the request failed
    /// (06 §5.5).
    pub relevant_id: i64,
    /// The outcome of the request.
    pub code: ControlResponseCode,
    /// The error message, if the request failed.
    pub message: String,
}

impl Response {
    /// Returns the relevant id of a successful response.
    ///
    /// # Errors
    /// [`ArchiveError::Refused`] for any other response.
    pub fn into_result(self) -> Result<i64, ArchiveError> {
        match self.code {
            ControlResponseCode::Ok => Ok(self.relevant_id),
            // A `RecordingUnknown` response has no error message, and its relevant id is the
            // recording id rather than an error code.
            ControlResponseCode::RecordingUnknown => Err(ArchiveError::Refused {
                correlation_id: self.correlation_id,
                code: ErrorCode::UnknownRecording as i64,
                message: format!("unknown recording id: {}", self.relevant_id),
            }),
            ControlResponseCode::Error | ControlResponseCode::SubscriptionUnknown => {
                Err(ArchiveError::Refused {
                    correlation_id: self.correlation_id,
                    code: self.relevant_id,
                    message: self.message,
                })
            }
        }
    }
}

impl Session {
    /// Fails unless the requests' channel is safe for credentials as it is.
    pub(super) fn check_may_carry_credentials(&self) -> Result<(), ClientError> {
        let channel = self.publication.channel().to_owned();
        match channel_for_credentials(&self.aeron, &channel)? == channel {
            true => Ok(()),
            false => Err(ClientError::PlainCredentials { channel }),
        }
    }

    pub(super) fn new(
        publication: ExclusivePublication,
        subscription: Subscription,
        aeron: Aeron,
    ) -> Self {
        Self {
            publication,
            subscription,
            aeron,
            buffer: Vec::new(),
            control_session_id: -1,
            archive_id: None,
            challenge: None,
            listed: (-1, Vec::new()),
        }
    }

    /// Returns the archive's id, or −1 if the archive is too old to report one.
    pub fn archive_id(&self) -> i64 {
        self.archive_id.unwrap_or(-1)
    }

    /// Returns the id that the archive assigned to this session.
    pub fn control_session_id(&self) -> i64 {
        self.control_session_id
    }

    /// Returns whether both the request stream and the response stream are connected.
    pub fn is_connected(&mut self) -> bool {
        self.subscription.is_connected() && self.publication.is_connected()
    }

    /// Returns whether [`Session::poll`] might find a message, or the response stream has connected
    /// or disconnected. It suits [`Agent::has_work`](taranis_runtime::agent::Agent::has_work).
    #[inline]
    pub fn has_work(&mut self) -> bool {
        self.subscription.has_work()
    }

    /// Returns whether the response stream is connected.
    pub(crate) fn is_response_connected(&mut self) -> bool {
        self.subscription.is_connected()
    }

    /// Passes the archive's messages for this session to the handler, and returns the number of
    /// messages read. Signals and responses arrive in order.
    ///
    /// # Errors
    /// [`ArchiveError::Malformed`] for a message that cannot be decoded. That message is skipped.
    pub fn poll(&mut self, mut handler: impl FnMut(Incoming<'_>)) -> Result<usize, ArchiveError> {
        self.poll_any(|incoming, _| handler(incoming))
    }

    /// Returns a new correlation id, which is unique within the media driver.
    pub fn next_correlation_id(&self) -> i64 {
        self.aeron.next_correlation_id()
    }

    /// Closes the session. A failure to send the close request is ignored, because the archive
    /// detects the disconnection anyway.
    pub fn close(mut self) {
        let request = CloseSessionRequest {
            control_session_id: self.control_session_id,
        };
        let _ = self.offer("close request", &request);
    }

    pub(super) fn is_ready(&self) -> bool {
        self.archive_id.is_some()
    }

    pub(super) fn set_ready(&mut self, archive_id: i64) {
        self.archive_id = Some(archive_id);
    }

    pub(super) fn resolved_response_channel(&self) -> Option<String> {
        self.subscription.try_resolve_channel_endpoint_port()
    }

    /// Sends a request, offering it a few times without waiting.
    pub(super) fn offer(
        &mut self,
        what: &'static str,
        request: &impl Message,
    ) -> Result<(), ArchiveError> {
        let limit = self.publication.max_message_length();
        self.buffer.resize(request.encoded_len().min(limit), 0);
        let length = request
            .encode(&mut self.buffer)
            .map_err(|_| ArchiveError::TooLong {
                what,
                length: request.encoded_len(),
                limit,
            })?;
        let mut refused = Refused::AdminAction;
        for _ in 0..OFFERS {
            match self.publication.offer(&self.buffer[..length]) {
                Ok(_) => return Ok(()),
                Err(cause) if cause.is_temporary() => refused = cause,
                Err(cause) => return Err(ArchiveError::Send { what, cause }),
            }
        }
        Err(ArchiveError::Send {
            what,
            cause: refused,
        })
    }

    /// Like [`Self::poll`], but also passes the protocol version of a response to the handler. It
    /// works before the session's id is known.
    pub(super) fn poll_any(
        &mut self,
        mut handler: impl FnMut(Incoming<'_>, i32),
    ) -> Result<usize, ArchiveError> {
        let mine = self.control_session_id;
        let mut malformed = None;
        let polled = self
            .subscription
            .controlled_poll(FRAGMENT_LIMIT, |message| {
                match ControlReply::decode(message.payload) {
                    Ok(ControlReply::RecordingSubscriptionDescriptor(one)) => {
                        if (one.control_session_id, one.correlation_id) == (mine, self.listed.0) {
                            self.listed.1.push(RecordingSubscription::of(&one));
                        }
                    }
                    Ok(reply) => {
                        if let ControlReply::Challenge(one) = &reply {
                            let challenge = one.encoded_challenge.to_vec();
                            self.challenge = Some((one.control_session_id, challenge));
                        }
                        dispatch(reply, mine, &mut handler);
                    }
                    Err(error) => malformed = Some(error),
                }
                Action::Continue
            });
        match malformed {
            Some(error) => Err(error.into()),
            None => Ok(polled),
        }
    }
}

fn dispatch(reply: ControlReply<'_>, mine: i64, handler: &mut impl FnMut(Incoming<'_>, i32)) {
    let is_mine = |control_session_id: i64| mine == -1 || control_session_id == mine;
    match reply {
        ControlReply::ControlResponse(response) if is_mine(response.control_session_id) => {
            let incoming = Response {
                control_session_id: response.control_session_id,
                correlation_id: response.correlation_id,
                relevant_id: response.relevant_id,
                code: response.code,
                message: response.error_message.to_owned(),
            };
            handler(Incoming::Response(incoming), response.version);
        }
        ControlReply::RecordingDescriptor(descriptor) if is_mine(descriptor.control_session_id) => {
            handler(Incoming::Descriptor(descriptor), 0);
        }
        ControlReply::RecordingSignalEvent(event) if is_mine(event.control_session_id) => {
            handler(Incoming::Signal(signal(event)), 0);
        }
        ControlReply::Challenge(challenge) if is_mine(challenge.control_session_id) => {
            handler(Incoming::Challenged, 0);
        }
        // Ignore pings, messages for other sessions, and unknown messages from a newer archive.
        ControlReply::ControlResponse(_)
        | ControlReply::RecordingDescriptor(_)
        | ControlReply::RecordingSubscriptionDescriptor(_)
        | ControlReply::RecordingSignalEvent(_)
        | ControlReply::Challenge(_)
        | ControlReply::Ping(_)
        | ControlReply::Unknown(_) => {}
    }
}

fn signal(event: RecordingSignalEvent) -> Signal {
    Signal {
        correlation_id: event.correlation_id,
        recording_id: event.recording_id,
        subscription_id: event.subscription_id,
        position: event.position,
        signal: event.signal,
    }
}
