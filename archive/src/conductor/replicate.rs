//! The conductor's side of a replication. It validates the request, creates or extends the
//! destination recording, and signals the result (07 §8).

use taranis_transport::uri::{ChannelUri, keys};

use super::{
    core::ConductorState,
    edits::Edit,
    record::{Extend, RecordingSubscription},
    recorders::Recorder,
    requests::{ClientRequest, Refusal},
};
use crate::{
    catalog::{Mark, Recording, Replacement},
    client::{ArchiveContext, Connect, Signal},
    codecs::{
        RecordingSignal, SourceLocation,
        control::{ReplicateRequest, ReplicateRequest2, TaggedReplicateRequest},
    },
    error::ErrorCode,
    replication::{
        CopyParams, Failure, ImageProgress, LocalRecording, Replicating, ReplicationOrder,
        ReplicationSession,
    },
};

/// The null value for ids and positions in requests, signals and responses.
const NULL: i64 = -1;

impl ConductorState {
    pub(super) fn replicate(
        &mut self,
        asked: ClientRequest,
        request: &ReplicateRequest2<'_>,
    ) -> Result<(), Refusal> {
        let text = match request.replication_channel {
            "" => self.settings.replication_channel.as_str(),
            asked => asked,
        };
        let channel = ChannelUri::parse(text)?;
        check_supported(request, &channel)?;
        let dst_recording_id = Some(request.dst_recording_id).filter(|id| *id != NULL);
        if let Some(id) = dst_recording_id {
            self.check_destination(id)?;
        }
        let id = self.tokens.draw_id();
        let context = self.source_context(request, id)?;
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
        let connect = Connect::new(context, &self.aeron, self.now).map_err(Refusal::generic)?;
        let connect = connect.with_credentials(request.encoded_credentials.to_vec());
        let ids = (id, asked.session_id);
        let session = ReplicationSession::new(ids, order, connect, self.now);
        self.replications.push(session);
        self.ok(asked, id);
        Ok(())
    }

    fn check_destination(&self, id: i64) -> Result<(), Refusal> {
        let recording = self.catalog.get(id).ok_or_else(|| {
            let words = format!("unknown destination recording id {id}");
            Refusal::new(ErrorCode::UnknownRecording, words)
        })?;
        if recording.stop.is_none() || self.is_active(id) {
            return Err(active_destination(id));
        }
        Ok(())
    }

    /// Builds the client settings for the source archive, from the request's channels and this
    /// archive's own settings.
    fn source_context(
        &self,
        request: &ReplicateRequest2<'_>,
        id: i64,
    ) -> Result<ArchiveContext, Refusal> {
        let settings = &self.settings;
        let response_channel = match request.src_response_channel {
            "" => settings.response_channel()?,
            asked => asked.to_owned(),
        };
        let response_channel =
            super::owner::pass_on(request.src_control_channel, response_channel)?;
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

    pub(super) fn stop_replication(
        &mut self,
        asked: ClientRequest,
        id: i64,
    ) -> Result<(), Refusal> {
        let found = self
            .replications
            .iter_mut()
            .find(|session| session.id == id && !session.is_aborted());
        let Some(session) = found else {
            let words = format!("unknown replication id {id}");
            return Err(Refusal::new(ErrorCode::UnknownReplication, words));
        };
        session.abort();
        self.ok(asked, 0);
        Ok(())
    }

    /// Runs one duty cycle of all replications. It must run after the recorder and before
    /// recordings are ended, so that it sees the latest writes, and its end signal precedes the
    /// stop signal.
    pub(super) fn turn_replications(&mut self) -> usize {
        let mut work = 0;
        let mut at = 0;
        while let Some(session) = self.replications.get_mut(at) {
            let subscription = session.subscription_id();
            let local = LocalRecording {
                is_written: session.mark().is_none_or(|mark| self.file.is_written(mark)),
                ..local(subscription, &self.subscriptions, &self.recorders)
            };
            let turned = session.turn(&self.aeron, self.now, local);
            let is_over = match turned {
                Replicating::Worked(done) => {
                    work += done;
                    false
                }
                other => {
                    work += 1;
                    self.on_replicating(at, other)
                }
            };
            if is_over {
                self.replications.remove(at);
            } else {
                at += 1;
            }
        }
        work
    }

    /// Acts on the result of a replication's duty cycle, and returns whether the replication ended.
    fn on_replicating(&mut self, at: usize, turned: Replicating) -> bool {
        let done = match turned {
            Replicating::Worked(_) => Ok(()),
            Replicating::Found(source) => {
                let replication_id = self.replications[at].id;
                self.edits.push_back(Edit::PrepareDestination {
                    replication_id,
                    source,
                });
                Ok(())
            }
            Replicating::DestinationPrepared(copying) => {
                match self.on_destination_prepared(at, copying) {
                    Ok(None) => Ok(()),
                    Ok(Some(synced)) => {
                        self.end_replication(at, Some(synced));
                        return true;
                    }
                    Err(refusal) => Err(refusal),
                }
            }
            Replicating::Extend {
                copying,
                live,
                channel,
            } => self.extend_copy(at, (copying, live), &channel),
            Replicating::Merged { position } => {
                self.end_merged(at, position);
                return true;
            }
            Replicating::Ended { synced } => {
                self.end_replication(at, synced);
                return true;
            }
            Replicating::Failed(failure) => Err(failure.into()),
        };
        let Err(refusal) = done else {
            return false;
        };
        self.fail_replication(at, &refusal);
        true
    }

    /// Reports an error and ends the replication. The caller must remove it from `replications`.
    pub(super) fn fail_replication(&mut self, at: usize, refusal: &Refusal) {
        let asked = asked_of(&self.replications[at]);
        let (id, words) = (asked.correlation_id, &refusal.words);
        self.warn(&format!("replication {id} failed: {words}"));
        self.refuse(asked, refusal);
        self.end_replication(at, None);
    }

    /// Creates or prepares the destination recording from the source's descriptor (07 §8.2,
    /// descriptor handling).
    pub(super) fn prepare_destination(
        &mut self,
        at: usize,
        source: Recording,
    ) -> Result<(), Refusal> {
        let order = &self.replications[at].order;
        let mtu = source.mtu_length;
        if let Some(most) = order.file_io_max_length.filter(|most| *most < mtu) {
            let words = format!(
                "Replication fileIoMaxLength ({most}) is less than than the recording mtuLength ({mtu})"
            );
            return Err(Refusal::generic(words));
        }
        let dst = order.dst_recording_id;
        let copying = CopyParams {
            dst_recording_id: dst.unwrap_or(NULL),
            position: source.start_position,
            src_stop: source.stop.map(|stop| stop.position),
            session_id: order.session_id_of(source.session_id),
            stream_id: source.stream_id,
        };
        let (copying, known) = match dst {
            None => {
                let empty = Replacement::empty_copy(source);
                let (id, changes) = self.catalog.added_with(empty)?;
                let dst_recording_id = id;
                let copying = CopyParams {
                    dst_recording_id,
                    ..copying
                };
                (copying, self.stage(changes))
            }
            Some(id) => self.continued(id, source, copying)?,
        };
        let now = self.now;
        self.replications[at].destination_prepared(copying, known, now);
        Ok(())
    }

    /// Prepares an existing destination. Copying resumes at the destination's stop position. An
    /// empty destination instead takes over the source's descriptor, and is copied from the
    /// source's start.
    fn continued(
        &mut self,
        id: i64,
        source: Recording,
        copying: CopyParams,
    ) -> Result<(CopyParams, Mark), Refusal> {
        if self.is_migrating(id) {
            return Err(active_destination(id));
        }
        let destination = self.recording(id)?;
        let stop = destination.stop.filter(|_| !self.is_active(id));
        let position = stop.ok_or_else(|| active_destination(id))?.position;
        if position != destination.start_position {
            return Ok((
                CopyParams {
                    position,
                    ..copying
                },
                self.file.mark(),
            ));
        }
        let changes = self.catalog.replaced(id, Replacement::empty_copy(source))?;
        Ok((copying, self.stage(changes)))
    }

    /// Sends the `Replicate` signal if the destination was newly created. Returns the source's stop
    /// position if there is nothing to copy.
    fn on_destination_prepared(
        &mut self,
        at: usize,
        copying: CopyParams,
    ) -> Result<Option<i64>, Refusal> {
        if self.replications[at].order.dst_recording_id.is_none() {
            self.signal_of(at, copying.position, RecordingSignal::Replicate);
        }
        if self.replications[at].order.live_destination.is_some() && copying.src_stop.is_some() {
            let words = "cannot live merge without active source recording";
            return Err(Refusal::generic(words));
        }
        Ok(copying.src_stop.filter(|stop| *stop == copying.position))
    }

    fn extend_copy(
        &mut self,
        at: usize,
        (copying, live): (CopyParams, Option<i64>),
        channel: &str,
    ) -> Result<(), Refusal> {
        let asked = asked_of(&self.replications[at]);
        let extend = Extend {
            recording_id: copying.dst_recording_id,
            auto_stop: true,
        };
        let stream = (channel, copying.stream_id);
        let id = self.extend_recording(asked, stream, SourceLocation::Remote, extend)?;
        let now = self.now;
        self.replications[at].extended((copying, live), id, now);
        Ok(())
    }

    /// Ends a replication. The caller must remove it from `replications`.
    fn end_replication(&mut self, at: usize, synced: Option<i64>) {
        if let Some(position) = synced {
            self.signal_of(at, position, RecordingSignal::Sync);
        }
        if let Some(id) = self.replications[at].subscription_id() {
            self.stop_subscription(id);
        }
        self.signal_end(at, synced.is_some());
    }

    /// Ends a replication whose recording continues from the live stream.
    fn end_merged(&mut self, at: usize, position: i64) {
        self.signal_as(at, NULL, position, RecordingSignal::Merge);
        self.signal_end(at, false);
    }

    fn signal_end(&mut self, at: usize, is_finished: bool) {
        self.signal_as(at, NULL, NULL, RecordingSignal::ReplicateEnd);
        self.replications[at].close(is_finished);
    }

    /// Ends all replications when the archive shuts down.
    pub(super) fn end_replications(&mut self) {
        for at in 0..self.replications.len() {
            self.end_replication(at, None);
        }
        self.replications.clear();
    }

    fn signal_of(&mut self, at: usize, position: i64, signal: RecordingSignal) {
        let subscription_id = self.replications[at].subscription_id();
        self.signal_as(at, subscription_id.unwrap_or(NULL), position, signal);
    }

    fn signal_as(
        &mut self,
        at: usize,
        subscription_id: i64,
        position: i64,
        signal: RecordingSignal,
    ) {
        let session = &self.replications[at];
        let signal = Signal {
            correlation_id: session.id,
            recording_id: session.dst_recording_id().unwrap_or(NULL),
            subscription_id,
            position,
            signal,
        };
        self.send_signal(session.control_session_id, signal);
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

fn asked_of(session: &ReplicationSession) -> ClientRequest {
    ClientRequest {
        session_id: session.control_session_id,
        correlation_id: session.id,
    }
}

/// Returns the current state of the subscription and the recorder that a replication feeds.
fn local<'a>(
    subscription_id: Option<i64>,
    subscriptions: &'a taranis_runtime::idmap::IdMap<RecordingSubscription>,
    recorders: &[Recorder],
) -> LocalRecording<'a> {
    let subscription = subscription_id.and_then(|id| subscriptions.get(id));
    let recorder = recorders
        .iter()
        .find(|recorder| Some(recorder.subscription_id) == subscription_id);
    LocalRecording {
        subscription: subscription.and_then(RecordingSubscription::added),
        is_gone: subscription.is_none_or(RecordingSubscription::is_stopped),
        image: recorder.map(|recorder| ImageProgress {
            session_id: recorder.image.session_id(),
            is_over: recorder.image.is_closed() || recorder.image.is_end_of_stream(),
            is_closed: recorder.image.is_closed(),
            // Read the position after checking whether the image has ended. In the other order, the
            // recorder could reach the end in between, leaving a stale final position.
            position: recorder.words.position(),
            term_length: recorder.image.shape().term_length(),
            transports: recorder.image.active_transport_count(),
        }),
        is_written: true,
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self::new(failure.code, failure.words)
    }
}

impl super::setup::ArchiveSettings {
    /// Returns the channel for responses from other archives: the configured one, or else an
    /// ephemeral port on the control channel's host.
    fn response_channel(&self) -> Result<String, Refusal> {
        if !self.control_response_channel.is_empty() {
            return Ok(self.control_response_channel.clone());
        }
        let uri = ChannelUri::parse(&self.control_channel).ok();
        let host = uri
            .as_ref()
            .and_then(|uri| uri.get(keys::ENDPOINT)?.rsplit_once(':'))
            .map(|(host, _)| host.to_owned());
        host.map(|host| format!("aeron:udp?endpoint={host}:0"))
            .ok_or_else(|| {
                let channel = &self.control_channel;
                Refusal::generic(format!(
                    "control_response_channel is needed for replication: control_channel=\"{channel}\" has no endpoint to derive it from"
                ))
            })
    }
}
