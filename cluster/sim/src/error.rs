//! The error type for the failures that a simulation run can detect.

use taranis_runtime::sim::NotReached;

use super::plan::listed;
use taranis_cluster::node::{NodeError, simulated::StartError};

listed! {
    /// What a failure means for users.
    pub(crate) enum Severity {
        /// Something is lost, repeated, falsified or leaked.
        Safety,
        /// A sound majority does not serve, or a member does not return.
        Liveness,
        /// The cluster serves, but later than it has promised.
        Delay,
    }
}

/// The reason why a simulation run failed. Running the same seed again reproduces the failure.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SimError {
    /// A member or the client's driver failed to start.
    #[error("{process} failed to start: {cause}")]
    Start {
        /// The name of the process.
        process: String,
        /// The error that prevented the start.
        cause: NodeError,
    },
    /// An expected condition was not reached before the timeout.
    #[error("timed out waiting for {what}: {cause}; {shown}")]
    InVain {
        /// The condition that the run was waiting for.
        what: &'static str,
        /// The simulator's report of the timeout.
        cause: NotReached,
        /// The members' counters and the errors that agents had reported.
        shown: String,
    },
    /// A process exited although the scenario had not killed it.
    #[error("{process} exited unexpectedly: {faults}")]
    Ended {
        /// The name of the process.
        process: String,
        /// All errors that agents had reported so far.
        faults: String,
    },
    /// An agent, or the run itself, panicked.
    #[error("panicked: {0}")]
    Panicked(String),
    /// One or more invariants of safety were violated. Each string describes one violation.
    #[error("{}", .0.join("\n"))]
    Broken(Vec<String>),
    /// The cluster does not serve, or the run stands still.
    #[error("{0}")]
    Stuck(String),
    /// A client has waited for too long, a sound leader has lost its term, or a stall is reported late.
    #[error("{0}")]
    Delayed(String),
}

impl SimError {
    pub(crate) const fn severity(&self) -> Severity {
        match self {
            // The assertions of the agents guard their data.
            Self::Broken(_) | Self::Panicked(_) => Severity::Safety,
            Self::Start { .. } | Self::InVain { .. } | Self::Ended { .. } | Self::Stuck(_) => {
                Severity::Liveness
            }
            Self::Delayed(_) => Severity::Delay,
        }
    }
}

impl From<StartError> for SimError {
    fn from(StartError { process, cause }: StartError) -> Self {
        Self::Start { process, cause }
    }
}
