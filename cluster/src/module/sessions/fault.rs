//! The errors that are reported about client sessions.
//!
//! Only one of them stops the consensus module: a leader can no longer write to its log stream.

use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::ClientError, log::Refused, security::PRINCIPAL_MAX, uri::UriError,
};

use super::log_publisher::NotAppended;
use crate::codecs::EventCode;

/// Something to be recorded and counted. The session it is of is dropped or goes on, as each says.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionFault {
    /// A client sent what is no message of the ingress stream; it was skipped.
    #[error("ingress message: {0}")]
    Ingress(Malformed),
    /// A connect request names a channel that can't be one; it was dropped.
    #[error("response channel: {0}")]
    ResponseChannel(UriError),
    /// A response publication can't be had; a request is dropped, an open session stays without it.
    #[error("response publication of clusterSessionId={id}: {source}")]
    Response {
        /// The session.
        id: i64,
        /// Why.
        source: ClientError,
    },
    /// A client was refused.
    #[error("{code:?} {detail}, clusterMemberId={member_id}, id={id}")]
    Rejected {
        /// What it is told.
        code: EventCode,
        /// Why.
        detail: String,
        /// This member.
        member_id: i32,
        /// The session it asked for.
        id: i64,
    },
    /// A client's principal is too long for the log; it gets no session.
    #[error("principal of clusterSessionId={id}: {length} bytes; allowed are {PRINCIPAL_MAX}")]
    Principal {
        /// The session it asked for.
        id: i64,
        /// Of the principal.
        length: usize,
    },
    /// Clients ask faster than they listen to what they are told. Said once, until one is told again.
    #[error("too many requests for sessions: some are not answered")]
    Flood,
    /// The log can never take a client's message; it was dropped, and the client was told.
    #[error("message of clusterSessionId={id}: {refused}")]
    Message {
        /// The session.
        id: i64,
        /// Why.
        refused: Refused,
    },
    /// The log's stream is at its end: the leadership must end.
    #[error(transparent)]
    Log(NotAppended),
    /// A publication other than the client's has named a session. Everything that it sends for that
    /// session is dropped, and this is reported once per session.
    #[error(
        "a message from {sender} was dropped: clusterSessionId={id} belongs to another \
         ingress publication"
    )]
    Foreign {
        /// The session.
        id: i64,
        /// The source identity of the publication.
        sender: String,
    },
}

impl SessionFault {
    /// Whether this member can't go on as the leader with this log.
    pub fn ends_leadership(&self) -> bool {
        matches!(self, Self::Log(_))
    }
}
