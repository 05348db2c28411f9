//! The errors of a service container, and the reasons why a service could not send a message.

use std::ops::RangeInclusive;

use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

use super::clustered_service::ServiceError;
use crate::{
    archive_ops::snapshot::SnapshotError,
    consensus::{codecs::CloseReason, versions::Supported},
};

/// The reason why a service's message or request was not sent. Creating one does not allocate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSent {
    /// The publication refused the message.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The session does not exist or has been closed.
    #[error("session {id} is not open")]
    UnknownSession {
        /// The cluster session id.
        id: i64,
    },
    /// A timer's id or deadline is `i64::MAX`, which Aeron reserves as a null value.
    #[error("{name}={} is invalid; expected a smaller number", i64::MAX)]
    Timer {
        /// The name of the invalid argument.
        name: &'static str,
    },
    /// The current callback may not send, because other members would not send at the same log
    /// position.
    #[error("sending messages or scheduling timers is not allowed from {callback}")]
    NotAllowed {
        /// The name of the callback.
        callback: &'static str,
    },
    /// The current callback may not publish, because it applies no event of the log.
    #[error("publishing to the output stream is not allowed from {callback}")]
    #[non_exhaustive]
    PublishNotAllowed {
        /// The name of the callback.
        callback: &'static str,
    },
}

impl NotSent {
    /// Returns whether the same call may succeed soon, so that a callback can idle and retry.
    ///
    /// A disconnected client is not a retryable condition. A callback that waited for it would
    /// never reach the log event that closes its session (09 §20.4).
    pub fn is_retryable(self) -> bool {
        matches!(
            self,
            Self::Refused(Refused::BackPressured | Refused::AdminAction)
        )
    }
}

/// An error of a service container.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ContainerError {
    /// A setting is invalid.
    #[error("{key}={value} is invalid; expected {allowed}")]
    Setting {
        /// The name of the setting.
        key: &'static str,
        /// The invalid value.
        value: String,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// The Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A channel received from the consensus module cannot be parsed.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The Aeron client was closed while the container was running.
    #[error("unexpected Aeron close")]
    AeronClosed,
    /// A callback of the service returned an error.
    #[error("{callback} failed at log position {log_position}: {source}")]
    Callback {
        /// The name of the callback.
        callback: &'static str,
        /// The log position at which the callback failed.
        log_position: i64,
        /// The service's error.
        source: ServiceError,
    },
    /// The node recovers from a snapshot that has no recording for this service.
    #[error(
        "recovery at leadershipTermId={leadership_term_id} logPosition={log_position} needs a snapshot, and the consensus module names none \
         for this service"
    )]
    SnapshotNeeded {
        /// The leadership term id of the snapshot.
        leadership_term_id: i64,
        /// The log position of the snapshot.
        log_position: i64,
    },
    /// The cluster requested a snapshot, but the service does not support snapshots. The request
    /// was acknowledged as failed.
    #[error(
        "a snapshot was asked for at log position {log_position}, but the service does not \
         support snapshots; the request was acknowledged as failed"
    )]
    SnapshotRefused {
        /// The log position of the request.
        log_position: i64,
    },
    /// Taking a snapshot failed. The request was acknowledged as failed.
    #[error("the snapshot at log position {log_position} failed: {source}")]
    SnapshotFailed {
        /// The log position of the request.
        log_position: i64,
        /// The cause.
        source: ServiceError,
    },
    /// A snapshot cannot be loaded.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// The log to join does not begin at the service's log position.
    #[error(
        "cluster log must be contiguous for joining: image joins at {image}, the consensus module says {module}, this service is \
         at {service}"
    )]
    NotContiguous {
        /// The join position of the log's image.
        image: i64,
        /// The position in the consensus module's `JoinLog` message.
        module: i64,
        /// The service's log position.
        service: i64,
    },
    /// The log's image has moved while the service was not reading it.
    #[error(
        "the log continues at position {begin}, but its last entry has ended at {expected}; the \
         service stops, because it would otherwise skip entries or apply them twice"
    )]
    #[non_exhaustive]
    LogMoved {
        /// The position at which the next entry begins.
        begin: i64,
        /// The position up to which the service has read the log.
        expected: i64,
    },
    /// The log was written by an incompatible version of the application.
    #[error(
        "app version {actual:#08x} of the log is incompatible with this service's {own:#08x}: by \
         default, the major versions must be equal"
    )]
    AppVersion {
        /// The packed version in the log.
        actual: i32,
        /// The packed version of this service.
        own: i32,
    },
    /// The service does not support the version of its logic that the log or a snapshot has.
    #[error(
        "service version {version} is in force at log position {log_position}, but this build \
         supports {}. Run a build that supports version {version}, and keep the directories",
        Supported::of(supported)
    )]
    #[non_exhaustive]
    Version {
        /// The version that is in force.
        version: u16,
        /// The position of the snapshot, or the one after the event that was not applied.
        log_position: i64,
        /// The versions that the service supports.
        supported: RangeInclusive<u16>,
    },
    /// The log or a snapshot was written with other types than this build has for the same version.
    #[error(
        "this build would misread the data of service version {version} at log position {log_position}, \
         because a type has changed: {conflict}. Restore the old type, and add the new one with Typed::then"
    )]
    #[non_exhaustive]
    Types {
        /// The version that is in force.
        version: u16,
        /// The position of the snapshot, or the one after the log's record of the types.
        log_position: i64,
        /// The place at which the types differ.
        conflict: String,
    },
    /// The log converts earlier clients, and the build cannot.
    #[error(
        "service version {version} converts the {messages} of clients from version {oldest} on, but this build \
         cannot, at log position {log_position}. Keep those conversions in Service::upgrade until the next activation"
    )]
    #[non_exhaustive]
    Conversion {
        /// The version in force.
        version: u16,
        /// The position of the activation, the record of types or the snapshot.
        log_position: i64,
        /// The kind of message.
        messages: &'static str,
        /// The oldest version of a client that is converted.
        oldest: u16,
    },
    /// The log contains a malformed event.
    #[error("log position {log_position}: {malformed}")]
    Log {
        /// The log position at the end of the event.
        log_position: i64,
        /// The decoding error.
        malformed: Malformed,
    },
    /// The consensus module sent a malformed control message.
    #[error("malformed control message: {0}")]
    Control(Malformed),
    /// The consensus module sent an unknown role.
    #[error(
        "role={code} in a JoinLog is invalid; expected 0 (follower), 1 (candidate) or 2 (leader)"
    )]
    Role {
        /// The role code.
        code: i32,
    },
    /// The log opens a session that is already open.
    #[error("clashing open clusterSessionId={id}")]
    ClashingSession {
        /// The cluster session id.
        id: i64,
    },
    /// The log closes a session that is not open.
    #[error("unknown clusterSessionId={id} for close reason={reason:?}")]
    UnknownSession {
        /// The cluster session id.
        id: i64,
        /// The close reason in the event.
        reason: CloseReason,
    },
    /// The egress publication to a client could not be added. The session stays open without it.
    #[error("response publication of clusterSessionId={id}: {source}")]
    Response {
        /// The cluster session id.
        id: i64,
        /// The cause.
        source: ClientError,
    },
    /// A response is too long for the client's egress channel. The client receives an error event,
    /// and the session stays open.
    #[error(
        "an answer of {length} bytes to clusterSessionId={id} is too long; the limit is {max}, or \
         more with a larger term-length on the egress channel"
    )]
    AnswerTooLong {
        /// The cluster session id.
        id: i64,
        /// The length of the response in bytes.
        length: usize,
        /// The maximum length of a response in bytes.
        max: usize,
    },
    /// A typed service's notification cannot be sent. The client is told that it has missed one.
    #[error("a notification to clusterSessionId={id} is not sent: {reason}")]
    NotificationNotSent {
        /// The cluster session id.
        id: i64,
        /// What is wrong with it.
        reason: String,
    },
    /// The subscription to the log could not be added. The container retries.
    #[error("joining log {channel}: {source}")]
    JoinLog {
        /// The log channel.
        channel: String,
        /// The cause.
        source: ClientError,
    },
    /// The archive could not replay the part of the log that the service missed. The container
    /// retries.
    #[error("cannot replay the missed part of the log from the archive: {0}")]
    MissedLog(SnapshotError),
    /// The publication to the consensus module permanently refused an ack.
    #[error("cannot send an ack to the consensus module: {0}")]
    Ack(Refused),
    /// The commit position counter has been freed, which means that the consensus module has ended.
    #[error("commit-pos counter unexpectedly closed, terminating")]
    CommitCounterGone,
    /// The service has already passed the log position at which it was asked to terminate.
    #[error(
        "service terminates at logPosition={log_position}, past terminationPosition={termination_position}"
    )]
    UnexpectedTermination {
        /// The service's log position.
        log_position: i64,
        /// The requested termination position.
        termination_position: i64,
    },
    /// The service's `digest` has panicked. This process does not call it again.
    #[error("the service's digest() panicked, so it is not called until the next start")]
    DigestPanicked,
    /// A callback that only reads the service has panicked. Only its request has failed.
    #[error("{callback} panicked, and its request was refused; see the node's standard error")]
    #[non_exhaustive]
    ReadPanicked {
        /// The name of the callback.
        callback: &'static str,
    },
    /// A client has fallen too far behind the messages that the service sends it.
    #[error(
        "clusterSessionId={id} is closed, because its client does not read its messages and \
         output.{setting} is exceeded"
    )]
    #[non_exhaustive]
    QueueOverflow {
        /// The cluster session id.
        id: i64,
        /// The key of the limit.
        setting: &'static str,
    },
    /// The archive does not record the output stream. The container retries.
    #[error("cannot record the output stream, will retry: {detail}")]
    #[non_exhaustive]
    Output {
        /// The cause.
        detail: String,
    },
}
