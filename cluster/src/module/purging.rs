//! Deletes recordings from the local archive one at a time, and retries those that are still being
//! replayed.

use taranis_archive::{client::ArchiveError, error::ErrorCode};
use taranis_runtime::retry_backoff::RetryBackoff;

use super::{
    archive_link::{ArchiveLink, Request},
    error::ModuleError,
};

/// Of tries to delete what is being read.
const BACKOFF: RetryBackoff = RetryBackoff::forgiving(100_000_000, 60_000_000_000);

/// One after the other. Who replays one of them, to copy it or to start from it, is waited for.
#[derive(Debug)]
pub(crate) struct Purging {
    /// The last is next.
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

    /// Whether all are gone. What the archive does not know was gone before.
    pub(crate) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        now_ns: i64,
    ) -> Result<bool, ModuleError> {
        let Some(&id) = self.recordings.last() else {
            return Ok(true);
        };
        if !self.backoff.is_due(now_ns) {
            return Ok(false);
        }
        let asked = archive.ask(&mut self.request, |session| session.purge_recording(id));
        match asked {
            Ok(None) => return Ok(false),
            Ok(Some(_)) => {}
            Err(error) if is(&error, ErrorCode::UnknownRecording) => {}
            Err(error) if is(&error, ErrorCode::ActiveRecording) => {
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

/// Whether the archive refuses for that reason.
pub(crate) fn is(error: &ModuleError, reason: ErrorCode) -> bool {
    let reason = reason.relevant_id();
    matches!(error, ModuleError::Archive(ArchiveError::Refused { code, .. }) if *code == reason)
}
