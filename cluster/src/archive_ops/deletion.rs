//! Removes data from the local archive. No other code of this crate asks an archive to purge or to
//! truncate, and each request states why it loses nothing.

use taranis_archive::{
    client::{ArchiveError, Session},
    error::ErrorCode,
};
use taranis_runtime::retry_backoff::RetryBackoff;

use super::{
    error::ArchiveOpError,
    link::{ArchiveLink, Request},
};

/// The backoff between attempts to delete a recording that is still being written or replayed.
pub(super) const BACKOFF: RetryBackoff = RetryBackoff::forgiving(100_000_000, 60_000_000_000);

/// A recording or a part of it, and the reason why it may be deleted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion {
    recording_id: i64,
    part: Part,
    reason: Reason,
}

#[derive(Clone, Copy, Debug)]
enum Part {
    Whole,
    /// The segment files before this position.
    Before(i64),
    From(i64),
}

/// Why data may be deleted. Damage alone is no reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// This node has made it, and the recording log on disk does not name it.
    Unused,
    /// A complete copy or a later snapshot is on disk.
    Replaced,
    /// The retention of the log or of the output stream has passed it.
    Expired,
    /// The service publishes it again from the log.
    Reproducible,
    /// The election has found that it is not part of the cluster's log.
    Uncommitted,
    /// It is in the copy that a restore has made, and the source keeps it.
    AfterRestorePoint,
}

impl Deletion {
    pub(crate) const fn whole(recording_id: i64, reason: Reason) -> Self {
        Self {
            recording_id,
            part: Part::Whole,
            reason,
        }
    }

    /// Deletes the segment files before `position`, which only retention may do.
    pub(crate) const fn expired_before(recording_id: i64, position: i64) -> Self {
        Self {
            part: Part::Before(position),
            ..Self::whole(recording_id, Reason::Expired)
        }
    }

    /// Truncates a stopped recording to `position`.
    pub(crate) const fn truncation(recording_id: i64, position: i64, reason: Reason) -> Self {
        Self {
            part: Part::From(position),
            ..Self::whole(recording_id, reason)
        }
    }

    /// Sends the request, and returns its correlation id.
    pub(crate) fn send(self, session: &mut Session) -> Result<i64, ArchiveError> {
        match self.part {
            Part::Whole => session.purge_recording(self.recording_id),
            Part::Before(position) => session.purge_segments(self.recording_id, position),
            Part::From(position) => session.truncate_recording(self.recording_id, position),
        }
    }

    /// Advances the request. Returns the number of deleted files once the archive has responded.
    pub(crate) fn poll(
        self,
        archive: &mut ArchiveLink,
        request: &mut Request,
    ) -> Result<Option<i64>, ArchiveOpError> {
        let files = archive.ask(request, |session| self.send(session))?;
        let (recording_id, reason) = (self.recording_id, self.reason);
        match files.and(Some(self.part)) {
            Some(Part::Whole) => tracing::info!(recording_id, ?reason, "deleted a recording"),
            Some(part) => tracing::debug!(recording_id, ?part, ?reason, "shortened a recording"),
            None => {}
        }
        Ok(files)
    }
}

/// Deletes expired recordings one at a time. If a recording is being replayed, for a copy or a
/// node's startup, deletion waits for the replay to end.
#[derive(Debug)]
pub(super) struct Purging {
    /// The recordings still to delete. They are taken from the end of the list.
    recordings: Vec<i64>,
    request: Request,
    backoff: RetryBackoff,
}

impl Purging {
    pub(super) const fn new(recordings: Vec<i64>) -> Self {
        Self {
            recordings,
            request: Request::Unsent,
            backoff: BACKOFF,
        }
    }

    /// Continues deleting, and returns whether all recordings are gone. A recording that the
    /// archive does not know counts as deleted.
    pub(super) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        now_ns: i64,
    ) -> Result<bool, ArchiveOpError> {
        let Some(&id) = self.recordings.last() else {
            return Ok(true);
        };
        if !self.backoff.is_due(now_ns) {
            return Ok(false);
        }
        match Deletion::whole(id, Reason::Expired).poll(archive, &mut self.request) {
            Ok(None) => return Ok(false),
            Ok(Some(_)) => {}
            Err(error) if error.is_refusal(ErrorCode::UnknownRecording) => {}
            Err(error) if error.is_refusal(ErrorCode::ActiveRecording) => {
                self.request = Request::default();
                self.backoff.failed(now_ns);
                return Ok(false);
            }
            Err(error) => return Err(error),
        }
        self.request = Request::default();
        self.recordings.pop();
        Ok(self.recordings.is_empty())
    }
}
