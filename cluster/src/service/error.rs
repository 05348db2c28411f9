//! The errors of a service container, and the reasons why a service could not send a message.

use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

use super::clustered_service::ServiceError;
use crate::{codecs::CloseReason, snapshot::SnapshotError};

/// Why a message was not sent. Plain values, so that refusing costs nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSent {
    /// The stream does not take it.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// There is no such session, or it was closed.
    #[error("session {id} is not open")]
    UnknownSession {
        /// Its id.
        id: i64,
    },
    /// A timer with a number that Aeron takes for none.
    #[error("{name}={}: expected any smaller number", i64::MAX)]
    Timer {
        /// Which of its numbers.
        name: &'static str,
    },
    /// In this callback nothing may be sent: other members would not send it at the same place of the log.
    #[error("sending messages or scheduling timers is not allowed from {callback}")]
    NotAllowed {
        /// The callback.
        callback: &'static str,
    },
}

impl NotSent {
    /// Whether the same call may succeed soon, so that a callback may idle and try again. A client that is gone is none of
    /// these: whoever waits for it never reads of its session's end (09 §20.4).
    pub fn is_retryable(self) -> bool {
        matches!(
            self,
            Self::Refused(Refused::BackPressured | Refused::AdminAction)
        )
    }
}

/// A failure of the container.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ContainerError {
    /// A setting that can't be used.
    #[error("{key}={value}: expected {allowed}")]
    Setting {
        /// Which.
        key: &'static str,
        /// Its value.
        value: String,
        /// What it may be.
        allowed: &'static str,
    },
    /// The Aeron client under it.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A channel of the consensus module that can't be parsed.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The Aeron client was closed under the container.
    #[error("unexpected Aeron close")]
    AeronClosed,
    /// A callback failed.
    #[error("{callback} failed at log position {log_position}: {source}")]
    Callback {
        /// Which.
        callback: &'static str,
        /// Position of the log.
        log_position: i64,
        /// The service's error.
        source: ServiceError,
    },
    /// The cluster starts from a snapshot that has no part of this service.
    #[error(
        "recovery at leadershipTermId={leadership_term_id} logPosition={log_position} needs a snapshot, and the consensus module names none \
         of this service"
    )]
    SnapshotNeeded {
        /// Term of the snapshot.
        leadership_term_id: i64,
        /// Position of the snapshot.
        log_position: i64,
    },
    /// The cluster takes a snapshot, which this service has answered as failed.
    #[error(
        "a snapshot was asked for at log position {log_position}: not supported, and answered as failed"
    )]
    SnapshotRefused {
        /// Position of the request.
        log_position: i64,
    },
    /// A snapshot was not taken, and was answered as failed.
    #[error("the snapshot at log position {log_position} failed: {source}")]
    SnapshotFailed {
        /// Position of the request.
        log_position: i64,
        /// Why.
        source: ServiceError,
    },
    /// A snapshot can't be loaded.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The log to be joined does not begin where this service is.
    #[error(
        "cluster log must be contiguous for joining: image joins at {image}, the consensus module says {module}, this service is \
         at {service}"
    )]
    NotContiguous {
        /// Join position of the image.
        image: i64,
        /// Position in the `JoinLog`.
        module: i64,
        /// Position of the service.
        service: i64,
    },
    /// The log was written by another version of the application.
    #[error(
        "app version {actual:#08x} of the log is incompatible with this service's {own:#08x}: another major version"
    )]
    AppVersion {
        /// In the log.
        actual: i32,
        /// Of this service.
        own: i32,
    },
    /// The log has something that is no log event.
    #[error("log position {log_position}: {malformed}")]
    Log {
        /// End of the event.
        log_position: i64,
        /// What is wrong with it.
        malformed: Malformed,
    },
    /// The consensus module sent something that is no message of its stream.
    #[error("control message: {0}")]
    Control(Malformed),
    /// The consensus module names a role that there is none of.
    #[error("role={code} in a JoinLog: 0 (follower), 1 (candidate) or 2 (leader)")]
    Role {
        /// Its code.
        code: i32,
    },
    /// The log opens a session that is open.
    #[error("clashing open clusterSessionId={id}")]
    ClashingSession {
        /// The session.
        id: i64,
    },
    /// The log closes a session that is not open.
    #[error("unknown clusterSessionId={id} for close reason={reason:?}")]
    UnknownSession {
        /// The session.
        id: i64,
        /// Why it was closed.
        reason: CloseReason,
    },
    /// An answer channel could not be opened; the session stays, without it.
    #[error("response publication of clusterSessionId={id}: {source}")]
    Response {
        /// The session.
        id: i64,
        /// Why.
        source: ClientError,
    },
    /// An answer does not fit the client's egress; the client is told so, and the session stays.
    #[error(
        "an answer of {length} bytes to clusterSessionId={id} is too long; allowed are {max}, or more with a larger term-length of the egress channel"
    )]
    AnswerTooLong {
        /// The session.
        id: i64,
        /// Bytes of the answer.
        length: usize,
        /// Those of the longest.
        max: usize,
    },
    /// The log can't be subscribed to; it is tried again.
    #[error("joining log {channel}: {source}")]
    JoinLog {
        /// Its channel.
        channel: String,
        /// Why.
        source: ClientError,
    },
    /// The archive does not give what the service has missed of the log; it is asked again.
    #[error("the log in the archive: {0}")]
    MissedLog(SnapshotError),
    /// The stream to the consensus module refuses for good.
    #[error("ack to the consensus module: {0}")]
    Ack(Refused),
    /// The consensus module's commit counter is gone, and so is the module.
    #[error("commit-pos counter unexpectedly closed, terminating")]
    CommitCounterGone,
    /// The consensus module ended in the middle of the log.
    #[error(
        "service terminates at logPosition={log_position}, past terminationPosition={termination_position}"
    )]
    UnexpectedTermination {
        /// Position of the service.
        log_position: i64,
        /// Where it should have ended.
        termination_position: i64,
    },
    /// The service's state digest is left out, so that its panic does not recur on replay.
    #[error(
        "the service's digest() panicked in the previous process, so it is not called until the \
         next start"
    )]
    DigestPanicked,
}
