//! The errors of reading and replacing a node's files at start.

use std::{
    io,
    path::{Path, PathBuf},
};

/// A file that cannot be used. The consensus module reports it as the `ModuleError` of that name.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file cannot be read or written, or is damaged.
    #[error("{}: {cause}", path.display())]
    File {
        /// The file's path.
        path: PathBuf,
        /// What is wrong with it.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The two directories of a node, each described with its owner, do not belong together.
    #[error("{cluster_dir}, but {archive_dir}")]
    ForeignArchive {
        /// The cluster directory and its owner.
        cluster_dir: String,
        /// The archive's directory and its owner.
        archive_dir: String,
    },
}

impl StorageError {
    /// Returns the conversion of an I/O error about the file at `path`.
    pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |error| Self::File {
            path,
            cause: error.into(),
        }
    }
}
