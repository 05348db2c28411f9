//! The error type for admin commands that are refused or that fail.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::permissions::explain;
use taranis_transport::{client::ClientError, cnc::AttachError};

use crate::{module::ModuleError, storage::error::StorageError};

/// The reason why an admin command was rejected or failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OperatorError {
    /// The driver's files cannot be read.
    #[error("{}: {source}", aeron_dir.display())]
    Attach {
        /// The driver's directory.
        aeron_dir: PathBuf,
        /// The underlying error.
        source: AttachError,
    },
    /// No driver is running in the directory.
    #[error(
        "{}: no driver is running; expected the driver directory of a running node",
        aeron_dir.display()
    )]
    NoDriver {
        /// The directory that was checked.
        aeron_dir: PathBuf,
    },
    /// No consensus module is running on the driver, or no backup if one was looked for.
    #[error("{}: no consensus module runs on this driver{}", aeron_dir.display(), of_cluster(*cluster_id))]
    NoMember {
        /// The driver's directory.
        aeron_dir: PathBuf,
        /// The cluster id that was requested, if any.
        cluster_id: Option<i32>,
    },
    /// The Aeron client that sends the query failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The member did not respond within the timeout.
    #[error(
        "{}: no answer from the consensus module within {waited_ms} ms; it may be in an election",
        aeron_dir.display()
    )]
    Silent {
        /// The driver's directory.
        aeron_dir: PathBuf,
        /// The time waited, in milliseconds.
        waited_ms: i64,
    },
    /// The leader has refused to activate a service version.
    #[error("service version {version} is not activated: {why}")]
    #[non_exhaustive]
    NotActivated {
        /// The requested version.
        version: u16,
        /// The reason, which names the members that stand in the way.
        why: String,
    },
    /// The node's log or snapshot is damaged, purged or missing.
    #[error(transparent)]
    Recorded(Box<dyn std::error::Error + Send + Sync>),
    /// One of the node's files cannot be read or written.
    #[error("{}: {cause}", path.display())]
    File {
        /// The path of the file or directory.
        path: PathBuf,
        /// The underlying error.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The files of a stopped node are damaged, do not belong together, or cannot be written.
    #[error(transparent)]
    Module(Box<dyn std::error::Error + Send + Sync>),
    /// The node is not the leader, and only the leader accepts this command.
    #[error(
        "{}: this node does not lead its cluster, and only the leader accepts this command; `taranis cluster leader` shows the leader",
        aeron_dir.display()
    )]
    NotLeader {
        /// The driver's directory.
        aeron_dir: PathBuf,
    },
    /// The consensus module is in the wrong state for the command.
    #[error("unable to {command}: the consensus module is {state}, and needs to be {needed}")]
    State {
        /// The name of the command.
        command: &'static str,
        /// The module's current state.
        state: &'static str,
        /// The state that the command requires.
        needed: &'static str,
    },
    /// The leadership was not transferred as requested.
    #[error("the leadership has not moved to {}: {why}", member(*to))]
    NotTransferred {
        /// The requested leader, or `None` for any other member.
        to: Option<i32>,
        /// The reason for the failure.
        why: String,
    },
    /// Another admin command is still in progress.
    #[error("unable to {command}: another command is in progress, toggle={toggle}")]
    Busy {
        /// The name of the command.
        command: &'static str,
        /// The current value of the control toggle.
        toggle: i64,
    },
    /// The node lost the leadership before the command was confirmed, so the outcome is unknown.
    #[error(
        "{command} was sent, but then the node stopped leading; check on the new leader whether it completed"
    )]
    LeaderGone {
        /// The name of the command.
        command: &'static str,
    },
    /// The snapshot failed in a service or in the archive.
    #[error(
        "the snapshot failed, and the cluster continues without it; see the leader's error log for the cause"
    )]
    SnapshotFailed,
    /// The command did not complete within the timeout. It is still in progress.
    #[error("{command} has not completed after {waited_ms} ms, and is still in progress")]
    Timeout {
        /// The name of the command.
        command: &'static str,
        /// The time waited, in milliseconds.
        waited_ms: i64,
    },
    /// A command for a single node failed.
    #[error("{command} has failed; run `taranis cluster errors` for the cause")]
    Failed {
        /// The name of the command.
        command: &'static str,
    },
    /// The node is running, and its files can be changed only while it is stopped.
    #[error(
        "{}: in use by {}; stop the node first. A killed Aeron node counts as running for 10 s",
        cluster_dir.display(), pid.map_or_else(|| "a process".to_owned(), |pid| format!("pid {pid}"))
    )]
    Running {
        /// The node's cluster directory.
        cluster_dir: PathBuf,
        /// The node's process id, if it is known.
        pid: Option<i64>,
    },
    /// The leader has stopped, but not in the way that the command requested.
    #[error("{command} is not confirmed: the leader has stopped, but {why}")]
    Unconfirmed {
        /// The name of the command.
        command: &'static str,
        /// How the outcome differs from the request.
        why: &'static str,
    },
    /// The recording log has no valid snapshot to invalidate or to start a new log from.
    #[error("{}: recording.log names no valid snapshot; nothing was changed", cluster_dir.display())]
    NoSnapshot {
        /// The node's cluster directory.
        cluster_dir: PathBuf,
    },
    /// No member has sent its status to a remote tool.
    #[error("{}{}", endpoints.join("\n"), if *is_silent { SILENCE } else { "" })]
    #[non_exhaustive]
    NoAnswer {
        /// Each endpoint that was tried, and what happened.
        endpoints: Vec<String>,
        /// Whether nothing is known about the cause.
        is_silent: bool,
    },
    /// No leader has answered a remote tool, so the command was not run.
    #[error("no leader has answered within {waited_ms} ms, so nothing was done: {members}")]
    #[non_exhaustive]
    NoLeader {
        /// The time waited, in milliseconds.
        waited_ms: i64,
        /// A description of the members that are not healthy.
        members: String,
    },
    /// The endpoints of a remote command lead to different clusters.
    #[error(
        "{one} and {other} belong to different clusters, so nothing was done; check the endpoints"
    )]
    #[non_exhaustive]
    TwoClusters {
        /// An endpoint of the cluster that has answered first.
        one: String,
        /// An endpoint of another cluster.
        other: String,
    },
    /// Most endpoints of a remote command are silent, and the cluster that has answered does not list them.
    #[error(
        "only {confirmed} of the {given} endpoints are known to belong to the cluster that has answered, so \
         nothing was done; check the others, or leave them out"
    )]
    #[non_exhaustive]
    UnknownEndpoints {
        /// The number of endpoints that have answered for that cluster, or that it lists.
        confirmed: usize,
        /// The number of all endpoints.
        given: usize,
    },
    /// A member has refused a remote command, or the command has failed there.
    #[error("{endpoint}: {why}")]
    #[non_exhaustive]
    Remote {
        /// The member's ingress endpoint.
        endpoint: String,
        /// The member's explanation.
        why: String,
    },
    /// The cluster has no member with this id.
    #[error("there is no member {id}; the members are {members:?}")]
    #[non_exhaustive]
    UnknownMember {
        /// The id that was given.
        id: i32,
        /// The ids of all members.
        members: Vec<i32>,
    },
    /// A change of the members or of a roster was refused.
    #[error("refused, and nothing was changed: {why}")]
    #[non_exhaustive]
    Refused {
        /// The reason for the refusal.
        why: String,
    },
    /// A change of the members has not been seen to take effect.
    #[error("{}: {why}. {}", acceptance(*is_accepted), advice(*is_accepted))]
    #[non_exhaustive]
    ChangeUnfinished {
        /// Whether a leader has accepted the request. If so, the cluster goes on working on it.
        is_accepted: bool,
        /// What the request was waiting for.
        why: String,
    },
    /// A leader has refused a change of the members that was accepted before.
    #[error("{why}")]
    #[non_exhaustive]
    ChangeOvertaken {
        /// The leader's explanation.
        why: String,
    },
    /// A signal has ended the wait for a cluster.
    #[error("interrupted by {signal}; a command that was already sent is not cancelled")]
    #[non_exhaustive]
    Interrupted {
        /// The name of the signal.
        signal: &'static str,
    },
}

impl From<ModuleError> for OperatorError {
    fn from(error: ModuleError) -> Self {
        Self::Module(Box::new(error))
    }
}

impl From<StorageError> for OperatorError {
    fn from(error: StorageError) -> Self {
        ModuleError::from(error).into()
    }
}

/// The possible reasons why a member does not answer a remote tool.
const SILENCE: &str = "\nexpected the ingress endpoint of a running member that can send UDP to \
    this machine, and --key if it requires encryption; Java members do not answer, nor does a node \
    without keys to another user";

/// Returns a function that wraps an error in `OperatorError::File` for the given path. A refusal by
/// the system gets its remedy.
pub(crate) fn of_file<E>(path: &Path) -> impl FnOnce(E) -> OperatorError
where
    E: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    move |cause| OperatorError::File {
        path: path.to_owned(),
        cause: match cause.into().downcast::<io::Error>() {
            Ok(error) => explain(path, *error).into(),
            Err(other) => other,
        },
    }
}

const fn acceptance(is_accepted: bool) -> &'static str {
    if is_accepted {
        "the request was accepted, but the outcome is open"
    } else {
        "no leader has accepted the request"
    }
}

const fn advice(is_accepted: bool) -> &'static str {
    if is_accepted {
        "The cluster goes on with it; run the command again to wait for it"
    } else {
        "It is safe to run the command again. If no member leads, `taranis cluster status` says why"
    }
}

fn of_cluster(cluster_id: Option<i32>) -> String {
    cluster_id.map_or_else(String::new, |id| format!(" for clusterId={id}"))
}

fn member(id: Option<i32>) -> String {
    id.map_or_else(|| "another member".to_owned(), |id| format!("member {id}"))
}
