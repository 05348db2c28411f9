//! Errors of a backup node. Some stop the node, and the others cause a retry.

use std::path::PathBuf;

use taranis_archive::client::ArchiveError;
use taranis_transport::{client::ClientError, uri::UriError};

use crate::{
    archive_ops::error::ArchiveOpError, module::ModuleError, storage::file_writer::WriteFailed,
};

/// A failure of a backup node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A required setting is missing.
    #[error("{key} is not set; expected {allowed}")]
    NotSet {
        /// The name of the setting.
        key: &'static str,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// The Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A channel URI is invalid.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The local archive or a member's archive failed.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// Code that backup nodes share with the consensus module failed.
    #[error(transparent)]
    Module(#[from] ModuleError),
    /// A write to the recording log or the member record failed.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// The recording log names a recording that the archive does not have.
    #[error(
        "{} names recording {recording_id}, which this node's archive does not have: check archive.dir and \
         its mount. If that archive is lost, restore the archive directory, or run `taranis cluster set-aside` to start a new backup",
        recording_log.display()
    )]
    LogLost {
        /// The path of the recording log.
        recording_log: PathBuf,
        /// The id of the missing recording.
        recording_id: i64,
    },
    /// The end of the copy cannot be read, so no member could replay what follows it.
    #[error(
        "the backup adds nothing to its copy, because it cannot read its end. If that lasts, put \
         back any missing files and restart this node, or run `taranis cluster set-aside` to start a new \
         backup: {why}"
    )]
    Unreadable {
        /// The archive's error.
        why: String,
    },
    /// A member rejected the backup query.
    #[error("the member at {endpoint} rejected the backup query: {why}")]
    Refused {
        /// The member's consensus endpoint.
        endpoint: String,
        /// The reason for the rejection.
        why: String,
    },
    /// A member's backup response is unusable.
    #[error("invalid backup response from the member at {endpoint}: {why}")]
    Answer {
        /// The member's consensus endpoint.
        endpoint: String,
        /// What is wrong with the response.
        why: String,
    },
    /// A member has purged the start of its log, and no snapshot that covers the gap has been
    /// copied.
    #[error(
        "the log of member {member_id} begins at position {log_start}, and no snapshot from there on was copied yet"
    )]
    Purged {
        /// The id of the member.
        member_id: i32,
        /// The start position of the member's log.
        log_start: i64,
    },
    /// A member reports an earlier leadership term than this node has already copied.
    #[error(
        "member {member_id} is in leadershipTermId={term}, and this node has copied {copied}: the \
         member is behind. It may still be catching up. Only if the cluster was restarted from \
         older data, run \
         `taranis cluster set-aside` on this node. Its directories may hold the only copy of the newer data"
    )]
    Behind {
        /// The id of the member.
        member_id: i32,
        /// The member's latest leadership term id.
        term: i64,
        /// The latest leadership term id in the backup.
        copied: i64,
    },
    /// A member has committed less than this node has already copied.
    #[error(
        "member {member_id} has committed up to position {committed}, and this node has copied up \
         to {copied}: the member is behind. It may still be catching up"
    )]
    #[non_exhaustive]
    Shorter {
        /// The id of the member.
        member_id: i32,
        /// The member's commit position.
        committed: i64,
        /// The end position of the copy.
        copied: i64,
    },
    /// The cluster's log has diverged from the copy, because the cluster was restarted from older
    /// data.
    #[error(
        "the log of member {member_id} does not continue the copy: it has another history before \
         position {log_position}. The backup keeps its copy, which may be the only one of what the \
         cluster has lost, and adds nothing. Restore the cluster from it, or run \
         `taranis cluster set-aside` on this node to begin a new backup"
    )]
    OtherLog {
        /// The id of the source member.
        member_id: i32,
        /// A position before which the logs differ.
        log_position: i64,
    },
    /// A member belongs to another cluster than the one that was copied.
    #[error(
        "the member at {endpoint} belongs to cluster {theirs:016x}, but this node holds a backup \
         of cluster {ours:016x}, so nothing is copied. Check backup.consensus_endpoints. To \
         back up the other cluster, stop this \
         node, and run `taranis cluster set-aside`"
    )]
    #[non_exhaustive]
    OtherCluster {
        /// The member's consensus endpoint.
        endpoint: String,
        /// The identity of the member's cluster.
        theirs: u64,
        /// The identity of the cluster that was copied.
        ours: u64,
    },
    /// The connection to a member's archive was lost.
    #[error("the archive of member {member_id} is gone")]
    SourceGone {
        /// The id of the member.
        member_id: i32,
    },
    /// The replay of a member's log has ended.
    #[error("the log of member {member_id} has ended at position {log_position}")]
    LogEnded {
        /// The id of the member.
        member_id: i32,
        /// The position up to which the log has been copied.
        log_position: i64,
    },
    /// Copying the log made no progress within `progress_timeout`.
    #[error("copying the log of member {member_id} has stalled: {what} for {waited_ms} ms")]
    NoProgress {
        /// The id of the source member.
        member_id: i32,
        /// A description of the step that stalled.
        what: &'static str,
        /// How long the step has stalled, in milliseconds.
        waited_ms: i64,
    },
    /// A service's output stream could not be copied.
    #[error("cannot copy the output stream of member {member_id}: {detail}")]
    #[non_exhaustive]
    Output {
        /// The id of the source member.
        member_id: i32,
        /// The cause.
        detail: String,
    },
}

impl From<ArchiveOpError> for BackupError {
    fn from(error: ArchiveOpError) -> Self {
        Self::Module(error.into())
    }
}

impl BackupError {
    /// Returns whether a member's restart or a change of leader causes this. The backup then turns to another member.
    pub(super) const fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::LogEnded { .. }
                | Self::SourceGone { .. }
                | Self::Behind { .. }
                | Self::Shorter { .. }
        )
    }

    /// Returns whether the node must stop, because retrying cannot help or its files can no longer
    /// be kept accurate.
    pub(super) const fn ends_node(&self) -> bool {
        matches!(
            self,
            Self::Write(_)
                | Self::LogLost { .. }
                | Self::NotSet { .. }
                | Self::Module(
                    ModuleError::Write(_) | ModuleError::AeronClosed | ModuleError::ArchiveGone
                )
        )
    }
}
