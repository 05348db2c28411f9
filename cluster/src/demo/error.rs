//! The error type for a demo run that stops before it can verify its result.

use std::{io, path::PathBuf};

use taranis_transport::client::ClientError;

use crate::{
    admin::{local::OperatorError, output::OutputError},
    client::ClusterError,
    node::NodeError,
};

/// The error for a demo run that stopped before it could verify its result. All of the run's
/// processes have exited, and its directories are removed unless they were to be kept.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DemoError {
    /// The process received the named termination signal.
    #[error("interrupted by {0}; all nodes were stopped and temporary files were removed")]
    Interrupted(&'static str),
    /// The demo client's media driver stopped.
    #[error("the client's media driver ended: {by}: {why}")]
    DriverEnded {
        /// The agent or thread that stopped the driver.
        by: String,
        /// The reason that the driver stopped.
        why: String,
    },
    /// A node exited unexpectedly.
    #[error("node {member} exited unexpectedly ({status}); its last output was:\n{output}")]
    NodeEnded {
        /// The node's member id.
        member: usize,
        /// The node's exit status.
        status: String,
        /// The last lines of the node's output.
        output: String,
    },
    /// A step of the demo timed out.
    #[error("timed out after {seconds} s waiting for {waiting_for}\n{seen}")]
    Timeout {
        /// The event that the demo was waiting for.
        waiting_for: &'static str,
        /// The timeout in seconds.
        seconds: i64,
        /// The last observed state and output of the nodes.
        seen: String,
    },
    /// The directory given for keeping the nodes' files is not empty.
    #[error("--dir {}: it is not empty; use an empty or new directory", .0.display())]
    NotEmpty(PathBuf),
    /// The progress output could not be written.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// The demo client's media driver failed to start.
    #[error(transparent)]
    Driver(#[from] NodeError),
    /// The demo's Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A session with the cluster could not be opened.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The open session with the cluster failed.
    #[error("{cause}\n{seen}")]
    Session {
        /// The session's error.
        cause: ClusterError,
        /// The last observed state and output of the nodes.
        seen: String,
    },
    /// A snapshot request failed.
    #[error(transparent)]
    Order(#[from] OperatorError),
    /// An operating system call failed.
    #[error("{what}: {cause}")]
    System {
        /// The operation or resource that failed.
        what: String,
        /// The error from the operating system.
        cause: io::Error,
    },
}

impl DemoError {
    /// Returns a closure for `map_err` that wraps an I/O error with the description `what`.
    pub(crate) fn system(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        |cause| Self::System { what, cause }
    }

    /// Returns whether the error was caused by invalid flags or settings.
    pub(crate) fn is_config_error(&self) -> bool {
        match self {
            Self::NotEmpty(_) => true,
            Self::Driver(error) => error.is_config_error(),
            _ => false,
        }
    }
}
