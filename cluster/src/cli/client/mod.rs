//! The flags and the steps with which the commands of `taranis` and `taranis-bench` reach a driver
//! and a cluster.

mod connection;
mod flags;
mod replies;
mod session;

pub use self::{
    connection::Connection,
    replies::{Reply, poll_replies},
    session::{SessionFlags, SessionPlan},
};
pub(crate) use self::{
    connection::DriverFlag,
    flags::{ClusterFlags, Endpoint},
};
use crate::{node::NodeError, program::CliOutput};

const CLI: CliOutput = CliOutput("taranis");

/// Returns the error for a flag with an invalid value.
pub(crate) fn refused(text: String) -> NodeError {
    NodeError::contradiction(text)
}
