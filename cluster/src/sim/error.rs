//! The error type for the failures that a simulation run can detect.

use taranis_runtime::sim::NotReached;

use crate::{client::ClusterError, node::NodeError};

/// A run that did not come to a good end. Its seed tells it again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SimError {
    /// A member or the client's driver does not start.
    #[error("{process} does not start: {cause}")]
    Start {
        /// Which.
        process: String,
        /// Why.
        cause: NodeError,
    },
    /// Nothing came of something in time.
    #[error("waited in vain for {what}: {cause}; {shown}")]
    InVain {
        /// What was awaited.
        what: &'static str,
        /// Time and place.
        cause: NotReached,
        /// What the members showed, and what faults there were.
        shown: String,
    },
    /// A process ended that nobody killed.
    #[error("{process} ended by itself: {faults}")]
    Ended {
        /// Which.
        process: String,
        /// All faults so far.
        faults: String,
    },
    /// The client's cluster session.
    #[error("the client: {0}")]
    Client(#[from] ClusterError),
    /// An agent, or the run itself, panicked.
    #[error("panicked: {0}")]
    Panicked(String),
    /// A rule was broken.
    #[error("{}", .0.join("\n"))]
    Broken(Vec<String>),
}
