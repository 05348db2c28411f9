//! Polls the control streams, authorises each request and dispatches it to its handler (06 §2.1,
//! §5.5).

use taranis_transport::{
    client::{ClientError, ImageInfo, Subscription},
    log::Action,
    uri::{ChannelUri, UriError},
};

use super::{
    core::ConductorState, list::Listing, record::Extend, replay::ReplayParams, replicate,
    tokens::replay_by_token,
};
use crate::{
    catalog::RefusedEdit,
    client::Signal,
    codecs::{ARCHIVE, ControlRequest, SourceLocation, control::AuthConnectRequest},
    control::{Connecting, ControlSession, channel},
    error::ErrorCode,
    publication::PendingPublication,
};

pub(super) use crate::control::ClientRequest;

/// The maximum number of fragments read from one control image per duty cycle.
const REQUESTS_PER_TURN: usize = 10;

/// The error code and message with which a request is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) code: ErrorCode,
    pub(super) words: String,
}

impl Refusal {
    pub(super) fn new(code: ErrorCode, words: impl Into<String>) -> Self {
        Self {
            code,
            words: words.into(),
        }
    }

    pub(super) fn generic(words: impl ToString) -> Self {
        Self::new(ErrorCode::Generic, words.to_string())
    }

    pub(super) fn unknown(recording_id: i64) -> Self {
        Self::new(
            ErrorCode::UnknownRecording,
            format!("unknown recording id: {recording_id}"),
        )
    }
}

impl From<UriError> for Refusal {
    fn from(error: UriError) -> Self {
        Self::generic(error)
    }
}

impl From<RefusedEdit> for Refusal {
    fn from(error: RefusedEdit) -> Self {
        Self::generic(error)
    }
}

impl From<ClientError> for Refusal {
    fn from(error: ClientError) -> Self {
        Self::generic(error)
    }
}

impl ConductorState {
    /// Polls all control streams for requests.
    pub(super) fn take_requests(&mut self) -> usize {
        let mut taken = 0;
        let mut control = std::mem::take(&mut self.control);
        for subscription in &mut control {
            taken += self.take_from(subscription);
        }
        self.control = control;
        self.end_orphaned_sessions();
        taken
    }

    fn take_from(&mut self, subscription: &mut Subscription) -> usize {
        let mut taken = 0;
        for image in subscription.images() {
            let image_id = image.info().correlation_id();
            // Connect requests are handled after the poll, because they need the image that it
            // borrows.
            let mut connects = Vec::new();
            taken += image.controlled_poll(REQUESTS_PER_TURN, |message| {
                match ControlRequest::decode(message.payload) {
                    Ok(
                        ControlRequest::AuthConnectRequest(_) | ControlRequest::ConnectRequest(_),
                    ) => connects.push(message.payload.to_vec()),
                    Ok(request) => self.on_request(&request, image_id),
                    Err(error) => self.warn(&format!("control request refused: {error}")),
                }
                Action::Continue
            });
            for request in connects.iter().filter_map(|message| connect_of(message)) {
                self.connect(&request, image.info());
            }
        }
        taken
    }

    /// Closes the sessions whose request image has gone.
    fn end_orphaned_sessions(&mut self) {
        let Self {
            control, sessions, ..
        } = self;
        sessions.for_each_mut(|_, session| {
            let is_live = control.iter_mut().any(|subscription| {
                let mut images = subscription.images().iter();
                images.any(|image| image.info().correlation_id() == session.request_image_id)
            });
            if !is_live {
                session.close();
            }
        });
    }

    fn on_request(&mut self, request: &ControlRequest<'_>, image_id: i64) {
        match request {
            ControlRequest::CloseSessionRequest(close) => {
                let session = self.session(close.control_session_id);
                if let Some(session) = session.filter(|one| one.request_image_id == image_id) {
                    session.close();
                }
            }
            ControlRequest::ChallengeResponse(response) => {
                let session = self.sessions.get_mut(response.control_session_id);
                let session = session.filter(|one| one.request_image_id == image_id);
                if let (Some(session), Some(authenticator)) =
                    (session, &mut self.guards.authenticator)
                {
                    session.answer_challenge(response, &mut **authenticator, self.now);
                }
            }
            request => self.on_session_request(request, image_id),
        }
    }

    fn connect(&mut self, request: &AuthConnectRequest<'_>, image: &ImageInfo) {
        if let Some(why) = super::owner::objection(self.owner.as_deref(), request.response_channel)
        {
            return self.warn(&format!("connect request refused: {why}"));
        }
        let (image_id, stream_id) = (image.correlation_id(), request.response_stream_id);
        let settings = &self.settings;
        let made = ChannelUri::parse(request.response_channel)
            .and_then(|uri| channel::answering(uri, image_id))
            .and_then(|uri| {
                let (term, mtu) = (
                    settings.control_term_buffer_length.0,
                    settings.control_mtu_length.0,
                );
                channel::response(&uri, term, mtu, self.settings.control_term_buffer_sparse)
            })
            .map_err(|error| error.to_string())
            .and_then(|uri| {
                let added = PendingPublication::ask(&self.aeron, uri.to_string(), stream_id);
                added.map_err(|error| error.to_string())
            });
        match made {
            Ok(publication) => {
                let id = self.tokens.draw_id();
                let connecting = Connecting {
                    id,
                    request_image_id: image_id,
                    correlation_id: request.correlation_id,
                    version: request.version,
                    timeout_ns: self.settings.connect_timeout.0,
                    ping_interval_ns: self.settings.session_liveness_check_interval.0,
                };
                let counter = self.session_counter(id, request.client_info, image);
                let mut session =
                    ControlSession::new(connecting, publication, counter, self.now.mono_ns);
                if let Some(authenticator) = &mut self.guards.authenticator {
                    session.introduce(request.encoded_credentials, &mut **authenticator, self.now);
                }
                self.sessions.insert(id, session);
            }
            Err(problem) => self.warn(&format!("connect request refused: {problem}")),
        }
    }

    /// Handles a request other than connect, close or challenge response. It must have a valid
    /// replay token, or arrive on the image that its session connected on. Otherwise it is dropped.
    fn on_session_request(&mut self, request: &ControlRequest<'_>, image_id: i64) {
        let Some(asked) = asked(request) else { return };
        if let Some((mut ask, token)) = replay_by_token(request) {
            let Some(session_id) = self.session_of_token(token, ask.recording_id) else {
                return self.warn(&format!(
                    "Unknown session or token timeout for replayToken={token}"
                ));
            };
            let asked = ClientRequest {
                session_id,
                ..asked
            };
            ask.answers_image = Some(image_id);
            return self.if_allowed(asked, request, |core| core.replay(asked, &ask));
        }
        let Some(session) = self.session(asked.session_id) else {
            let id = asked.session_id;
            self.warn(&format!(
                "control request for unknown session: controlSessionId={id}"
            ));
            return;
        };
        if session.request_image_id != image_id {
            let (name, id) = (request.name(), asked.session_id);
            self.warn(&format!(
                "unauthorised archive action={name} controlSessionId={id}"
            ));
            return;
        }
        if session.activate() {
            self.if_allowed(asked, request, |core| core.execute(asked, request));
        }
    }

    fn if_allowed(
        &mut self,
        asked: ClientRequest,
        request: &ControlRequest<'_>,
        execute: impl FnOnce(&mut Self) -> Result<(), Refusal>,
    ) {
        let done = if self.may(asked.session_id, request) {
            execute(self)
        } else {
            let (name, id) = (request.name(), asked.session_id);
            self.warn(&format!(
                "unauthorised archive action={name} controlSessionId={id}"
            ));
            let code = ErrorCode::UnauthorisedAction;
            Err(Refusal::new(code, "unauthorised action"))
        };
        if let Err(refusal) = done {
            self.refuse(asked, &refusal);
        }
    }

    /// Returns whether the session's client is authorised to make this request (06 §5.6).
    fn may(&mut self, session_id: i64, request: &ControlRequest<'_>) -> bool {
        let Self {
            guards, sessions, ..
        } = self;
        let (Some(authorisation), Some(session)) =
            (&mut guards.authorisation, sessions.get_mut(session_id))
        else {
            return true;
        };
        let (schema, template) = (ARCHIVE.id.into(), request.template_id().into());
        authorisation.is_authorised(schema, template, None, &session.principal)
    }

    fn execute(
        &mut self,
        asked: ClientRequest,
        request: &ControlRequest<'_>,
    ) -> Result<(), Refusal> {
        match request {
            ControlRequest::StartRecordingRequest(one) => self.start_recording(
                asked,
                (one.channel, one.stream_id),
                one.source_location,
                false,
            ),
            ControlRequest::StartRecordingRequest2(one) => self.start_recording(
                asked,
                (one.channel, one.stream_id),
                one.source_location,
                one.auto_stop,
            ),
            ControlRequest::ExtendRecordingRequest(one) => {
                let extend = Extend {
                    recording_id: one.recording_id,
                    auto_stop: false,
                };
                self.extend_recording(
                    asked,
                    (one.channel, one.stream_id),
                    one.source_location,
                    extend,
                )
                .map(drop)
            }
            ControlRequest::ExtendRecordingRequest2(one) => {
                let extend = Extend {
                    recording_id: one.recording_id,
                    auto_stop: one.auto_stop,
                };
                self.extend_recording(
                    asked,
                    (one.channel, one.stream_id),
                    one.source_location,
                    extend,
                )
                .map(drop)
            }
            ControlRequest::StopRecordingRequest(one) => {
                self.stop_recording(asked, one.channel, one.stream_id)
            }
            ControlRequest::StopRecordingSubscriptionRequest(one) => {
                self.stop_recording_subscription(asked, one.subscription_id)
            }
            ControlRequest::StopRecordingByIdentityRequest(one) => {
                self.stop_recording_by_identity(asked, one.recording_id)
            }
            ControlRequest::ReplayRequest(one) => self.replay(asked, &ReplayParams::of(one)),
            ControlRequest::BoundedReplayRequest(one) => {
                self.replay(asked, &ReplayParams::of_bounded(one))
            }
            ControlRequest::StopReplayRequest(one) => {
                self.stop_replays(asked, |replay| replay.id == one.replay_session_id)
            }
            ControlRequest::StopAllReplaysRequest(one) => self.stop_replays(asked, |replay| {
                one.recording_id == -1 || replay.recording.id == one.recording_id
            }),
            ControlRequest::ListRecordingsRequest(one) => {
                let count = one.record_count;
                self.list(asked, Listing::all(asked, one.from_recording_id, count))
            }
            ControlRequest::ListRecordingsForUriRequest(one) => {
                let filter = (one.stream_id, one.channel.as_bytes().to_vec());
                self.list(
                    asked,
                    Listing::matching(asked, (one.from_recording_id, one.record_count), filter),
                )
            }
            ControlRequest::ListRecordingRequest(one) => self.list_one(asked, one.recording_id),
            ControlRequest::FindLastMatchingRecordingRequest(one) => {
                let key = (one.session_id, one.stream_id);
                self.find_last_matching(asked, one.min_recording_id, key, one.channel)
            }
            ControlRequest::StartPositionRequest(one) => {
                self.start_position(asked, one.recording_id)
            }
            ControlRequest::StopPositionRequest(one) => self.stop_position(asked, one.recording_id),
            ControlRequest::RecordingPositionRequest(one) => {
                self.recording_position(asked, one.recording_id)
            }
            ControlRequest::MaxRecordedPositionRequest(one) => {
                self.max_recorded_position(asked, one.recording_id)
            }
            ControlRequest::ArchiveIdRequest(_) => {
                let id = self.archive_id;
                self.ok(asked, id);
                Ok(())
            }
            ControlRequest::ListRecordingSubscriptionsRequest(one) => {
                self.list_subscriptions(asked, one)
            }
            ControlRequest::ReplayTokenRequest(one) => self.give_token(asked, one.recording_id),
            other => self.maintain(asked, other),
        }
    }

    /// Dispatches the requests that replicate or modify recordings.
    fn maintain(
        &mut self,
        asked: ClientRequest,
        request: &ControlRequest<'_>,
    ) -> Result<(), Refusal> {
        match request {
            ControlRequest::TruncateRecordingRequest(one) => {
                self.truncate(asked, one.recording_id, one.position)
            }
            ControlRequest::PurgeRecordingRequest(one) => self.purge(asked, one.recording_id),
            ControlRequest::DetachSegmentsRequest(one) => {
                self.detach_segments(asked, one.recording_id, one.new_start_position)
            }
            ControlRequest::PurgeSegmentsRequest(one) => {
                self.purge_segments(asked, one.recording_id, one.new_start_position)
            }
            ControlRequest::DeleteDetachedSegmentsRequest(one) => {
                self.delete_detached_segments(asked, one.recording_id)
            }
            ControlRequest::AttachSegmentsRequest(one) => {
                self.attach_segments(asked, one.recording_id)
            }
            ControlRequest::ReplicateRequest(one) => {
                self.replicate(asked, &replicate::of_plain(one))
            }
            ControlRequest::TaggedReplicateRequest(one) => {
                self.replicate(asked, &replicate::of_tagged(one))
            }
            ControlRequest::ReplicateRequest2(one) => self.replicate(asked, one),
            ControlRequest::StopReplicationRequest(one) => {
                self.stop_replication(asked, one.replication_id)
            }
            ControlRequest::UpdateChannelRequest(one) => {
                self.update_channel(asked, one.recording_id, one.channel)
            }
            ControlRequest::MigrateSegmentsRequest(one) => {
                self.migrate_segments(asked, one.src_recording_id, one.dst_recording_id)
            }
            // A keep-alive needs no handling, since its arrival has already activated the session.
            _ => Ok(()),
        }
    }

    pub(super) fn refuse(&mut self, asked: ClientRequest, refusal: &Refusal) {
        if let Some(session) = self.session(asked.session_id) {
            session.error(asked.correlation_id, refusal.code, &refusal.words);
        }
    }

    /// Sends a recording signal to a control session, if it still exists.
    pub(super) fn send_signal(&mut self, session_id: i64, signal: Signal) {
        if let Some(session) = self.session(session_id) {
            session.signal(signal);
        }
    }

    pub(super) fn ok(&mut self, asked: ClientRequest, relevant_id: i64) {
        if let Some(session) = self.session(asked.session_id) {
            session.ok(asked.correlation_id, relevant_id);
        }
    }

    /// Responds once the catalog file has all current changes. The client may rely on the response,
    /// so a crash must not undo the change.
    pub(super) fn ok_once_written(&mut self, asked: ClientRequest, relevant_id: i64) {
        let known = self.file.mark();
        self.unanswered.push_back((known, asked, relevant_id));
    }

    pub(super) fn turn_answers(&mut self) -> usize {
        let mut work = 0;
        while let Some(&(known, asked, relevant_id)) = self.unanswered.front()
            && self.file.is_written(known)
        {
            self.unanswered.pop_front();
            self.ok(asked, relevant_id);
            work += 1;
        }
        work
    }
}

/// Decodes a connect request of either form as an `AuthConnectRequest`.
fn connect_of(message: &[u8]) -> Option<AuthConnectRequest<'_>> {
    match ControlRequest::decode(message).ok()? {
        ControlRequest::AuthConnectRequest(request) => Some(request),
        ControlRequest::ConnectRequest(old) => Some(AuthConnectRequest {
            correlation_id: old.correlation_id,
            response_stream_id: old.response_stream_id,
            version: old.version,
            response_channel: old.response_channel,
            encoded_credentials: &[],
            client_info: "",
        }),
        _ => None,
    }
}

/// Returns whether the publication is on the archive's own media driver.
pub(super) fn is_local(location: SourceLocation) -> bool {
    location == SourceLocation::Local
}

macro_rules! asked_of {
    ($request:expr; $($variant:ident),* $(,)?) => {
        match $request {
            $(ControlRequest::$variant(one) => {
                Some(ClientRequest { session_id: one.control_session_id, correlation_id: one.correlation_id })
            })*
            ControlRequest::ConnectRequest(_)
            | ControlRequest::AuthConnectRequest(_)
            | ControlRequest::CloseSessionRequest(_)
            | ControlRequest::Unknown(_) => None,
        }
    };
}

fn asked(request: &ControlRequest<'_>) -> Option<ClientRequest> {
    asked_of!(
        request;
        StartRecordingRequest, StopRecordingRequest, ReplayRequest, StopReplayRequest, ListRecordingsRequest,
        ListRecordingsForUriRequest, ListRecordingRequest, ExtendRecordingRequest, RecordingPositionRequest,
        TruncateRecordingRequest, StopRecordingSubscriptionRequest, StopPositionRequest,
        FindLastMatchingRecordingRequest, ListRecordingSubscriptionsRequest, BoundedReplayRequest,
        StopAllReplaysRequest, ReplicateRequest, StopReplicationRequest, StartPositionRequest, DetachSegmentsRequest,
        DeleteDetachedSegmentsRequest, PurgeSegmentsRequest, AttachSegmentsRequest, MigrateSegmentsRequest,
        ChallengeResponse, KeepAliveRequest, TaggedReplicateRequest, StartRecordingRequest2,
        ExtendRecordingRequest2, StopRecordingByIdentityRequest, ReplicateRequest2, MaxRecordedPositionRequest,
        ArchiveIdRequest, PurgeRecordingRequest, ReplayTokenRequest, UpdateChannelRequest,
    )
}
