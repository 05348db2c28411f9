//! The messages between the conductor and the sender and receiver. They are enums, passed by value
//! through one bounded channel per direction.
//!
//! No agent blocks on a full queue. The conductor takes a client command only when each queue has
//! room for [`FAN_OUT_MAX`] more messages, the most that one client command or one event can
//! produce. The sender and the receiver keep the messages that they cannot enqueue, and retry in
//! their next duty cycle.

use std::{collections::VecDeque, net::SocketAddr};

use crossbeam_channel::{Receiver, Sender};
use taranis_runtime::{
    io::{SocketToken, net::SENDS_PER_TURN},
    mem::{Region, Word64},
};

use super::{
    encryption::{Binding, Peer, Protection},
    image_state::ReceiverImageState,
    receiver::{dispatcher, source::Source},
    stream_state::SenderState,
    timestamps::ReceiveStamps,
};
use crate::{frame::Setup, log::Origin, uri::TimestampOffset};

/// The number of messages that each queue holds.
pub(crate) const QUEUE_CAPACITY: usize = 1024;
/// The maximum number of commands to one agent that a single client command or event can produce.
pub(crate) const FAN_OUT_MAX: usize = 64;

/// The maximum number of destinations of a send or receive endpoint. A datagram goes to all of them
/// in one duty cycle, whose send queue is bounded.
pub(crate) const DESTINATIONS_MAX: usize = 128;

const _: () = assert!(DESTINATIONS_MAX <= SENDS_PER_TURN / 2);

/// The id of a send endpoint, which is one socket of the sender and the publications that use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SendEndpointId(pub(crate) i64);

/// The id of a receive endpoint, which is one dispatcher of the receiver with a socket per
/// destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReceiveEndpointId(pub(crate) i64);

/// A command from the conductor to the sender.
#[derive(Debug)]
pub(crate) enum ToSender {
    /// Adds an endpoint. One that exists takes only the new socket, in the place of its own.
    AddEndpoint(Box<SendEndpointSeed>),
    /// Closes an endpoint. The sender replies with [`FromSender::EndpointClosed`] once the port is
    /// free.
    RemoveEndpoint(SendEndpointId),
    AddPublication(Box<SenderSeed>),
    /// Removes a publication. The sender replies with [`FromSender::PublicationReleased`] once no
    /// send from its log buffer is in flight.
    RemovePublication {
        registration_id: i64,
    },
    /// Adds a destination to an endpoint with `control-mode=manual`.
    AddDestination {
        endpoint: SendEndpointId,
        registration_id: i64,
        /// The address, or `None` if the hostname has not been resolved yet.
        address: Option<SocketAddr>,
        is_named: bool,
    },
    RemoveDestinations {
        endpoint: SendEndpointId,
        registration_ids: Box<[i64]>,
    },
    /// Changes the address of a destination, or of the endpoint's single target if `destination` is
    /// `None`, after re-resolution.
    Redirect {
        endpoint: SendEndpointId,
        destination: Option<i64>,
        address: SocketAddr,
    },
}

/// An event from the sender to the conductor.
#[derive(Debug)]
pub(crate) enum FromSender {
    EndpointClosed(SendEndpointId),
    PublicationReleased {
        registration_id: i64,
    },
    /// A receiver rejected a publication's image.
    PublicationError(Box<PublicationError>),
    /// A request publication has received the session id of its responses.
    ResponseSetup {
        subscription_id: i64,
        session_id: i32,
    },
    /// A response publication has connected to its receiver.
    ResponseConnected {
        registration_id: i64,
    },
    /// A peer's hostname may have to be re-resolved. The peer is a destination, or the endpoint's
    /// single target if `destination` is `None`.
    Doubt {
        endpoint: SendEndpointId,
        destination: Option<i64>,
        doubt: super::silence::Doubt,
    },
    /// An error message for the error log.
    Problem(Box<str>),
}

/// The data from which the sender creates an endpoint.
#[derive(Debug)]
pub(crate) struct SendEndpointSeed {
    pub(crate) id: SendEndpointId,
    pub(crate) socket: SocketToken,
    pub(crate) target: SendTarget,
    /// Whether the endpoint is multicast or multi-destination, which SETUP frames flag.
    pub(crate) group: bool,
    /// The `mdc-num-dest` counter of a multi-destination endpoint.
    pub(crate) destination_count: Option<Word64>,
    /// The encryption of the socket, or `None` if it is plain.
    pub(crate) protection: Option<Protection>,
}

/// The recipients of a send endpoint's datagrams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SendTarget {
    /// A single address. The socket is not connected if the address came from a hostname, because
    /// the address may change. Each send then specifies the address.
    One {
        address: SocketAddr,
        connected: bool,
    },
    /// The destinations that clients add.
    Manual,
    /// The receivers that send status messages to the endpoint.
    Dynamic,
}

/// The data from which the sender creates its state for a network publication.
#[derive(Debug)]
pub(crate) struct SenderSeed {
    pub(crate) endpoint: SendEndpointId,
    pub(crate) registration_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) log: Region,
    pub(crate) state: SenderState,
    pub(crate) counters: SenderCounters,
    pub(crate) settings: SenderSettings,
    /// For a response publication, the peer that has sent the requests.
    pub(crate) receiver: Binding,
}

/// The counters that the sender updates for a publication. They are only for monitoring.
#[derive(Debug)]
pub(crate) struct SenderCounters {
    pub(crate) position: Word64,
    pub(crate) limit: Word64,
    pub(crate) back_pressure: Word64,
    pub(crate) naks_received: Word64,
    /// The `fc-receivers` counter, if the flow control strategy tracks its receivers.
    pub(crate) receivers: Option<Word64>,
}

/// The validated settings of a network publication. The term length, MTU and term ids are in the
/// log's metadata instead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SenderSettings {
    pub(crate) role: Role,
    /// The offset in each message at which the send timestamp is written, if any.
    pub(crate) timestamp: Option<TimestampOffset>,
    pub(crate) flow_control: FlowControlSettings,
    /// The initial window that a receiver is assumed to have, in bytes.
    pub(crate) initial_window: i32,
    /// The time to live that SETUP frames report.
    pub(crate) ttl: u8,
    pub(crate) signal_eos: bool,
    /// The minimum time between sending the last data and signalling the end of the stream.
    pub(crate) end_delay_ns: i64,
    pub(crate) spies_simulate_connection: bool,
    /// The time without a status message after which a receiver counts as disconnected.
    pub(crate) connection_timeout_ns: i64,
    pub(crate) retransmit_delay_ns: i64,
    pub(crate) retransmit_linger_ns: i64,
    /// The maximum number of concurrent retransmissions to a group of receivers.
    pub(crate) max_resend: usize,
    /// The maximum length of a retransmission, in initial windows (`rrwm`).
    pub(crate) retransmit_windows: u32,
}

/// A network publication's role in a response channel (03 §4.14).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Plain,
    /// The publication requests responses, which the given subscription reads.
    Requests {
        subscription_id: i64,
    },
    /// The publication sends responses to the one receiver that requests its session.
    Responses,
}

/// The flow control strategy of a publication, with its parameters (03 §3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FlowControlSettings {
    pub(crate) tracked: Tracked,
    pub(crate) receiver_timeout_ns: i64,
    /// The number of tracked receivers that the publication needs in order to be connected.
    pub(crate) group_min_size: i32,
}

/// The receivers for whose slowest one a publication waits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tracked {
    /// Unicast and the `max` strategy, which have no parameters.
    #[default]
    None,
    /// The `min` strategy.
    All,
    /// The `tagged` strategy, with its group tag.
    Tagged(i64),
}

/// An ERR frame that was received for a publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PublicationError {
    pub(crate) registration_id: i64,
    /// The registration id of the destination that sent the frame, or −1 if none matches.
    pub(crate) destination_registration_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) receiver_id: i64,
    /// The receiver's group tag, or −1 if it has none.
    pub(crate) group_tag: i64,
    pub(crate) source: SocketAddr,
    pub(crate) error_code: i32,
    pub(crate) message: Box<str>,
}

/// A command from the conductor to the receiver.
#[derive(Debug)]
pub(crate) enum ToReceiver {
    AddEndpoint(Box<ReceiveEndpointSeed>),
    /// Closes an endpoint. The receiver replies with [`FromReceiver::EndpointClosed`] once the
    /// ports are free.
    RemoveEndpoint(ReceiveEndpointId),
    /// Adds a destination, which replaces any that has the same registration id.
    AddDestination {
        endpoint: ReceiveEndpointId,
        destination: Box<ReceiveDestination>,
    },
    /// Closes a destination. The receiver replies with [`FromReceiver::DestinationClosed`].
    RemoveDestination {
        endpoint: ReceiveEndpointId,
        destination: i64,
    },
    /// Changes a destination's `control` address after re-resolution.
    Redirect {
        endpoint: ReceiveEndpointId,
        destination: i64,
        control: SocketAddr,
    },
    /// Subscribes the endpoint to one session of a stream, or to all if `session_id` is `None`.
    AddInterest {
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    },
    RemoveInterest {
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: Option<i32>,
    },
    /// Requests another SETUP for a subscribed session from the endpoint's control addresses.
    ElicitSetup {
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: i32,
    },
    /// Sets the response session id that an image sends to its sources. `None` stops sending it.
    OfferResponses {
        correlation_id: i64,
        session_id: Option<i32>,
    },
    AddImage(Box<ReceiverSeed>),
    /// Removes an image. The receiver replies with [`FromReceiver::ImageReleased`].
    RemoveImage {
        correlation_id: i64,
    },
    /// Makes the receiver forget that a session's image is being created or is cooling down, so
    /// that the session can be set up again (03 §4.2).
    Forget {
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: i32,
        what: dispatcher::State,
    },
    /// Makes the receiver drop an image's packets and send ERR frames to its sources (03 §4.10).
    RejectImage {
        correlation_id: i64,
        reason: Box<[u8]>,
    },
}

/// An event from the receiver to the conductor.
#[derive(Debug)]
pub(crate) enum FromReceiver {
    /// A SETUP frame has arrived for a subscribed session that has no image.
    CreateImage(Box<ImageRequest>),
    ImageReleased {
        correlation_id: i64,
    },
    EndpointClosed(ReceiveEndpointId),
    DestinationClosed {
        endpoint: ReceiveEndpointId,
        destination: i64,
    },
    /// A destination whose `control` is a hostname receives nothing, so the name should be
    /// re-resolved.
    Silent {
        endpoint: ReceiveEndpointId,
        destination: i64,
    },
    /// An error message for the error log.
    Problem(Box<str>),
}

/// The data from which the receiver creates an endpoint.
#[derive(Debug)]
pub(crate) struct ReceiveEndpointSeed {
    pub(crate) id: ReceiveEndpointId,
    /// The receiver id, which is unique per endpoint and never 0.
    pub(crate) receiver_id: i64,
    /// The group tag (`gtag`) that status messages carry, if any.
    pub(crate) group_tag: Option<i64>,
    pub(crate) stamps: Option<ReceiveStamps>,
    /// The endpoint's first destination, or `None` with `control-mode=manual`.
    pub(crate) destination: Option<ReceiveDestination>,
}

/// A socket to receive on, with its control settings.
#[derive(Debug)]
pub(crate) struct ReceiveDestination {
    /// The registration id of the command that created the destination.
    pub(crate) registration_id: i64,
    pub(crate) socket: SocketToken,
    /// The address for status messages, if they do not go back to the source of the data.
    pub(crate) control: Option<ReceiveControl>,
    /// Whether a silence is reported, because an address of the destination may change.
    pub(crate) is_watched: bool,
    /// The time to live of a multicast destination, or 0 if it is not set.
    pub(crate) ttl: u8,
    /// The encryption of the socket, or `None` if it is plain.
    pub(crate) protection: Option<Protection>,
}

/// The address to which a destination sends its status messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceiveControl {
    /// The control address of a multicast group.
    Group(SocketAddr),
    /// An explicit `control` address, to which this receiver announces itself periodically.
    Explicit(SocketAddr),
}

/// A request to create an image, with the contents and the origin of a SETUP frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageRequest {
    pub(crate) endpoint: ReceiveEndpointId,
    pub(crate) setup: Setup,
    pub(crate) source: Source,
    /// The address from which the SETUP frame came.
    pub(crate) from: SocketAddr,
    /// The peer that sealed the SETUP frame, or `None` if it was plain.
    pub(crate) peer: Option<Peer>,
    /// The origin for the log's metadata, if the channel has encryption.
    pub(crate) origin: Option<Origin>,
}

/// The data from which the receiver creates its state for an image.
#[derive(Debug)]
pub(crate) struct ReceiverSeed {
    pub(crate) endpoint: ReceiveEndpointId,
    pub(crate) correlation_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) log: Region,
    pub(crate) state: ReceiverImageState,
    /// The `rcv-hwm` counter.
    pub(crate) high_water_mark: Word64,
    /// The `rcv-naks-sent` counter.
    pub(crate) naks_sent: Word64,
    /// The source of the SETUP frame.
    pub(crate) source: Source,
    /// The peer that sealed the SETUP frame, or `None` if it was plain.
    pub(crate) peer: Option<Peer>,
    pub(crate) settings: ReceiverSettings,
}

/// The validated settings of an image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceiverSettings {
    pub(crate) reliable: bool,
    /// Whether the sender serves a group of receivers, which share its retransmission slots.
    pub(crate) is_group: bool,
    /// The age that a gap behind the first one must have before it is requested.
    pub(crate) nak_delay_ns: i64,
    pub(crate) max_window: i32,
    pub(crate) status_message_timeout_ns: i64,
    pub(crate) liveness_timeout_ns: i64,
    /// The interval between round-trip time measurements, or `None` to disable them.
    pub(crate) measures_every_ns: Option<i64>,
}

/// One end of the pair of queues between the conductor and the sender or the receiver.
#[derive(Debug)]
pub(crate) struct Queues<In, Out> {
    pub(crate) inbox: Receiver<In>,
    pub(crate) outbox: Outbox<Out>,
}

impl<In, Out> Queues<In, Out> {
    /// Returns whether a message waits to be read from the inbox or flushed from the outbox.
    pub(crate) fn has_work(&self) -> bool {
        !self.inbox.is_empty() || !self.outbox.is_flushed()
    }

    /// Takes the next message from the inbox. An empty inbox costs no memory fence, which `try_recv`
    /// alone would execute in each duty cycle.
    pub(crate) fn receive(&self) -> Option<In> {
        if self.inbox.is_empty() {
            return None;
        }
        self.inbox.try_recv().ok()
    }
}

/// The sending end of a queue. Messages that do not fit are buffered here in order, so sending
/// never blocks.
#[derive(Debug)]
pub(crate) struct Outbox<T> {
    queue: Sender<T>,
    waiting: VecDeque<T>,
}

impl<T> Outbox<T> {
    fn new(queue: Sender<T>) -> Self {
        Self {
            queue,
            waiting: VecDeque::new(),
        }
    }

    /// Sends a message behind any buffered ones, or buffers it if the queue is full.
    pub(crate) fn send(&mut self, item: T) {
        self.push(item);
        self.flush();
    }

    /// Buffers a message until the next [`flush`](Self::flush).
    pub(crate) fn push(&mut self, item: T) {
        self.waiting.push_back(item);
    }

    /// Returns whether no message is still buffered, waiting to enter the queue.
    pub(crate) fn is_flushed(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn flush(&mut self) {
        while let Some(item) = self.waiting.pop_front() {
            if let Err(refused) = self.queue.try_send(item) {
                self.waiting.push_front(refused.into_inner());
                return;
            }
        }
    }

    /// Flushes the buffered messages, and returns whether all of them fitted in the queue.
    pub(crate) fn has_room_for_more(&mut self) -> bool {
        self.flush();
        self.waiting.is_empty()
    }

    /// Returns whether the queue has room for all messages that one command or event can produce.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting.is_empty() && self.queue.len() + FAN_OUT_MAX <= QUEUE_CAPACITY
    }
}

/// Creates the queues between the conductor and the sender or the receiver. The first element is
/// the conductor's end.
pub(crate) fn queues<To, From>() -> (Queues<From, To>, Queues<To, From>) {
    let (to, inbox) = crossbeam_channel::bounded(QUEUE_CAPACITY);
    let (outbox, from) = crossbeam_channel::bounded(QUEUE_CAPACITY);
    (
        Queues {
            inbox: from,
            outbox: Outbox::new(to),
        },
        Queues {
            inbox,
            outbox: Outbox::new(outbox),
        },
    )
}
