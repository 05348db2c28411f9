//! The errors of reading and replaying a recorded log.

use std::{error::Error, path::PathBuf};

use crate::{admin::local::OperatorError, node::NodeError, service::ContainerError};

/// The reason why a recorded log cannot be read or replayed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The directories cannot be read, or do not belong together.
    #[error(transparent)]
    Files(#[from] OperatorError),
    /// The directories have no such snapshot.
    #[error("there is no snapshot{}; {}", at(*position), list(snapshots))]
    #[non_exhaustive]
    NoSnapshot {
        /// The requested log position, if any.
        position: Option<i64>,
        /// The positions of the snapshots that there are.
        snapshots: Vec<i64>,
    },
    /// A part of the log that is needed has been purged.
    #[error(
        "the log from position {from} to {to} has been purged; {}",
        list(snapshots)
    )]
    #[non_exhaustive]
    Purged {
        /// The first position that is needed.
        from: i64,
        /// The position at which the log begins.
        to: i64,
        /// The positions of the snapshots, from which a replay can start instead.
        snapshots: Vec<i64>,
    },
    /// A part of the log or of a snapshot is damaged or missing.
    #[error(
        "{}: recording {recording_id} is damaged from position {from} to {to}: {cause}. Use the \
         directories of another member",
        archive_dir.display()
    )]
    #[non_exhaustive]
    Damaged {
        /// The archive's directory.
        archive_dir: PathBuf,
        /// The id of the recording.
        recording_id: i64,
        /// The first position that cannot be trusted.
        from: i64,
        /// The position after the damage, or the end of its segment if that is unknown.
        to: i64,
        /// What is wrong.
        cause: Box<dyn Error + Send + Sync>,
    },
    /// The service has failed, or cannot use the log or the snapshot. A member would stop here.
    #[error(transparent)]
    Service(Box<dyn Error + Send + Sync>),
}

impl From<ContainerError> for ReplayError {
    fn from(error: ContainerError) -> Self {
        Self::Service(Box::new(error))
    }
}

fn at(position: Option<i64>) -> String {
    position.map_or_else(String::new, |it| format!(" at log position {it}"))
}

fn list(snapshots: &[i64]) -> String {
    let positions: Vec<_> = snapshots.iter().map(i64::to_string).collect();
    match positions.join(", ") {
        none if none.is_empty() => "the directories have no snapshot of this service".to_owned(),
        all => format!("the snapshots are at the positions {all}"),
    }
}

impl From<ReplayError> for NodeError {
    fn from(error: ReplayError) -> Self {
        match error {
            ReplayError::Files(error) => error.into(),
            error => OperatorError::Recorded(error.into()).into(),
        }
    }
}
