//! Maps unexpected I/O outcomes to `errno` values, and I/O failures to archive error codes.

use std::io::ErrorKind;

use taranis_runtime::io::{IoFailure, Outcome};

use crate::error::ErrorCode;

/// `ENOSPC`: a write that moves nothing has found no room.
pub(crate) const NO_SPACE: IoFailure = IoFailure { errno: 28 };
/// `EMFILE`: an agent holds as many files as it may.
pub(crate) const TOO_MANY_FILES: IoFailure = IoFailure { errno: 24 };
/// `EIO`: an operation ended in a way that is not its own.
pub(crate) const UNEXPECTED: IoFailure = IoFailure { errno: 5 };

/// What went wrong with an operation that did not end as it should.
pub(crate) fn failure_of(outcome: &Outcome) -> IoFailure {
    match outcome {
        Outcome::Failed(failure) => *failure,
        _ => UNEXPECTED,
    }
}

/// Returns whether an outcome may mean that the kernel has failed to write cached bytes to disk.
pub(crate) fn may_be_lost_write(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Failed(it) if *it == UNEXPECTED || is_full(it.kind()))
}

/// Aeron's code for a failure.
pub(crate) fn code_of(failure: IoFailure) -> ErrorCode {
    if is_full(failure.kind()) {
        ErrorCode::StorageSpace
    } else {
        ErrorCode::Generic
    }
}

/// Whether it says that there is no room on the disk.
pub(crate) fn is_full(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
