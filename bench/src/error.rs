//! The error type for a measurement that could not be completed.

use std::io;

use taranis_archive::client::ArchiveError;
use taranis_cluster::{client::ClusterError, command_line::OutputError, node::NodeError};
use taranis_runtime::{pin::CoreRefused, testing::peer::PeerError};
use taranis_transport::client::{ClientError, Refused};

/// A measurement that did not come to its end.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BenchError {
    /// Flags that contradict each other.
    #[error("{0}")]
    Settings(String),
    /// A core that this process may not use.
    #[error("--cores: {0}")]
    Core(#[from] CoreRefused),
    /// The driver of this process.
    #[error(transparent)]
    Driver(#[from] NodeError),
    /// The way to the driver.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The way to an archive.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The way to a cluster.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A message that will never be taken.
    #[error("offer: {0}")]
    Offer(#[from] Refused),
    /// A message that is not the next one.
    #[error(
        "message {got} of {length} bytes arrived; message {expected} of {size} bytes was expected"
    )]
    Mismatch {
        /// Which should have come.
        expected: u64,
        /// Its length.
        size: usize,
        /// Which came.
        got: u64,
        /// How long it was.
        length: usize,
    },
    /// Nothing moved.
    #[error("{side}: nothing moved for {seconds} s")]
    Stalled {
        /// Which of the two threads.
        side: &'static str,
        /// How long.
        seconds: u64,
    },
    /// The bytes of a message are not those that were sent.
    #[error("message {0} arrived with other bytes than were sent")]
    Changed(u64),
    /// A message is not the next one.
    #[error("something else came before message {0}")]
    Disordered(u64),
    /// A program that this one started.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// What a program that this one started says can't be understood.
    #[error("{who}: {line:?} is no answer")]
    Answer {
        /// The program.
        who: String,
        /// What it said.
        line: String,
    },
    /// Somebody asked for the end.
    #[error("interrupted by {0}")]
    Interrupted(&'static str),
    /// One of the two threads was told to end, by whoever knows the cause.
    #[error("the measurement was given up")]
    GivenUp,
    /// The driver of this process ended.
    #[error("the media driver ended: {by}: {why}")]
    DriverEnded {
        /// The agent or thread.
        by: String,
        /// In words.
        why: String,
    },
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
}

impl BenchError {
    /// For `map_err`: what was asked for.
    pub fn system(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        |cause| Self::System { what, cause }
    }

    /// Whether the user's flags are at fault.
    pub fn is_of_settings(&self) -> bool {
        match self {
            Self::Settings(_) | Self::Core(_) => true,
            Self::Driver(error) => error.is_of_settings(),
            _ => false,
        }
    }
}
