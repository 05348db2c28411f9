//! Starts, extends and stops recordings (07 §4). It gives each new image of a recording
//! subscription a catalog entry and a recorder.

use taranis_runtime::{
    cycle::Cycle,
    mem::RegionMapper,
    readiness::{Due, Readiness, Schedule},
    scheduler::Probe,
};
use taranis_transport::{client::Image, driver::SendHold};

use super::{
    recorders::{Recorders, RecordingStart},
    segments::{Segments, removal::PreparedExtension},
    services::Services,
    store::Edit,
    subscriptions::{Arrival, RecordedStream, RecordingOrder, Subscriptions},
};
use crate::{
    catalog::{Extension, Mark, Recording, Room},
    codecs::RecordingSignal,
    control::ClientRequest,
    error::{ErrorCode, Refusal},
    replication::Overlap,
    segment::Geometry,
    sums::Entry,
};

/// How long a shutdown goes on recording. The recorder's own timeout is longer.
const DRAIN_TIMEOUT_NS: i64 = 5_000_000_000;

/// The recording subscriptions and the active recordings.
pub(crate) struct Recordings {
    subscriptions: Subscriptions,
    recorders: Recorders,
    /// The source of the free disk space.
    names: RegionMapper,
    /// The hold on the sender of a driver that stops together with the archive.
    send_hold: Option<SendHold>,
    drained_by_ns: Option<i64>,
    /// Whether a recording has been refused since the limit was reached.
    is_refusing: bool,
}

/// How a recording becomes active.
#[derive(Clone, Copy)]
enum Run {
    New,
    /// Holds the checksum of the last sector, if the segment has checksums.
    Extension(Option<Entry>),
}

impl Recordings {
    pub(super) fn new(
        recorders: Recorders,
        names: RegionMapper,
        send_hold: Option<SendHold>,
    ) -> Self {
        Self {
            subscriptions: Subscriptions::default(),
            recorders,
            names,
            send_hold,
            drained_by_ns: None,
            is_refusing: false,
        }
    }

    pub(super) fn subscriptions(&self) -> &Subscriptions {
        &self.subscriptions
    }

    /// Returns whether a recording has been refused for the limit `max`, and the next one would be too.
    pub(super) fn is_refusing(&mut self, max: usize) -> bool {
        self.is_refusing &= self.recorders.len() >= max;
        self.is_refusing
    }

    pub(super) fn recorders(&self) -> &Recorders {
        &self.recorders
    }

    pub(super) fn recorders_mut(&mut self) -> &mut Recorders {
        &mut self.recorders
    }

    pub(super) fn start(
        &mut self,
        client_request: ClientRequest,
        stream: &RecordedStream<'_>,
        services: &Services,
    ) -> Result<(), Refusal> {
        self.must_have_capacity(services)?;
        let added = self
            .subscriptions
            .add(client_request, stream, None, &services.aeron);
        added.map(drop)
    }

    /// Starts extending a recording, and returns the id of the recording subscription.
    pub(super) fn extend(
        &mut self,
        client_request: ClientRequest,
        id: i64,
        stream: &RecordedStream<'_>,
        services: &Services,
        segments: &Segments,
    ) -> Result<i64, Refusal> {
        self.must_have_capacity(services)?;
        let recording = services.store.recording(id)?;
        if recording.stream_id != stream.stream_id {
            let reason = format!(
                "cannot extend recording {id} with streamId={} for existing streamId={}",
                stream.stream_id, recording.stream_id
            );
            return Err(Refusal::new(ErrorCode::UnknownRecording, reason));
        }
        self.must_be_extensible(id, segments)?;
        self.subscriptions
            .add(client_request, stream, Some(id), &services.aeron)
    }

    /// Makes an extension's subscription record its image only after it has repeated `overlap`.
    pub(super) fn expect_overlap(&mut self, subscription_id: i64, overlap: Overlap) {
        self.subscriptions.expect_overlap(subscription_id, overlap);
    }

    /// Fails if the limit of active recordings is reached, or if the disk has no space.
    fn must_have_capacity(&mut self, services: &Services) -> Result<(), Refusal> {
        let max = services.settings.max_concurrent_recordings;
        self.is_refusing = self.recorders.len() >= max;
        if self.is_refusing {
            let reason = format!("max concurrent recordings reached at {max}");
            return Err(Refusal::new(ErrorCode::MaxRecordings, reason));
        }
        self.must_have_space(services)
    }

    /// Fails if the free disk space is known to be at or below the threshold.
    pub(super) fn must_have_space(&self, services: &Services) -> Result<(), Refusal> {
        let threshold = services.settings.low_storage_space_threshold.0;
        if threshold > 0
            && let Ok(usable) = self.names.free_bytes(&services.context.dir)
            && usable <= threshold
        {
            // This is Aeron's message, in which the comparison is the wrong way round.
            let reason = format!("low storage threshold={threshold} <= usableSpace={usable}");
            return Err(Refusal::new(ErrorCode::StorageSpace, reason));
        }
        Ok(())
    }

    /// Fails if the recording is active or about to be extended, or if a truncation or a migration
    /// is moving its stop position.
    fn must_be_extensible(&self, id: i64, segments: &Segments) -> Result<(), Refusal> {
        if self.recorders.is_active(id) || segments.is_being_extended(id, &self.subscriptions) {
            let reason = format!("cannot extend active recording {id}");
            return Err(Refusal::new(ErrorCode::ActiveRecording, reason));
        }
        if segments.is_being_cut(id) {
            let reason =
                format!("cannot extend recording {id} due to an outstanding delete operation");
            return Err(Refusal::generic(reason));
        }
        Ok(())
    }

    pub(super) fn stop_by_channel(&mut self, channel: &str, stream_id: i32) -> Result<(), Refusal> {
        self.stop_by_subscription(self.subscriptions.find(channel, stream_id)?)
    }

    pub(super) fn stop_by_subscription(&mut self, id: i64) -> Result<(), Refusal> {
        if !self.subscriptions.is_open(id) {
            let reason = format!("no recording subscription found for subscriptionId={id}");
            return Err(Refusal::new(ErrorCode::UnknownSubscription, reason));
        }
        self.stop_subscription(id);
        Ok(())
    }

    /// Stops a recording, and also any requested extension that has not started. The client that
    /// requested the extension may have died, and no other client knows its subscription id.
    /// Returns whether a subscription was stopped.
    pub(super) fn stop_by_identity(&mut self, id: i64) -> bool {
        let recorded = self.recorders.stop(id);
        self.subscriptions.stop_where(|subscription_id, order| {
            recorded == Some(subscription_id) || order.extends == Some(id)
        })
    }

    pub(super) fn stop_subscription(&mut self, id: i64) {
        self.subscriptions.stop(id);
        self.recorders.stop_where(|other| other == id);
    }

    /// Advances the shutdown. Each recording ends after what has been published or received,
    /// because live readers may have that, and would not find it again after a restart.
    pub(super) fn close(&mut self, now_ns: i64) {
        self.subscriptions.stop_where(|_, _| true);
        if now_ns >= *self.drained_by_ns.get_or_insert(now_ns + DRAIN_TIMEOUT_NS) {
            self.recorders.stop_where(|_| true);
        } else if self.send_hold.as_ref().is_none_or(SendHold::request) {
            self.recorders.drain_all();
        }
    }

    /// Answers the requests whose subscriptions the driver has added or rejected, and handles new
    /// images.
    pub(super) fn turn_subscriptions(
        &mut self,
        services: &mut Services,
        segments: &mut Segments,
    ) -> usize {
        let (work, images) = self
            .subscriptions
            .turn(&services.aeron, &mut services.sessions);
        for Arrival {
            subscription_id,
            image,
            differs_at,
        } in images
        {
            let order = self.subscriptions.order(subscription_id);
            let Some(id) = order.and_then(|order| order.extends) else {
                services.store.queue_edit(Edit::Record {
                    subscription_id,
                    image: Box::new(image),
                });
                continue;
            };
            let checked = match differs_at {
                Some(position) => Err(Refusal::new(
                    ErrorCode::InvalidExtension,
                    format!(
                        "cannot extend recording {id}: the source does not repeat its frame at position={position}"
                    ),
                )),
                None => self.check_extension(id, &image, services, segments),
            };
            match checked {
                Ok(it) => segments.prepare_extension(it, subscription_id, image, &services.store),
                Err(refusal) => self.refuse_image(subscription_id, image, &refusal, services),
            }
        }
        work
    }

    pub(super) fn turn_recorders(
        &mut self,
        services: &mut Services,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        self.recorders.turn(services, &self.subscriptions, cycle)
    }

    /// Finishes the recordings whose sessions have ended, and drops the stopped subscriptions that
    /// have no recording left.
    pub(super) fn end_finished(
        &mut self,
        services: &mut Services,
        segments: &mut Segments,
    ) -> usize {
        let mut work = 0;
        while let Some(ended) = self.recorders.end_next(services) {
            segments.seal_later(ended.recording_id, services);
            self.release_image(ended.subscription_id, ended.image);
            work += 1;
        }
        let recorders = &self.recorders;
        work + self
            .subscriptions
            .drop_stopped(|id| recorders.records_from(id))
    }

    /// Returns the disk space that the catalog entry of an image needs, or `None` if its
    /// subscription has gone.
    pub(super) fn room_for(
        &self,
        subscription_id: i64,
        image: &Image,
        services: &Services,
    ) -> Result<Option<Room>, Refusal> {
        let Some(order) = self.subscriptions.order(subscription_id) else {
            return Ok(None);
        };
        let new = new_recording(order, image, services)?;
        Ok(Some(services.store.catalog().room_to_add(&new)?))
    }

    /// Starts a new recording of an image, once the catalog has space for its entry.
    pub(super) fn record_new(
        &mut self,
        subscription_id: i64,
        image: Image,
        services: &mut Services,
    ) {
        let capacity = self.must_have_capacity(services);
        let Some(order) = self.subscriptions.open_order(subscription_id) else {
            return;
        };
        let added = capacity
            .and_then(|()| new_recording(order, &image, services))
            .and_then(|new| services.store.add(new));
        self.begin(subscription_id, image, added, Run::New, services);
    }

    /// Extends a recording with an image, once stale data after the stop position has been removed.
    pub(super) fn continue_extension(
        &mut self,
        prepared: PreparedExtension,
        services: &mut Services,
        segments: &Segments,
    ) {
        let (id, subscription_id) = (prepared.recording_id, prepared.subscription_id);
        let image = prepared.image;
        if let Some(refusal) = prepared.failure {
            return self.refuse_image(subscription_id, image, &refusal, services);
        }
        let Some(order) = self.subscriptions.open_order(subscription_id) else {
            return;
        };
        let by = Extension {
            control_session_id: order.client_request.session_id,
            correlation_id: order.client_request.correlation_id,
            session_id: image.info().session_id(),
        };
        let checked = self.check_extension(id, &image, services, segments);
        let extended = checked
            .map(drop)
            .and_then(|()| self.must_have_capacity(services))
            .and_then(|()| services.store.edit_run(|catalog| catalog.extended(id, by)));
        let (entry, run) = (
            extended.map(|mark| (id, mark)),
            Run::Extension(prepared.last_sum),
        );
        self.begin(subscription_id, image, entry, run, services);
    }

    /// Starts recording an image. `entry` holds the recording id and the catalog write that stores
    /// its entry.
    fn begin(
        &mut self,
        subscription_id: i64,
        image: Image,
        entry: Result<(i64, Mark), Refusal>,
        run: Run,
        services: &mut Services,
    ) {
        let Some(order) = self.subscriptions.order(subscription_id) else {
            return;
        };
        match entry.and_then(|(id, known)| Ok((services.store.recording(id)?, known))) {
            Ok((recording, known)) => {
                let (signal, last_sum) = match run {
                    Run::New => (RecordingSignal::Start, None),
                    Run::Extension(last_sum) => (RecordingSignal::Extend, last_sum),
                };
                let start = RecordingStart {
                    recording,
                    known,
                    signal,
                    last_sum,
                    subscription_id,
                    client_request: order.client_request,
                };
                self.recorders.begin(&start, image, services);
            }
            Err(refusal) => self.refuse_image(subscription_id, image, &refusal, services),
        }
    }

    /// Leaves an image unrecorded, and sends the error to the client that started the subscription.
    pub(super) fn refuse_image(
        &mut self,
        subscription_id: i64,
        image: Image,
        refusal: &Refusal,
        services: &mut Services,
    ) {
        let Some(order) = self.subscriptions.order(subscription_id) else {
            return;
        };
        if refusal.code == ErrorCode::StorageSpace {
            services.health.count_error(&refusal.words);
        } else {
            services.health.count_warning(&refusal.words);
        }
        services.sessions.refuse(order.client_request, refusal);
        self.release_image(subscription_id, image);
    }

    /// Gives an image that is not recorded back to its subscription, and stops the subscription if
    /// its client has asked for that and it records no other image.
    fn release_image(&mut self, subscription_id: i64, image: Image) {
        self.subscriptions.leave_unrecorded(subscription_id, image);
        let order = self.subscriptions.order(subscription_id);
        if order.is_some_and(|it| it.auto_stop) && !self.recorders.reads_from(subscription_id) {
            self.stop_subscription(subscription_id);
        }
    }

    /// Checks that the image continues the recording exactly where it stopped (07 §4.5).
    fn check_extension<'a>(
        &self,
        id: i64,
        image: &Image,
        services: &'a Services,
        segments: &Segments,
    ) -> Result<&'a Recording, Refusal> {
        let recording = services.store.recording(id)?;
        self.must_be_extensible(id, segments)?;
        let (info, shape) = (image.info(), recording.geometry.shape());
        let stop = recording.stop.map_or(-1, |stop| stop.position);
        let differs = [
            (
                "image.joinPosition",
                image.position(),
                "rec.stopPosition",
                stop,
            ),
            (
                "image.initialTermId",
                info.shape().initial_term_id().into(),
                "rec.initialTermId",
                shape.initial_term_id().into(),
            ),
            (
                "image.termBufferLength",
                info.shape().term_length().into(),
                "rec.termBufferLength",
                shape.term_length().into(),
            ),
            (
                "image.mtuLength",
                info.mtu_length().into(),
                "rec.mtuLength",
                recording.mtu_length.into(),
            ),
        ];
        if let Some((what, ours, of, theirs)) = differs
            .into_iter()
            .find(|(_, ours, _, theirs)| ours != theirs)
        {
            return Err(Refusal::new(
                ErrorCode::InvalidExtension,
                format!("cannot extend recording {id} {what}={ours} != {of}={theirs}"),
            ));
        }
        Ok(recording)
    }
}

fn new_recording(
    order: &RecordingOrder,
    image: &Image,
    services: &Services,
) -> Result<Recording, Refusal> {
    let info = image.info();
    let configured = i32::try_from(services.context.segment_file_length.0).unwrap_or(i32::MAX);
    let geometry =
        Geometry::of_new_recording(*info.shape(), configured).map_err(Refusal::generic)?;
    Ok(Recording {
        id: services.store.catalog().next_recording_id(),
        control_session_id: 0,
        correlation_id: 0,
        start_timestamp_ms: services.now.epoch_ms(),
        start_position: info.join_position(),
        stop: None,
        geometry,
        mtu_length: info.mtu_length(),
        session_id: info.session_id(),
        stream_id: info.stream_id(),
        stripped_channel: order.stripped.clone(),
        original_channel: order.original.clone(),
        source_identity: info.source_identity().to_owned(),
    })
}

impl Readiness for Recordings {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        let is_starting = self.subscriptions.is_busy() || self.recorders.is_busy();
        schedule.add(Due::busy_if(is_starting));
        schedule.add(Due::At(self.recorders.retry_ns()));
    }

    #[inline]
    fn has_input(&mut self, _: Probe) -> bool {
        // New data of a recording needs only the recorder, and so does not count.
        self.subscriptions.has_changes() || self.recorders.has_changes()
    }
}
