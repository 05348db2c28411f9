//! Errors of a backup node. Some stop the node, and the others cause a retry.

use std::path::PathBuf;

use taranis_archive::client::ArchiveError;
use taranis_transport::{client::ClientError, uri::UriError};

use crate::{file_writer::WriteFailed, module::ModuleError};

/// A failure of a backup node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// A setting that is needed.
    #[error("{key} is not set; expected {allowed}")]
    NotSet {
        /// Which.
        key: &'static str,
        /// What it may be.
        allowed: &'static str,
    },
    /// The Aeron client under it.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A channel that can't be used.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// One of the archives.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// What backup nodes have in common with members.
    #[error(transparent)]
    Module(#[from] ModuleError),
    /// Its recording log.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// The recording log names a recording that the archive does not have.
    #[error(
        "{} names recording {recording_id}, which this node's archive does not have: bring its directory back, or empty both to have the backup begin anew",
        recording_log.display()
    )]
    LogLost {
        /// The recording log.
        recording_log: PathBuf,
        /// Which recording.
        recording_id: i64,
    },
    /// A member tells nothing.
    #[error("the member at {endpoint} refuses: {why}")]
    Refused {
        /// Its consensus endpoint.
        endpoint: String,
        /// Its words.
        why: String,
    },
    /// A member's answer can't be used.
    #[error("the answer of the member at {endpoint} can't be used: {why}")]
    Answer {
        /// Its consensus endpoint.
        endpoint: String,
        /// What is wrong with it.
        why: String,
    },
    /// A member's log begins behind what it can be started from.
    #[error(
        "the log of member {member_id} begins at position {log_start}, and no snapshot from there on was copied yet"
    )]
    Purged {
        /// Whose.
        member_id: i32,
        /// Its first position.
        log_start: i64,
    },
    /// A member tells of less than there is here.
    #[error(
        "member {member_id} is in leadershipTermId={term}, and this node has copied {copied}: the member is behind. If its cluster was started from something older, empty this node's two directories"
    )]
    Behind {
        /// Which.
        member_id: i32,
        /// Its last term.
        term: i64,
        /// The last one here.
        copied: i64,
    },
    /// A cluster that was started from something older has gone another way since.
    #[error(
        "the log of member {member_id} does not go on from what was copied up to position {log_position}: the backup begins anew with the cluster's newest snapshot"
    )]
    OtherLog {
        /// Whose.
        member_id: i32,
        /// The end of the copy.
        log_position: i64,
    },
    /// A member belongs to another cluster than the one that was copied.
    #[error(
        "the member at {endpoint} belongs to cluster {theirs:016x}, but this node holds a backup \
         of cluster {ours:016x}, so nothing is copied. To back up the other cluster, give this \
         node two empty directories"
    )]
    #[non_exhaustive]
    OtherCluster {
        /// The member's consensus endpoint.
        endpoint: String,
        /// The identity of its cluster.
        theirs: u64,
        /// The identity of the cluster that was copied.
        ours: u64,
    },
    /// A member's archive does not answer any more.
    #[error("the archive of member {member_id} is gone")]
    SourceGone {
        /// Whose.
        member_id: i32,
    },
    /// The log does not come any more.
    #[error("the log of member {member_id} has ended at position {log_position}")]
    LogEnded {
        /// Whose.
        member_id: i32,
        /// Up to where it is here.
        log_position: i64,
    },
    /// Nothing comes of a step.
    #[error("the log of member {member_id} does not come: {what} for {waited_ms} ms")]
    NoProgress {
        /// Whose.
        member_id: i32,
        /// What is waited for.
        what: &'static str,
        /// For how long.
        waited_ms: i64,
    },
}

impl BackupError {
    /// Whether it would fail so again and again, or could not say the truth any more.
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
