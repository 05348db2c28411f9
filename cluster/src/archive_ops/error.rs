//! The errors of operations on the local archive.

use taranis_archive::{client::ArchiveError, error::ErrorCode};
use taranis_transport::uri::UriError;

/// An operation that has failed. The consensus module and the backup report it as a `ModuleError`.
#[derive(Debug)]
pub(crate) enum ArchiveOpError {
    Archive(ArchiveError),
    Channel(UriError),
    /// The connection to the local archive was lost.
    ArchiveGone,
    UnknownRecording {
        recording_id: i64,
    },
    /// A recording could not be copied from the archive of the member `leader`.
    NotCopied {
        leader: i32,
        recording_id: i64,
        what: &'static str,
    },
}

impl ArchiveOpError {
    /// Returns whether the archive has refused the request with this error code.
    pub(crate) fn is_refusal(&self, reason: ErrorCode) -> bool {
        let reason = reason.relevant_id();
        matches!(self, Self::Archive(ArchiveError::Refused { code, .. }) if *code == reason)
    }

    /// Returns whether the archive has refused a position at which no frame begins. Aeron has no error
    /// code for that.
    pub(crate) fn is_misaligned(&self) -> bool {
        let Self::Archive(ArchiveError::Refused { message, .. }) = self else {
            return false;
        };
        message.contains("not aligned to a data header")
    }
}

impl From<ArchiveError> for ArchiveOpError {
    fn from(error: ArchiveError) -> Self {
        Self::Archive(error)
    }
}

impl From<UriError> for ArchiveOpError {
    fn from(error: UriError) -> Self {
        Self::Channel(error)
    }
}
