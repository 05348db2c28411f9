//! Log and snapshot retention. A node keeps its latest snapshots, and the log from the oldest of
//! them onwards (09 §19.4 S).
//!
//! A node starts from its newest snapshot, or from the previous one if the newest cannot be read.
//! The oldest retained snapshot must be on disk before anything is deleted. Without fsync, it is
//! assumed to be on disk after a delay.
//!
//! A purge waits for replays that are reading that part of the log.

use std::{mem, task::Poll};

use taranis_archive::error::ErrorCode;
use taranis_runtime::retry_backoff::RetryBackoff;

use super::{
    deletion::{Deletion, Purging},
    error::ArchiveOpError,
    link::{ArchiveLink, Request},
    snapshot_ages::{MinimumAge, SnapshotAges},
};
use crate::storage::recording_log::{At, RecordingLog};

/// The backoff between attempts to purge a part of the log that is being read.
const BACKOFF: RetryBackoff = RetryBackoff::forgiving(1_000_000_000, 60_000_000_000);

/// The state of one round of purging, which starts after a valid snapshot.
#[derive(Debug)]
pub(crate) struct Retention {
    step: Step,
    /// The step that replaces `step` as soon as the outcome of the purge in flight is known.
    next: Option<Step>,
    /// The oldest snapshot that is kept, which justifies the latest round.
    kept: Option<At>,
    backoff: RetryBackoff,
    log_start: i64,
    ages: SnapshotAges,
}

/// The result of a purge that has advanced the start of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Purged {
    pub(crate) log_start: i64,
    /// The number of segment files deleted.
    pub(crate) files: i64,
}

#[derive(Debug)]
enum Step {
    Rest,
    /// This node no longer needs the data before this position.
    Due(i64),
    /// The snapshots before this position are being deleted. Their entries stay until the
    /// recordings are gone, so that a restart after a crash finds them again.
    Snapshots(i64, Purging),
    /// The log's descriptor is being fetched, to find its start and the segment boundary to purge
    /// to.
    Look(i64, Request),
    Log(i64, Request),
    /// The archive has answered a purge with an error. It may have moved the start of the log
    /// before it failed, so it is asked where the log starts.
    Verify(i64, Request),
}

impl Step {
    /// Whether the archive may have moved the start of the log without this node's knowledge.
    const fn is_purge_in_flight(&self) -> bool {
        matches!(self, Self::Log(_, Request::Sent(_)) | Self::Verify(..))
    }
}

impl Retention {
    pub(crate) const fn new() -> Self {
        Self {
            step: Step::Rest,
            next: None,
            kept: None,
            backoff: BACKOFF,
            log_start: 0,
            ages: SnapshotAges::new(),
        }
    }

    /// Whether no round is in progress.
    pub(crate) const fn is_idle(&self) -> bool {
        matches!(self.step, Step::Rest)
    }

    /// Returns a value that changes with each step of a round.
    pub(crate) fn stage(&self) -> impl PartialEq + use<> {
        mem::discriminant(&self.step)
    }

    /// Returns the last known start position of the log.
    pub(crate) const fn log_start(&self) -> i64 {
        self.log_start
    }

    /// Returns when the request to purge the log may be sent, if that is the next step.
    pub(crate) fn retry_ns(&self) -> Option<i64> {
        matches!(self.step, Step::Log(_, Request::Unsent)).then(|| self.backoff.again_ns())
    }

    /// Whether the round is waiting for the archive.
    pub(crate) const fn is_busy(&self) -> bool {
        !matches!(self.step, Step::Rest | Step::Due(_))
    }

    /// Returns the position before which the next request would delete something, unless a request
    /// is in flight.
    pub(crate) const fn due(&self) -> Option<i64> {
        match self.step {
            Step::Due(position) | Step::Log(position, Request::Unsent) => Some(position),
            Step::Rest
            | Step::Snapshots(..)
            | Step::Look(..)
            | Step::Log(..)
            | Step::Verify(..) => None,
        }
    }

    /// Returns the position before which the present round deletes the log, at the most.
    pub(crate) const fn target(&self) -> Option<i64> {
        match self.step {
            Step::Rest => None,
            Step::Due(position)
            | Step::Snapshots(position, _)
            | Step::Look(position, _)
            | Step::Log(position, _)
            | Step::Verify(position, _) => Some(position),
        }
    }

    /// Schedules the deletion of everything before the oldest snapshot to keep. That is the
    /// `kept`-th newest one, or the next older one that is assumed to be on disk because it is
    /// `purge_delay` old. If `kept` is 0, nothing is deleted.
    pub(crate) fn begin(
        &mut self,
        log: &RecordingLog,
        kept: usize,
        services: usize,
        age: MinimumAge,
    ) {
        let Some(last) = kept.checked_sub(1) else {
            return;
        };
        let snapshots = log.snapshots(services);
        self.ages.update(&snapshots, age.now_ns);
        let mut kept = snapshots.iter().skip(last);
        if let Some(oldest) = kept.find(|set| self.ages.is_settled(set, age)) {
            self.kept = Some(oldest.at);
            self.switch_to(Step::Due(oldest.at.log_position));
        }
    }

    /// Cancels any deletion that has not been requested from the archive yet.
    pub(crate) fn cancel(&mut self) {
        self.switch_to(Step::Rest);
    }

    /// Ends the present round. A purge in flight is followed to its end first: the archive carries
    /// it out in any case, and the node has to learn where its log starts afterwards.
    fn switch_to(&mut self, step: Step) {
        if self.step.is_purge_in_flight() {
            self.next = Some(step);
        } else {
            self.step = step;
        }
    }

    /// Does one duty cycle's work. `recording_id` is the log's recording. A deletion that the
    /// archive rejects is retried after the next snapshot.
    pub(crate) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        log: &mut RecordingLog,
        recording_id: Option<i64>,
        now_ns: i64,
    ) -> Result<Option<Purged>, ArchiveOpError> {
        // The snapshot may have been invalidated, or the whole log replaced, while the round waited.
        if !self.is_idle() && !self.kept.is_some_and(|at| log.has_snapshot(at)) {
            self.cancel();
        }
        let polled = self.advance(archive, log, recording_id, now_ns);
        if polled.is_err() {
            self.step = Step::Rest;
        }
        if let Some(next) = self.next.take() {
            self.switch_to(next);
        }
        polled
    }

    fn advance(
        &mut self,
        archive: &mut ArchiveLink,
        log: &mut RecordingLog,
        recording_id: Option<i64>,
        now_ns: i64,
    ) -> Result<Option<Purged>, ArchiveOpError> {
        // If an operator started this log from a snapshot, that snapshot is at position 0. Keep it
        // while the log still starts at 0, because the start of the log is useless without it.
        let from = i64::from(self.log_start == 0);
        match &mut self.step {
            Step::Rest => {}
            Step::Due(position) => {
                let old = log.recordings_within(&(from..*position));
                self.step = Step::Snapshots(*position, Purging::new(old));
            }
            Step::Snapshots(position, purging) => {
                if purging.poll(archive, now_ns)? {
                    let position = *position;
                    if !log.recordings_within(&(from..position)).is_empty() {
                        log.forget_within(&(from..position));
                    }
                    self.step = Step::Look(position, Request::default());
                }
            }
            Step::Look(position, request) => {
                let Some(id) = recording_id else {
                    self.step = Step::Rest;
                    return Ok(None);
                };
                if let Poll::Ready(log) = archive.describe(request, id)? {
                    self.log_start = log.map_or(0, |log| log.start_position);
                    let base = log.and_then(|log| {
                        let base = log.segment_base(*position)?;
                        (base > log.start_position).then_some(base)
                    });
                    self.step = base.map_or(Step::Rest, |base| Step::Log(base, Request::default()));
                }
            }
            Step::Log(..) if !self.backoff.is_due(now_ns) => {}
            Step::Log(base, request) => {
                let (log_start, id) = (*base, recording_id.unwrap_or(-1));
                match Deletion::expired_before(id, log_start).poll(archive, request) {
                    Ok(None) => {}
                    Ok(Some(files)) => {
                        self.step = Step::Rest;
                        self.log_start = log_start;
                        return Ok(Some(Purged { log_start, files }));
                    }
                    // Usually a member that is behind, a backup or a service is reading the log.
                    Err(error) if error.is_refusal(ErrorCode::Generic) => {
                        self.step = Step::Verify(log_start, Request::default());
                        self.backoff.failed(now_ns);
                        tracing::debug!("{error:?}");
                    }
                    Err(error) => return Err(error),
                }
            }
            Step::Verify(base, request) => {
                let Poll::Ready(log) = archive.describe(request, recording_id.unwrap_or(-1))?
                else {
                    return Ok(None);
                };
                let log_start = log.map_or(0, |log| log.start_position);
                if log_start >= *base {
                    self.step = Step::Rest;
                    self.log_start = log_start;
                    return Ok(Some(Purged {
                        log_start,
                        files: 0,
                    }));
                }
                self.step = Step::Log(*base, Request::default());
            }
        }
        Ok(None)
    }
}
