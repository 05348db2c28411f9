//! The client's error types (spec 05 §7, §9.7).

use std::{error::Error, fmt, io, path::PathBuf};

use crate::{
    cnc::{AttachError, SemanticVersion},
    command::ErrorCode,
};

/// An error that a client call returns or that is passed to the client's error handler.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The client was closed, or its conductor is gone.
    #[error("ERROR - Aeron client is closed")]
    Closed,
    /// The publication, subscription, image or counter was closed.
    #[error("ERROR - {0} is closed")]
    HandleClosed(&'static str),
    /// A handler made a blocking call, whose response could never arrive.
    #[error("ERROR - reentrant calls not permitted during callbacks")]
    Reentrant,
    /// The client's settings are invalid.
    #[error("ERROR - {0}")]
    Config(#[from] ConfigError),
    /// The client could not attach to a driver.
    #[error("FATAL - {0}")]
    Attach(#[from] AttachError),
    /// The driver rejected a command.
    #[error(
        "{}{}, errorCodeValue={}",
        registration_category(*.code), text.trim_end(), code.to_wire()
    )]
    Registration {
        /// The correlation id of the command.
        correlation_id: i64,
        /// The driver's error code.
        code: ErrorCode,
        /// The driver's error message, without a category prefix such as `ERROR - `.
        text: String,
    },
    /// A channel's socket failed in the driver. Only old drivers report this.
    #[error("ERROR - {text}, statusIndicatorId={status_id}")]
    ChannelEndpoint {
        /// The id of the channel status counter.
        status_id: i32,
        /// The driver's error message.
        text: String,
    },
    /// The driver did not respond to a command in time.
    #[error("FATAL - no response from MediaDriver within {timeout_ms}ms")]
    NoResponse {
        /// The correlation id of the command.
        correlation_id: i64,
        /// The timeout that expired, in milliseconds.
        timeout_ms: i64,
    },
    /// The driver's heartbeat has timed out.
    #[error("FATAL - MediaDriver ({}) keepalive: age={age_ms}ms > timeout={timeout_ms}ms", dir.display())]
    DriverTimeout {
        /// The driver's directory.
        dir: PathBuf,
        /// The time since the driver's last heartbeat, in milliseconds.
        age_ms: i64,
        /// The driver timeout, in milliseconds.
        timeout_ms: i64,
    },
    /// The driver has shut down.
    #[error("FATAL - MediaDriver ({}) has been shutdown", dir.display())]
    DriverShutdown {
        /// The driver's directory.
        dir: PathBuf,
    },
    /// The driver has timed this client out.
    #[error("FATAL - client timeout from driver")]
    ClientTimeout,
    /// The client conductor did not run for so long that the driver has timed the client out.
    #[error("FATAL - service interval exceeded: timeout={timeout_ns}ns, interval={interval_ns}ns")]
    ServiceTimeout {
        /// The longest allowed gap between duty cycles, in nanoseconds.
        timeout_ns: i64,
        /// The actual gap, in nanoseconds.
        interval_ns: i64,
    },
    /// The driver has freed this client's heartbeat counter.
    #[error("ERROR - unexpected close of heartbeat timestamp counter: {counter_id}")]
    HeartbeatCounterGone {
        /// The id of the heartbeat counter.
        counter_id: i32,
    },
    /// Events were lost, because this client's conductor read them too slowly.
    #[error("ERROR - unable to keep up with broadcast")]
    BroadcastLapped,
    /// The driver's broadcast buffer is corrupt, so the client's view of the driver can no longer
    /// be trusted.
    #[error("ERROR - {0}")]
    BroadcastCorrupt(#[source] Box<dyn Error + Send + Sync>),
    /// The driver's shared memory or one of its events is malformed.
    #[error("ERROR - malformed {what} from the driver: {why}")]
    Malformed {
        /// The malformed item, such as `event` or `ring`.
        what: &'static str,
        /// A description of the defect.
        why: String,
    },
    /// The conductor's request queue is full. Let the conductor run, then retry.
    #[error(
        "ERROR - {capacity} commands are already queued for the client conductor: let it run, then retry"
    )]
    Busy {
        /// The capacity of the queue.
        capacity: usize,
    },
    /// A command is too long for the to-driver ring buffer.
    #[error("ERROR - command of {len} bytes exceeds the driver's maximum of {max}")]
    CommandTooLong {
        /// The length of the command, in bytes.
        len: usize,
        /// The maximum length, in bytes.
        max: usize,
    },
    /// An argument is invalid.
    #[error("ERROR - {what}={value}: {rule}")]
    InvalidArgument {
        /// The name of the argument.
        what: &'static str,
        /// The argument's value, or its length.
        value: String,
        /// The rule that the value must satisfy.
        rule: &'static str,
    },
    /// Credentials were not sent, because the channel is neither encrypted nor local.
    #[error(
        "ERROR - credentials are not sent unencrypted to {channel}, which may be another machine; give the \
         media driver keys (--key, or encryption.key and encryption.trusted), or set encryption.mode = \"off\" \
         (TARANIS_ENCRYPTION=off) on a network that you trust"
    )]
    PlainCredentials {
        /// The channel that would have carried them.
        channel: String,
    },
    /// The conductor's thread could not be started.
    #[error("ERROR - cannot start the client conductor's thread: {0}")]
    Thread(#[source] io::Error),
    /// A log buffer that the driver announced cannot be opened.
    #[error("ERROR - cannot open log buffer {}: {source}", path.display())]
    OpenLog {
        /// The path of the log buffer file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A log buffer that the driver announced is invalid.
    #[error("ERROR - log buffer {}: {source}", path.display())]
    Log {
        /// The path of the log buffer file.
        path: PathBuf,
        /// The reason why the log buffer is invalid.
        source: Box<dyn Error + Send + Sync>,
    },
    /// The driver is too old to support the command.
    #[error("ERROR - {what} need control protocol {needs}; the driver has {has}")]
    DriverTooOld {
        /// The requested feature.
        what: &'static str,
        /// The driver's control protocol version.
        has: SemanticVersion,
        /// The first control protocol version that supports the feature.
        needs: SemanticVersion,
    },
    /// The driver sent a counter id that is out of range or not allocated.
    #[error("ERROR - counter id {counter_id} from the driver is not in the range 0 to {max}")]
    NoSuchCounter {
        /// The id that the driver sent.
        counter_id: i32,
        /// The largest valid id.
        max: i32,
    },
}

impl ClientError {
    /// Returns whether the client is unusable after this error. If so, drop it and connect a new
    /// one.
    pub fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::Closed
                | Self::Attach(_)
                | Self::DriverTimeout { .. }
                | Self::DriverShutdown { .. }
                | Self::ClientTimeout
                | Self::ServiceTimeout { .. }
                | Self::HeartbeatCounterGone { .. }
                | Self::BroadcastLapped
                | Self::BroadcastCorrupt(_)
        )
    }

    /// Returns the driver's error code if the driver rejected a command.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Registration { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Returns whether a retry may succeed: the request queue is full, or the driver rejected the
    /// command only because a resource is still closing.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Busy { .. })
            || self.code() == Some(ErrorCode::ResourceTemporarilyUnavailable)
    }

    pub(super) fn malformed(what: &'static str, why: impl fmt::Display) -> Self {
        let why = why.to_string();
        Self::Malformed { what, why }
    }

    /// Converts the driver's `ON_ERROR` event. A category prefix is stripped from the text, because
    /// `Display` adds one.
    pub(super) fn registration(correlation_id: i64, code: ErrorCode, text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text);
        let bare = ["FATAL - ", "ERROR - ", "WARN - "]
            .iter()
            .find_map(|category| text.strip_prefix(category))
            .unwrap_or(&text);
        Self::Registration {
            correlation_id,
            code,
            text: bare.to_owned(),
        }
    }
}

/// Returns the category prefix of a driver error. As in Java, retryable errors are `WARN`.
fn registration_category(code: ErrorCode) -> &'static str {
    if code == ErrorCode::ResourceTemporarilyUnavailable {
        "WARN - "
    } else {
        "ERROR - "
    }
}

/// An error that lists all invalid settings of a client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", faults.join("; "))]
pub struct ConfigError {
    /// One message per invalid setting, in the form `name=value: rule`.
    pub faults: Vec<String>,
}

impl ConfigError {
    pub(super) fn unless_empty(faults: Vec<String>) -> Result<(), Self> {
        if faults.is_empty() {
            Ok(())
        } else {
            Err(Self { faults })
        }
    }
}
