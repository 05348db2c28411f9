//! The error type of the cluster client.

use taranis_runtime::{config::Nanos, sbe::Malformed};
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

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
    #[error("not connected to the cluster within {timeout_ms} ms while {waiting_for}")]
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
    /// for the log and was not applied, or a query or its answer cannot be delivered. `detail` says
    /// which.
    #[error("the cluster can't answer: {detail}")]
    Unanswerable {
        /// The reason that the cluster gave.
        detail: String,
    },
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
    /// The ingress publication permanently refused a message.
    #[error("the message was not sent: {0}")]
    NotTaken(Refused),
    /// The cluster sent a malformed message.
    #[error("the cluster sent a malformed message: {0}")]
    Malformed(#[from] Malformed),
}
