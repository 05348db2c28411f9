//! The error type for a demo run that stops before it can verify its result.

use std::{io, path::PathBuf};

use taranis_transport::client::ClientError;

use crate::{
    client::ClusterError, command_line::OutputError, node::NodeError, operator::OperatorError,
};

/// A demo that ended before it could verify anything. All its processes are gone, and its directories unless they were to be
/// kept.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DemoError {
    /// Somebody asked for the end.
    #[error("interrupted by {0}; all nodes are stopped, and what was not to be kept is removed")]
    Interrupted(&'static str),
    /// The demo's own driver ended.
    #[error("the client's media driver ended: {by}: {why}")]
    DriverEnded {
        /// The agent or thread.
        by: String,
        /// In words.
        why: String,
    },
    /// A node ended by itself.
    #[error("node {member} ended by itself ({status}); the last it said:\n{said}")]
    NodeEnded {
        /// Which.
        member: usize,
        /// How.
        status: String,
        /// The end of its output.
        said: String,
    },
    /// Something did not happen in time.
    #[error("{waiting_for}: not within {seconds} s\n{seen}")]
    Timeout {
        /// What.
        waiting_for: &'static str,
        /// How long it was waited for.
        seconds: i64,
        /// What was seen last.
        seen: String,
    },
    /// A directory that is to be kept has something in it.
    #[error("--dir {}: it is not empty; allowed is a directory that is empty, or not there", .0.display())]
    NotEmpty(PathBuf),
    /// Nobody can be told how it goes.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// The demo's own driver does not start.
    #[error(transparent)]
    Driver(#[from] NodeError),
    /// The demo's own client.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The way to a session with the cluster.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The session with the cluster, once it was open.
    #[error("{cause}\n{seen}")]
    Session {
        /// What it says.
        cause: ClusterError,
        /// What the nodes showed last.
        seen: String,
    },
    /// The cluster does not take a snapshot.
    #[error(transparent)]
    Order(#[from] OperatorError),
    /// The system refuses.
    #[error("{what}: {cause}")]
    System {
        /// What was asked for.
        what: String,
        /// What it says.
        cause: io::Error,
    },
}

impl DemoError {
    /// For `map_err`: what was asked for.
    pub fn system(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        |cause| Self::System { what, cause }
    }

    /// Whether the user's flags are at fault.
    pub fn is_of_settings(&self) -> bool {
        match self {
            Self::NotEmpty(_) => true,
            Self::Driver(error) => error.is_of_settings(),
            _ => false,
        }
    }
}
