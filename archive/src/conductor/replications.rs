//! The conductor's side of a replication. It validates the request, creates or extends the
//! destination recording, and signals the result (07 §8).

use taranis_runtime::{
    cycle::Cycle,
    io::Completion,
    readiness::{Due, Readiness, Schedule},
};
use taranis_transport::uri::{ChannelUri, keys};

use super::{
    recordings::Recordings,
    replays::tokens::Tokens,
    segments::Segments,
    services::Services,
    sessions::Sessions,
    store::{CatalogStore, Edit},
    subscriptions::RecordedStream,
};
use crate::{
    catalog::{Catalog, Recording, Room},
    client::{ArchiveContext, Connect, Signal},
    codecs::{
        RecordingSignal, SourceLocation,
        control::{ReplicateRequest, ReplicateRequest2, TaggedReplicateRequest},
    },
    control::ClientRequest,
    error::{ErrorCode, Refusal},
    replication::{
        CopyParams, LocalRecording, Overlap, OverlapRead, Replicating, ReplicationOrder,
        ReplicationSession,
    },
    settings::ArchiveSettings,
};

/// The null value for ids and positions in requests, signals and responses.
const NULL: i64 = -1;

/// The replications into this archive.
#[derive(Default)]
pub(crate) struct Replications {
    replications: Vec<Replication>,
}

/// One replication, whose session talks to the source archive.
struct Replication {
    session: ReplicationSession,
    /// The end of an existing destination, while it is being read and then until it is extended.
    overlap_read: Option<OverlapRead>,
    overlap: Option<Overlap>,
}

impl Replications {
    /// Starts a replication, and returns its id.
    pub(super) fn start(
        &mut self,
        client_request: ClientRequest,
        request: &ReplicateRequest2<'_>,
        services: &Services,
        recordings: &Recordings,
        tokens: &mut Tokens,
    ) -> Result<i64, Refusal> {
        let text = match request.replication_channel {
            "" => services.settings.replication_channel.as_str(),
            requested => requested,
        };
        let channel = ChannelUri::parse(text)?;
        check_supported(request, &channel)?;
        let dst_recording_id = Some(request.dst_recording_id).filter(|id| *id != NULL);
        if let Some(id) = dst_recording_id {
            let recording = services.store.catalog().get(id).ok_or_else(|| {
                let words = format!("unknown destination recording id {id}");
                Refusal::new(ErrorCode::UnknownRecording, words)
            })?;
            stop_of_destination(recording, recordings)?;
        }
        let id = tokens.draw_id();
        let context = source_context(&services.settings, request, id)?;
        let order = ReplicationOrder {
            src_recording_id: request.src_recording_id,
            dst_recording_id,
            stop_position: Some(request.stop_position).filter(|stop| *stop != NULL),
            channel,
            file_io_max_length: Some(request.file_io_max_length).filter(|most| *most != -1),
            session_id: Some(request.replication_session_id).filter(|id| *id != -1),
            live_destination: Some(request.live_destination.to_owned())
                .filter(|live| !live.is_empty()),
            tags: tags_of(request, id),
            timeout_ns: context.message_timeout.0,
        };
        let now = services.now;
        let connect = Connect::new(context, &services.aeron, now).map_err(Refusal::generic)?;
        let connect = connect.with_credentials(request.encoded_credentials.to_vec());
        let session = ReplicationSession::new(id, client_request.session_id, order, connect, now);
        self.replications.push(Replication {
            session,
            overlap_read: None,
            overlap: None,
        });
        Ok(id)
    }

    pub(super) fn stop(&mut self, id: i64) -> Result<(), Refusal> {
        let mut sessions = self.replications.iter_mut().map(|one| &mut one.session);
        let Some(session) = sessions.find(|one| one.id == id && !one.is_aborted()) else {
            let words = format!("unknown replication id {id}");
            return Err(Refusal::new(ErrorCode::UnknownReplication, words));
        };
        session.abort();
        Ok(())
    }

    /// Aborts the replications into a recording that have no subscription yet. One that has a
    /// subscription ends when that subscription stops.
    pub(super) fn abort_starting(&mut self, recording_id: i64) {
        for Replication { session, .. } in &mut self.replications {
            let is_starting = session.subscription_id().is_none();
            if is_starting && session.dst_recording_id() == Some(recording_id) {
                session.abort();
            }
        }
    }

    /// Ends all replications when the archive shuts down.
    pub(super) fn end_all(&mut self, sessions: &mut Sessions, recordings: &mut Recordings) {
        for mut replication in self.replications.drain(..) {
            replication.end(None, sessions, recordings);
        }
    }

    /// Takes the completion of an operation on a destination's file, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let reads = self.replications.iter_mut();
        let mut reads = reads.filter_map(|one| one.overlap_read.as_mut());
        reads.try_fold(completion, |left, read| read.ended(left))
    }

    /// Runs one duty cycle of all replications. It must run after the recorder and before
    /// recordings are ended, so that it sees the latest writes, and its end signal precedes the
    /// stop signal.
    pub(super) fn turn(
        &mut self,
        services: &mut Services,
        recordings: &mut Recordings,
        segments: &Segments,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let mut work = 0;
        self.replications.retain_mut(|replication| {
            let mut local = local_state(&replication.session, &services.store, recordings);
            if let Some(read) = &mut replication.overlap_read {
                read.turn(cycle);
                local.is_prepared &= read.is_over();
            }
            let turned = replication
                .session
                .turn(&services.aeron, services.now, local);
            work += match turned {
                Ok(Replicating::Worked(done)) => done,
                _ => 1,
            };
            let handled =
                turned.and_then(|it| replication.handle(it, services, recordings, segments));
            handled.unwrap_or_else(|refusal| {
                replication.fail(&refusal, services, recordings);
                false
            })
        });
        work
    }

    /// Returns the disk space that the catalog entry of a replication's destination needs, or
    /// `None` if the replication has ended.
    pub(super) fn room_for(
        &self,
        id: i64,
        source: &Recording,
        catalog: &Catalog,
    ) -> Result<Option<Room>, Refusal> {
        let Some(at) = self.index_of(id) else {
            return Ok(None);
        };
        Ok(Some(
            match self.replications[at].session.order.dst_recording_id {
                None => catalog.room_to_add(source)?,
                Some(dst) => catalog.room_to_replace(dst, source)?,
            },
        ))
    }

    /// Prepares a replication's destination from the descriptor of its source. If `source` is an
    /// error, the catalog has no space for it, and the replication fails.
    pub(super) fn prepare_destination(
        &mut self,
        id: i64,
        source: Result<Recording, Refusal>,
        services: &mut Services,
        recordings: &mut Recordings,
        segments: &Segments,
    ) {
        let Some(at) = self.index_of(id) else { return };
        let replication = &mut self.replications[at];
        let prepared =
            source.and_then(|it| replication.prepare(it, services, recordings, segments));
        if let Err(refusal) = prepared {
            replication.fail(&refusal, services, recordings);
            self.replications.remove(at);
        }
    }

    fn index_of(&self, id: i64) -> Option<usize> {
        self.replications
            .iter()
            .position(|one| one.session.id == id)
    }
}

impl Replication {
    /// Acts on the result of the session's duty cycle, and returns whether the replication goes on.
    fn handle(
        &mut self,
        turned: Replicating,
        services: &mut Services,
        recordings: &mut Recordings,
        segments: &Segments,
    ) -> Result<bool, Refusal> {
        match turned {
            Replicating::Worked(_) => {}
            Replicating::Found(source) => services.store.queue_edit(Edit::PrepareDestination {
                replication_id: self.session.id,
                source,
            }),
            Replicating::DestinationPrepared(copying) => {
                if let Some(synced) = self.on_prepared(copying, &mut services.sessions)? {
                    self.end(Some(synced), &mut services.sessions, recordings);
                    return Ok(false);
                }
            }
            Replicating::Extend {
                mut copying,
                channel,
            } => {
                let stream = RecordedStream {
                    channel: &channel,
                    stream_id: copying.stream_id,
                    location: SourceLocation::Remote,
                    auto_stop: true,
                };
                let (client_request, dst) =
                    (client_request_of(&self.session), copying.dst_recording_id);
                let id = recordings.extend(client_request, dst, &stream, services, segments)?;
                if let Some(overlap) = self.overlap.take() {
                    copying.position = overlap.begin().unwrap_or(copying.position);
                    recordings.expect_overlap(id, overlap);
                }
                self.session.extended(copying, id, services.now);
            }
            // The recording continues from the live stream, so its subscription stays.
            Replicating::Merged { position } => {
                let sessions = &mut services.sessions;
                self.signal(RecordingSignal::Merge, None, position, sessions);
                self.close(false, sessions);
                return Ok(false);
            }
            Replicating::Ended { synced } => {
                self.end(synced, &mut services.sessions, recordings);
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Creates or prepares the destination recording from the source's descriptor (07 §8.2,
    /// descriptor handling).
    ///
    /// Copying resumes at the stop position of an existing destination, after an [`Overlap`]. An
    /// empty destination instead takes over the source's descriptor, and is copied from the source's start.
    fn prepare(
        &mut self,
        source: Recording,
        services: &mut Services,
        recordings: &Recordings,
        segments: &Segments,
    ) -> Result<(), Refusal> {
        // Each attempt on a full disk would otherwise use up an entry of the catalog.
        if self.session.order.dst_recording_id.is_none() {
            recordings.must_have_space(services)?;
        }
        let (order, store) = (&self.session.order, &mut services.store);
        let mtu = source.mtu_length;
        if let Some(most) = order.file_io_max_length.filter(|most| *most < mtu) {
            let words = format!(
                "Replication fileIoMaxLength ({most}) is less than than the recording mtuLength ({mtu})"
            );
            return Err(Refusal::generic(words));
        }
        let mut copying = CopyParams {
            dst_recording_id: order.dst_recording_id.unwrap_or(NULL),
            position: source.start_position,
            src_stop: source.stop.map(|stop| stop.position),
            session_id: order.session_id_of(source.session_id),
            stream_id: source.stream_id,
        };
        let known = match order.dst_recording_id {
            None => {
                let (id, known) = store.add(source.empty_copy())?;
                copying.dst_recording_id = id;
                known
            }
            Some(id) if segments.is_migrating(id) => return Err(active_destination(id)),
            Some(id) => {
                let destination = store.recording(id)?;
                let stop = stop_of_destination(destination, recordings)?;
                if stop == destination.start_position {
                    if segments.is_attaching(id) {
                        return Err(active_destination(id));
                    }
                    store.edit(id, |catalog| catalog.replaced(id, source.empty_copy()))?
                } else {
                    let directory = &services.context.dir;
                    self.overlap_read =
                        OverlapRead::new(order, &source, destination, stop, directory);
                    copying.position = stop;
                    store.mark()
                }
            }
        };
        // The signal of a replication that ends early also names its destination.
        let unwritten = store.unwritten().last_of(copying.dst_recording_id);
        (services.sessions).hold_until(self.session.control_session_id, unwritten);
        self.session
            .destination_prepared(copying, known, services.now);
        Ok(())
    }

    /// Sends the `Replicate` signal if the destination was newly created. Returns the source's stop
    /// position if there is nothing to copy or to compare.
    fn on_prepared(
        &mut self,
        copying: CopyParams,
        sessions: &mut Sessions,
    ) -> Result<Option<i64>, Refusal> {
        if self.session.order.dst_recording_id.is_none() {
            let (signal, id) = (RecordingSignal::Replicate, self.session.subscription_id());
            self.signal(signal, id, copying.position, sessions);
        }
        if self.session.order.live_destination.is_some() && copying.src_stop.is_some() {
            let words = "cannot live merge without active source recording";
            return Err(Refusal::generic(words));
        }
        let overlap = self
            .overlap_read
            .take()
            .map(OverlapRead::finish)
            .transpose();
        self.overlap = overlap
            .map_err(Refusal::generic)?
            .filter(|it| it.begin().is_some());
        Ok(copying
            .src_stop
            .filter(|stop| *stop == copying.position && self.overlap.is_none()))
    }

    /// Reports an error and ends the replication.
    fn fail(&mut self, refusal: &Refusal, services: &mut Services, recordings: &mut Recordings) {
        let text = format!("replication {} failed: {}", self.session.id, refusal.words);
        services.health.warn(&text);
        services
            .sessions
            .refuse(client_request_of(&self.session), refusal);
        self.end(None, &mut services.sessions, recordings);
    }

    /// Ends the replication and its recording. `synced` is the source's stop position, if the copy
    /// has reached it.
    fn end(&mut self, synced: Option<i64>, sessions: &mut Sessions, recordings: &mut Recordings) {
        let subscription_id = self.session.subscription_id();
        if let Some(position) = synced {
            self.signal(RecordingSignal::Sync, subscription_id, position, sessions);
        }
        if let Some(id) = subscription_id {
            recordings.stop_subscription(id);
        }
        self.close(synced.is_some(), sessions);
    }

    fn close(&mut self, is_finished: bool, sessions: &mut Sessions) {
        self.signal(RecordingSignal::ReplicateEnd, None, NULL, sessions);
        self.session.close(is_finished);
    }

    fn signal(
        &self,
        signal: RecordingSignal,
        subscription_id: Option<i64>,
        position: i64,
        sessions: &mut Sessions,
    ) {
        let signal = Signal {
            correlation_id: self.session.id,
            recording_id: self.session.dst_recording_id().unwrap_or(NULL),
            subscription_id: subscription_id.unwrap_or(NULL),
            position,
            signal,
        };
        sessions.signal(self.session.control_session_id, signal);
    }
}

/// Returns the stop position of a destination recording, which must not be active.
fn stop_of_destination(recording: &Recording, recordings: &Recordings) -> Result<i64, Refusal> {
    match recording.stop {
        Some(stop) if !recordings.recorders().is_active(recording.id) => Ok(stop.position),
        _ => Err(active_destination(recording.id)),
    }
}

/// Converts the oldest form of the replicate request to the current one (06 §2.1).
pub(super) fn of_plain<'a>(request: &ReplicateRequest<'a>) -> ReplicateRequest2<'a> {
    of_tagged(&TaggedReplicateRequest {
        control_session_id: request.control_session_id,
        correlation_id: request.correlation_id,
        src_recording_id: request.src_recording_id,
        dst_recording_id: request.dst_recording_id,
        channel_tag_id: NULL,
        subscription_tag_id: NULL,
        src_control_stream_id: request.src_control_stream_id,
        src_control_channel: request.src_control_channel,
        live_destination: request.live_destination,
    })
}

/// Converts a tagged replicate request to the current form.
pub(super) fn of_tagged<'a>(request: &TaggedReplicateRequest<'a>) -> ReplicateRequest2<'a> {
    ReplicateRequest2 {
        control_session_id: request.control_session_id,
        correlation_id: request.correlation_id,
        src_recording_id: request.src_recording_id,
        dst_recording_id: request.dst_recording_id,
        stop_position: NULL,
        channel_tag_id: request.channel_tag_id,
        subscription_tag_id: request.subscription_tag_id,
        src_control_stream_id: request.src_control_stream_id,
        file_io_max_length: -1,
        replication_session_id: -1,
        src_control_channel: request.src_control_channel,
        live_destination: request.live_destination,
        replication_channel: "",
        encoded_credentials: &[],
        src_response_channel: "",
    }
}

/// Rejects a live destination or tags on a response channel, which does not support manual
/// destinations (07 §8.1).
fn check_supported(request: &ReplicateRequest2<'_>, channel: &ChannelUri) -> Result<(), Refusal> {
    if !channel.has_control_mode_response() {
        return Ok(());
    }
    let words = if !request.live_destination.is_empty() {
        "response channels can't be used with live destinations"
    } else if request.channel_tag_id != NULL || request.subscription_tag_id != NULL {
        "response channels can't be used with tagged replication"
    } else {
        return Ok(());
    };
    Err(Refusal::generic(words))
}

/// Returns the channel and subscription tags for a tagged or merging replication. Each defaults to
/// the replication id.
fn tags_of(request: &ReplicateRequest2<'_>, id: i64) -> Option<(i64, i64)> {
    let tags = [request.channel_tag_id, request.subscription_tag_id];
    if tags == [NULL, NULL] && request.live_destination.is_empty() {
        return None;
    }
    let [channel, subscription] = tags.map(|tag| if tag == NULL { id } else { tag });
    Some((channel, subscription))
}

fn active_destination(id: i64) -> Refusal {
    Refusal::new(
        ErrorCode::ActiveRecording,
        format!("cannot replicate to active recording {id}"),
    )
}

fn client_request_of(session: &ReplicationSession) -> ClientRequest {
    ClientRequest {
        session_id: session.control_session_id,
        correlation_id: session.id,
    }
}

/// Returns the current state of the subscription and the recorder that a replication feeds.
fn local_state<'a>(
    session: &ReplicationSession,
    store: &CatalogStore,
    recordings: &'a Recordings,
) -> LocalRecording<'a> {
    let (id, subscriptions) = (session.subscription_id(), recordings.subscriptions());
    LocalRecording {
        subscription: id.and_then(|id| subscriptions.added(id)),
        is_gone: id.is_none_or(|id| !subscriptions.is_open(id)),
        image: id.and_then(|id| recordings.recorders().image_progress(id)),
        synced_at: id.and_then(|id| subscriptions.synced_at(id)),
        is_prepared: session.mark().is_none_or(|mark| store.is_written(mark)),
    }
}

/// Builds the client settings for the source archive, from the request's channels and this
/// archive's own settings.
fn source_context(
    settings: &ArchiveSettings,
    request: &ReplicateRequest2<'_>,
    id: i64,
) -> Result<ArchiveContext, Refusal> {
    let response_channel = match request.src_response_channel {
        "" => response_channel(settings)?,
        requested => requested.to_owned(),
    };
    let response_channel = super::owner::pass_on(request.src_control_channel, response_channel)?;
    Ok(ArchiveContext {
        control_channel: request.src_control_channel.to_owned(),
        control_stream_id: request.src_control_stream_id,
        control_response_channel: response_channel,
        control_response_stream_id: settings.control_response_stream_id,
        message_timeout: settings.message_timeout,
        control_term_buffer_length: settings.control_term_buffer_length,
        control_mtu_length: settings.control_mtu_length,
        client_name: format!("archive replicationSessionId={id}"),
        ..ArchiveContext::default()
    })
}

/// Returns the channel for responses from other archives: the configured one, or else an
/// ephemeral port on the control channel's host.
fn response_channel(settings: &ArchiveSettings) -> Result<String, Refusal> {
    if !settings.control_response_channel.is_empty() {
        return Ok(settings.control_response_channel.clone());
    }
    let channel = &settings.control_channel;
    let uri = ChannelUri::parse(channel).ok();
    let endpoint = uri.as_ref().and_then(|uri| uri.get(keys::ENDPOINT));
    match endpoint.and_then(|endpoint| endpoint.rsplit_once(':')) {
        Some((host, _)) => Ok(format!("aeron:udp?endpoint={host}:0")),
        None => Err(Refusal::generic(format!(
            "control_response_channel is needed for replication: control_channel=\"{channel}\" has no endpoint to derive it from"
        ))),
    }
}

impl Readiness for Replications {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::busy_if(!self.replications.is_empty()));
    }
}
