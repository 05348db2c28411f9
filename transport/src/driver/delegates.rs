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
    image_state::ReceiverImageState, stream_state::SenderState, timestamps::ReceiveStamps,
};
use crate::uri::TimestampOffset;

/// Commands that one queue holds.
pub(crate) const QUEUE_CAPACITY: usize = 1024;
/// Commands to one agent that a single client command, or a single event, can cause at most.
pub(crate) const FAN_OUT_MAX: usize = 64;

/// Destinations of one endpoint, for sending or receiving. A datagram goes to all of them in one turn, whose queue is bounded.
pub(crate) const DESTINATIONS_MAX: usize = 128;

const _: () = assert!(DESTINATIONS_MAX <= SENDS_PER_TURN / 2);

/// A send endpoint: a socket of the sender's, with the publications on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SendEndpointId(pub(crate) i64);

/// A receive endpoint: a dispatcher of the receiver's, with one socket per destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReceiveEndpointId(pub(crate) i64);

/// Conductor to sender.
#[derive(Debug)]
pub(crate) enum ToSender {
    AddEndpoint(Box<SendEndpointSeed>),
    /// Answered by [`FromSender::EndpointClosed`], when its port is free.
    RemoveEndpoint(SendEndpointId),
    AddPublication(Box<SenderSeed>),
    /// Answered by [`FromSender::PublicationReleased`], when nothing of its log is in flight.
    RemovePublication {
        registration_id: i64,
    },
    /// For a publication with `control-mode=manual`.
    AddDestination {
        endpoint: SendEndpointId,
        registration_id: i64,
        /// `None` until its name is known.
        address: Option<SocketAddr>,
        is_named: bool,
    },
    RemoveDestinations {
        endpoint: SendEndpointId,
        registration_ids: Box<[i64]>,
    },
    /// A name leads elsewhere: that of the endpoint's one target, or of a destination.
    Redirect {
        endpoint: SendEndpointId,
        destination: Option<i64>,
        address: SocketAddr,
    },
}

/// Sender to conductor.
#[derive(Debug)]
pub(crate) enum FromSender {
    EndpointClosed(SendEndpointId),
    PublicationReleased {
        registration_id: i64,
    },
    /// A receiver rejected a publication's image.
    PublicationError(Box<PublicationError>),
    /// A publication of requests was told in which session they are answered.
    ResponseSetup {
        subscription_id: i64,
        session_id: i32,
    },
    /// A publication of responses has found its receiver.
    ResponseConnected {
        registration_id: i64,
    },
    /// Nothing is heard from where a name leads: the endpoint's one target, or a destination.
    Silent {
        endpoint: SendEndpointId,
        destination: Option<i64>,
    },
    /// For the error log.
    Problem(Box<str>),
}

/// What the sender needs for an endpoint.
#[derive(Debug)]
pub(crate) struct SendEndpointSeed {
    pub(crate) id: SendEndpointId,
    pub(crate) socket: SocketToken,
    pub(crate) target: SendTarget,
    /// Multicast, or several destinations: SETUPs say so.
    pub(crate) group: bool,
    /// `mdc-num-dest`, for several destinations.
    pub(crate) destination_count: Option<Word64>,
}

/// Where an endpoint's datagrams go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SendTarget {
    /// To one address; on a connected socket the system knows it. Where a name leads may change, so that is named with each send.
    One {
        address: SocketAddr,
        connected: bool,
    },
    /// To the destinations that clients add.
    Manual,
    /// To whoever sends status messages.
    Dynamic,
}

/// The sender's half of a network publication, on its way.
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
}

/// Counters that the sender's half writes, for whoever looks at them.
#[derive(Debug)]
pub(crate) struct SenderCounters {
    pub(crate) position: Word64,
    pub(crate) limit: Word64,
    pub(crate) back_pressure: Word64,
    pub(crate) naks_received: Word64,
    /// `fc-receivers`, where the strategy counts them.
    pub(crate) receivers: Option<Word64>,
}

/// Settings of a network publication, checked by the conductor. (Lengths, MTU and term ids stand in the log's metadata.)
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SenderSettings {
    pub(crate) role: Role,
    /// Where messages get the time at which they are sent.
    pub(crate) timestamp: Option<TimestampOffset>,
    pub(crate) flow_control: FlowControlSettings,
    /// Initial window assumed of a receiver, in bytes.
    pub(crate) initial_window: i32,
    /// SETUP's time to live.
    pub(crate) ttl: u8,
    pub(crate) signal_eos: bool,
    /// How long after the last data the end of the stream is told at the earliest.
    pub(crate) end_delay_ns: i64,
    pub(crate) spies_simulate_connection: bool,
    /// After how long without a status message a receiver counts as gone.
    pub(crate) connection_timeout_ns: i64,
    pub(crate) retransmit_delay_ns: i64,
    pub(crate) retransmit_linger_ns: i64,
    /// Retransmissions of a group's publication that may be under way.
    pub(crate) max_resend: usize,
    /// How many initial windows one retransmission may have (`rrwm`); `None`: as flow control has it.
    pub(crate) retransmit_windows: Option<u32>,
}

/// What a network publication has to do with response channels (03 §4.14).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Plain,
    /// It asks for responses, which that subscription reads.
    Requests {
        subscription_id: i64,
    },
    /// It goes to the one receiver that asks for its session.
    Responses,
}

/// How the sender's limit follows its receivers (03 §3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FlowControlSettings {
    Unicast,
    Max,
    Min(GroupSettings),
    Tagged { group: GroupSettings, tag: i64 },
}

/// Settings of flow control that waits for the slowest receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupSettings {
    pub(crate) receiver_timeout_ns: i64,
    /// Receivers without which the publication is not connected.
    pub(crate) group_min_size: i32,
}

/// An ERR frame that a publication got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PublicationError {
    pub(crate) registration_id: i64,
    /// −1 when no destination matches.
    pub(crate) destination_registration_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) receiver_id: i64,
    /// −1 without one.
    pub(crate) group_tag: i64,
    pub(crate) source: SocketAddr,
    pub(crate) error_code: i32,
    pub(crate) message: Box<str>,
}

/// Conductor to receiver.
#[derive(Debug)]
pub(crate) enum ToReceiver {
    AddEndpoint(Box<ReceiveEndpointSeed>),
    /// Answered by [`FromReceiver::EndpointClosed`], when its ports are free.
    RemoveEndpoint(ReceiveEndpointId),
    AddDestination {
        endpoint: ReceiveEndpointId,
        destination: Box<ReceiveDestination>,
    },
    /// Answered by [`FromReceiver::DestinationClosed`].
    RemoveDestination {
        endpoint: ReceiveEndpointId,
        destination: i64,
    },
    /// The name of a destination's `control` leads elsewhere.
    Redirect {
        endpoint: ReceiveEndpointId,
        destination: i64,
        control: SocketAddr,
    },
    /// Interest in a stream: all sessions, or one.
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
    /// Asks the endpoint's control addresses once more for a session that it has an interest in.
    ElicitSetup {
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: i32,
    },
    /// The session of responses that an image tells its sources of from now on, if any.
    OfferResponses {
        correlation_id: i64,
        session_id: Option<i32>,
    },
    AddImage(Box<ReceiverSeed>),
    /// Answered by [`FromReceiver::ImageReleased`].
    RemoveImage {
        correlation_id: i64,
    },
    /// Drops the state of a session that keeps it from being set up (03 §4.2).
    Forget {
        endpoint: ReceiveEndpointId,
        stream_id: i32,
        session_id: i32,
        what: Forgotten,
    },
    /// From now on the image's packets are dropped and its senders told (03 §4.10).
    RejectImage {
        correlation_id: i64,
        reason: Box<[u8]>,
    },
}

/// Which state [`ToReceiver::Forget`] drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forgotten {
    InitInProgress,
    CoolDown,
}

/// Receiver to conductor.
#[derive(Debug)]
pub(crate) enum FromReceiver {
    /// A SETUP of a session that somebody wants.
    CreateImage(Box<ImageRequest>),
    ImageReleased {
        correlation_id: i64,
    },
    EndpointClosed(ReceiveEndpointId),
    DestinationClosed {
        endpoint: ReceiveEndpointId,
        destination: i64,
    },
    /// Nothing comes in on a destination whose `control` is a name.
    Silent {
        endpoint: ReceiveEndpointId,
        destination: i64,
    },
    /// For the error log.
    Problem(Box<str>),
}

/// What the receiver needs for an endpoint.
#[derive(Debug)]
pub(crate) struct ReceiveEndpointSeed {
    pub(crate) id: ReceiveEndpointId,
    /// Unique per endpoint; never 0.
    pub(crate) receiver_id: i64,
    /// Tells groups of receivers apart (`gtag`).
    pub(crate) group_tag: Option<i64>,
    pub(crate) stamps: Option<ReceiveStamps>,
    /// Its first destination; `None` with `control-mode=manual`.
    pub(crate) destination: Option<ReceiveDestination>,
}

/// A socket to receive on.
#[derive(Debug)]
pub(crate) struct ReceiveDestination {
    /// Registration id of the command that made it.
    pub(crate) registration_id: i64,
    pub(crate) socket: SocketToken,
    /// Where status messages go, when not back to the source: `control`, or the group's control address.
    pub(crate) control: Option<ReceiveControl>,
    /// Whether `control` is a name, which may lead elsewhere one day.
    pub(crate) is_named: bool,
    /// Time to live of a multicast destination, 0 if not set.
    pub(crate) ttl: u8,
}

/// Where a destination's status messages go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceiveControl {
    /// The control address of a multicast group.
    Group(SocketAddr),
    /// An explicit `control` address, to which this receiver announces itself periodically.
    Explicit(SocketAddr),
}

/// What a SETUP said, and where it came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImageRequest {
    pub(crate) endpoint: ReceiveEndpointId,
    pub(crate) destination: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) initial_term_id: i32,
    pub(crate) active_term_id: i32,
    pub(crate) term_offset: i32,
    pub(crate) term_length: i32,
    pub(crate) mtu: i32,
    /// The sender has a group of receivers.
    pub(crate) group: bool,
    /// The sender asks for a response channel.
    pub(crate) wants_response: bool,
    /// Where status messages go.
    pub(crate) control: SocketAddr,
    pub(crate) source: SocketAddr,
}

/// The receiver's half of an image, on its way.
#[derive(Debug)]
pub(crate) struct ReceiverSeed {
    pub(crate) endpoint: ReceiveEndpointId,
    pub(crate) correlation_id: i64,
    pub(crate) session_id: i32,
    pub(crate) stream_id: i32,
    pub(crate) log: Region,
    pub(crate) state: ReceiverImageState,
    /// `rcv-hwm`.
    pub(crate) high_water_mark: Word64,
    /// `rcv-naks-sent`.
    pub(crate) naks_sent: Word64,
    /// The first source.
    pub(crate) destination: i64,
    pub(crate) control: SocketAddr,
    pub(crate) settings: ReceiverSettings,
}

/// Settings of an image, checked by the conductor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReceiverSettings {
    pub(crate) reliable: bool,
    pub(crate) max_window: i32,
    pub(crate) status_message_timeout_ns: i64,
    pub(crate) liveness_timeout_ns: i64,
    /// How often round trips are measured; `None`: never.
    pub(crate) measures_every_ns: Option<i64>,
}

/// One end of the queues between the conductor and a network agent.
#[derive(Debug)]
pub(crate) struct Queues<In, Out> {
    pub(crate) inbox: Receiver<In>,
    pub(crate) outbox: Outbox<Out>,
}

/// The sending end of a queue. What the queue has no room for waits here, so order is kept and nobody waits.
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

    /// Hands something over now, if it is its turn.
    pub(crate) fn send(&mut self, item: T) {
        self.push(item);
        self.flush();
    }

    /// Keeps something for the next [`flush`](Self::flush).
    pub(crate) fn push(&mut self, item: T) {
        self.waiting.push_back(item);
    }

    pub(crate) fn flush(&mut self) {
        while let Some(item) = self.waiting.pop_front() {
            if let Err(refused) = self.queue.try_send(item) {
                self.waiting.push_front(refused.into_inner());
                return;
            }
        }
    }

    /// Hands over what waits, as far as the queue has room; whether that was all.
    pub(crate) fn has_room_for_more(&mut self) -> bool {
        self.flush();
        self.waiting.is_empty()
    }

    /// Whether the queue takes all that one command or event can cause.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting.is_empty() && self.queue.len() + FAN_OUT_MAX <= QUEUE_CAPACITY
    }
}

/// Both ends of the queues between the conductor (left) and a network agent (right).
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
