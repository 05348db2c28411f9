//! Converts the errors of the layers below the module.

use super::ModuleError;
use crate::{archive_ops::error::ArchiveOpError, storage::error::StorageError};

impl From<StorageError> for ModuleError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::File { path, cause } => Self::File { path, cause },
            StorageError::ForeignArchive {
                cluster_dir,
                archive_dir,
            } => Self::ForeignArchive {
                cluster_dir,
                archive_dir,
            },
        }
    }
}

impl From<ArchiveOpError> for ModuleError {
    fn from(error: ArchiveOpError) -> Self {
        match error {
            ArchiveOpError::Archive(error) => Self::Archive(error),
            ArchiveOpError::Channel(error) => Self::Channel(error),
            ArchiveOpError::ArchiveGone => Self::ArchiveGone,
            ArchiveOpError::UnknownRecording { recording_id } => {
                Self::UnknownRecording { recording_id }
            }
            ArchiveOpError::NotCopied {
                leader,
                recording_id,
                what,
            } => Self::NotCopied {
                leader,
                recording_id,
                what,
            },
        }
    }
}
