//! Errors of the archive client.

use std::error::Error;

use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

/// An error of the archive client.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The underlying Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A required setting is empty.
    #[error("{key} is not set; expected {allowed}")]
    NotSet {
        /// The name of the setting in `ArchiveContext`.
        key: &'static str,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// A channel URI cannot be parsed.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The archive rejected a request.
    #[error("response for correlationId={correlation_id}, error: {message} (code {code})")]
    Refused {
        /// The correlation id of the request.
        correlation_id: i64,
        /// The archive's error code (06 §4).
        code: i64,
        /// The archive's error message.
        message: String,
    },
    /// The archive sent an authentication challenge, and this client cannot answer it.
    #[error(
        "the archive sent an authentication challenge, but this client has no credentials supplier"
    )]
    Challenged,
    /// A request could not be sent.
    #[error("failed to send {what}: {cause}")]
    Send {
        /// The name of the request.
        what: &'static str,
        /// The reason why the offer failed.
        cause: Refused,
    },
    /// An operation did not complete within its timeout.
    #[error("no answer from the archive within {timeout_ms} ms while {waiting_for}")]
    Timeout {
        /// The operation that timed out.
        waiting_for: &'static str,
        /// The timeout in milliseconds.
        timeout_ms: i64,
    },
    /// A channel is not suitable for its purpose.
    #[error("invalid channel {channel}; expected {allowed}")]
    Unsuitable {
        /// The rejected channel.
        channel: String,
        /// A description of the allowed channels.
        allowed: &'static str,
    },
    /// A replay ended before the live stream was joined.
    #[error("the replay ended at position {position}, before the live stream was joined")]
    ReplayLost {
        /// The position up to which the replay was read.
        position: i64,
    },
    /// A replay merge cannot join a live stream, because none is being recorded in its recording.
    #[error("recording {recording_id} has no live stream to join: {reason}")]
    NotLive {
        /// The recording of the merge.
        recording_id: i64,
        /// How the recording differs from the live stream.
        reason: String,
    },
    /// The name of a recording is not allowed.
    #[error("invalid recording name {name:?}; expected {allowed}")]
    InvalidName {
        /// The rejected name.
        name: String,
        /// A description of the allowed names.
        allowed: &'static str,
    },
    /// Another publisher is being recorded under this name.
    #[error("the name {name} is in use: recording {recording_id} records another publisher")]
    NameInUse {
        /// The name of the recording.
        name: String,
        /// The recording that has the name.
        recording_id: i64,
    },
    /// A channel has a parameter with which it cannot continue its recording.
    #[error("the channel has {key}={given}; expected {recorded}, as in recording {recording_id}")]
    Mismatch {
        /// The name of the parameter.
        key: &'static str,
        /// Its value in the channel.
        given: i32,
        /// The recording that was to be extended.
        recording_id: i64,
        /// Its value in the recording.
        recorded: i32,
    },
    /// The connection to the archive was lost.
    #[error("the connection to the archive is lost")]
    Disconnected,
    /// The archive sent a message that cannot be decoded.
    #[error("the archive sent a malformed message: {0}")]
    Malformed(#[source] Box<dyn Error + Send + Sync>),
    /// A request exceeds the maximum message length of the control stream.
    #[error(
        "{what} of {length} bytes exceeds the control stream's maximum message length of {limit}"
    )]
    TooLong {
        /// The name of the request.
        what: &'static str,
        /// The encoded length of the request in bytes.
        length: usize,
        /// The maximum message length in bytes.
        limit: usize,
    },
}

impl From<Malformed> for ArchiveError {
    fn from(cause: Malformed) -> Self {
        Self::Malformed(cause.into())
    }
}

impl ArchiveError {
    pub(super) fn timeout(waiting_for: &'static str, timeout_ns: i64) -> Self {
        Self::Timeout {
            waiting_for,
            timeout_ms: timeout_ns / 1_000_000,
        }
    }
}
