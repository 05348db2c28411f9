//! The errors that are reported about client sessions.
//!
//! Only one of them stops the consensus module: a leader can no longer write to its log stream.

use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::ClientError, log::Refused, security::PRINCIPAL_MAX, uri::UriError,
};

use super::log_publisher::NotAppended;
use crate::{consensus::codecs::EventCode, module::error::category};

/// A session error to be logged and counted. Each variant describes its effect on the session.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SessionFault {
    /// A client sent a malformed ingress message, which was skipped.
    #[error("ingress message: {0}")]
    Ingress(Malformed),
    /// A request with an invalid response channel was dropped.
    #[error("response channel: {0}")]
    ResponseChannel(UriError),
    /// A response publication could not be added. A connect request is dropped; an open session
    /// continues without the publication.
    #[error("response publication of clusterSessionId={id}: {source}")]
    Response {
        /// The cluster session id.
        id: i64,
        /// The underlying error.
        source: ClientError,
    },
    /// A connect request was rejected.
    #[error("{} {detail}, clusterMemberId={member_id}, id={id}", code.aeron_name())]
    Rejected {
        /// The event code sent to the client.
        code: EventCode,
        /// The reason sent to the client.
        detail: String,
        /// The id of this member.
        member_id: i32,
        /// The id that the session would have had.
        id: i64,
    },
    /// The authenticator has given a client a principal that a service would take for that of a key.
    #[error(
        "principal of clusterSessionId={id} begins with `key:`; expected another, because that names a key"
    )]
    KeyPrincipal {
        /// The cluster session id.
        id: i64,
    },
    /// A client's principal is too long for the log, so the client gets no session.
    #[error("principal of clusterSessionId={id}: {length} bytes; the limit is {PRINCIPAL_MAX}")]
    Principal {
        /// The id that the session would have had.
        id: i64,
        /// The length of the principal in bytes.
        length: usize,
    },
    /// Too many redirects and rejections are pending, so requests are being dropped. Reported once,
    /// until there is room for a response again.
    #[error("too many requests for sessions: some are not answered")]
    Flood,
    /// A client's message is too long for the log. It was dropped, and the client was notified.
    #[error("message of clusterSessionId={id}: {refused}")]
    Message {
        /// The cluster session id.
        id: i64,
        /// The error from the log publication.
        refused: Refused,
    },
    /// The log publication has failed permanently, so this member must stop leading.
    #[error(transparent)]
    Log(NotAppended),
    /// A publication other than the client's has used a session's id. Everything that it sends for
    /// that session is dropped, and this is reported once per session.
    #[error(
        "a message from {sender} was dropped: clusterSessionId={id} belongs to another \
         ingress publication"
    )]
    Foreign {
        /// The cluster session id.
        id: i64,
        /// The source identity of the publication.
        sender: String,
    },
    /// A message of an exactly-once client does not have the next number, so one may be missing. The
    /// session is closed.
    #[error(
        "clusterSessionId={id} is closed: its message has number {number}; expected {expected}"
    )]
    OutOfOrder {
        /// The cluster session id.
        id: i64,
        /// The number in the message.
        number: i64,
        /// The next number of the session's caller.
        expected: i64,
    },
}

impl SessionFault {
    /// Returns whether this member must stop leading because of the error.
    pub(crate) fn ends_leadership(&self) -> bool {
        matches!(self, Self::Log(_))
    }

    /// Returns the text of this fault for the error log.
    pub(in crate::module) fn log_entry(&self) -> String {
        category::entry(self, !matches!(self, Self::Log(_) | Self::Principal { .. }))
    }
}
