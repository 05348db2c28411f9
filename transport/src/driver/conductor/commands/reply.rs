//! The conductor's output: responses and events for clients, and entries in the error log. The
//! conductor does all of its encoding of them here (spec 04 §2.2).

use taranis_runtime::mem::{
    broadcast::Transmitter,
    counters::AtomicCounter,
    error_log::{DRIVER_PREFIXES, DistinctErrorLog},
};

use crate::{
    command::{ErrorCode, Event, PublicationError},
    counters::clipped,
    driver::{delegates::PublicationError as ErrorFrame, event_log::EventLog},
    log::LogError,
    uri::UriError,
};

/// An error for a client or for the error log. It consists of an Aeron error code or an `errno`,
/// and a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    number: Number,
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Number {
    Aeron(ErrorCode),
    System(i32),
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        Self {
            number: Number::Aeron(code),
            text: text.into(),
        }
    }

    pub(crate) fn generic(text: impl Into<String>) -> Self {
        Self::new(ErrorCode::GenericError, text)
    }

    /// Creates an error with an `errno`, for an OS failure or for a validation error that Aeron
    /// reports as `EINVAL`.
    pub(crate) fn system(errno: i32, text: impl Into<String>) -> Self {
        Self {
            number: Number::System(errno),
            text: text.into(),
        }
    }

    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::system(EINVAL, text)
    }

    /// Returns the message without the error number and its description.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    fn code(&self) -> ErrorCode {
        match self.number {
            Number::Aeron(code) => code,
            Number::System(ENOSPC) => ErrorCode::StorageSpace,
            Number::System(_) => ErrorCode::GenericError,
        }
    }

    /// Formats the error as Aeron's tools expect: `(<number>) <description>`, and then the message
    /// on its own line.
    fn message(&self) -> String {
        match self.number {
            Number::Aeron(code) => format!(
                "({}) {}\n{}\n",
                -code.to_wire(),
                code.description(),
                self.text
            ),
            Number::System(errno) => {
                let description = std::io::Error::from_raw_os_error(errno).to_string();
                let description = description.split(" (os error").next().unwrap_or_default();
                format!("({errno}) {description}\n{}\n", self.text)
            }
        }
    }
}

impl From<UriError> for Refusal {
    fn from(error: UriError) -> Self {
        match ErrorCode::from_wire(error.code()) {
            // Aeron reports an invalid parameter as `EINVAL`.
            ErrorCode::GenericError => Self::invalid(error.to_string()),
            code => Self::new(code, error.to_string()),
        }
    }
}

impl From<LogError> for Refusal {
    fn from(error: LogError) -> Self {
        Self::invalid(error.to_string())
    }
}

/// The conductor's writer of client events, error log entries and event log entries.
pub(crate) struct Reply {
    transmitter: Transmitter,
    scratch: Vec<u8>,
    error_log: DistinctErrorLog,
    errors: AtomicCounter,
    pub(in crate::driver) events: EventLog,
}

impl Reply {
    pub(crate) fn new(
        transmitter: Transmitter,
        error_log: DistinctErrorLog,
        errors: AtomicCounter,
        events: EventLog,
    ) -> Self {
        let scratch = Vec::with_capacity(transmitter.max_message_len());
        Self {
            transmitter,
            scratch,
            error_log,
            errors,
            events,
        }
    }

    /// Broadcasts an event to all clients. The caller truncates long texts. An event that still
    /// does not fit in the buffer is dropped and counted as an error.
    pub(crate) fn send(&mut self, event: &Event<'_>) {
        self.events.answer(event);
        event.encode(&mut self.scratch);
        let type_id = event.code().to_wire();
        if self.transmitter.transmit(type_id, &self.scratch).is_err() {
            self.errors.increment();
        }
    }

    pub(crate) fn success(&mut self, correlation_id: i64) {
        self.send(&Event::OperationSuccess { correlation_id });
    }

    /// Sends an error response to a command. The error is also logged and counted, unless it only
    /// asks the client to retry.
    pub(crate) fn refuse(&mut self, now_ms: i64, correlation_id: i64, refusal: &Refusal) {
        let message = clipped(refusal.message(), ERROR_TEXT_MAX);
        let (code, text) = (refusal.code(), message.as_bytes());
        self.send(&Event::Error {
            correlation_id,
            code,
            text,
        });
        if code != ErrorCode::ResourceTemporarilyUnavailable {
            self.record(now_ms, refusal);
        }
    }

    /// Records an error in the error log and increments the error counter.
    pub(crate) fn record(&mut self, now_ms: i64, refusal: &Refusal) {
        self.errors.increment();
        let number = match refusal.number {
            Number::Aeron(code) => -code.to_wire(),
            Number::System(errno) => errno,
        };
        self.log(now_ms, number, &refusal.message());
    }

    /// Records a warning in the error log without incrementing the error counter.
    pub(crate) fn warn(&mut self, now_ms: i64, warning: &str) {
        let [prefix, _] = DRIVER_PREFIXES;
        self.log(now_ms, 0, &format!("{prefix}{warning}\n"));
    }

    /// Records a notice in the error log without incrementing the error counter.
    pub(crate) fn record_notice(&mut self, now_ms: i64, notice: &str) {
        let [_, prefix] = DRIVER_PREFIXES;
        self.log(now_ms, 0, &format!("{prefix}{notice}\n"));
    }

    /// Logs that a receiver has rejected a publication's stream, and notifies the clients.
    pub(crate) fn publication_error(&mut self, now_ms: i64, error: &ErrorFrame) {
        let text = format!(
            "onPublicationError: registrationId={}, destinationRegistrationId={}, sessionId={}, \
             streamId={}, receiverId={}, groupId={}, errorCode={}, errorMessage={}",
            error.registration_id,
            error.destination_registration_id,
            error.session_id,
            error.stream_id,
            error.receiver_id,
            error.group_tag,
            error.error_code,
            error.message
        );
        self.record(now_ms, &Refusal::generic(text));
        let event = PublicationError {
            registration_id: error.registration_id,
            destination_id: Some(error.destination_registration_id).filter(|id| *id != -1),
            session_id: error.session_id,
            stream_id: error.stream_id,
            receiver_id: error.receiver_id,
            group_tag: Some(error.group_tag).filter(|tag| *tag != -1),
            source: Some(error.source),
            code: ErrorCode::from_wire(error.error_code),
            text: error.message.as_bytes(),
        };
        self.send(&Event::PublicationError(event));
    }

    fn log(&mut self, now_ms: i64, number: i32, message: &str) {
        if self.error_log.record(now_ms, number, message).is_err() {
            tracing::warn!(
                "the driver's error log is full; not recorded: {}",
                message.trim_end()
            );
        }
    }
}

const EINVAL: i32 = 22;
const ENOSPC: i32 = 28;
/// The maximum length of an error message sent to a client (01 §15).
const ERROR_TEXT_MAX: usize = 8192;

#[cfg(test)]
mod tests {
    use super::*;

    /// Tools and system tests match on the first line of an error (04 §2.2).
    #[test]
    fn texts_begin_with_number_and_description() {
        let refusal = Refusal::new(ErrorCode::InvalidChannel, "channel=x");
        assert_eq!(refusal.message(), "(-1) invalid channel\nchannel=x\n");
        let refusal = Refusal::invalid("mtu");
        assert_eq!(refusal.message(), "(22) Invalid argument\nmtu\n");
        assert_eq!(refusal.code(), ErrorCode::GenericError);
        assert_eq!(Refusal::system(ENOSPC, "").code(), ErrorCode::StorageSpace);
    }
}
