//! The error type of the cluster client.

use std::error::Error;

use taranis_runtime::{config::Nanos, sbe::Malformed};
use taranis_transport::{
    client::{ClientError, ErrorCode, Refused},
    uri::UriError,
};

use super::texts::trimmed;
use crate::consensus::output::Cursor;

/// The steps of a [`ClusterError::Timeout`] in which the client waits for the cluster, and not for its driver.
pub(crate) const AWAITING_MEMBER: &str = "waiting for a member to listen";
pub(super) const AWAITING_SESSION: &str = "waiting for the session event";
pub(super) const AWAITING_LEADER: &str = "waiting for a leader that takes messages";

/// Returns what to check if a step takes long. A member gives no answer to a client with a wrong key, so
/// keys are in doubt only until one has been reached.
pub(super) fn likely_causes(waiting_for: &str) -> &'static str {
    match waiting_for {
        AWAITING_MEMBER => {
            ". Check the ingress endpoints, and that a majority of the members runs and can reach this \
             machine. If they encrypt, they must trust this client's key, and it must trust theirs"
        }
        AWAITING_SESSION | AWAITING_LEADER => {
            ". Check with `taranis cluster status` that the cluster serves, and that its members can \
             reach this machine"
        }
        _ => "",
    }
}

/// Returns what is easily overlooked in `NAME:PASSWORD`, as an addition to the refusal of a login.
pub(crate) fn password_hint(credentials: &[u8]) -> &'static str {
    let text = str::from_utf8(credentials).unwrap_or_default();
    match text.split_once(':').map(|(_, password)| password) {
        Some("") => "; the password is empty",
        Some(it) if it.ends_with('\r') => "; the password ends with a carriage return",
        Some(it) if it.ends_with(char::is_whitespace) => "; the password ends with a space",
        Some(it) if it.starts_with(char::is_whitespace) => "; the password begins with a space",
        _ => "",
    }
}

fn invalid(text: &str) -> String {
    match trimmed(text) {
        "" => "the text is empty".to_owned(),
        _ => format!("`{}` is invalid", text.escape_debug()),
    }
}

/// Returns the settings that limit a message, if it was refused for its length.
const fn limit_of(refused: Refused) -> &'static str {
    match refused {
        Refused::MessageTooLong { .. } => {
            ". The limit is an eighth of the term-length in this client's ingress_channel \
             (AERON_CLUSTER_INGRESS_CHANNEL), or in the members' cluster.log_channel if that is shorter"
        }
        _ => "",
    }
}

/// An error of the cluster client.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The underlying Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A required setting is empty.
    #[error("{key} is not set; expected {allowed}")]
    NotSet {
        /// The name of the field in `ClusterContext`.
        key: &'static str,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// A channel cannot be parsed.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The ingress endpoints cannot be parsed.
    #[error("ingress_endpoints={endpoints} is invalid; expected {rule}")]
    Endpoints {
        /// The text that was given.
        endpoints: String,
        /// A description of the expected syntax.
        rule: &'static str,
    },
    /// The cluster refused the session.
    #[error("the cluster refused the session: {detail}")]
    Refused {
        /// The reason that the cluster gave.
        detail: String,
    },
    /// The cluster sent an authentication challenge, but the client has no credentials supplier.
    #[error("the cluster sent a challenge, but this client has no credentials supplier")]
    Challenged,
    /// The session did not open within the message timeout.
    #[error(
        "not connected to the cluster within {timeout_ms} ms while {waiting_for}{}",
        likely_causes(waiting_for)
    )]
    Timeout {
        /// The step that was in progress.
        waiting_for: &'static str,
        /// The message timeout in milliseconds.
        timeout_ms: i64,
    },
    /// The session is closed.
    #[error("the cluster session is closed: {why}")]
    Closed {
        /// The reason.
        why: &'static str,
    },
    /// A request received no response within the request timeout. It may have been applied, or may
    /// still be applied later.
    #[error(
        "no answer within request_timeout={timeout}; the request may have been applied, or may still be"
    )]
    Unanswered {
        /// The request timeout.
        timeout: Nanos,
    },
    /// The service has applied a request but cannot send its response, or the request was too long
    /// for the log and was not applied, or a query or its answer cannot be delivered, or the query
    /// has made the service panic. `detail` says which.
    #[error("the cluster can't answer: {detail}")]
    Unanswerable {
        /// The reason that the cluster gave.
        detail: String,
    },
    /// The service has refused a request with a [`Rejection`](crate::service::Rejection).
    #[error("the service rejected the request: {reason}")]
    #[non_exhaustive]
    Rejected {
        /// The service's reason. It has under 1,000 characters, and `?` in place of each that is not ASCII.
        reason: String,
    },
    /// A typed client's messages are those of an earlier or a later version than the cluster takes. The service has
    /// not seen this one.
    #[error("{detail}")]
    OtherVersion {
        /// The two versions, and the place at which their types differ.
        detail: String,
    },
    /// A typed service cannot decode a request or a query, or that would cost too much. It has not seen it.
    #[error("the cluster refused a message: {detail}")]
    #[non_exhaustive]
    Undecodable {
        /// What is wrong with the bytes.
        detail: String,
    },
    /// The service does not let this client consume its output.
    #[error("{detail}")]
    #[non_exhaustive]
    NotPermitted {
        /// What the client may not do.
        detail: String,
    },
    /// A blocking client holds too many messages that have arrived during its queries. None is lost.
    #[error("16 MiB of messages wait for a handler; call `poll`, and repeat the query")]
    BacklogFull,
    /// The cluster or the service answers no queries.
    #[error("queries are unsupported: {detail}")]
    QueriesUnsupported {
        /// What does not support them.
        detail: String,
    },
    /// The service has rejected a query.
    #[error("the service rejected the query: {detail}")]
    QueryRejected {
        /// The reason that the service gave.
        detail: String,
    },
    /// A query received no answer within the request timeout.
    #[error(
        "no answer to the query within request_timeout={timeout}; its member must be reachable and \
         have the log position, and a linearizable query needs a majority that supports queries"
    )]
    QueryUnanswered {
        /// The request timeout.
        timeout: Nanos,
    },
    /// A query names a member whose ingress endpoint the client does not know.
    #[error("member {member_id} is not in ingress_endpoints={endpoints}")]
    UnknownMember {
        /// The member's id.
        member_id: i32,
        /// The endpoints that the client knows.
        endpoints: String,
    },
    /// The cluster has forgotten this client, so it is unknown whether the pending
    /// request or an unconfirmed offer was applied. Neither is sent again. The next request works as
    /// usual, but a client with a window has ended.
    #[error(
        "the cluster has forgotten this client, or has never known it under this principal; \
         unconfirmed messages may have been applied, and are not sent again"
    )]
    Expired,
    /// A request was applied once, but its response is lost. The service is Aeron's, or it
    /// did not respond while it handled the request, or the response was too long to be kept.
    #[error("the request was applied once, but its response is lost")]
    AppliedUnanswered,
    /// The leader or the session was lost before the response arrived, and the cluster cannot tell whether
    /// the request was applied. A member runs Aeron, its rules are not strict, or it has too many callers.
    #[error(
        "the leader or the session was lost before the response, and this cluster cannot tell whether the \
         request was applied; it is not sent again"
    )]
    OutcomeUnknown,
    /// The leader does not accept exactly-once requests. The client keeps asking it.
    #[error(
        "exactly-once requests are not available: {why}{}",
        if *may_be_applied { "; an earlier leader may have applied the pending request" } else { "" }
    )]
    #[non_exhaustive]
    ExactlyOnceUnavailable {
        /// The reason.
        why: &'static str,
        /// Whether the pending request was sent to an earlier leader. If not, it was not applied.
        may_be_applied: bool,
    },
    /// The cluster has lost messages of this client that it had confirmed, for example
    /// because it was restored from a backup. A pending request has ended without being applied.
    /// A client with a window has ended.
    #[error(
        "the cluster has only {count} of the {confirmed} messages that it had confirmed to this client"
    )]
    RolledBack {
        /// The number of this client's messages that the cluster has now.
        count: i64,
        /// The number that it had confirmed.
        confirmed: i64,
    },
    /// The client has found only another cluster than the one that it first reached. That cluster has taken none
    /// of its messages. A new client can use it, and so can one with
    /// [`accepts_other_cluster`](super::ClusterContext::accepts_other_cluster).
    #[error(
        "this client belongs to cluster {expected:016x}, but only cluster {found:016x} answers; its own is down, \
         or has been restored or replaced. A new client can use the other cluster"
    )]
    OtherCluster {
        /// The identity of the client's cluster.
        expected: u64,
        /// The identity of the cluster that has answered.
        found: u64,
    },
    /// The ingress publication permanently refused a message.
    #[error("the message was not sent: {}{}", .0, limit_of(*.0))]
    NotTaken(Refused),
    /// The cluster sent a malformed message.
    #[error("the cluster sent a malformed message: {0}")]
    Malformed(#[source] Box<dyn Error + Send + Sync>),
    /// Another process has resumed this client's caller. This client has ended.
    #[error("another process has resumed this client's caller, so this client sends nothing more")]
    Superseded,
    /// A text is no caller id or cursor.
    #[error("{}; expected {expected}", invalid(text))]
    #[non_exhaustive]
    Invalid {
        /// The text that was given.
        text: String,
        /// A description of the expected syntax.
        expected: &'static str,
    },
    /// No member still has the output after a consumer's cursor.
    #[error("no member has the output after cursor {cursor}; the oldest cursor is {oldest}")]
    #[non_exhaustive]
    OutputPurged {
        /// The consumer's cursor.
        cursor: Cursor,
        /// The oldest cursor from which a member has the output.
        oldest: Cursor,
    },
    /// A consumer's cursor is no place in the output stream.
    #[error(
        "cursor {cursor} is not in the output stream of member {member_id}; it is mistyped, from \
         another cluster or service, or from output that a restore, a forced membership change or a \
         power failure has undone, or a member has diverged"
    )]
    #[non_exhaustive]
    UnknownCursor {
        /// The consumer's cursor.
        cursor: Cursor,
        /// The id of a member that has refused it.
        member_id: i32,
    },
    /// An environment variable is invalid, or no media driver could be started for the client.
    #[error("{0}")]
    Setup(Box<dyn Error + Send + Sync>),
    /// A typed message cannot be encoded or decoded.
    #[error("{0}")]
    Codec(Box<dyn Error + Send + Sync>),
}

impl From<Malformed> for ClusterError {
    fn from(error: Malformed) -> Self {
        Self::Malformed(Box::new(error))
    }
}

impl ClusterError {
    /// Returns the service's own reason, if it has rejected the request or the query.
    pub fn rejection(&self) -> Option<&str> {
        match self {
            Self::Rejected { reason } | Self::QueryRejected { detail: reason } => Some(reason),
            _ => None,
        }
    }

    /// Returns whether the media driver could not resolve a hostname. The name of a container is
    /// unknown while it is down, so to a client that has had a session this is an absent member.
    pub(super) fn is_unknown_host(&self) -> bool {
        let Self::Client(ClientError::Registration { code, text, .. }) = self else {
            return false;
        };
        // Aeron's Java driver reports an invalid channel.
        *code == ErrorCode::UnknownHost || text.contains("UnknownHostException")
    }
}
