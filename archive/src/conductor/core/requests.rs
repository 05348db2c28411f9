//! Authorises each control request and dispatches it to the component that handles it (06 §2.1,
//! §5.5).

use taranis_transport::client::ImageInfo;

use super::ConductorState;
use crate::{
    catalog::{Mark, UnwrittenEdits},
    codecs::{
        ControlRequest,
        control::{AuthConnectRequest, ReplicateRequest2},
    },
    conductor::{
        list::{last_matching, list_one},
        remote_channels::with_own_protection,
        replays::{params::ReplayParams, tokens::replay_by_token},
        replications::{of_plain, of_tagged},
        segments::FileUsers,
        sessions::NewSession,
        subscriptions::RecordedStream,
    },
    context::output_alias,
    control::ClientRequest,
    error::{ErrorCode, Refusal},
};

/// The relevant id that stands for no position or no recording.
const NULL: i64 = -1;

/// The immediate result of a request that is not refused.
enum Reply {
    /// The request has succeeded, with this relevant id.
    Ok(i64),
    /// The component that handles the request sends the response.
    Delegated,
}

/// Returns the stream of a request to start or extend a recording.
macro_rules! stream_of {
    ($request:expr, $auto_stop:expr) => {
        RecordedStream {
            channel: $request.channel,
            stream_id: $request.stream_id,
            location: $request.source_location,
            auto_stop: $auto_stop,
        }
    };
}

impl ConductorState {
    /// Polls all control streams for requests, and closes the sessions whose stream has gone.
    pub(super) fn take_requests(&mut self) -> usize {
        let mut control = std::mem::take(&mut self.control);
        let images = control.changed_images();
        if let Some(images) = &images {
            self.services.sessions.close_orphans(images);
        }
        let work = control.poll(|message, image| match ControlRequest::decode(message) {
            Ok(request) if image.source_identity() == "aeron:ipc" => {
                self.on_request(&request, image)
            }
            Ok(request) => with_own_protection(request, |it| self.on_request(it, image)),
            Err(error) => self.warn(&format!("control request refused: {error}")),
        });
        self.control = control;
        work + usize::from(images.is_some())
    }

    fn warn(&mut self, text: &str) {
        self.services.health.warn(text);
    }

    fn on_request(&mut self, request: &ControlRequest<'_>, image: &ImageInfo) {
        let (sessions, image_id) = (&mut self.services.sessions, image.correlation_id());
        match request {
            ControlRequest::AuthConnectRequest(one) => self.connect(one, image),
            ControlRequest::ConnectRequest(old) => {
                let request = AuthConnectRequest {
                    correlation_id: old.correlation_id,
                    response_stream_id: old.response_stream_id,
                    version: old.version,
                    response_channel: old.response_channel,
                    encoded_credentials: &[],
                    client_info: "",
                };
                self.connect(&request, image);
            }
            ControlRequest::CloseSessionRequest(one) => {
                sessions.close(one.control_session_id, image_id);
            }
            ControlRequest::ChallengeResponse(one) => {
                sessions.answer_challenge(one, image_id, self.services.now);
            }
            request => self.on_session_request(request, image_id),
        }
    }

    fn connect(&mut self, request: &AuthConnectRequest<'_>, image: &ImageInfo) {
        let services = &mut self.services;
        let id = self.tokens.draw_id();
        let new = NewSession { id, request, image };
        let (settings, aeron) = (&services.settings, &services.aeron);
        let sessions = &mut services.sessions;
        if let Err(why) = sessions.connect(new, settings, aeron, services.archive_id, services.now)
        {
            self.warn(&format!("connect request refused: {why}"));
        }
    }

    /// Handles a request other than connect, close or challenge response. It must have a valid
    /// replay token, or arrive on the image that its session connected on. Otherwise it is dropped.
    fn on_session_request(&mut self, request: &ControlRequest<'_>, image_id: i64) {
        let Some(client_request) = client_request_of(request) else {
            return;
        };
        let (sessions, now_ns) = (&mut self.services.sessions, self.services.now.mono_ns);
        if let Some((mut params, token)) = replay_by_token(request) {
            let session_id = self.tokens.session_of(token, params.recording_id, now_ns);
            let Some(session_id) = session_id.filter(|id| sessions.get(*id).is_some()) else {
                return self.warn(&format!(
                    "Unknown session or token timeout for replayToken={token}"
                ));
            };
            let client_request = ClientRequest {
                session_id,
                ..client_request
            };
            params.answers_image = Some(image_id);
            return self.if_allowed(client_request, request, |core| {
                core.replay(client_request, &params)
            });
        }
        let id = client_request.session_id;
        let Some(session) = sessions.get_mut(id) else {
            return self.warn(&format!(
                "control request for unknown session: controlSessionId={id}"
            ));
        };
        if session.request_image_id != image_id {
            self.warn_unauthorised(id, request);
        } else if session.activate() {
            self.if_allowed(client_request, request, |core| {
                core.execute(client_request, request)
            });
        }
    }

    fn warn_unauthorised(&mut self, id: i64, request: &ControlRequest<'_>) {
        let name = request.name();
        self.warn(&format!(
            "unauthorised archive action={name} controlSessionId={id}"
        ));
    }

    fn if_allowed(
        &mut self,
        client_request: ClientRequest,
        request: &ControlRequest<'_>,
        execute: impl FnOnce(&mut Self) -> Result<Reply, Refusal>,
    ) {
        let sessions = &mut self.services.sessions;
        let reply = if sessions.is_authorised(client_request.session_id, request) {
            let shown = last_edit_shown(request, self.services.store.unwritten());
            sessions.hold_until(client_request.session_id, shown);
            execute(self)
        } else {
            self.warn_unauthorised(client_request.session_id, request);
            let code = ErrorCode::UnauthorisedAction;
            Err(Refusal::new(code, "unauthorised action"))
        };
        match reply {
            Ok(Reply::Ok(relevant_id)) => self.services.sessions.ok(client_request, relevant_id),
            Ok(Reply::Delegated) => {}
            Err(refusal) => self.services.sessions.refuse(client_request, &refusal),
        }
    }

    /// Dispatches the requests that start and stop recordings, replays and replications, and passes
    /// on all others.
    fn execute(
        &mut self,
        client_request: ClientRequest,
        request: &ControlRequest<'_>,
    ) -> Result<Reply, Refusal> {
        let (services, segments) = (&mut self.services, &self.segments);
        let (recordings, replays) = (&mut self.recordings, &mut self.replays);
        match request {
            ControlRequest::StartRecordingRequest(one) => {
                recordings.start(client_request, &stream_of!(one, false), services)?;
            }
            ControlRequest::StartRecordingRequest2(one) => {
                recordings.start(client_request, &stream_of!(one, one.auto_stop), services)?;
            }
            ControlRequest::ExtendRecordingRequest(one) => {
                let stream = stream_of!(one, false);
                recordings.extend(
                    client_request,
                    one.recording_id,
                    &stream,
                    services,
                    segments,
                )?;
            }
            ControlRequest::ExtendRecordingRequest2(one) => {
                let stream = stream_of!(one, one.auto_stop);
                recordings.extend(
                    client_request,
                    one.recording_id,
                    &stream,
                    services,
                    segments,
                )?;
            }
            ControlRequest::StopRecordingRequest(one) => {
                recordings.stop_by_channel(one.channel, one.stream_id)?;
                return Ok(Reply::Ok(0));
            }
            ControlRequest::StopRecordingSubscriptionRequest(one) => {
                recordings.stop_by_subscription(one.subscription_id)?;
                return Ok(Reply::Ok(0));
            }
            ControlRequest::StopRecordingByIdentityRequest(one) => {
                let id = services.store.recording(one.recording_id)?.id;
                self.replications.abort_starting(id);
                return Ok(Reply::Ok(recordings.stop_by_identity(id).into()));
            }
            ControlRequest::ReplayRequest(one) => {
                return self.replay(client_request, &ReplayParams::of(one));
            }
            ControlRequest::BoundedReplayRequest(one) => {
                return self.replay(client_request, &ReplayParams::of_bounded(one));
            }
            ControlRequest::StopReplayRequest(one) => {
                let is_it = |id, _| id == one.replay_session_id;
                replays.stop_where(client_request, &mut services.sessions, is_it);
            }
            ControlRequest::StopAllReplaysRequest(one) => {
                let is_it = |_, id| [NULL, id].contains(&one.recording_id);
                replays.stop_where(client_request, &mut services.sessions, is_it);
            }
            ControlRequest::ReplayTokenRequest(one) => {
                let (id, now_ns) = (one.recording_id, services.now.mono_ns);
                let timeout_ns = services.settings.connect_timeout.0;
                let token = self
                    .tokens
                    .issue(client_request.session_id, id, now_ns, timeout_ns);
                return token.map(Reply::Ok);
            }
            ControlRequest::ReplicateRequest(one) => {
                return self.replicate(client_request, &of_plain(one));
            }
            ControlRequest::TaggedReplicateRequest(one) => {
                return self.replicate(client_request, &of_tagged(one));
            }
            ControlRequest::ReplicateRequest2(one) => return self.replicate(client_request, one),
            ControlRequest::StopReplicationRequest(one) => {
                self.replications.stop(one.replication_id)?;
                return Ok(Reply::Ok(0));
            }
            other => return self.query(client_request, other),
        }
        Ok(Reply::Delegated)
    }

    fn replay(
        &mut self,
        client_request: ClientRequest,
        params: &ReplayParams<'_>,
    ) -> Result<Reply, Refusal> {
        let is_being_cut = self.segments.is_being_cut(params.recording_id);
        let recorders = self.recordings.recorders();
        self.replays.start(
            client_request,
            params,
            is_being_cut,
            &self.services,
            recorders,
        )?;
        Ok(Reply::Delegated)
    }

    fn replicate(
        &mut self,
        client_request: ClientRequest,
        request: &ReplicateRequest2<'_>,
    ) -> Result<Reply, Refusal> {
        let (services, recordings, tokens) = (&self.services, &self.recordings, &mut self.tokens);
        self.replications
            .start(client_request, request, services, recordings, tokens)
            .map(Reply::Ok)
    }

    /// Dispatches the requests for a single id or position, and passes on all others.
    fn query(
        &mut self,
        client_request: ClientRequest,
        request: &ControlRequest<'_>,
    ) -> Result<Reply, Refusal> {
        let (store, recorders) = (&self.services.store, self.recordings.recorders());
        let found = match request {
            ControlRequest::FindLastMatchingRecordingRequest(one) => {
                last_matching(one, store.catalog())?
            }
            ControlRequest::StartPositionRequest(one) => {
                Some(store.recording(one.recording_id)?.start_position)
            }
            ControlRequest::StopPositionRequest(one) => {
                let stop = store.recording(one.recording_id)?.stop;
                stop.map(|stop| stop.position)
            }
            ControlRequest::RecordingPositionRequest(one) => {
                recorders.position(store.recording(one.recording_id)?.id)
            }
            ControlRequest::MaxRecordedPositionRequest(one) => {
                let recording = store.recording(one.recording_id)?;
                let position = recorders.max_position(recording);
                if let Some(position) = position
                    && position > store.catalog().synced(recording.id)
                    && output_alias(&recording.original_channel).is_some()
                {
                    let segments = &mut self.segments;
                    segments.sync(client_request, recording, position, &self.services)?;
                    return Ok(Reply::Delegated);
                }
                position
            }
            ControlRequest::ArchiveIdRequest(_) => Some(self.services.archive_id),
            other => {
                return self
                    .maintain(client_request, other)
                    .map(|()| Reply::Delegated);
            }
        };
        Ok(Reply::Ok(found.unwrap_or(NULL)))
    }

    /// Dispatches the requests that list or modify recordings.
    fn maintain(
        &mut self,
        client_request: ClientRequest,
        request: &ControlRequest<'_>,
    ) -> Result<(), Refusal> {
        let (listings, segments) = (&mut self.listings, &mut self.segments);
        let subscriptions = self.recordings.subscriptions();
        let users = FileUsers {
            recorders: self.recordings.recorders(),
            replays: &self.replays,
        };
        let (store, sessions) = (&mut self.services.store, &mut self.services.sessions);
        match request {
            ControlRequest::ListRecordingsRequest(one) => listings.start(
                client_request,
                one.from_recording_id,
                one.record_count,
                None,
            ),
            ControlRequest::ListRecordingsForUriRequest(one) => {
                let filter = Some((one.stream_id, one.channel.to_owned()));
                listings.start(
                    client_request,
                    one.from_recording_id,
                    one.record_count,
                    filter,
                )
            }
            ControlRequest::ListRecordingRequest(one) => {
                list_one(client_request, one.recording_id, store.catalog(), sessions);
                Ok(())
            }
            ControlRequest::ListRecordingSubscriptionsRequest(one) => {
                listings.list_subscriptions(client_request, one, subscriptions, sessions)
            }
            ControlRequest::UpdateChannelRequest(one) => listings.update_channel(
                client_request,
                one.recording_id,
                one.channel,
                store,
                sessions,
            ),
            ControlRequest::TruncateRecordingRequest(one) => {
                let services = &mut self.services;
                segments.truncate(
                    client_request,
                    one.recording_id,
                    one.position,
                    services,
                    users,
                )
            }
            ControlRequest::PurgeRecordingRequest(one) => {
                segments.purge(client_request, one.recording_id, store, users)
            }
            ControlRequest::DetachSegmentsRequest(one) => {
                segments.detach(one.recording_id, one.new_start_position, store, users)?;
                sessions.ok_once_written(store.mark(), client_request, 0);
                Ok(())
            }
            ControlRequest::PurgeSegmentsRequest(one) => {
                let new_start = one.new_start_position;
                segments.purge_segments(client_request, one.recording_id, new_start, store, users)
            }
            ControlRequest::DeleteDetachedSegmentsRequest(one) => {
                segments.delete_detached(client_request, one.recording_id, store)
            }
            ControlRequest::AttachSegmentsRequest(one) => {
                segments.attach(client_request, one.recording_id, store)
            }
            ControlRequest::MigrateSegmentsRequest(one) => {
                let (src, dst) = (one.src_recording_id, one.dst_recording_id);
                segments.migrate(client_request, src, dst, store, subscriptions)
            }
            // A keep-alive needs no handling, since its arrival has already activated the session.
            _ => Ok(()),
        }
    }
}

/// Returns the last unwritten catalog edit that the response to a request may show (07 §6.1). A listing
/// looks for such edits itself, each time it continues.
fn last_edit_shown(request: &ControlRequest<'_>, edits: &UnwrittenEdits) -> Option<Mark> {
    macro_rules! by_recording_id {
        ($($variant:ident),*) => {
            match request {
                $(ControlRequest::$variant(one) => edits.last_of(one.recording_id),)*
                ControlRequest::ReplicateRequest(one) => edits.last_of(one.dst_recording_id),
                ControlRequest::TaggedReplicateRequest(one) => edits.last_of(one.dst_recording_id),
                ControlRequest::ReplicateRequest2(one) => edits.last_of(one.dst_recording_id),
                ControlRequest::FindLastMatchingRecordingRequest(_)
                | ControlRequest::MigrateSegmentsRequest(_) => edits.last(),
                _ => None,
            }
        };
    }
    by_recording_id! {
        ListRecordingRequest, StartPositionRequest, StopPositionRequest, RecordingPositionRequest,
        MaxRecordedPositionRequest, ReplayRequest, BoundedReplayRequest, ExtendRecordingRequest,
        ExtendRecordingRequest2, StopRecordingByIdentityRequest, UpdateChannelRequest, TruncateRecordingRequest,
        PurgeRecordingRequest, DetachSegmentsRequest, PurgeSegmentsRequest, DeleteDetachedSegmentsRequest,
        AttachSegmentsRequest
    }
}

macro_rules! client_request_of {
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

fn client_request_of(request: &ControlRequest<'_>) -> Option<ClientRequest> {
    client_request_of!(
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
