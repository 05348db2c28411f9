//! A per-stream view that is derived from a driver's counters (spec 02 §7.4). It shows each
//! stream's position and the consumers that lag behind it.

use std::{collections::BTreeMap, fmt};

use super::sample::{Reading, Sample};
use crate::counters::type_id;

/// One log buffer: a publication or an image.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stream {
    /// Where its bytes go.
    pub direction: Direction,
    /// Of the publication or the image; its log buffer is named after it.
    pub registration_id: i64,
    /// Session.
    pub session_id: i32,
    /// Stream.
    pub stream_id: i32,
    /// As its first publisher or subscriber gave it.
    pub channel: String,
    /// What was offered, or the highest position that was received.
    pub position: i64,
    /// Up to where publishers may offer; an image has none.
    pub limit: Option<i64>,
    /// NAKs that a publication got or an image sent; IPC has none.
    pub naks: Option<i64>,
    /// All who have to come to its position.
    pub consumers: Vec<Consumer>,
}

/// Where the bytes of a stream go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// They stay with this driver.
    Ipc,
    /// A network publication.
    Out,
    /// An image.
    In,
}

/// Somebody who works through a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Consumer {
    /// Who.
    pub party: Party,
    /// How far it is.
    pub position: i64,
    /// Bytes that wait for it. Those behind a gap wait for the receiver, not for subscribers.
    pub backlog: i64,
}

/// Whom a stream can wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Party {
    /// The driver's sender, which may send all there is.
    Sender,
    /// The sender, where the window of its receivers ends before what was offered does.
    FlowControl,
    /// The driver's receiver: it is behind where datagrams are lost.
    Receiver,
    /// A subscription, a spy too.
    Subscriber {
        /// The subscription's.
        registration_id: i64,
        /// Its client's name, or else that client's id in words.
        client: String,
        /// Unless its channel says `tether=false`.
        is_tethered: bool,
    },
}

impl Stream {
    /// All of a sample, by stream and session.
    pub fn all_of(sample: &Sample) -> Vec<Self> {
        let mut by_log: BTreeMap<i64, Vec<&Reading>> = BTreeMap::new();
        for counter in &sample.counters {
            // Not by session and stream, which both ends have where a driver sends to itself, nor by channel, which each spells its own way.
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

    /// `None` while a stream that comes or goes has only some of its counters.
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
        // Drivers note a publisher's position only now and then: who consumes may be further.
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

    /// Who holds it back: the last of those who have a backlog. An untethered subscriber is left behind sooner or later, and is named
    /// only where nobody else is.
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

    /// Bytes that wait for the slowest.
    pub fn backlog(&self) -> i64 {
        self.slowest().map_or(0, |slowest| slowest.backlog)
    }

    /// Bytes that publishers may still offer: 0 under back pressure, and while nobody listens.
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
