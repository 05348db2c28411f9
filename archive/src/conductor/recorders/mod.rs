//! The conductor's side of the active recordings. It passes each image to the recorder, and stores
//! the stop position when the recording ends (07 §4).

mod ending;
pub(super) mod events;

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, Durability, FileOps},
};
use taranis_transport::client::{Counter, Image, ImageInfo, Pending};

use self::{ending::Ending, events::Events};
use super::{
    services::Services, sessions::Sessions, store::CatalogStore, subscriptions::Subscriptions,
};
use crate::{
    catalog::{Mark, Recording, recover::run_tag},
    client::Signal,
    codecs::{
        RecordingSignal,
        response::{RecordingProgress, RecordingStarted, RecordingStopped},
    },
    control::ClientRequest,
    error::Refusal,
    recorder::{
        Mapping, Progress, ProgressSlot, RecordingAtomics, RecordingSession, Writer,
        WriterSettings, add_rec_pos, zeros::Zeroing,
    },
    replication::ImageProgress,
    sums::{Entry, SumWriter},
    worker::Link,
};

/// The active recordings, and the recorder that writes them.
pub(crate) struct Recorders {
    active: Vec<Recorder>,
    link: Link<RecordingSession>,
    progress: Progress,
    /// The slots in which stopped recordings saved their positions for crash recovery. Each is kept
    /// until the catalog write of the stop position, given by the `Mark`, has completed.
    slots_to_free: Vec<(Mark, ProgressSlot)>,
    events: Option<Events>,
    mapping: Mapping,
    zeroing: Zeroing,
}

/// A recording that is about to start or to be extended.
pub(crate) struct RecordingStart<'a> {
    pub(crate) recording: &'a Recording,
    /// The catalog write that stores the recording's entry.
    pub(crate) known: Mark,
    /// The signal that tells the client of the start.
    pub(crate) signal: RecordingSignal,
    /// The checksum of the last sector, if an extension continues a segment that has checksums.
    pub(crate) last_sum: Option<Entry>,
    pub(crate) subscription_id: i64,
    pub(crate) client_request: ClientRequest,
}

/// A recording that has ended, and the image that it no longer reads.
pub(crate) struct EndedRecording {
    pub(crate) recording_id: i64,
    pub(crate) subscription_id: i64,
    pub(crate) image: Image,
}

/// The conductor's state for one image that is being recorded.
#[derive(Debug)]
struct Recorder {
    recording_id: i64,
    words: RecordingAtomics,
    subscription_id: i64,
    client_request: ClientRequest,
    image: ImageInfo,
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
    /// The position up to which the recording is to be synced, and that of the last sync.
    sync_wanted: i64,
    sync_begun: i64,
    /// The state of a recording whose session has ended, until its stop position is stored.
    ending: Option<Ending>,
}

#[derive(Debug)]
enum CounterState {
    /// The catalog file does not have the recording yet.
    AwaitingEntry,
    Adding(Pending<Counter>),
    Added,
    /// The recording position counter could not be added, so the recording ends without a start
    /// signal.
    Refused(Refusal),
}

impl CounterState {
    /// Asks the driver for a recording's counter, if the catalog file has the recording.
    fn request(recording_id: i64, services: &Services) -> Self {
        let Some(stored) = services.store.stored(recording_id) else {
            return Self::AwaitingEntry;
        };
        add_rec_pos(stored, services.archive_id, &services.aeron)
            .map_or_else(Self::Refused, Self::Adding)
    }
}

impl Recorder {
    /// Publishes a progress event if the position has advanced, and returns whether it did. If the
    /// offer fails, a later call publishes the position at that time.
    fn publish_progress(&mut self, events: &mut Events) -> bool {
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

    /// Returns the position up to which the recording should be synced next, if any.
    fn due_sync(&self) -> Option<i64> {
        (self.sync_wanted > self.sync_begun && self.ending.is_none()).then_some(self.sync_wanted)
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

    fn send_signal(&self, signal: RecordingSignal, position: i64, sessions: &mut Sessions) {
        let signal = Signal {
            correlation_id: self.client_request.correlation_id,
            recording_id: self.recording_id,
            subscription_id: self.subscription_id,
            position,
            signal,
        };
        sessions.signal(self.client_request.session_id, signal);
    }
}

impl Recorders {
    pub(crate) fn new(
        link: Link<RecordingSession>,
        progress: Progress,
        events: Option<Events>,
        mapping: Mapping,
        zeroing: Zeroing,
    ) -> Self {
        Self {
            active: Vec::new(),
            link,
            progress,
            slots_to_free: Vec::new(),
            events,
            mapping,
            zeroing,
        }
    }

    pub(crate) fn link(&self) -> &Link<RecordingSession> {
        &self.link
    }

    pub(crate) fn link_mut(&mut self) -> &mut Link<RecordingSession> {
        &mut self.link
    }

    pub(crate) fn len(&self) -> usize {
        self.active.len()
    }

    fn find(&self, recording_id: i64) -> Option<&Recorder> {
        let mut active = self.active.iter();
        active.find(|one| one.recording_id == recording_id)
    }

    pub(crate) fn is_active(&self, recording_id: i64) -> bool {
        self.find(recording_id).is_some()
    }

    pub(crate) fn recording_ids(&self) -> impl Iterator<Item = i64> {
        self.active.iter().map(|one| one.recording_id)
    }

    /// Returns the values that the recorder shares for an active recording.
    pub(crate) fn atomics(&self, recording_id: i64) -> Option<&RecordingAtomics> {
        self.find(recording_id).map(|one| &one.words)
    }

    /// Returns the recorded position of an active recording.
    pub(crate) fn position(&self, recording_id: i64) -> Option<i64> {
        self.atomics(recording_id).map(RecordingAtomics::position)
    }

    /// Returns the recorded position of an active recording, or else its stop position.
    pub(crate) fn max_position(&self, recording: &Recording) -> Option<i64> {
        let stop = recording.stop.map(|stop| stop.position);
        self.position(recording.id).or(stop)
    }

    pub(super) fn records_from(&self, subscription_id: i64) -> bool {
        let mut active = self.active.iter();
        active.any(|one| one.subscription_id == subscription_id)
    }

    /// Like [`Self::records_from`], but without the recordings that have given their images back.
    pub(super) fn reads_from(&self, subscription_id: i64) -> bool {
        let mut active = self.active.iter();
        active.any(|one| one.subscription_id == subscription_id && one.ending.is_none())
    }

    /// Returns the state of the image that is recorded from a subscription.
    pub(crate) fn image_progress(&self, subscription_id: i64) -> Option<ImageProgress> {
        let mut active = self.active.iter();
        let Recorder { image, words, .. } =
            active.find(|one| one.subscription_id == subscription_id)?;
        Some(ImageProgress {
            session_id: image.session_id(),
            is_over: image.is_closed() || image.is_end_of_stream(),
            is_closed: image.is_closed(),
            // Read the position after checking whether the image has ended. In the other order, the
            // recorder could reach the end in between, leaving a stale final position.
            position: words.position(),
            term_length: image.shape().term_length(),
            transports: image.active_transport_count(),
        })
    }

    /// Stops an active recording, and returns its subscription id. Data that was already read from
    /// the image is still written.
    pub(crate) fn stop(&self, recording_id: i64) -> Option<i64> {
        let recorder = self.find(recording_id)?;
        recorder.words.stop();
        Some(recorder.subscription_id)
    }

    /// Stops the recordings whose subscription id matches.
    pub(crate) fn stop_where(&self, is_it: impl Fn(i64) -> bool) {
        for recorder in self.active.iter().filter(|one| is_it(one.subscription_id)) {
            recorder.words.stop();
        }
    }

    /// Stops each recording after the data that its image holds now.
    pub(super) fn drain_all(&self) {
        self.active.iter().for_each(|one| one.words.drain());
    }

    /// Creates the writer of a recording. It is handed to the recorder once its catalog entry is
    /// written and its position counter exists.
    pub(crate) fn begin(&mut self, start: &RecordingStart<'_>, image: Image, services: &Services) {
        let (recording, context) = (start.recording, &services.context);
        let join_position = image.position();
        let mut settings = WriterSettings::of(context);
        // Only a member can make output again. A backup's copy may soon be the only one.
        let is_repeatable = settings.durability == Durability::OnDisk
            && services.has_repairer
            && recording.is_repeatable();
        if is_repeatable {
            settings.durability = Durability::Taken;
        }
        let mut writer = match start.signal {
            RecordingSignal::Extend => Writer::extending(settings, recording, join_position),
            _ => Writer::new(settings, recording),
        };
        if context.prefers_direct(&recording.original_channel) {
            writer.prefer_direct();
        }
        let has_sums = services.store.catalog().has_sums(recording.id);
        if is_repeatable {
            writer.prefer_helper();
        } else if has_sums && self.zeroing.includes(recording) {
            writer.prefer_zeroed_blocks(recording);
        }
        let slot = self
            .progress
            .claim(recording.id, run_tag(recording), join_position);
        let mut session = RecordingSession::new(recording.id, writer, image, slot);
        if has_sums {
            let directory = context.dir.clone();
            let sums = SumWriter::new(directory.clone(), recording, join_position, start.last_sum);
            session.set_sums(sums, directory);
        }
        if self.mapping.includes(recording, context) {
            session.map_segments(context.dir.clone());
        }
        self.active.push(Recorder {
            recording_id: recording.id,
            words: session.words.clone(),
            subscription_id: start.subscription_id,
            client_request: start.client_request,
            image: session.image.info().clone(),
            counter: CounterState::request(recording.id, services),
            session: Some(Box::new(session)),
            signal: start.signal,
            known: start.known,
            join_position,
            published_position: join_position,
            sync_wanted: 0,
            sync_begun: 0,
            ending: None,
        });
    }

    /// Returns whether the recorder has work in the conductor's duty cycle.
    #[inline]
    pub(crate) fn has_data(&self, now_ns: i64) -> bool {
        self.link.has_inline_work(now_ns)
    }

    /// Returns whether the recorder has something for the conductor, or an event is to be
    /// published.
    pub(crate) fn has_changes(&self) -> bool {
        self.link.has_changes()
            || self.has_unpublished_progress()
            || self
                .active
                .iter()
                .any(|one| one.words.synced() > one.sync_wanted)
    }

    /// Returns whether a recording is starting or waits for a sync, or an event has to be offered
    /// again.
    pub(crate) fn is_busy(&self) -> bool {
        let is_waiting = |one: &Recorder| one.session.is_some() || one.due_sync().is_some();
        self.active.iter().any(is_waiting) || self.has_unpublished_progress()
    }

    fn has_unpublished_progress(&self) -> bool {
        let mut active = self.active.iter();
        self.events.as_ref().is_some_and(Events::is_connected)
            && active.any(|one| one.words.position() > one.published_position)
    }

    /// Wants each recording with checksums synced up to its current position.
    pub(crate) fn want_all_synced(&mut self) {
        for one in self
            .active
            .iter_mut()
            .filter(|it| it.words.sums().is_some())
        {
            one.sync_wanted = one.words.position();
        }
    }

    /// Offers the id and the position of each recording that should be synced, once its checksums are
    /// stored. `begin` returns whether it has accepted them. Returns the work count.
    pub(crate) fn offer_due_syncs(&mut self, mut begin: impl FnMut(i64, i64) -> bool) -> usize {
        let mut work = 0;
        for one in &mut self.active {
            if one.words.synced() > one.sync_wanted {
                one.sync_wanted = one.words.synced();
                work += 1;
            }
            let Some(position) = one.due_sync() else {
                continue;
            };
            let (stored, is_requested) = one.words.verifiable(position);
            let has_begun = stored >= position && begin(one.recording_id, position);
            if has_begun {
                one.sync_begun = position;
            }
            work += usize::from(has_begun || is_requested);
        }
        work
    }

    fn endings(&mut self) -> impl Iterator<Item = &mut Ending> {
        self.active.iter_mut().filter_map(|it| it.ending.as_mut())
    }

    /// Returns when the checksums of a failed recording are written again.
    pub(crate) fn retry_ns(&self) -> i64 {
        let endings = self.active.iter().filter_map(|it| it.ending.as_ref());
        endings.map(Ending::due_ns).min().unwrap_or(i64::MAX)
    }

    /// Takes the completion of a write of such checksums, and returns any other.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        self.endings()
            .try_fold(completion, |left, it| it.ended(left, files))
    }

    /// Leaves the recordings whose checksums cannot be stored to the next start's recovery.
    pub(crate) fn abandon_endings(&mut self, files: &mut FileOps) {
        self.endings().for_each(|it| it.close(files));
        self.active.retain(|one| one.ending.is_none());
    }

    /// Runs only the recorder, if that is part of the conductor's duty cycle.
    pub(crate) fn turn_recorder(&mut self, cycle: &mut Cycle<'_>) -> usize {
        self.link.turn_inline(cycle)
    }

    /// Starts the recordings that are ready, runs the recorder, and publishes its progress.
    pub(crate) fn turn(
        &mut self,
        services: &mut Services,
        subscriptions: &Subscriptions,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let mut work = self.start_ready(services, subscriptions) + self.link.turn(cycle);
        if let Some(events) = &mut self.events {
            for recorder in &mut self.active {
                work += usize::from(recorder.publish_progress(events));
            }
        }
        work += self.endings().map(|it| it.work(cycle)).sum::<usize>();
        self.store_stops(services);
        work
    }

    /// Starts each recording whose catalog entry and position counter are ready, and signals its
    /// client.
    fn start_ready(&mut self, services: &mut Services, subscriptions: &Subscriptions) -> usize {
        let mut work = 0;
        for recorder in &mut self.active {
            if matches!(recorder.counter, CounterState::AwaitingEntry) {
                recorder.counter = CounterState::request(recorder.recording_id, services);
                work += usize::from(!matches!(recorder.counter, CounterState::AwaitingEntry));
            }
            let CounterState::Adding(pending) = &mut recorder.counter else {
                continue;
            };
            if !services.store.is_written(recorder.known) {
                continue;
            }
            match pending.poll() {
                Ok(Some(counter)) => {
                    counter.set(recorder.join_position);
                    recorder.counter = CounterState::Added;
                    if let Some(mut session) = recorder.session.take() {
                        session.counter = Some(counter);
                        self.link.hand_over(session);
                    }
                    let sessions = &mut services.sessions;
                    recorder.send_signal(recorder.signal, recorder.join_position, sessions);
                    if let Some(events) = &mut self.events
                        && let Some(order) = subscriptions.order(recorder.subscription_id)
                    {
                        recorder.publish_start(&order.original, events);
                    }
                    work += 1;
                }
                Ok(None) => {}
                Err(error) => recorder.counter = CounterState::Refused(error.into()),
            }
        }
        work
    }

    /// Finishes a recording whose session has ended, if there is one (07 §4.3).
    pub(super) fn end_next(&mut self, services: &mut Services) -> Option<EndedRecording> {
        let refused = self.active.iter_mut().find_map(Recorder::take_refused);
        let session = refused.or_else(|| self.link.take_back())?;
        let id = session.recording_id;
        let recorder = self.active.iter_mut().find(|one| one.recording_id == id)?;
        if let Some(refusal) = recorder.refusal(&session.writer) {
            services.health.count_error(&refusal.words);
            services.sessions.refuse(recorder.client_request, &refusal);
        }
        let (ending, image) = Ending::of(*session);
        recorder.ending = Some(ending);
        let subscription_id = recorder.subscription_id;
        self.store_stops(services);
        Some(EndedRecording {
            recording_id: id,
            subscription_id,
            image,
        })
    }

    /// Stores the stop position of each ended recording whose checksums are written, and then
    /// signals its client.
    fn store_stops(&mut self, services: &mut Services) {
        let is_done = |it: &mut Recorder| it.ending.as_ref().is_some_and(Ending::is_done);
        for mut recorder in self.active.extract_if(.., is_done) {
            let (id, Some(ending)) = (recorder.recording_id, recorder.ending.take()) else {
                continue;
            };
            let position = ending.position;
            let known = ending.store(id, services).unwrap_or(recorder.known);
            if matches!(recorder.counter, CounterState::Added) {
                if let Some(events) = &mut self.events {
                    events.publish(&RecordingStopped {
                        recording_id: id,
                        start_position: recorder.join_position,
                        stop_position: position,
                    });
                }
                recorder.send_signal(RecordingSignal::Stop, position, &mut services.sessions);
            }
            self.slots_to_free
                .extend(ending.slot.map(|slot| (known, slot)));
        }
    }

    /// Frees the slots in which recordings saved their positions for crash recovery, once the
    /// catalog file has their stop positions. Returns their number.
    pub(crate) fn free_slots(&mut self, store: &CatalogStore) -> usize {
        let is_written = |(known, _): &mut (Mark, ProgressSlot)| store.is_written(*known);
        let freed = self.slots_to_free.extract_if(.., is_written);
        freed.inspect(|(_, slot)| self.progress.free(slot)).count()
    }
}
