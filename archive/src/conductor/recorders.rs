//! The conductor's side of a recording. It enters a new image in the catalog, passes it to the
//! recorder, and stores the stop position when the recording ends (07 §4).

use taranis_runtime::cycle::Cycle;
use taranis_transport::{
    client::{Counter, Image, ImageInfo, Pending},
    counters::type_id,
};

use super::{
    core::ConductorState,
    edits::Edit,
    events::Events,
    record::RecordingSubscription,
    removal::{RemovalScope, RemovalWaiter},
    requests::{ClientRequest, Refusal},
    sealing::SealerStatus,
};
use crate::{
    catalog::{Extension, Mark, NewRecording, Recording, Stop, recover::run_tag},
    client::Signal,
    codecs::{
        RecordingSignal,
        response::{RecordingProgress, RecordingStarted, RecordingStopped},
    },
    error::ErrorCode,
    recorder::{
        RecPosKey, RecordingAtomics, RecordingSession, Writer, WriterSettings, write::OPENING,
    },
    segment::Geometry,
};

/// The conductor's state for one image that is being recorded.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) recording_id: i64,
    pub(super) words: RecordingAtomics,
    pub(super) subscription_id: i64,
    asked: ClientRequest,
    pub(super) image: ImageInfo,
    counter: CounterState,
    /// The image and its file writer, until they are handed to the recorder.
    session: Option<Box<RecordingSession>>,
    /// The catalog write that adds this recording to the file. No position is acknowledged until
    /// that write has completed.
    known: Mark,
    signal: RecordingSignal,
    join_position: i64,
    /// The position in the last published recording event.
    published_position: i64,
    auto_stop: bool,
}

#[derive(Debug)]
enum CounterState {
    Adding(Pending<Counter>),
    Added,
    /// The recording position counter could not be added, so the recording ends without a start
    /// signal.
    Refused(Refusal),
}

/// A recording that has begun: its catalog entry, the signal for its client, and the catalog write
/// that stores the entry.
type RecordingStart = (Recording, RecordingSignal, Mark);

impl Recorder {
    /// Stops reading from the image. Data that was already read is still written.
    pub(super) fn stop(&self) {
        self.words.stop();
    }

    /// Publishes a progress event if the position has advanced, and returns whether it did. If the
    /// offer fails, a later call publishes the position at that time.
    pub(super) fn publish_progress(&mut self, events: &mut Events) -> bool {
        let progress = RecordingProgress {
            recording_id: self.recording_id,
            start_position: self.join_position,
            position: self.words.position(),
        };
        let is_published = progress.position > self.published_position && events.publish(&progress);
        if is_published {
            self.published_position = progress.position;
        }
        is_published
    }

    fn publish_start(&self, channel: &str, events: &mut Events) {
        let info = &self.image;
        events.publish(&RecordingStarted {
            recording_id: self.recording_id,
            start_position: self.join_position,
            session_id: info.session_id(),
            stream_id: info.stream_id(),
            channel,
            source_identity: info.source_identity(),
        });
    }

    /// Takes the recording session if the driver refused its position counter. Such a session is
    /// never handed to the recorder.
    fn take_refused(&mut self) -> Option<Box<RecordingSession>> {
        let is_refused = matches!(self.counter, CounterState::Refused(_));
        self.session.take_if(|_| is_refused)
    }

    /// Returns the error that ended the recording, or `None` if it ended normally.
    fn refusal(&self, writer: &Writer) -> Option<Refusal> {
        if let CounterState::Refused(refusal) = &self.counter {
            return Some(refusal.clone());
        }
        let failed = writer.failed()?;
        Some(Refusal::new(failed.code(), failed.to_string()))
    }

    /// Builds a recording signal for the client.
    fn signalling(&self, signal: RecordingSignal, position: i64) -> Signal {
        Signal {
            correlation_id: self.asked.correlation_id,
            recording_id: self.recording_id,
            subscription_id: self.subscription_id,
            position,
            signal,
        }
    }
}

impl ConductorState {
    pub(super) fn on_image(&mut self, subscription_id: i64, image: Image) {
        let Some(subscription) = self.subscriptions.get(subscription_id) else {
            return;
        };
        let Some(id) = subscription.extends else {
            let image = Box::new(image);
            return self.edits.push_back(Edit::Record {
                subscription_id,
                image,
            });
        };
        match self.check_extension(id, &image) {
            Ok(recording) => self.remove_stale_tail(subscription_id, &recording, image),
            Err(refusal) => self.refuse_image(subscription_id, image, &refusal),
        }
    }

    /// Starts a new recording of an image, once the catalog has space for its entry.
    pub(super) fn record_new(&mut self, subscription_id: i64, image: Image) {
        let subscription = self.subscriptions.get(subscription_id);
        let Some(subscription) = subscription.filter(|one| !one.is_stopped()) else {
            return;
        };
        let new = self.recording_of(subscription, &image);
        let begun = new.and_then(|new| self.begin_new(new));
        self.begin(subscription_id, image, begun);
    }

    /// Extends a recording with an image, once stale data after the stop position has been removed.
    pub(super) fn extend_with(&mut self, subscription_id: i64, image: Image) {
        let subscription = self.subscriptions.get(subscription_id);
        let Some(subscription) = subscription.filter(|one| !one.is_stopped()) else {
            return;
        };
        let (asked, extends) = (subscription.asked, subscription.extends);
        let Some(id) = extends else { return };
        let begun = self.begin_extension(id, asked, &image);
        self.begin(subscription_id, image, begun);
    }

    fn begin(
        &mut self,
        subscription_id: i64,
        image: Image,
        begun: Result<RecordingStart, Refusal>,
    ) {
        match begun {
            Ok(begun) => self.begin_recorder(subscription_id, image, &begun),
            Err(refusal) => self.refuse_image(subscription_id, image, &refusal),
        }
    }

    /// Leaves an image unrecorded, and sends the error to the client that started the subscription.
    pub(super) fn refuse_image(&mut self, subscription_id: i64, image: Image, refusal: &Refusal) {
        let Some(subscription) = self.subscriptions.get_mut(subscription_id) else {
            return;
        };
        subscription.leave_unrecorded(image);
        let (asked, auto_stop) = (subscription.asked, subscription.auto_stop);
        if refusal.code == ErrorCode::StorageSpace {
            self.count_error(&refusal.words);
        } else {
            self.count_warning(&refusal.words);
        }
        self.refuse(asked, refusal);
        if auto_stop {
            self.stop_subscription(subscription_id);
        }
    }

    pub(super) fn recording_of(
        &self,
        subscription: &RecordingSubscription,
        image: &Image,
    ) -> Result<NewRecording, Refusal> {
        let info = image.info();
        let configured = i32::try_from(self.context.segment_file_length.0).unwrap_or(i32::MAX);
        let geometry =
            Geometry::of_new_recording(*info.shape(), configured).map_err(Refusal::generic)?;
        Ok(NewRecording {
            start_timestamp_ms: self.now.epoch_ms(),
            start_position: info.join_position(),
            geometry,
            mtu_length: info.mtu_length(),
            session_id: info.session_id(),
            stream_id: info.stream_id(),
            stripped_channel: subscription.stripped.clone(),
            original_channel: subscription.original.clone(),
            source_identity: info.source_identity().to_owned(),
        })
    }

    fn begin_new(&mut self, new: NewRecording) -> Result<RecordingStart, Refusal> {
        let (id, changes) = self.catalog.added(new)?;
        let known = self.stage(changes);
        let recording = self.recording(id)?.clone();
        Ok((recording, RecordingSignal::Start, known))
    }

    /// Removes any data after the stop position before an extension starts. An interrupted
    /// truncation may have left such data. Recovery would mistake it for part of the extension, and
    /// the old segment files would collide with the new ones.
    fn remove_stale_tail(&mut self, subscription_id: i64, recording: &Recording, image: Image) {
        let stop = image.info().join_position();
        let then = RemovalWaiter::Extend {
            subscription_id,
            image: Box::new(image),
        };
        self.remove(recording.id, RemovalScope::behind(recording, stop), then);
    }

    /// Checks that the image continues the recording exactly where it stopped (07 §4.5).
    fn check_extension(&self, id: i64, image: &Image) -> Result<Recording, Refusal> {
        let recording = self.recording(id)?;
        self.must_be_extensible(id)?;
        let (info, shape) = (image.info(), recording.geometry.shape());
        let stop = recording.stop.map_or(-1, |stop| stop.position);
        let differs = [
            (
                "image.joinPosition",
                info.join_position(),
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
        Ok(recording.clone())
    }

    fn begin_extension(
        &mut self,
        id: i64,
        asked: ClientRequest,
        image: &Image,
    ) -> Result<RecordingStart, Refusal> {
        self.check_extension(id, image)?;
        let by = Extension {
            control_session_id: asked.session_id,
            correlation_id: asked.correlation_id,
            session_id: image.info().session_id(),
        };
        let changes = self.catalog.extended(id, by)?;
        let known = self.stage(changes);
        let recording = self.recording(id)?.clone();
        Ok((recording, RecordingSignal::Extend, known))
    }

    fn begin_recorder(
        &mut self,
        subscription_id: i64,
        image: Image,
        (recording, signal, known): &RecordingStart,
    ) {
        let Some(subscription) = self.subscriptions.get(subscription_id) else {
            return;
        };
        let (asked, auto_stop) = (subscription.asked, subscription.auto_stop);
        let key = RecPosKey {
            recording_id: recording.id,
            session_id: recording.session_id,
            source_identity: recording.source_identity.clone(),
            archive_id: self.archive_id,
        };
        let label = key.label(recording.stream_id, &recording.stripped_channel);
        let join_position = image.position();
        let settings = WriterSettings::of(&self.context);
        let writer = match *signal {
            RecordingSignal::Extend => Writer::extending(settings, recording, join_position),
            _ => Writer::new(settings, recording),
        };
        let mut writer = writer.with_unsynced_segments(self.context.unsynced_segments);
        if self.context.prefers_direct(&recording.original_channel) {
            writer.prefer_direct();
        }
        let asked_for =
            self.aeron
                .async_add_counter(type_id::RECORDING_POSITION, &key.encode(), &label);
        let slot = self
            .progress
            .claim(recording.id, run_tag(recording), join_position);
        let session = RecordingSession::new(recording.id, writer, image, slot);
        self.recorders.push(Recorder {
            recording_id: recording.id,
            words: session.words.clone(),
            subscription_id,
            asked,
            image: session.image.info().clone(),
            counter: match asked_for {
                Ok(pending) => CounterState::Adding(pending),
                Err(error) => CounterState::Refused(error.into()),
            },
            session: Some(Box::new(session)),
            signal: *signal,
            known: *known,
            join_position,
            published_position: join_position,
            auto_stop,
        });
    }

    /// Starts each recording whose catalog entry and position counter are ready, and signals its
    /// client.
    pub(super) fn turn_counters(&mut self) -> usize {
        let mut begun = Vec::new();
        for recorder in &mut self.recorders {
            let CounterState::Adding(pending) = &mut recorder.counter else {
                continue;
            };
            if !self.file.is_written(recorder.known) {
                continue;
            }
            match pending.poll() {
                Ok(Some(counter)) => {
                    counter.set(recorder.join_position);
                    recorder.counter = CounterState::Added;
                    if let Some(mut session) = recorder.session.take() {
                        session.counter = Some(counter);
                        self.recorder.hand_over(session);
                    }
                    let signal = recorder.signalling(recorder.signal, recorder.join_position);
                    begun.push((recorder.asked.session_id, signal));
                    if let Some(events) = &mut self.events
                        && let Some(subscription) = self.subscriptions.get(recorder.subscription_id)
                    {
                        recorder.publish_start(&subscription.original, events);
                    }
                }
                Ok(None) => {}
                Err(error) => recorder.counter = CounterState::Refused(error.into()),
            }
        }
        let work = begun.len();
        for (session_id, signal) in begun {
            self.send_signal(session_id, signal);
        }
        work
    }

    /// Finishes the recordings whose sessions have ended.
    pub(super) fn end_recorders(&mut self) -> usize {
        let mut work = 0;
        while let Some(session) = self.next_over() {
            let mut recorders = self.recorders.iter();
            if let Some(at) = recorders.position(|one| one.recording_id == session.recording_id) {
                let recorder = self.recorders.remove(at);
                self.end_recording(&recorder, *session);
            }
            work += 1;
        }
        work
    }

    fn next_over(&mut self) -> Option<Box<RecordingSession>> {
        let refused = self.recorders.iter_mut().find_map(Recorder::take_refused);
        refused.or_else(|| self.recorder.take_back())
    }

    /// Stores the stop position in the catalog, and then signals the client (07 §4.3).
    fn end_recording(&mut self, recorder: &Recorder, session: RecordingSession) {
        let position = session.writer.recorded().position();
        let stop = Stop {
            position,
            timestamp_ms: self.now.epoch_ms(),
        };
        let mut known = recorder.known;
        match self.catalog.stopped(recorder.recording_id, stop) {
            Ok(changes) => known = self.stage(changes),
            Err(error) => {
                let id = recorder.recording_id;
                self.report_error(&format!("recording {id}: {error}"));
            }
        }
        // After a failed write or sync, the recording must never be sealed (marked as completely on
        // disk). A failure to open a segment file is exempt, because it loses no recorded data.
        if session
            .writer
            .failed()
            .is_some_and(|it| it.doing != OPENING)
        {
            self.forbid_seal(recorder.recording_id);
        }
        self.seal_later(recorder.recording_id);
        let has_begun = matches!(recorder.counter, CounterState::Added);
        let asked = recorder.asked;
        if let Some(refusal) = recorder.refusal(&session.writer) {
            self.count_error(&refusal.words);
            self.refuse(asked, &refusal);
        }
        if has_begun {
            if let Some(events) = &mut self.events {
                events.publish(&RecordingStopped {
                    recording_id: recorder.recording_id,
                    start_position: recorder.join_position,
                    stop_position: position,
                });
            }
            let signal = recorder.signalling(RecordingSignal::Stop, position);
            self.send_signal(asked.session_id, signal);
        }
        if recorder.auto_stop {
            self.stop_subscription(recorder.subscription_id);
        } else if let Some(subscription) = self.subscriptions.get_mut(recorder.subscription_id) {
            subscription.leave_unrecorded(session.image);
        }
        if let Some(slot) = session.slot {
            self.slots_to_free.push((known, slot));
        }
    }

    /// Queues a stopped recording for background work that syncs its files, frees their unused
    /// blocks, and seals its catalog entry (marks it as completely on disk).
    pub(super) fn seal_later(&mut self, id: i64) {
        if let Some(recording) = self.catalog.sealable(id) {
            self.sealer.add(recording, self.now.mono_ns);
        }
    }

    pub(super) fn forbid_seal(&mut self, id: i64) {
        let changes = self.catalog.seal_forbidden(id);
        self.stage(changes);
    }

    pub(super) fn turn_sealer(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let is_busy = |id| {
            self.removals.iter().any(|one| one.recording_id() == id)
                || self.migrations.iter().any(|one| one.involves(id))
        };
        match self.sealer.turn(&self.catalog, is_busy, cycle) {
            SealerStatus::Worked(work) => return work,
            SealerStatus::Synced(id) => {
                let changes = self.catalog.sealed(id);
                self.stage(changes);
            }
            SealerStatus::Failed(id, failure) => {
                self.forbid_seal(id);
                self.report_error(&format!("recording {id}: syncing failed: {failure}"));
            }
        }
        1
    }

    /// Frees the slots in which recordings saved their positions for crash recovery, once the
    /// catalog file has their stop positions.
    pub(super) fn free_progress(&mut self) {
        let Self {
            slots_to_free,
            progress,
            file,
            ..
        } = self;
        slots_to_free.retain(|(known, slot)| {
            let is_needed = !file.is_written(*known);
            if !is_needed {
                progress.free(slot);
            }
            is_needed
        });
    }
}
