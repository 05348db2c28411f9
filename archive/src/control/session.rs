//! The server side of one client's control session (06 §5.3, §5.4).

use std::collections::VecDeque;

use taranis_runtime::{clock::Now, mem::counters::CountersReader, sbe::Message};
use taranis_transport::{
    client::{ExclusivePublication, Refused},
    cnc::SemanticVersion,
    security::Authenticator,
};

use crate::{
    catalog::Mark,
    client::Signal,
    codecs::{
        ControlResponseCode, PROTOCOL_VERSION,
        response::{ControlResponse, Ping, RecordingSignalEvent},
    },
    error::ErrorCode,
    gauge::Gauge,
    publication::PendingPublication,
    timers::next_period_ns,
};

/// The interval at which the connect response is resent until the client sends a request.
const RESEND_NS: i64 = 200_000_000;
/// The maximum number of queued responses. A session that exceeds it is closed.
const QUEUE_MAX: usize = 4096;
const NOT_CONNECTED: &str = "control response publication is not connected";

/// Identifies a request by its control session id and correlation id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClientRequest {
    pub(crate) session_id: i64,
    pub(crate) correlation_id: i64,
}

/// The parameters of a new control session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Connecting {
    /// The id of the new session.
    pub(crate) id: i64,
    /// The id of the image on which the connect request arrived.
    pub(crate) request_image_id: i64,
    pub(crate) correlation_id: i64,
    /// The client's protocol version.
    pub(crate) version: i32,
    /// The time that the client has to connect, and to accept a response.
    pub(crate) timeout_ns: i64,
    pub(crate) ping_interval_ns: i64,
}

/// The archive's state for one client's control session.
#[derive(Debug)]
pub(crate) struct ControlSession {
    pub(crate) id: i64,
    /// The id of the image that carries the requests. The session ends when that image closes.
    pub(crate) request_image_id: i64,
    pub(super) connect_correlation_id: i64,
    /// The principal that the client was authenticated as.
    pub(crate) principal: Vec<u8>,
    /// Whether the authenticator holds state for this session.
    pub(super) is_introduced: bool,
    pub(super) state: State,
    /// The response stream, from when the driver has added it until the session is closed.
    publication: Option<Box<ExclusivePublication>>,
    deadline_ns: Option<i64>,
    timeout_ns: i64,
    resend_ns: i64,
    ping_ns: i64,
    ping_interval_ns: i64,
    /// The messages to send, each with the catalog write that it waits for.
    queue: VecDeque<(Mark, Vec<u8>)>,
    /// The catalog write for which new messages wait.
    awaited: Mark,
    version_is_wrong: Option<String>,
    counter: Gauge,
    /// The registration id of the response publication, until it is stored in the session's
    /// counter.
    unreferred: Option<i64>,
}

#[derive(Debug)]
pub(super) enum State {
    Adding(PendingPublication),
    Connecting,
    /// The response stream is connected. The authenticator has the client's credentials, and has
    /// not decided yet.
    Authenticating,
    /// This challenge must be sent to the client.
    ToChallenge(Vec<u8>),
    Challenged,
    Rejected,
    /// The connect request was answered, but the client has not sent another request yet.
    Authenticated,
    Active,
    Done,
}

impl ControlSession {
    pub(crate) fn new(
        connecting: Connecting,
        publication: PendingPublication,
        counter: Gauge,
        now_ns: i64,
    ) -> Self {
        let (version, timeout_ns) = (connecting.version, connecting.timeout_ns);
        let is_wrong = version >> 16 != PROTOCOL_VERSION >> 16;
        let reason = format!(
            "invalid client version {}, archive is {}",
            SemanticVersion::from_wire(version),
            SemanticVersion::from_wire(PROTOCOL_VERSION)
        );
        Self {
            id: connecting.id,
            request_image_id: connecting.request_image_id,
            connect_correlation_id: connecting.correlation_id,
            principal: Vec::new(),
            is_introduced: false,
            state: State::Adding(publication),
            publication: None,
            deadline_ns: Some(now_ns + timeout_ns),
            timeout_ns,
            resend_ns: now_ns,
            ping_ns: next_period_ns(now_ns, connecting.ping_interval_ns),
            ping_interval_ns: connecting.ping_interval_ns,
            queue: VecDeque::new(),
            awaited: Mark::default(),
            version_is_wrong: is_wrong.then_some(reason),
            counter,
            unreferred: None,
        }
    }

    /// Stores the session id and the response publication's registration id in the session's
    /// counter (07 §11).
    pub(crate) fn show(&mut self, counters: &CountersReader) {
        let Some(publication_id) = self.unreferred else {
            return;
        };
        self.counter.show(self.id);
        if let Some(counter) = self.counter.id().and_then(|id| counters.get(id)) {
            counter.refer_to(publication_id);
        }
        if !self.counter.is_pending() {
            self.unreferred = None;
        }
    }

    /// Returns the time of the session's next timer, or `None` if it must run in every duty cycle.
    /// Until then, it has work only after a request, or if it [is
    /// disconnected](Self::is_disconnected).
    pub(crate) fn idle_until_ns(&self) -> Option<i64> {
        let timer_ns = match self.state {
            _ if self.unreferred.is_some() => return None,
            State::Authenticated => self.resend_ns,
            State::Active if self.queue.is_empty() => self.ping_ns,
            _ => return None,
        };
        let timeout_ns = self.deadline_ns.map_or(i64::MAX, |at| at.saturating_add(1));
        Some(timer_ns.min(timeout_ns))
    }

    /// Returns whether the client of an established session has stopped subscribing to responses.
    pub(crate) fn is_disconnected(&self) -> bool {
        self.is_established() && !self.is_connected()
    }

    fn is_established(&self) -> bool {
        matches!(self.state, State::Authenticated | State::Active)
    }

    fn is_connected(&self) -> bool {
        self.publication
            .as_ref()
            .is_some_and(|it| it.is_connected())
    }

    /// Passes the client's credentials to the authenticator, unless the client's version is wrong.
    pub(crate) fn introduce(
        &mut self,
        credentials: &[u8],
        authenticator: &mut dyn Authenticator,
        now: Now,
    ) {
        if self.version_is_wrong.is_none() {
            self.is_introduced = true;
            authenticator.on_connect_request(self.id, credentials, now.epoch_ms());
        }
    }

    /// Activates the session when a request arrives, which shows that the client has received the
    /// connect response. Returns whether the session accepts requests.
    pub(crate) fn activate(&mut self) -> bool {
        let accepts = self.version_is_wrong.is_none() && self.is_established();
        if accepts {
            self.state = State::Active;
        }
        accepts
    }

    /// Runs one duty cycle. Returns the work count, or the reason why the session has ended. `written`
    /// is the mark that the catalog file has reached.
    pub(crate) fn turn(
        &mut self,
        now: Now,
        written: Mark,
        authenticator: Option<&mut (dyn Authenticator + 'static)>,
    ) -> Result<usize, String> {
        let now_ns = now.mono_ns;
        if self
            .deadline_ns
            .is_some_and(|deadline_ns| now_ns > deadline_ns)
        {
            if matches!(self.state, State::Rejected) {
                return Err("authentication rejected".to_owned());
            }
            let timeout_ms = self.timeout_ns / 1_000_000;
            return Err(format!(
                "failed to send response for more than connectTimeoutMs={timeout_ms}"
            ));
        }
        if self.is_disconnected() {
            return Err(NOT_CONNECTED.to_owned());
        }
        let is_connected = self.is_connected();
        match &mut self.state {
            State::Adding(pending) => {
                let failed = |error| format!("failed with exception: {error}");
                let Some(publication) = pending.poll().map_err(failed)? else {
                    return Ok(0);
                };
                self.unreferred = Some(publication.registration_id());
                self.publication = Some(Box::new(publication));
                self.state = State::Connecting;
                Ok(1)
            }
            State::Connecting if !is_connected => Ok(0),
            State::Connecting => match authenticator {
                Some(authenticator) if self.is_introduced => {
                    self.state = State::Authenticating;
                    Ok(self.authenticate(authenticator, now))
                }
                _ => Ok(self.accept(now_ns)),
            },
            State::Authenticating | State::ToChallenge(_) | State::Challenged | State::Rejected => {
                match authenticator {
                    Some(authenticator) if is_connected => {
                        Ok(self.authenticate(authenticator, now))
                    }
                    _ => Err(NOT_CONNECTED.to_owned()),
                }
            }
            State::Authenticated => Ok(self.answer_connect(now_ns)),
            State::Active => Ok(self.ping(now_ns) + self.drain(now_ns, written)?),
            State::Done => Err("session closed".to_owned()),
        }
    }

    /// Accepts the client and answers it, and returns the work count. A client with an incompatible
    /// version only gets an error response, and its session then times out.
    pub(super) fn accept(&mut self, now_ns: i64) -> usize {
        self.state = State::Authenticated;
        if self.version_is_wrong.is_none() {
            self.deadline_ns = None;
        }
        self.answer_connect(now_ns)
    }

    /// Offers a message at once, without queueing it.
    pub(super) fn offer(&mut self, message: &[u8]) -> Result<i64, Refused> {
        self.publication
            .as_mut()
            .ok_or(Refused::Closed)?
            .offer(message)
    }

    /// Returns whether the connect response is due to be sent again, and if so restarts the timer.
    pub(super) fn is_time_to_answer(&mut self, now_ns: i64) -> bool {
        let is_due = now_ns >= self.resend_ns;
        if is_due {
            self.resend_ns = now_ns + RESEND_NS;
        }
        is_due
    }

    /// Sends the connect response, and repeats it periodically until the client sends a request.
    fn answer_connect(&mut self, now_ns: i64) -> usize {
        if !self.is_time_to_answer(now_ns) {
            return 0;
        }
        let (code, message) = match &self.version_is_wrong {
            Some(reason) => (ControlResponseCode::Error, reason.clone()),
            None => (ControlResponseCode::Ok, String::new()),
        };
        let response = self.response(self.connect_correlation_id, self.id, code, &message);
        // A failed offer needs no retry here, because the response is resent periodically.
        usize::from(self.offer(&response).is_ok())
    }

    pub(super) fn response(
        &self,
        correlation_id: i64,
        relevant_id: i64,
        code: ControlResponseCode,
        message: &str,
    ) -> Vec<u8> {
        ControlResponse {
            control_session_id: self.id,
            correlation_id,
            relevant_id,
            code,
            version: PROTOCOL_VERSION,
            error_message: message,
        }
        .to_vec()
    }

    pub(crate) fn ok(&mut self, correlation_id: i64, relevant_id: i64) {
        self.send(self.response(correlation_id, relevant_id, ControlResponseCode::Ok, ""));
    }

    pub(crate) fn error(&mut self, correlation_id: i64, code: ErrorCode, message: &str) {
        let (relevant_id, code) = (code.relevant_id(), ControlResponseCode::Error);
        self.send(self.response(correlation_id, relevant_id, code, message));
    }

    pub(crate) fn recording_unknown(&mut self, correlation_id: i64, recording_id: i64) {
        let code = ControlResponseCode::RecordingUnknown;
        self.send(self.response(correlation_id, recording_id, code, ""));
    }

    pub(crate) fn subscription_unknown(&mut self, correlation_id: i64) {
        let code = ControlResponseCode::SubscriptionUnknown;
        self.send(self.response(correlation_id, 0, code, ""));
    }

    pub(crate) fn signal(&mut self, signal: Signal) {
        let event = RecordingSignalEvent {
            control_session_id: self.id,
            correlation_id: signal.correlation_id,
            recording_id: signal.recording_id,
            subscription_id: signal.subscription_id,
            position: signal.position,
            signal: signal.signal,
        };
        self.send(event.to_vec());
    }

    /// Queues a message that is already encoded.
    pub(crate) fn send(&mut self, message: Vec<u8>) {
        self.queue.push_back((self.awaited, message));
    }

    /// Makes the messages that are queued from now on wait until the catalog file has reached `mark`.
    pub(crate) fn hold_until(&mut self, mark: Mark) {
        self.awaited = self.awaited.max(mark);
    }

    /// Returns whether the response queue is short enough for a listing to continue.
    pub(crate) fn has_room(&self) -> bool {
        self.queue.len() < 64
    }

    pub(crate) fn close(&mut self) {
        (self.state, self.publication) = (State::Done, None);
    }

    /// Sends queued messages in order, until one waits for the catalog or the publication is
    /// back-pressured.
    fn drain(&mut self, now_ns: i64, written: Mark) -> Result<usize, String> {
        let Some(publication) = &mut self.publication else {
            return Ok(0);
        };
        let mut sent = 0;
        let is_ready = |(awaited, _): &&(Mark, Vec<u8>)| *awaited <= written;
        while let Some((_, message)) = self.queue.front().filter(is_ready) {
            match publication.offer(message) {
                Ok(_) => {
                    self.queue.pop_front();
                    sent += 1;
                }
                Err(refused)
                    if refused.is_temporary() && !matches!(refused, Refused::NotConnected) =>
                {
                    break;
                }
                Err(refused) => {
                    return Err(format!("control response publication: {refused}"));
                }
            }
        }
        if self.queue.len() > QUEUE_MAX {
            return Err(format!(
                "more than {QUEUE_MAX} responses are queued for the client"
            ));
        }
        // A client that accepts any message is alive, however many are still queued. If the queue
        // is empty, the ping checks liveness.
        if sent > 0 {
            self.deadline_ns = None;
        } else if self.queue.front().filter(is_ready).is_some() {
            self.deadline_ns = self.deadline_ns.or(Some(now_ns + self.timeout_ns));
        }
        Ok(sent)
    }

    /// Offers a ping if one is due, and returns the work count.
    fn ping(&mut self, now_ns: i64) -> usize {
        if now_ns < self.ping_ns || !self.queue.is_empty() {
            return 0;
        }
        self.ping_ns = next_period_ns(now_ns, self.ping_interval_ns);
        let ping = Ping {
            control_session_id: self.id,
        }
        .to_vec();
        match self.offer(&ping) {
            Ok(_) => self.deadline_ns = None,
            // The ping failed on a term rotation, which is not the client's fault, so retry at
            // once.
            Err(Refused::AdminAction) => self.ping_ns = now_ns,
            Err(_) => self.deadline_ns = self.deadline_ns.or(Some(now_ns + self.timeout_ns)),
        }
        1
    }
}
