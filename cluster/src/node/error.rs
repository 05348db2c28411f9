//! The error type for a process that fails to start or that stops because of a fault.

use std::{io, path::PathBuf};

use taranis_archive::conductor::SetupError;
use taranis_runtime::{
    config::ConfigError, io::uring::RingRefused, layout::LayoutError, mem::dir_lock::LockError,
};
use taranis_transport::{
    client::ClientError,
    driver::{StartError, directory::DirectoryError},
    tools::stat::StatError,
};

use crate::{
    backup::BackupError, command_line::OutputError, mark::ClusterMarkError, module::ModuleError,
    operator::OperatorError, service::ContainerError,
};

/// A process that can't start, or that a fault ended. The text has one line per fault.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// Settings that can't be taken: all of them.
    #[error("{}", lines(.0))]
    Settings(Vec<ConfigError>),
    /// Threads that don't fit the machine.
    #[error("{}", lines(.0))]
    Layout(Vec<LayoutError>),
    /// The driver's directory.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A directory that a live process uses.
    #[error("{}: in use by {by}; allowed is a directory that no live process uses", directory.display())]
    InUse {
        /// The directory.
        directory: PathBuf,
        /// Who uses it, as far as it says.
        by: String,
    },
    /// A directory's lock file.
    #[error(transparent)]
    Lock(LockError),
    /// What the archive found on disk.
    #[error(transparent)]
    Archive(#[from] SetupError),
    /// The way to the process's own driver.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The consensus module.
    #[error(transparent)]
    Module(#[from] ModuleError),
    /// The backup's agent.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The service's container.
    #[error(transparent)]
    Service(#[from] ContainerError),
    /// The mark file of the consensus module, or of the service.
    #[error(transparent)]
    Mark(#[from] ClusterMarkError),
    /// The driver.
    #[error(transparent)]
    Driver(#[from] StartError),
    /// The kernel gives no ring, and nothing else is allowed.
    #[error(transparent)]
    Ring(#[from] RingRefused),
    /// There are no counters to show.
    #[error(transparent)]
    Stat(#[from] StatError),
    /// An operator's order.
    #[error(transparent)]
    Operator(#[from] OperatorError),
    /// Nobody can be told.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// The system refuses.
    #[error("{what}: {cause}")]
    System {
        /// What was asked for.
        what: String,
        /// What it says.
        cause: io::Error,
    },
    /// It ran, and ended because of a fault.
    #[error("{by}: {why}")]
    Fault {
        /// The agent or thread.
        by: String,
        /// In words.
        why: String,
    },
}

impl NodeError {
    /// Whether the user's flags, files or environment are at fault, and not the machine or a peer.
    pub fn is_of_settings(&self) -> bool {
        matches!(
            self,
            Self::Settings(_) | Self::Layout(_) | Self::Driver(StartError::Settings(_))
        )
    }
}

fn lines<E: ToString>(errors: &[E]) -> String {
    let texts: Vec<_> = errors.iter().map(ToString::to_string).collect();
    texts.join("\n")
}
