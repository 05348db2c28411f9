//! Maps unexpected I/O outcomes to `errno` values, and I/O failures to archive error codes.

use std::io::{self, ErrorKind};

use taranis_runtime::io::{IoFailure, Outcome};

use crate::error::ErrorCode;

/// `ENOSPC`, reported for a write that transfers no bytes.
pub(crate) const NO_SPACE: IoFailure = IoFailure { errno: 28 };
/// `EMFILE`, reported when an agent has reached its limit of open files.
pub(crate) const TOO_MANY_FILES: IoFailure = IoFailure { errno: 24 };
/// `EIO`, reported when an operation has an outcome of the wrong kind.
const UNEXPECTED: IoFailure = IoFailure { errno: 5 };

/// Returns the error of a failed I/O operation, or `EIO` if the operation had another outcome that
/// the caller did not expect.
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

/// Returns the archive error code for an I/O failure.
pub(crate) fn code_of(failure: IoFailure) -> ErrorCode {
    if is_full(failure.kind()) {
        ErrorCode::StorageSpace
    } else {
        ErrorCode::Generic
    }
}

/// Returns whether an error from opening a shared-memory file means that the file is missing or its
/// creation was interrupted.
pub(crate) fn is_absent(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::NotFound | ErrorKind::InvalidData)
}

/// Returns whether an error means that the disk is full or a quota is exceeded.
pub(crate) fn is_full(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Ignores that an operation has failed because the disk is full.
pub(crate) fn unless_full(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if is_full(error.kind()) => Ok(()),
        result => result,
    }
}

/// Returns whether a read failed because of what the disk holds: with `EIO`, with `ENODATA` or
/// `EILSEQ`, by which direct I/O reports a bad medium or a device's checksum, or with `EBADMSG` or
/// `EUCLEAN`, by which file systems report their own checksums.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(5 | 61 | 74 | 84 | 117))
}
