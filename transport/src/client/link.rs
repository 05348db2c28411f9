//! The connection from a client's handles to its conductor (`Link`). It holds a bounded request
//! queue and the driver's correlation id counter.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use crossbeam_channel::{Receiver, Sender, TrySendError, bounded};
use taranis_runtime::{
    mem::{Word64, counters::CountersReader},
    wakers::RemoteWaker,
};

use super::{
    alarm::ConductorWaker,
    counter::{Counter, CounterListener},
    error::ClientError,
    image::ImageHandlers,
    lifeline::{HandleState, OutstandingGuard, Signals},
    pending::{Pending, Reply},
    publication::{Publication, exclusive::ExclusivePublication},
    subscription::Subscription,
};
use crate::{
    cnc::Cnc,
    command::{CommandBody, commands::NULL_ID},
};

/// The capacity of the conductor's request queue.
const REQUESTS_MAX: usize = 256;

/// The state that all handles of a client share.
pub(crate) struct Link {
    pub(super) client_id: i64,
    pub(super) cnc: Cnc,
    pub(super) counters: CountersReader,
    pub(super) signals: Signals,
    /// Wakes a Taranis driver in another process.
    pub(super) remote_waker: Option<Arc<RemoteWaker>>,
    /// The tail position of the driver's broadcast.
    pub(super) event_tail: Word64,
    /// Wakes the conductor. It is set only if the conductor sleeps on a dedicated thread.
    pub(super) alarm: OnceLock<Arc<ConductorWaker>>,
    pub(super) plain_credentials: bool,
    requests: Sender<Request>,
}

impl Link {
    pub(super) fn new(
        client_id: i64,
        cnc: Cnc,
        counters: CountersReader,
        remote_waker: Option<Arc<RemoteWaker>>,
        event_tail: Word64,
        plain_credentials: bool,
    ) -> (Arc<Self>, Receiver<Request>) {
        let (requests, receiver) = bounded(REQUESTS_MAX);
        let link = Self {
            client_id,
            cnc,
            counters,
            signals: Signals::new(),
            remote_waker,
            event_tail,
            alarm: OnceLock::new(),
            plain_credentials,
            requests,
        };
        (Arc::new(link), receiver)
    }

    /// Submits a request that has a response, with a new correlation id from the driver's counter.
    pub(super) fn ask<T>(
        &self,
        ask: impl FnOnce(Reply<T>) -> Operation,
    ) -> Result<Pending<T>, ClientError> {
        let correlation_id = self.cnc.next_correlation_id();
        let (reply, pending) = Pending::new(correlation_id, self.alarm.get());
        self.send(correlation_id, ask(reply))?;
        Ok(pending)
    }

    /// Submits a request that the conductor handles itself, without a response.
    pub(super) fn notify(&self, ask: Operation) -> Result<(), ClientError> {
        self.send(NULL_ID, ask)
    }

    /// Closes a publication, subscription or counter handle. The conductor removes its resource
    /// from the driver after all earlier requests.
    pub(super) fn release(&self, lifeline: &HandleState, revoke: bool) {
        lifeline.release(&self.signals, revoke, || self.cnc.next_correlation_id());
    }

    /// Wakes the conductor if it sleeps on a dedicated thread.
    pub(super) fn wake(&self) {
        if let Some(alarm) = self.alarm.get() {
            alarm.wake();
        }
    }

    fn send(&self, correlation_id: i64, ask: Operation) -> Result<(), ClientError> {
        if self.signals.is_closed() {
            return Err(ClientError::Closed);
        }
        let outstanding = OutstandingGuard::begin(&self.signals);
        let request = Request {
            correlation_id,
            ask,
            _outstanding: outstanding,
        };
        self.requests
            .try_send(request)
            .map_err(|error| match error {
                TrySendError::Full(_) => ClientError::Busy {
                    capacity: REQUESTS_MAX,
                },
                TrySendError::Disconnected(_) => ClientError::Closed,
            })?;
        self.wake();
        if self.signals.was_closed() {
            return Err(ClientError::Closed);
        }
        Ok(())
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Link(client {})", self.client_id)
    }
}

/// A request to the conductor. Once its command is sent, the conductor keeps it to match the
/// response.
#[derive(Debug)]
pub(crate) struct Request {
    pub(super) correlation_id: i64,
    pub(super) ask: Operation,
    pub(super) _outstanding: OutstandingGuard,
}

/// A channel and a stream id.
#[derive(Clone, Debug)]
pub(crate) struct Stream {
    pub(super) channel: Arc<str>,
    pub(super) stream_id: i32,
}

/// The operation that a request asks for, with its arguments and its reply channel.
pub(crate) enum Operation {
    AddPublication {
        stream: Stream,
        reply: Reply<Publication>,
    },
    AddExclusivePublication {
        stream: Stream,
        reply: Reply<ExclusivePublication>,
    },
    AddSubscription {
        stream: Stream,
        handlers: Box<ImageHandlers>,
        /// Gets the handlers back if the request fails, for a caller that repeats it.
        unused: Option<Sender<ImageHandlers>>,
        reply: Reply<Subscription>,
    },
    AddCounter {
        spec: CounterSpec,
        reply: Reply<Counter>,
    },
    AddStaticCounter {
        registration_id: i64,
        spec: CounterSpec,
        reply: Reply<Counter>,
    },
    ChangeDestination {
        change: DestinationChange,
        registration_id: i64,
        reply: Reply<()>,
    },
    RejectImage {
        image_correlation_id: i64,
        position: i64,
        reason: String,
        reply: Reply<()>,
    },
    NextSessionId {
        stream_id: i32,
        reply: Reply<i32>,
    },
    /// Removes a publication, a subscription or a counter with this command.
    Remove(CommandBody<'static>),
    AddCounterListener {
        id: i64,
        listener: CounterListener,
    },
    RemoveCounterListener {
        id: i64,
    },
}

/// The type id, key and label of a new counter.
#[derive(Debug)]
pub(crate) struct CounterSpec {
    pub(super) type_id: i32,
    pub(super) key: Vec<u8>,
    pub(super) label: String,
}

/// A change of the destinations of a publication or subscription.
#[derive(Clone, Debug)]
pub(crate) enum DestinationChange {
    AddToPublication(String),
    RemoveFromPublication(String),
    RemoveFromPublicationById(i64),
    AddToSubscription(String),
    RemoveFromSubscription(String),
}

impl Operation {
    /// Returns the driver command for this operation, or `None` if the conductor handles it
    /// locally.
    pub(super) fn command(&self) -> Option<CommandBody<'_>> {
        Some(match self {
            Self::AddPublication { stream, .. } => CommandBody::AddPublication {
                stream_id: stream.stream_id,
                channel: &stream.channel,
            },
            Self::AddExclusivePublication { stream, .. } => CommandBody::AddExclusivePublication {
                stream_id: stream.stream_id,
                channel: &stream.channel,
            },
            Self::AddSubscription { stream, .. } => CommandBody::AddSubscription {
                stream_id: stream.stream_id,
                channel: &stream.channel,
            },
            Self::AddCounter { spec, .. } => CommandBody::AddCounter {
                type_id: spec.type_id,
                key: &spec.key,
                label: spec.label.as_bytes(),
            },
            Self::AddStaticCounter {
                registration_id,
                spec,
                ..
            } => CommandBody::AddStaticCounter {
                registration_id: *registration_id,
                type_id: spec.type_id,
                key: &spec.key,
                label: spec.label.as_bytes(),
            },
            Self::ChangeDestination {
                change,
                registration_id,
                ..
            } => change.command(*registration_id),
            Self::RejectImage {
                image_correlation_id,
                position,
                reason,
                ..
            } => CommandBody::RejectImage {
                image_correlation_id: *image_correlation_id,
                position: *position,
                reason: reason.as_bytes(),
            },
            Self::NextSessionId { stream_id, .. } => CommandBody::GetNextAvailableSessionId {
                stream_id: *stream_id,
            },
            Self::Remove(command) => *command,
            Self::AddCounterListener { .. } | Self::RemoveCounterListener { .. } => return None,
        })
    }

    /// Completes the request with `error`, if it has a reply channel.
    pub(super) fn fail(self, error: ClientError) {
        match self {
            Self::AddPublication { reply, .. } => reply.fail(error),
            Self::AddExclusivePublication { reply, .. } => reply.fail(error),
            Self::AddSubscription {
                handlers,
                unused,
                reply,
                ..
            } => {
                if let Some(unused) = unused {
                    // This fails only if the caller is gone.
                    _ = unused.try_send(*handlers);
                }
                reply.fail(error);
            }
            Self::AddCounter { reply, .. } | Self::AddStaticCounter { reply, .. } => {
                reply.fail(error)
            }
            Self::ChangeDestination { reply, .. } | Self::RejectImage { reply, .. } => {
                reply.fail(error)
            }
            Self::NextSessionId { reply, .. } => reply.fail(error),
            // These requests have no reply channel, so the error is dropped.
            Self::Remove(_)
            | Self::AddCounterListener { .. }
            | Self::RemoveCounterListener { .. } => {}
        }
    }
}

impl fmt::Debug for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.command() {
            Some(command) => command.fmt(f),
            None => f.write_str("change of counter listeners"),
        }
    }
}

impl DestinationChange {
    fn command(&self, registration_id: i64) -> CommandBody<'_> {
        match self {
            Self::AddToPublication(channel) => CommandBody::AddDestination {
                registration_id,
                channel,
            },
            Self::RemoveFromPublication(channel) => CommandBody::RemoveDestination {
                registration_id,
                channel,
            },
            Self::RemoveFromPublicationById(destination_id) => CommandBody::RemoveDestinationById {
                registration_id,
                destination_id: *destination_id,
            },
            Self::AddToSubscription(channel) => CommandBody::AddRcvDestination {
                registration_id,
                channel,
            },
            Self::RemoveFromSubscription(channel) => CommandBody::RemoveRcvDestination {
                registration_id,
                channel,
            },
        }
    }
}

/// Returns a channel if it is non-empty and ASCII, the encoding in which it is sent to the driver.
pub(super) fn checked_channel(channel: &str) -> Result<&str, ClientError> {
    if channel.is_ascii() && !channel.is_empty() {
        return Ok(channel);
    }
    Err(ClientError::InvalidArgument {
        what: "channel",
        value: channel.to_owned(),
        rule: "must be non-empty ASCII text",
    })
}
