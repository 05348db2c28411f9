//! A per-stream view that is derived from a driver's counters (spec 02 §7.4). It shows each
//! stream's position and the consumers that lag behind it.

use std::{collections::BTreeMap, fmt};

use super::sample::{Reading, Sample};
use crate::counters::type_id;

/// The state of one publication or image, which corresponds to one log buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stream {
    /// Whether the stream is IPC, outbound or inbound.
    pub direction: Direction,
    /// The registration id of the publication or image, which also names its log buffer file.
    pub registration_id: i64,
    /// The session id.
    pub session_id: i32,
    /// The stream id.
    pub stream_id: i32,
    /// The channel URI that the first publisher or subscriber specified.
    pub channel: String,
    /// The publisher position, or for an image the highest position received.
    pub position: i64,
    /// The publisher limit, or `None` for an image.
    pub(crate) limit: Option<i64>,
    /// The number of NAKs that a publication received or an image sent, or `None` for IPC.
    pub naks: Option<i64>,
    /// The sender, receiver and subscribers that consume the stream.
    pub consumers: Vec<Consumer>,
}

/// The direction of a stream relative to the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// An IPC publication.
    Ipc,
    /// A network publication.
    Out,
    /// An image that is received from the network.
    In,
}

/// The progress of one consumer of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Consumer {
    /// The kind and identity of the consumer.
    pub party: Party,
    /// The consumer's position.
    pub position: i64,
    /// The number of bytes still to be consumed. Bytes after a gap count towards the receiver's
    /// backlog, not the subscribers'.
    pub backlog: i64,
}

/// The kinds of consumer that can delay a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Party {
    /// The driver's sender, when flow control allows it to send all offered data.
    Sender,
    /// The driver's sender, when the receivers' window ends before the publisher position.
    FlowControl,
    /// The driver's receiver, which has a backlog when datagrams are lost.
    Receiver,
    /// A subscription, which may be a spy.
    Subscriber {
        /// The subscription's registration id.
        registration_id: i64,
        /// The name of the owning client, or `client <id>` if it has no name.
        client: String,
        /// Whether the subscription is tethered, which is assumed unless its channel has
        /// `tether=false`.
        is_tethered: bool,
    },
}

impl Stream {
    /// Returns all streams in `sample`, sorted by stream id and session id.
    pub fn all_of(sample: &Sample) -> Vec<Self> {
        let mut by_log: BTreeMap<i64, Vec<&Reading>> = BTreeMap::new();
        for counter in &sample.counters {
            // Group by registration id. Session and stream ids are ambiguous when a driver sends to
            // itself, and each client may spell the channel differently.
            let log = match counter.stream() {
                Some(_) if counter.type_id == type_id::SUBSCRIBER_POSITION => counter.reference_id,
                Some(key) => key.registration_id,
                None => continue,
            };
            by_log.entry(log).or_default().push(counter);
        }
        let mut streams: Vec<_> = by_log
            .values()
            .filter_map(|its| Self::of(sample, its))
            .collect();
        streams.sort_by_key(|stream| (stream.stream_id, stream.session_id));
        streams
    }

    /// Builds a stream from its counters. Returns `None` if required counters are missing because
    /// the stream is being created or removed.
    fn of(sample: &Sample, counters: &[&Reading]) -> Option<Self> {
        let all = |type_id| counters.iter().filter(move |it| it.type_id == type_id);
        let value = |type_id| all(type_id).next().map(|it| it.value);
        let head = all(type_id::PUBLISHER_POSITION)
            .chain(all(type_id::RECEIVER_HWM))
            .next()?;
        let (sent, rebuilt) = (
            value(type_id::SENDER_POSITION),
            value(type_id::RECEIVER_POSITION),
        );
        let subscribers = all(type_id::SUBSCRIBER_POSITION);
        // The driver updates the publisher position only periodically, so a consumer may be ahead.
        let read = subscribers.clone().map(|it| it.value);
        let position = read.chain(sent).chain(rebuilt).fold(head.value, i64::max);
        let sender = match value(type_id::SENDER_LIMIT) {
            Some(limit) if limit < position => Party::FlowControl,
            _ => Party::Sender,
        };
        let (direction, driver) = match (sent, rebuilt) {
            (Some(at), _) => (Direction::Out, Some(Consumer::new(sender, at, position))),
            (_, Some(at)) => (
                Direction::In,
                Some(Consumer::new(Party::Receiver, at, position)),
            ),
            (None, None) => (Direction::Ipc, None),
        };
        let readable = rebuilt.unwrap_or(position);
        let subscribers =
            subscribers.map(|it| Consumer::new(Party::subscriber(sample, it), it.value, readable));
        let key = head.stream()?;
        Some(Self {
            direction,
            registration_id: key.registration_id,
            session_id: key.session_id,
            stream_id: key.stream_id,
            channel: head.channel().to_owned(),
            position,
            limit: value(type_id::PUBLISHER_LIMIT),
            naks: value(type_id::SENDER_NAKS_RECEIVED)
                .or_else(|| value(type_id::RECEIVER_NAKS_SENT)),
            consumers: driver.into_iter().chain(subscribers).collect(),
        })
    }

    /// Returns the consumer with the lowest position among those with a backlog. An untethered
    /// subscriber is eventually dropped, so it is returned only if no other consumer has a backlog.
    pub fn slowest(&self) -> Option<&Consumer> {
        let is_untethered = |party: &Party| {
            matches!(
                party,
                Party::Subscriber {
                    is_tethered: false,
                    ..
                }
            )
        };
        let behind = self.consumers.iter().filter(|it| it.backlog > 0);
        behind.min_by_key(|it| (is_untethered(&it.party), it.position))
    }

    /// Returns the backlog of the slowest consumer in bytes.
    pub fn backlog(&self) -> i64 {
        self.slowest().map_or(0, |slowest| slowest.backlog)
    }

    /// Returns the number of bytes that publishers may still offer. This is 0 under back pressure
    /// or without subscribers, and `None` for an image.
    pub fn room(&self) -> Option<i64> {
        Some(self.limit?.saturating_sub(self.position).max(0))
    }
}

impl Consumer {
    fn new(party: Party, position: i64, goal: i64) -> Self {
        Self {
            party,
            position,
            backlog: goal.saturating_sub(position).max(0),
        }
    }
}

impl Party {
    fn subscriber(sample: &Sample, position: &Reading) -> Self {
        let name = sample.client_name(position.owner_id);
        Self::Subscriber {
            registration_id: position.registration_id,
            client: name.map_or_else(|| format!("client {}", position.owner_id), str::to_owned),
            is_tethered: !position
                .channel()
                .split(['?', '|'])
                .any(|it| it == "tether=false"),
        }
    }
}

impl fmt::Display for Party {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sender => to.write_str("sender"),
            Self::FlowControl => to.write_str("flow control"),
            Self::Receiver => to.write_str("receiver"),
            Self::Subscriber {
                registration_id,
                client,
                is_tethered,
            } => {
                let tether = if *is_tethered { "" } else { ", untethered" };
                write!(to, "{client} (sub {registration_id}{tether})")
            }
        }
    }
}

impl fmt::Display for Direction {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Ipc => "ipc",
            Self::Out => "out",
            Self::In => "in",
        })
    }
}
