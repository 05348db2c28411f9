//! The error type for a measurement that could not be completed.

use std::{io, time::Duration};

use taranis_archive::client::ArchiveError;
use taranis_cluster::{
    admin::output::OutputError, client::ClusterError, node::NodeError, replay::ReplayError,
};
use taranis_runtime::{pin::CoreRefused, testing::peer::PeerError};
use taranis_transport::client::{ClientError, Refused};

/// The usual time without progress after which a measurement or a step of its set-up fails.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The error for a measurement that could not be completed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BenchError {
    /// The flags or arguments are invalid or conflict with each other.
    #[error("{0}")]
    Settings(String),
    /// A requested core is not available to this process.
    #[error("--cores: {0}")]
    Core(#[from] CoreRefused),
    /// The embedded driver or node failed.
    #[error(transparent)]
    Driver(#[from] NodeError),
    /// The Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The archive client failed.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// The cluster client failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// An offline replay failed.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// An offer failed permanently.
    #[error("offer: {0}")]
    Offer(#[from] Refused),
    /// A message arrived with an unexpected sequence number or length.
    #[error(
        "message {got} of {length} bytes arrived; message {expected} of {size} bytes was expected"
    )]
    Mismatch {
        /// The expected sequence number.
        expected: u64,
        /// The expected length in bytes.
        size: usize,
        /// The received sequence number.
        got: u64,
        /// The received length in bytes.
        length: usize,
    },
    /// The measurement made no progress before a timeout.
    #[error("{side}: no progress for {seconds} s")]
    Stalled {
        /// The thread or operation that stalled.
        side: &'static str,
        /// The timeout in seconds.
        seconds: u64,
    },
    /// The message with this sequence number arrived with corrupted content.
    #[error("message {0} arrived with corrupted content")]
    Changed(u64),
    /// Another message arrived in place of the one with this sequence number.
    #[error("another message arrived before message {0}")]
    Disordered(u64),
    /// A child process failed.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// The output of a child process could not be parsed.
    #[error("{who}: unexpected output {line:?}")]
    Answer {
        /// The name of the child process.
        who: String,
        /// The unexpected output.
        line: String,
    },
    /// The named signal interrupted the measurement.
    #[error("interrupted by {0}")]
    Interrupted(&'static str),
    /// A measuring thread was stopped because of a failure that is reported elsewhere.
    #[error("the measurement was aborted")]
    GivenUp,
    /// The embedded driver stopped.
    #[error("the media driver ended: {by}: {why}")]
    DriverEnded {
        /// The agent or thread that stopped the driver.
        by: String,
        /// The reason why the driver stopped.
        why: String,
    },
    /// The output could not be written.
    #[error(transparent)]
    Output(#[from] OutputError),
    /// An operating system call failed.
    #[error("{what}: {cause}")]
    System {
        /// The resource or operation that failed.
        what: String,
        /// The underlying I/O error.
        cause: io::Error,
    },
    /// A scenario of a comparison could not be measured. The text says why.
    #[error("{0}")]
    Failed(String),
}

impl BenchError {
    /// Returns a function for `map_err` that wraps an I/O error with the context `what`.
    pub fn system(what: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let what = what.into();
        |cause| Self::System { what, cause }
    }

    /// Returns whether the error was caused by invalid flags or settings.
    pub fn is_config_error(&self) -> bool {
        match self {
            Self::Settings(_) | Self::Core(_) => true,
            Self::Driver(error) => error.is_config_error(),
            _ => false,
        }
    }
}

/// Fails with [`BenchError::Stalled`] if `side` has waited for longer than `timeout`.
pub(crate) fn check_stall(
    side: &'static str,
    waited_ns: u64,
    timeout: Duration,
) -> Result<(), BenchError> {
    if u128::from(waited_ns) <= timeout.as_nanos() {
        return Ok(());
    }
    let seconds = timeout.as_secs();
    Err(BenchError::Stalled { side, seconds })
}
