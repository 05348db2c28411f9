//! Errors that occur while a snapshot is taken or loaded.

use taranis_archive::client::{ArchiveError, ReadError};
use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

use crate::consensus::codecs::ClusterTimeUnit;

/// An error while taking or loading a snapshot.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// An archive operation failed.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A recording cannot be read from its files.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A channel is invalid.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The publication to the archive refused a message of the snapshot.
    #[error("snapshot stream: {0}")]
    Refused(#[from] Refused),
    /// The archive stopped recording before the snapshot was complete.
    #[error("recording {recording_id} of a snapshot stopped before position {position}")]
    Stopped {
        /// The recording id.
        recording_id: i64,
        /// The position that the recording should have reached.
        position: i64,
    },
    /// The operation made no progress within the timeout.
    #[error("timed out after waiting {waited_ms} ms for {what}")]
    Timeout {
        /// The time waited, in milliseconds.
        waited_ms: i64,
        /// What the operation was waiting for.
        what: &'static str,
    },
    /// The archive has no recording with this id.
    #[error("unknown recording id: {recording_id}")]
    Unknown {
        /// The recording id.
        recording_id: i64,
    },
    /// The recording does not end where it did when the snapshot was taken.
    #[error("recording {recording_id} ends at position {end}; expected {expected}")]
    Torn {
        /// The recording id.
        recording_id: i64,
        /// The stop position of the recording.
        end: i64,
        /// The stop position when the snapshot was taken.
        expected: i64,
    },
    /// The replay ended before the end of the snapshot.
    #[error("recording {recording_id}: snapshot ended unexpectedly")]
    Ended {
        /// The recording id.
        recording_id: i64,
    },
    /// The recording contains a malformed message.
    #[error("recording {recording_id}: {malformed}")]
    Malformed {
        /// The recording id.
        recording_id: i64,
        /// The decoding error.
        malformed: Malformed,
    },
    /// The recording contains a value that does not belong to this snapshot.
    #[error("recording {recording_id}: {what} is {value}; expected {expected}")]
    Content {
        /// The recording id.
        recording_id: i64,
        /// The name of the field.
        what: &'static str,
        /// The value found.
        value: i64,
        /// The expected value.
        expected: i64,
    },
    /// The snapshot was written by an incompatible version of the application.
    #[error(
        "recording {recording_id}: app version {theirs:#08x} of the snapshot is incompatible with \
         {ours:#08x}: by default, the major versions must be equal"
    )]
    AppVersion {
        /// The recording id.
        recording_id: i64,
        /// The packed version in the snapshot.
        theirs: i32,
        /// The packed version of this node.
        ours: i32,
    },
    /// The snapshot uses a different time unit than this node.
    #[error(
        "recording {recording_id}: the snapshot's time unit is {theirs:?}, which differs from \
         this node's cluster.time_unit"
    )]
    TimeUnit {
        /// The recording id.
        recording_id: i64,
        /// The time unit of the snapshot.
        theirs: ClusterTimeUnit,
    },
}

impl SnapshotError {
    /// Returns whether the snapshot itself is missing or corrupt, so that an older one must be
    /// used. Other errors are transient or need an operator.
    pub(crate) const fn is_corrupt_or_missing(&self) -> bool {
        matches!(
            self,
            Self::Unknown { .. }
                | Self::Torn { .. }
                | Self::Ended { .. }
                | Self::Malformed { .. }
                | Self::Content { .. }
        )
    }
}
