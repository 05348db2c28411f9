//! Handlers for requests that start, extend and stop recording. They manage the recording
//! subscriptions, which get one recorder per image (07 §4).

use taranis_runtime::cycle::Cycle;
use taranis_transport::{
    client::{Image, ImageHandlers, Pending, Subscription},
    uri::ChannelUri,
};

use super::{
    core::ConductorState,
    recorders::Recorder,
    requests::{ClientRequest, Refusal, is_local},
};
use crate::{codecs::SourceLocation, control::channel, error::ErrorCode};

/// The parameters of a request to extend a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extend {
    pub(super) recording_id: i64,
    pub(super) auto_stop: bool,
}

/// A subscription whose images are recorded.
#[derive(Debug)]
pub(super) struct RecordingSubscription {
    pub(super) asked: ClientRequest,
    key: String,
    /// The channel as given in the request.
    pub(super) original: String,
    pub(super) stripped: String,
    state: SubscriptionState,
    pub(super) extends: Option<i64>,
    pub(super) auto_stop: bool,
    /// Whether the subscription has stopped recording new images.
    is_stopped: bool,
    /// The images that were rejected or are no longer recorded.
    unrecorded: Vec<Image>,
}

#[derive(Debug)]
enum SubscriptionState {
    Adding(Pending<Subscription>),
    Added(Box<Subscription>),
    Failed,
}

impl RecordingSubscription {
    /// Returns the subscription, once the driver has added it.
    pub(super) fn added(&self) -> Option<&Subscription> {
        match &self.state {
            SubscriptionState::Adding(_) | SubscriptionState::Failed => None,
            SubscriptionState::Added(subscription) => Some(subscription),
        }
    }

    /// Returns whether the subscription has stopped recording new images.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Keeps an image that is not recorded. The driver counts it as subscribed until it ends, so it
    /// must be drained.
    pub(super) fn leave_unrecorded(&mut self, image: Image) {
        self.unrecorded.push(image);
    }

    /// Drains the unrecorded images, so that they do not back-pressure their publishers.
    fn pass_over_unrecorded(&mut self) -> usize {
        self.unrecorded.retain(|image| !image.is_closed());
        let images = self.unrecorded.iter_mut();
        let passed = images.map(|image| image.block_poll(usize::MAX, |_| {}));
        passed.filter(|length| *length > 0).count()
    }
}

impl ConductorState {
    pub(super) fn start_recording(
        &mut self,
        asked: ClientRequest,
        stream: (&str, i32),
        location: SourceLocation,
        auto_stop: bool,
    ) -> Result<(), Refusal> {
        let max = self.settings.max_concurrent_recordings;
        if self.recorders.len() >= max {
            let reason = format!("max concurrent recordings reached {max}");
            return Err(Refusal::new(ErrorCode::MaxRecordings, reason));
        }
        self.must_have_storage()?;
        self.subscribe(asked, stream, location, (None, auto_stop))
            .map(drop)
    }

    /// Starts extending a recording, and returns the id of the recording subscription.
    pub(super) fn extend_recording(
        &mut self,
        asked: ClientRequest,
        stream: (&str, i32),
        location: SourceLocation,
        extend: Extend,
    ) -> Result<i64, Refusal> {
        let max = self.settings.max_concurrent_recordings;
        if self.recorders.len() >= max {
            let reason = format!("max concurrent recordings reached at {max}");
            return Err(Refusal::new(ErrorCode::MaxRecordings, reason));
        }
        let id = extend.recording_id;
        let recording = self.recording(id)?;
        if recording.stream_id != stream.1 {
            let reason = format!(
                "cannot extend recording {id} with streamId={} for existing streamId={}",
                stream.1, recording.stream_id
            );
            return Err(Refusal::new(ErrorCode::UnknownRecording, reason));
        }
        self.must_be_extensible(id)?;
        self.must_have_storage()?;
        self.subscribe(asked, stream, location, (Some(id), extend.auto_stop))
    }

    /// Fails if free disk space is at or below the threshold. Succeeds if it cannot be determined.
    fn must_have_storage(&self) -> Result<(), Refusal> {
        let threshold = self.settings.low_storage_space_threshold.0;
        if threshold > 0
            && let Ok(usable) = self.names.free_bytes(&self.context.dir)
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
    pub(super) fn must_be_extensible(&self, id: i64) -> Result<(), Refusal> {
        if self.is_active(id) || self.is_being_extended(id) {
            let reason = format!("cannot extend active recording {id}");
            return Err(Refusal::new(ErrorCode::ActiveRecording, reason));
        }
        if self.is_being_cut(id) {
            let reason =
                format!("cannot extend recording {id} due to an outstanding delete operation");
            return Err(Refusal::generic(reason));
        }
        Ok(())
    }

    fn subscribe(
        &mut self,
        asked: ClientRequest,
        (text, stream_id): (&str, i32),
        location: SourceLocation,
        (extends, auto_stop): (Option<i64>, bool),
    ) -> Result<i64, Refusal> {
        let uri = ChannelUri::parse(text)?;
        let key = channel::recording_key(&uri, stream_id);
        if self
            .subscriptions
            .values()
            .any(|one| one.key == key && !one.is_stopped)
        {
            let reason = format!("recording exists for streamId={stream_id} channel={text}");
            return Err(Refusal::new(ErrorCode::ActiveSubscription, reason));
        }
        let recorded = channel::recorded(&uri, is_local(location))?;
        let pending = self.aeron.async_add_subscription(
            &recorded.to_string(),
            stream_id,
            ImageHandlers::default(),
        )?;
        let id = pending.registration_id();
        let subscription = RecordingSubscription {
            asked,
            key,
            original: text.to_owned(),
            stripped: channel::stripped(&uri)?.to_string(),
            state: SubscriptionState::Adding(pending),
            extends,
            auto_stop,
            is_stopped: false,
            unrecorded: Vec::new(),
        };
        self.subscriptions.insert(id, subscription);
        Ok(id)
    }

    pub(super) fn stop_recording(
        &mut self,
        asked: ClientRequest,
        text: &str,
        stream_id: i32,
    ) -> Result<(), Refusal> {
        let uri = ChannelUri::parse(text)?;
        let key = channel::recording_key(&uri, stream_id);
        let found = self
            .subscriptions
            .iter()
            .find(|(_, one)| one.key == key && !one.is_stopped);
        let Some(id) = found.map(|(id, _)| id) else {
            let reason = format!("no recording found for streamId={stream_id} channel={text}");
            return Err(Refusal::new(ErrorCode::UnknownSubscription, reason));
        };
        self.stop_subscription(id);
        self.ok(asked, 0);
        Ok(())
    }

    pub(super) fn stop_recording_subscription(
        &mut self,
        asked: ClientRequest,
        id: i64,
    ) -> Result<(), Refusal> {
        if self.subscriptions.get(id).is_none_or(|one| one.is_stopped) {
            let reason = format!("no recording subscription found for subscriptionId={id}");
            return Err(Refusal::new(ErrorCode::UnknownSubscription, reason));
        }
        self.stop_subscription(id);
        self.ok(asked, 0);
        Ok(())
    }

    /// Stops a recording, and also any requested extension that has not started. The client that
    /// requested the extension may have died, and no other client knows its subscription id.
    pub(super) fn stop_recording_by_identity(
        &mut self,
        asked: ClientRequest,
        id: i64,
    ) -> Result<(), Refusal> {
        self.recording(id)?;
        let recorded = self.recorder_of(id).map(|recorder| {
            recorder.stop();
            recorder.subscription_id
        });
        let mut was_registered = false;
        self.subscriptions.for_each_mut(|subscription_id, one| {
            if recorded == Some(subscription_id) || one.extends == Some(id) {
                was_registered |= !std::mem::replace(&mut one.is_stopped, true);
            }
        });
        // Abort replications into this recording that have no subscription yet. One that has a
        // subscription ends when that subscription stops.
        for replication in &mut self.replications {
            let is_on_its_way = replication.subscription_id().is_none();
            if is_on_its_way && replication.dst_recording_id() == Some(id) {
                replication.abort();
            }
        }
        self.ok(asked, was_registered.into());
        Ok(())
    }

    pub(super) fn stop_subscription(&mut self, id: i64) {
        if let Some(subscription) = self.subscriptions.get_mut(id) {
            subscription.is_stopped = true;
        }
        for recorder in self
            .recorders
            .iter()
            .filter(|one| one.subscription_id == id)
        {
            recorder.stop();
        }
    }

    /// Stops all recordings. Data that was already read from the images is still written.
    pub(super) fn stop_all_recordings(&mut self) {
        self.subscriptions
            .for_each_mut(|_, subscription| subscription.is_stopped = true);
        self.recorders.iter().for_each(Recorder::stop);
    }

    pub(super) fn is_active(&self, recording_id: i64) -> bool {
        self.recorder_of(recording_id).is_some()
    }

    /// Runs one duty cycle for all recording subscriptions, recorders and replications.
    pub(super) fn turn_recorders(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut work = self.turn_subscriptions();
        work += self.turn_edits();
        work += self.turn_counters();
        work += self.recorder.turn(cycle);
        if let Some(events) = &mut self.events {
            for recorder in &mut self.recorders {
                work += usize::from(recorder.publish_progress(events));
            }
        }
        work += self.turn_replications();
        work += self.end_recorders();
        self.drop_subscriptions();
        work
    }

    /// Answers the start and extend requests whose subscriptions the driver has added or rejected,
    /// and handles new images.
    fn turn_subscriptions(&mut self) -> usize {
        let mut added = Vec::new();
        let mut images = Vec::new();
        let mut passed = 0;
        self.subscriptions
            .for_each_mut(|_, one| passed += one.pass_over_unrecorded());
        self.subscriptions
            .for_each_mut(|id, one| match &mut one.state {
                SubscriptionState::Adding(pending) => match pending.poll() {
                    Ok(Some(subscription)) => {
                        one.state = SubscriptionState::Added(Box::new(subscription));
                        added.push((one.asked, Ok(id)));
                    }
                    Ok(None) => {}
                    Err(error) => {
                        one.state = SubscriptionState::Failed;
                        one.is_stopped = true;
                        added.push((one.asked, Err(error)));
                    }
                },
                SubscriptionState::Added(subscription) if !one.is_stopped => {
                    let new: Vec<i64> = subscription
                        .images()
                        .iter()
                        .map(|image| image.info().correlation_id())
                        .collect();
                    images.extend(
                        new.into_iter()
                            .filter_map(|image| Some((id, subscription.take_image(image)?))),
                    );
                }
                SubscriptionState::Added(_) | SubscriptionState::Failed => {}
            });
        let work = added.len() + images.len() + passed;
        for (asked, result) in added {
            match result {
                Ok(id) => self.ok(asked, id),
                Err(error) => self.refuse(asked, &error.into()),
            }
        }
        for (id, image) in images {
            self.on_image(id, image);
        }
        work
    }

    /// Drops stopped subscriptions that have no recorder left. One that is still being added is
    /// kept until its request has been answered.
    fn drop_subscriptions(&mut self) {
        let recorders = &self.recorders;
        self.subscriptions.retain(|id, subscription| {
            !subscription.is_stopped
                || matches!(subscription.state, SubscriptionState::Adding(_))
                || recorders
                    .iter()
                    .any(|recorder| recorder.subscription_id == id)
        });
    }
}
