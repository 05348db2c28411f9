//! The error type for admin commands that are refused or that fail.

use std::path::{Path, PathBuf};

use taranis_transport::{client::ClientError, cnc::AttachError};

/// An order that is refused, or has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OperatorError {
    /// The driver's files can't be read.
    #[error("{}: {source}", aeron_dir.display())]
    Attach {
        /// Its directory.
        aeron_dir: PathBuf,
        /// Why.
        source: AttachError,
    },
    /// There is no driver.
    #[error(
        "{}: there is no driver; needed is the driver's directory of a node that runs",
        aeron_dir.display()
    )]
    NoDriver {
        /// Where it was looked for.
        aeron_dir: PathBuf,
    },
    /// There is no consensus module.
    #[error("{}: no consensus module runs on this driver{}", aeron_dir.display(), of_cluster(*cluster_id))]
    NoMember {
        /// The driver's directory.
        aeron_dir: PathBuf,
        /// Which one was looked for.
        cluster_id: Option<i32>,
    },
    /// The client that asks.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The member does not answer.
    #[error(
        "{}: no answer from the consensus module within {waited_ms} ms; in an election it may not listen",
        aeron_dir.display()
    )]
    Silent {
        /// The driver's directory.
        aeron_dir: PathBuf,
        /// How long it was waited for.
        waited_ms: i64,
    },
    /// A file of the cluster's directory.
    #[error("{}: {cause}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why it can't be read.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// Only a leader takes orders.
    #[error(
        "{}: this node does not lead its cluster, and only a leader takes orders; `taranis cluster leader` says who leads",
        aeron_dir.display()
    )]
    NotLeader {
        /// The driver's directory.
        aeron_dir: PathBuf,
    },
    /// The cluster is in no state for it.
    #[error("unable to {order}: the consensus module is {state}, and needs to be {needed}")]
    State {
        /// What was wanted.
        order: &'static str,
        /// Its state.
        state: &'static str,
        /// What it should be.
        needed: &'static str,
    },
    /// The leadership is not where it was to be.
    #[error("{} does not lead: {why}", member(*to))]
    NotTransferred {
        /// Who was to lead; any other member if nobody was named.
        to: Option<i32>,
        /// What is in the way.
        why: String,
    },
    /// Another order is not done.
    #[error("unable to {order}: another order is not done yet, toggle={toggle}")]
    Busy {
        /// What was wanted.
        order: &'static str,
        /// What the toggle says.
        toggle: i64,
    },
    /// Nobody is there to follow it any more.
    #[error(
        "{order} was given, and then the node stopped leading: look whether it was done, at the node that leads now"
    )]
    LeaderGone {
        /// What was wanted.
        order: &'static str,
    },
    /// A node's service, or its archive, has failed.
    #[error(
        "the snapshot failed, and the cluster goes on without it; the log of the leader says why"
    )]
    SnapshotFailed,
    /// It is still being followed.
    #[error("{order} is not done after {waited_ms} ms; it goes on")]
    Timeout {
        /// What was wanted.
        order: &'static str,
        /// How long it was waited for.
        waited_ms: i64,
    },
    /// A node has not done what it alone was to do.
    #[error("{order} has failed; `taranis cluster errors` says why")]
    Failed {
        /// What was wanted.
        order: &'static str,
    },
    /// Files are changed only while their node is down.
    #[error(
        "{}: in use by {}; end the node first. One of Aeron's that was killed counts as running for 10 s",
        cluster_dir.display(), pid.map_or_else(|| "a process".to_owned(), |pid| format!("pid {pid}"))
    )]
    Running {
        /// The node's directory.
        cluster_dir: PathBuf,
        /// Its process, if that is known.
        pid: Option<i64>,
    },
    /// The leader has ended, but not in the way that the order asked for.
    #[error("{order} is not confirmed: the leader has ended, but {why}")]
    Unconfirmed {
        /// What was wanted.
        order: &'static str,
        /// What is missing.
        why: &'static str,
    },
    /// There is none to be invalidated, or to begin with.
    #[error("{}: recording.log names no valid snapshot; nothing was changed", cluster_dir.display())]
    NoSnapshot {
        /// The node's directory.
        cluster_dir: PathBuf,
    },
}

/// Makes a cause one of that file.
pub(super) fn of_file<E>(path: &Path) -> impl FnOnce(E) -> OperatorError
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    move |cause| OperatorError::File {
        path: path.to_owned(),
        cause: cause.into(),
    }
}

fn of_cluster(cluster_id: Option<i32>) -> String {
    cluster_id.map_or_else(String::new, |id| format!(" for clusterId={id}"))
}

fn member(id: Option<i32>) -> String {
    id.map_or_else(|| "another member".to_owned(), |id| format!("member {id}"))
}
