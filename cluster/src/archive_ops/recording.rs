//! The local recording of the log. This is the only code in the consensus module that reads the
//! counter of its recorded position.

use taranis_archive::{codecs::SourceLocation, recorder::RecPos};
use taranis_runtime::mem::counters::CountersReader;

use super::{
    error::ArchiveOpError,
    link::ArchiveLink,
    orders::{Kind, Order},
};
use crate::consensus::recorded::Recorded;

/// The log recording of this member.
#[derive(Debug)]
pub(crate) struct LogRecording {
    archive_id: i64,
    id: Option<i64>,
    counter: Option<RecPos>,
    /// The archive operation that records the log, on a leader or a follower.
    order: Order,
    last: Recorded,
}

impl LogRecording {
    /// Creates the state of an inactive recording. `id` is `None` if nothing has been recorded.
    pub(crate) const fn stopped(archive_id: i64, id: Option<i64>, stop_position: i64) -> Self {
        Self {
            archive_id,
            id,
            counter: None,
            order: Order::new(Kind::Recording),
            last: Recorded::completed(stop_position),
        }
    }

    pub(crate) const fn id(&self) -> Option<i64> {
        self.id
    }

    /// Advances the request to start or extend the recording. Returns whether the archive has
    /// accepted it.
    pub(crate) fn start(
        &mut self,
        archive: &mut ArchiveLink,
        channel: &str,
        stream_id: i32,
        source: SourceLocation,
    ) -> Result<bool, ArchiveOpError> {
        let recording_id = self.id;
        self.order.creates = recording_id.is_none();
        let granted = archive.start(&mut self.order, |session| match recording_id {
            Some(id) => session.extend_recording(id, channel, stream_id, source, true),
            None => session.start_recording(channel, stream_id, source, true),
        })?;
        Ok(granted.is_some())
    }

    /// Fails, once, if the archive has reported a failure of the recording.
    pub(crate) fn check(&self, archive: &mut ArchiveLink) -> Result<(), ArchiveOpError> {
        archive.check(&self.order)
    }

    /// Abandons the request, so that the archive link stops what it has started.
    pub(crate) fn abandon(&mut self) {
        self.order = Order::new(Kind::Recording);
    }

    /// Returns the recorded position from the counter, or the last known position if the counter is
    /// gone.
    pub(crate) fn recorded(&mut self) -> Recorded {
        if let Some(counter) = &self.counter {
            match counter.recorded() {
                Some(recorded) => self.last = self.last.max(recorded.into()),
                None => self.counter = None,
            }
        }
        self.last
    }

    /// Whether the recording was still active at the last call of `recorded`.
    pub(crate) const fn is_active(&self) -> bool {
        self.counter.is_some()
    }

    /// Looks for the position counter of the recording that [`Self::start`] has asked for, and returns the
    /// recording id once it exists. An abandoned request may still have a recording of the same session.
    pub(crate) fn attach_started(
        &mut self,
        archive: &mut ArchiveLink,
        counters: &CountersReader,
    ) -> Option<i64> {
        let id = self.id.or_else(|| archive.claim_recording(&self.order))?;
        self.counter = None;
        self.attach_to(counters, id);
        self.is_active().then_some(id)
    }

    /// Looks for the position counter of a session's recording, and returns the recording id once
    /// it exists.
    pub(crate) fn attach(&mut self, counters: &CountersReader, session_id: i32) -> Option<i64> {
        let (id, counter) = RecPos::find_by_session(counters, self.archive_id, session_id)?;
        self.id = Some(id);
        self.counter = Some(counter);
        self.recorded();
        Some(id)
    }

    /// Like `attach`, but by recording id, for when the session id is unknown.
    pub(crate) fn attach_to(&mut self, counters: &CountersReader, recording_id: i64) {
        self.id = Some(recording_id);
        if self.counter.is_none() {
            self.counter = RecPos::find(counters, self.archive_id, recording_id);
        }
        self.recorded();
    }

    /// Sets the position at which the archive says the recording has stopped or was truncated. It
    /// may be lower than before.
    pub(crate) fn stopped_at(&mut self, position: i64) {
        self.counter = None;
        self.last = Recorded::completed(position);
    }

    /// Whether the recording's position counter still exists.
    pub(crate) fn has_counter(&self, counters: &CountersReader) -> bool {
        self.id
            .is_some_and(|id| RecPos::find(counters, self.archive_id, id).is_some())
    }
}
