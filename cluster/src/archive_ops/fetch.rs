//! Copies one recording from another node's archive into the local archive, for installs, repairs
//! and backups. A fetch fails if it stalls, and can resume an earlier attempt.

use std::task::Poll;

use taranis_archive::codecs::RecordingSignal;
use taranis_runtime::{mem::counters::CountersReader, retry_backoff::RetryBackoff};

use super::{
    error::ArchiveOpError,
    link::{ArchiveLink, END_BACKOFF, Request},
    orders::{Kind, Order},
    recording::LogRecording,
    replication::Origin,
};

/// A copy of a remote recording that is in progress.
#[derive(Debug)]
pub(crate) struct Fetch {
    origin: Origin,
    recording_id: i64,
    /// The position at which the copy ends. If the caller gave none, this is `None` until the
    /// archive signals that the copy has caught up with the source.
    to: Option<i64>,
    /// How long the copy may make no progress.
    timeout_ns: i64,
    order: Order,
    recording: LogRecording,
    /// The query for the position at which an earlier attempt stopped, while it is pending.
    resume_query: Option<(Request, RetryBackoff)>,
    /// The position at which the earlier attempt stopped.
    resumed_at: Option<i64>,
    has_ended: bool,
    has_stopped: bool,
    /// The position that the copy has reached, and the time when it last advanced.
    grown: (i64, Option<i64>),
}

/// The local recording id and stop position of a completed copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedCopy {
    pub(crate) id: i64,
    pub(crate) end: i64,
}

impl Fetch {
    /// Creates a copy without sending a request yet. `archive_id` is the id of the local archive.
    pub(crate) const fn new(
        archive_id: i64,
        origin: Origin,
        recording_id: i64,
        to: Option<i64>,
        timeout_ns: i64,
    ) -> Self {
        Self {
            origin,
            recording_id,
            to,
            timeout_ns,
            order: Order::new(Kind::Replication),
            recording: LogRecording::stopped(archive_id, None, 0),
            resume_query: None,
            resumed_at: None,
            has_ended: false,
            has_stopped: false,
            grown: (-1, None),
        }
    }

    /// Resumes an earlier attempt, which copied part of the same recording into the local recording
    /// `own`.
    pub(crate) fn resume(&mut self, archive_id: i64, own: i64) {
        self.recording = LogRecording::stopped(archive_id, Some(own), 0);
        self.resume_query = Some((Request::Unsent, END_BACKOFF));
    }

    /// Returns the length that this attempt has copied.
    pub(crate) fn growth(&self) -> i64 {
        (self.grown.0 - self.resumed_at.unwrap_or(0)).max(0)
    }

    /// Polls for the stop position of a resumed recording. Returns whether copying can begin.
    fn poll_resume_position(
        &mut self,
        archive: &mut ArchiveLink,
        now_ns: i64,
    ) -> Result<bool, ArchiveOpError> {
        let (Some((request, backoff)), Some(recording_id)) =
            (&mut self.resume_query, self.recording.id())
        else {
            return Ok(true);
        };
        if !backoff.is_due(now_ns) {
            return Ok(false);
        }
        let Poll::Ready(own) = archive.describe(request, recording_id)? else {
            return Ok(false);
        };
        let own = own.ok_or(ArchiveOpError::UnknownRecording { recording_id })?;
        if own.stop_position < 0 {
            *request = Request::Unsent;
            backoff.failed(now_ns);
            return Ok(false);
        }
        self.recording.stopped_at(own.stop_position);
        (self.resume_query, self.resumed_at) = (None, Some(own.stop_position));
        Ok(true)
    }

    /// Returns the id of the local recording, once it exists.
    pub(crate) const fn recording_id(&self) -> Option<i64> {
        self.recording.id()
    }

    /// Advances the copy. Returns the local recording once it is complete.
    pub(crate) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        counters: &CountersReader,
        now_ns: i64,
    ) -> Result<Option<CompletedCopy>, ArchiveOpError> {
        if !self.poll_resume_position(archive, now_ns)? {
            return self.watch(0, now_ns);
        }
        if let Some(end) = self.to.filter(|to| Some(*to) == self.resumed_at) {
            // The earlier attempt copied everything, so no recording will start or stop.
            return self.conclude(end).map(Some);
        }
        archive.check(&self.order)?;
        let own = self.recording.id();
        let started = self.origin.ask(
            &mut self.order,
            self.recording_id,
            self.to.unwrap_or(-1),
            own,
            archive,
        )?;
        if let Some(replication_id) = started {
            for signal in archive.take_signals_of(replication_id, self.origin.member_id) {
                if signal.recording_id >= 0 {
                    self.recording.attach_to(counters, signal.recording_id);
                }
                match signal.signal {
                    RecordingSignal::Sync => _ = self.to.get_or_insert(signal.position),
                    RecordingSignal::ReplicateEnd => self.has_ended = true,
                    RecordingSignal::Stop => {
                        self.recording.stopped_at(signal.position);
                        self.has_stopped = true;
                    }
                    _ => {}
                }
            }
        }
        let position = self.recording.recorded().position();
        if self.has_ended && self.has_stopped {
            return self.conclude(position).map(Some);
        }
        self.watch(position, now_ns)
    }

    fn conclude(&self, end: i64) -> Result<CompletedCopy, ArchiveOpError> {
        match self.recording.id() {
            Some(id) if self.to == Some(end) => Ok(CompletedCopy { id, end }),
            _ => Err(self.fault("ended before it was complete")),
        }
    }

    /// Fails the copy if it has stalled. The archive itself would wait for the source forever.
    fn watch(
        &mut self,
        position: i64,
        now_ns: i64,
    ) -> Result<Option<CompletedCopy>, ArchiveOpError> {
        match self.grown {
            (before, Some(at_ns)) if position <= before => {
                if now_ns > at_ns.saturating_add(self.timeout_ns) {
                    return Err(self.fault("has stalled"));
                }
            }
            _ => self.grown = (position, Some(now_ns)),
        }
        Ok(None)
    }

    const fn fault(&self, what: &'static str) -> ArchiveOpError {
        ArchiveOpError::NotCopied {
            leader: self.origin.member_id,
            recording_id: self.recording_id,
            what,
        }
    }
}
