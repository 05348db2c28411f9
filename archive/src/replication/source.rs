//! A replication's control session with the source archive.

use super::session::failure;
use crate::{
    catalog::Recording,
    client::{ArchiveError, Incoming, Replay, Response, ResponseRoute, Session, unless_busy},
    codecs::ControlResponseCode,
    error::Refusal,
};

/// The interval between polls for the source's errors while no request is outstanding.
const LISTEN_NS: i64 = 100_000_000;

/// A control session with the source archive.
#[derive(Debug)]
pub(super) struct Source {
    session: Session,
    listened_ns: i64,
    route: Option<ResponseRoute>,
}

/// The correlation id of a request, or `None` if it has not been sent yet.
pub(super) type SentRequestId = Option<i64>;

/// The source's response to a request for a recording's descriptor.
#[derive(Debug)]
pub(super) enum DescriptorResponse {
    /// There is no response yet. The value is the number of messages polled.
    Nothing(usize),
    Unknown,
    Recording(Box<Recording>),
}

impl Source {
    pub(super) fn new(session: Session, now_ns: i64) -> Self {
        Self {
            session,
            listened_ns: now_ns,
            route: None,
        }
    }

    /// Sends a request. Returns `None` if the control stream cannot accept it now.
    pub(super) fn ask(
        &mut self,
        request: impl FnOnce(&mut Session) -> Result<i64, ArchiveError>,
    ) -> Result<SentRequestId, Refusal> {
        unless_busy(request(&mut self.session)).map_err(failure)
    }

    /// Requests a replay to a subscription on a response channel. Returns `None` until the request
    /// is sent, which first needs a dedicated publication and a replay token.
    pub(super) fn ask_for_response(
        &mut self,
        subscription_id: i64,
        replay: &Replay<'_>,
        file_io_max_length: Option<i32>,
    ) -> Result<SentRequestId, Refusal> {
        self.poll_responses(|_| {})?;
        let route = self
            .route
            .get_or_insert_with(|| ResponseRoute::to(subscription_id));
        route
            .poll(&mut self.session, replay, file_io_max_length)
            .map_err(failure)
    }

    /// Polls for a successful response, and returns its relevant id. Any error response is a
    /// failure.
    pub(super) fn answer(&mut self, correlation_id: i64) -> Result<Option<i64>, Refusal> {
        let mut answer = None;
        self.poll_responses(|response| {
            if response.correlation_id == correlation_id && response.code == ControlResponseCode::Ok
            {
                answer = Some(response.relevant_id);
            }
        })?;
        Ok(answer)
    }

    /// Polls for the response to a request for one recording's descriptor.
    pub(super) fn described(&mut self, correlation_id: i64) -> Result<DescriptorResponse, Refusal> {
        let mut described = None;
        let mut refused = None;
        let polled = self.poll(|incoming| match incoming {
            Incoming::Descriptor(descriptor) if descriptor.correlation_id == correlation_id => {
                described = Some(Recording::of(&descriptor).map(Box::new));
            }
            Incoming::Response(response) if response.correlation_id == correlation_id => {
                refused = Some(response);
            }
            Incoming::Descriptor(_)
            | Incoming::Response(_)
            | Incoming::Signal(_)
            | Incoming::Challenged => {}
        })?;
        match (described, refused) {
            (Some(Ok(recording)), _) => Ok(DescriptorResponse::Recording(recording)),
            (Some(Err(problem)), _) => Err(failure(format!(
                "the source recording has an invalid descriptor: {problem}"
            ))),
            (None, Some(response)) if response.code == ControlResponseCode::RecordingUnknown => {
                Ok(DescriptorResponse::Unknown)
            }
            (None, Some(response)) if response.code == ControlResponseCode::Error => {
                let words = &response.message;
                let words = format!("response for correlationId={correlation_id}, error: {words}");
                Err(failure(words))
            }
            (None, _) => Ok(DescriptorResponse::Nothing(polled)),
        }
    }

    /// Periodically polls for errors while no request is outstanding. Any error ends the
    /// replication.
    pub(super) fn listen(&mut self, now_ns: i64) -> Result<(), Refusal> {
        if now_ns <= self.listened_ns + LISTEN_NS {
            return Ok(());
        }
        self.listened_ns = now_ns;
        if !self.session.is_response_connected() {
            return Err(failure("not connected"));
        }
        self.poll_responses(|_| {})
    }

    /// Passes the responses that are not errors to `handler`, and fails with the first error.
    fn poll_responses(&mut self, mut handler: impl FnMut(&Response)) -> Result<(), Refusal> {
        let mut refused: Option<Response> = None;
        self.poll(|incoming| match incoming {
            Incoming::Response(response) if response.code == ControlResponseCode::Error => {
                refused.get_or_insert(response);
            }
            Incoming::Response(response) => handler(&response),
            Incoming::Descriptor(_) | Incoming::Signal(_) | Incoming::Challenged => {}
        })?;
        refused.map_or(Ok(()), |response| Err(failure(response.message)))
    }

    /// Stops the given replay and closes the session. Send failures are ignored, because the source
    /// notices that its subscriber has gone.
    pub(super) fn close(mut self, replay_id: Option<i64>) {
        if let Some(replay_id) = replay_id {
            let _ = self.session.stop_replay(replay_id);
        }
        self.session.close();
    }

    fn poll(&mut self, mut handler: impl FnMut(Incoming<'_>)) -> Result<usize, Refusal> {
        let polled = self.session.poll(|incoming| {
            if let Some(route) = &mut self.route {
                route.on_incoming(&incoming);
            }
            handler(incoming);
        });
        polled.map_err(failure)
    }
}
