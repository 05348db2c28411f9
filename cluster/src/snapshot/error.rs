//! Errors that occur while a snapshot is taken or loaded.

use taranis_archive::client::ArchiveError;
use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

use crate::codecs::ClusterTimeUnit;

/// A failure with a snapshot.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The Aeron client.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The archive.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A channel that can't be used.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The stream to the archive does not take it.
    #[error("snapshot stream: {0}")]
    Refused(#[from] Refused),
    /// The archive does not record any more.
    #[error("recording {recording_id} of a snapshot stopped before position {position}")]
    Stopped {
        /// The recording.
        recording_id: i64,
        /// What was to be recorded.
        position: i64,
    },
    /// Nothing has moved.
    #[error("a snapshot has waited {waited_ms} ms for {what}")]
    Timeout {
        /// For how long.
        waited_ms: i64,
        /// For what.
        what: &'static str,
    },
    /// The archive does not have it.
    #[error("unknown recording id: {recording_id}")]
    Unknown {
        /// The recording.
        recording_id: i64,
    },
    /// Less is there than was recorded.
    #[error("recording {recording_id} ends at position {end}; expected is {expected}")]
    Torn {
        /// The recording.
        recording_id: i64,
        /// Its end.
        end: i64,
        /// Where it ended when the snapshot was taken.
        expected: i64,
    },
    /// It ends before its end mark.
    #[error("recording {recording_id}: snapshot ended unexpectedly")]
    Ended {
        /// The recording.
        recording_id: i64,
    },
    /// Something in it is no part of a snapshot.
    #[error("recording {recording_id}: {malformed}")]
    Malformed {
        /// The recording.
        recording_id: i64,
        /// What is wrong with it.
        malformed: Malformed,
    },
    /// Something in it is not of this snapshot.
    #[error("recording {recording_id}: {what} is {value}; expected is {expected}")]
    Content {
        /// The recording.
        recording_id: i64,
        /// What.
        what: &'static str,
        /// What is there.
        value: i64,
        /// What should be.
        expected: i64,
    },
    /// It is of an application of another major version.
    #[error(
        "recording {recording_id}: app version {theirs:#08x} of the snapshot is incompatible with {ours:#08x}: another major version"
    )]
    AppVersion {
        /// The recording.
        recording_id: i64,
        /// The snapshot's.
        theirs: i32,
        /// This node's.
        ours: i32,
    },
    /// It counts time in another unit.
    #[error(
        "recording {recording_id}: time unit of the snapshot is {theirs:?}, and cluster.time_unit of this node is another"
    )]
    TimeUnit {
        /// The recording.
        recording_id: i64,
        /// The snapshot's.
        theirs: ClusterTimeUnit,
    },
}

impl SnapshotError {
    /// Whether the snapshot itself is no good, so that an older one has to do. Everything else may be better next time, or is for people to put right.
    pub(crate) const fn is_of_content(&self) -> bool {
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
