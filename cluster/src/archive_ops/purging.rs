//! Deletes recordings from the local archive one at a time, and retries those that are still being
//! replayed.

use taranis_archive::error::ErrorCode;
use taranis_runtime::retry_backoff::RetryBackoff;

use super::{
    error::ArchiveOpError,
    link::{ArchiveLink, Request},
};

/// The backoff between attempts to delete a recording that is in use.
const BACKOFF: RetryBackoff = RetryBackoff::forgiving(100_000_000, 60_000_000_000);

/// Deletes recordings one at a time. If a recording is being replayed, for a copy or a node's
/// startup, deletion waits for the replay to end.
#[derive(Debug)]
pub(crate) struct Purging {
    /// The recordings still to delete. They are taken from the end of the list.
    recordings: Vec<i64>,
    request: Request,
    backoff: RetryBackoff,
}

impl Purging {
    pub(crate) const fn new(recordings: Vec<i64>) -> Self {
        Self {
            recordings,
            request: Request::Unsent,
            backoff: BACKOFF,
        }
    }

    /// Continues deleting, and returns whether all recordings are gone. A recording that the
    /// archive does not know counts as deleted.
    pub(crate) fn poll(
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
        let response = archive.ask(&mut self.request, |session| session.purge_recording(id));
        match response {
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
