//! The error with which a writer ends its recording.

use taranis_runtime::io::IoFailure;

use crate::{error::ErrorCode, io_failure::code_of};

/// The value of `WriteFailed::doing` for a failure to open or create a file.
pub(crate) const OPENING: &str = "opening a segment";
/// The value for a failed sync, which may lose data that counts as recorded.
pub(crate) const SYNCING: &str = "syncing a segment";

/// A write failure, which ends the recording at its recorded position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("recording {recording_id}: {doing} at position {position} failed: {failure}")]
pub struct WriteFailed {
    /// The recording id.
    pub(crate) recording_id: i64,
    /// The operation that failed.
    pub(crate) doing: &'static str,
    /// The stream position at which the operation failed. For a sync, it is the end of the segment.
    pub(crate) position: i64,
    /// The I/O error.
    pub(crate) failure: IoFailure,
}

impl WriteFailed {
    /// Returns the archive error code for this failure.
    pub fn code(&self) -> ErrorCode {
        code_of(self.failure)
    }
}
