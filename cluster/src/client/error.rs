//! The error type of the cluster client.

use taranis_runtime::{config::Nanos, sbe::Malformed};
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

/// A failure of the cluster client.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The Aeron client under it.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A setting that is needed, and empty.
    #[error("{key} is not set; expected {allowed}")]
    NotSet {
        /// Its field of the context.
        key: &'static str,
        /// What it may be.
        allowed: &'static str,
    },
    /// A channel that can't be parsed.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// Endpoints that can't be parsed.
    #[error("ingress endpoints `{endpoints}`: {rule}")]
    Endpoints {
        /// As given.
        endpoints: String,
        /// What is wrong.
        rule: &'static str,
    },
    /// The cluster refused the session.
    #[error("the cluster refused the session: {detail}")]
    Refused {
        /// The cluster's words.
        detail: String,
    },
    /// The cluster asks for credentials, which this client has none of.
    #[error("the cluster asks who this is; expected a client with credentials")]
    Challenged,
    /// Not connected within the message timeout.
    #[error("not connected to the cluster within {timeout_ms} ms while {waiting_for}")]
    Timeout {
        /// What was awaited.
        waiting_for: &'static str,
        /// The message timeout.
        timeout_ms: i64,
    },
    /// The session is closed.
    #[error("the cluster session is closed: {why}")]
    Closed {
        /// Why.
        why: &'static str,
    },
    /// A request was not answered in time.
    #[error(
        "no answer within request_timeout={timeout}; the request may have been applied, or may still be"
    )]
    Unanswered {
        /// The request timeout.
        timeout: Nanos,
    },
    /// The service has applied a request and can't send its answer, or the request was too long
    /// for the log and was not applied. The detail says which.
    #[error("the cluster can't answer: {detail}")]
    Unanswerable {
        /// The cluster's words.
        detail: String,
    },
    /// An offer was not taken.
    #[error("not taken: {0}")]
    NotTaken(Refused),
    /// The cluster sent something that is no message of its protocol.
    #[error("the cluster sent a malformed message: {0}")]
    Malformed(#[from] Malformed),
}
