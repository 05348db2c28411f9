//! Application callbacks, which run on the client conductor's thread (spec 05 §1.8, §1.9).
//!
//! No lock is held during a callback, so a handler may submit requests and close resources. It
//! cannot wait for a response, and it must not block, because that delays the client's heartbeat.
//! If a handler panics, every handle of the client is closed and the panic continues to unwind the
//! conductor's thread.

use std::{fmt, net::SocketAddr};

use taranis_runtime::log_limiter::LogLimiter;

use crate::{
    client::{
        counter::{CounterEvent, CounterListener},
        error::ClientError,
        image::{ImageHandler, ImageHandlers, ImageInfo},
    },
    command::{ErrorCode, PublicationError},
};

/// An error that a receiver sent about one of this client's publications, for example because a
/// subscriber rejected the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicationErrorFrame {
    /// The original registration id of the publication.
    pub registration_id: i64,
    /// The id of the destination that sent the error, if the destination was added manually.
    pub destination_id: Option<i64>,
    /// The session id of the publication.
    pub session_id: i32,
    /// The stream id of the publication.
    pub stream_id: i32,
    /// The id of the receiver, or −1 for IPC.
    pub receiver_id: i64,
    /// The group tag of the receiver, if it has one.
    pub group_tag: Option<i64>,
    /// The address that the error came from, if known.
    pub source: Option<SocketAddr>,
    /// The error code.
    pub code: ErrorCode,
    /// The receiver's error message.
    pub text: String,
}

/// A callback for errors that no call returns, such as timeouts that the conductor detects.
pub type ErrorHandler = Box<dyn FnMut(&ClientError) + Send>;

/// A callback for error frames that receivers send about this client's publications.
pub type PublicationErrorHandler = Box<dyn FnMut(&PublicationErrorFrame) + Send>;

/// The callbacks of a client. Without an error handler, errors are logged. Other events that have
/// no handler are ignored.
#[derive(Default)]
pub struct Handlers {
    /// Called with errors that no call returns, such as timeouts and log buffers that cannot be
    /// mapped.
    pub error: Option<ErrorHandler>,
    /// Called when an image becomes available, unless its subscription has its own handler.
    pub available_image: Option<ImageHandler>,
    /// Called when an image becomes unavailable, unless its subscription has its own handler.
    pub unavailable_image: Option<ImageHandler>,
    /// Called when any of the driver's counters becomes available or unavailable.
    pub counters: Option<CounterListener>,
    /// Called with an error frame from a receiver, once for each affected publication of this
    /// client.
    pub publication_error: Option<PublicationErrorHandler>,
    /// Called once when the client closes, for any reason.
    pub close: Option<Box<dyn FnOnce() + Send>>,
}

impl Handlers {
    /// Passes `error` to the error handler. Without a handler the error is logged, and repeats are
    /// rate-limited.
    pub(super) fn error(
        &mut self,
        error: &ClientError,
        error_limiter: &mut LogLimiter,
        now_ns: i64,
    ) {
        if let Some(handler) = &mut self.error {
            handler(error);
        } else if let Some(again) = error_limiter.admit(&error.to_string(), now_ns) {
            tracing::error!("aeron client: {error}{again}");
        }
    }

    pub(super) fn available_image(&mut self, own: &mut ImageHandlers, image: &ImageInfo) {
        if let Some(handler) = own.available.as_mut().or(self.available_image.as_mut()) {
            handler(image);
        }
    }

    pub(super) fn unavailable_image(&mut self, own: &mut ImageHandlers, image: &ImageInfo) {
        if let Some(handler) = own.unavailable.as_mut().or(self.unavailable_image.as_mut()) {
            handler(image);
        }
    }

    pub(super) fn publication_error(&mut self, error: &PublicationError<'_>) {
        if let Some(handler) = &mut self.publication_error {
            handler(&PublicationErrorFrame {
                registration_id: error.registration_id,
                destination_id: error.destination_id,
                session_id: error.session_id,
                stream_id: error.stream_id,
                receiver_id: error.receiver_id,
                group_tag: error.group_tag,
                source: error.source,
                code: error.code,
                text: String::from_utf8_lossy(error.text).into_owned(),
            });
        }
    }

    pub(super) fn close(&mut self) {
        if let Some(handler) = self.close.take() {
            handler();
        }
    }
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handlers").finish_non_exhaustive()
    }
}

/// The counter listeners by id: the one from the client's `Handlers`, and any added later.
#[derive(Default)]
pub(super) struct CounterListeners(Vec<(i64, CounterListener)>);

impl CounterListeners {
    pub(super) fn add(&mut self, id: i64, listener: CounterListener) {
        self.0.push((id, listener));
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.0.retain(|(other, _)| *other != id);
    }

    pub(super) fn notify(&mut self, event: CounterEvent) {
        for (_, listener) in &mut self.0 {
            listener(event);
        }
    }
}

impl fmt::Debug for CounterListeners {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} counter listeners", self.0.len())
    }
}
