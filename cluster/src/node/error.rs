//! The error type for a process that fails to start or that stops because of a fault.

use std::{error::Error, io, path::PathBuf};

use taranis_archive::conductor::SetupError;
use taranis_runtime::{config::ConfigError, io::uring::RingRefused, layout::LayoutError};
use taranis_transport::{
    client::ClientError,
    driver::{StartError, directory::DirectoryError},
    tools::stat::StatError,
};

use super::{checks::listeners, settings::NodeSettings};
use crate::{
    admin::{local::OperatorError, output::OutputError},
    backup::BackupError,
    module::ModuleError,
    service::ContainerError,
    storage::mark::ClusterMarkError,
};

/// The reason why a process failed to start or stopped abnormally. The message has one line per
/// error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The settings are invalid. The list contains every error that was found.
    #[error("{}", lines(.0))]
    Settings(Vec<ConfigError>),
    /// The thread layout is invalid, or does not fit the machine.
    #[error("{}", lines(.0))]
    Layout(Vec<Box<dyn Error + Send + Sync>>),
    /// The driver's directory could not be prepared or removed.
    #[error(transparent)]
    Directory(Box<dyn Error + Send + Sync>),
    /// A directory is in use by a running process.
    #[error("{}: in use by {by}; stop that process or use another directory", directory.display())]
    InUse {
        /// The directory.
        directory: PathBuf,
        /// The process that uses it, as far as the lock file identifies it.
        by: String,
    },
    /// A directory could not be locked.
    #[error(transparent)]
    Lock(Box<dyn Error + Send + Sync>),
    /// The archive could not be opened.
    #[error(transparent)]
    Archive(Box<dyn Error + Send + Sync>),
    /// A component's Aeron client failed to connect to the driver.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The consensus module failed to start.
    #[error(transparent)]
    Module(Box<dyn Error + Send + Sync>),
    /// The cluster backup failed to start.
    #[error(transparent)]
    Backup(Box<dyn Error + Send + Sync>),
    /// The service container failed to start.
    #[error(transparent)]
    Service(Box<dyn Error + Send + Sync>),
    /// The mark file of the consensus module, the backup or a service could not be created.
    #[error(transparent)]
    Mark(Box<dyn Error + Send + Sync>),
    /// The media driver failed to start.
    #[error(transparent)]
    Driver(Box<dyn Error + Send + Sync>),
    /// The settings require `io_uring`, but the kernel does not provide it.
    #[error(transparent)]
    Ring(Box<dyn Error + Send + Sync>),
    /// The driver's counters could not be read.
    #[error(transparent)]
    Stat(Box<dyn Error + Send + Sync>),
    /// An admin command failed.
    #[error(transparent)]
    Operator(#[from] OperatorError),
    /// Writing to standard output failed.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// A request to the operating system failed.
    #[error("{what}: {cause}")]
    System {
        /// The resource or operation that was requested.
        what: String,
        /// The operating system's error.
        cause: io::Error,
    },
    /// The process started, but later stopped because of an error.
    #[error("{by}: {why}")]
    Fault {
        /// The agent or thread that failed.
        by: String,
        /// A description of the error.
        why: String,
    },
}

/// Converts the errors of the components, whose types are no part of the API, to their variants.
macro_rules! boxed_causes {
    ($($variant:ident($cause:ty)),* $(,)?) => {$(
        impl From<$cause> for NodeError {
            fn from(cause: $cause) -> Self {
                Self::$variant(Box::new(cause))
            }
        }
    )*};
}

boxed_causes! {
    Directory(DirectoryError),
    Archive(SetupError),
    Module(ModuleError),
    Backup(BackupError),
    Service(ContainerError),
    Mark(ClusterMarkError),
    Driver(StartError),
    Ring(RingRefused),
    Stat(StatError),
}

impl NodeError {
    pub(super) fn layout(misfits: Vec<LayoutError>) -> Self {
        Self::Layout(misfits.into_iter().map(Into::into).collect())
    }

    pub(crate) fn contradiction(text: String) -> Self {
        Self::invalid(ConfigError::Contradiction(text))
    }

    pub(super) fn invalid(fault: ConfigError) -> Self {
        Self::Settings(vec![fault])
    }

    pub(crate) fn system(what: impl Into<String>, cause: io::Error) -> Self {
        let what = what.into();
        Self::System { what, cause }
    }

    pub(crate) fn fault(by: impl Into<String>, why: impl Into<String>) -> Self {
        let (by, why) = (by.into(), why.into());
        Self::Fault { by, why }
    }

    /// Fails with all `faults`, if there are any.
    pub(super) fn refuse_any(faults: Vec<ConfigError>) -> Result<(), Self> {
        if faults.is_empty() {
            Ok(())
        } else {
            Err(Self::Settings(faults))
        }
    }

    /// Returns whether the cause is invalid configuration (flags, files or environment variables),
    /// rather than the machine or a peer.
    pub fn is_config_error(&self) -> bool {
        match self {
            Self::Settings(_) | Self::Layout(_) => true,
            Self::Driver(cause) => matches!(cause.downcast_ref(), Some(StartError::Settings(_))),
            _ => false,
        }
    }

    /// Adds the name of the setting to a driver's complaint about one of this node's endpoints.
    /// Only a driver in another process complains, because otherwise start-up checks the endpoints.
    #[must_use]
    pub fn naming_setting(self, settings: &NodeSettings) -> Self {
        let Self::Fault { by, why } = self else {
            return self;
        };
        let settings = &settings.filled();
        let all = [
            listeners::of_archive(settings),
            listeners::of_module(settings),
        ];
        let why = match all.iter().flatten().find(|it| it.is_named_in(&why)) {
            Some(listener) => format!("{}: {why}", listener.setting),
            None => why,
        };
        Self::Fault { by, why }
    }
}

pub(super) fn advised(cause: &io::Error, advice: &str) -> io::Error {
    io::Error::new(cause.kind(), format!("{cause}; {advice}"))
}

fn lines<E: ToString>(errors: &[E]) -> String {
    let texts: Vec<_> = errors.iter().map(ToString::to_string).collect();
    texts.join("\n")
}
