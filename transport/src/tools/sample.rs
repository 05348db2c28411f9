//! A point-in-time copy of a driver's counters (`Sample`). The counters are read one after another,
//! so the copy is not atomic.

use std::fmt;

use taranis_runtime::{clock::Now, mem::counters::Counter};

use crate::counters::{KEY_LENGTH, StreamKey, SystemCounter, type_id};

/// The heartbeat age above which a driver is considered dead. It equals the clients' default driver
/// timeout (spec 02 §1.5).
const HEARTBEAT_TIMEOUT_MS: i64 = 10_000;
/// The maximum heartbeat age if the driver's process is not visible in `/proc`: three heartbeat
/// intervals.
const INVISIBLE_PROCESS_TIMEOUT_MS: i64 = 3_000;
/// The counter types whose key is a [`StreamKey`], which names a stream by its registration id,
/// session id, stream id and channel.
const STREAM_COUNTER_TYPES: [i32; 12] = [
    type_id::PUBLISHER_LIMIT,
    type_id::SENDER_POSITION,
    type_id::RECEIVER_HWM,
    type_id::SUBSCRIBER_POSITION,
    type_id::RECEIVER_POSITION,
    type_id::SENDER_LIMIT,
    type_id::PER_IMAGE,
    type_id::PUBLISHER_POSITION,
    type_id::SENDER_BPE,
    type_id::FLOW_CONTROL_RECEIVERS,
    type_id::SENDER_NAKS_RECEIVED,
    type_id::RECEIVER_NAKS_SENT,
];

/// A copy of a driver's counters, taken by [`Stat::sample`](super::stat::Stat::sample). The
/// counters are read one at a time while the driver updates them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sample {
    /// The time at which the sample was taken.
    pub at: Now,
    /// The driver's process id.
    pub pid: i64,
    /// The driver's start time, in epoch milliseconds.
    pub start_ms: i64,
    /// Whether the driver is running.
    pub life: Life,
    /// The counters, ordered by id.
    pub counters: Vec<Reading>,
    /// The number of counters for which the driver has room.
    pub counters_max: usize,
}

impl Sample {
    /// Returns the counters with the given type id.
    pub fn of_type(&self, type_id: i32) -> impl Iterator<Item = &Reading> {
        self.counters.iter().filter(move |it| it.type_id == type_id)
    }

    /// Returns a system counter. It may be missing if the driver has closed.
    pub fn system(&self, counter: SystemCounter) -> Option<&Reading> {
        self.of_type(type_id::SYSTEM)
            .find(|it| it.id == counter.id())
    }

    /// Returns a client's name, from the label of its heartbeat counter.
    pub(crate) fn client_name(&self, client_id: i64) -> Option<&str> {
        let mut heartbeats = self.of_type(type_id::CLIENT_HEARTBEAT);
        let heartbeat = heartbeats.find(|it| it.registration_id == client_id)?;
        let (_, rest) = heartbeat.label.split_once(" name=")?;
        rest.split(" version=")
            .next()
            .filter(|name| !name.is_empty())
    }
}

/// The liveness of a driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Life {
    /// The driver's heartbeat is recent.
    Alive,
    /// The driver has shut down cleanly.
    Closed,
    /// The driver was killed or is stalled.
    Dead {
        /// The time since the driver's last heartbeat.
        silent_ms: i64,
    },
}

impl Life {
    pub(super) fn after(silent_ms: i64, is_process_visible: bool) -> Self {
        let allowed_ms = if is_process_visible {
            HEARTBEAT_TIMEOUT_MS
        } else {
            INVISIBLE_PROCESS_TIMEOUT_MS
        };
        if silent_ms <= allowed_ms {
            Self::Alive
        } else {
            Self::Dead { silent_ms }
        }
    }
}

impl fmt::Display for Life {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Alive => to.write_str("alive"),
            Self::Closed => to.write_str("closed"),
            Self::Dead { silent_ms } => {
                write!(to, "dead, no heartbeat for {} s", silent_ms / 1_000)
            }
        }
    }
}

/// A copy of one counter's value and metadata (spec 02 §7.1).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reading {
    /// The counter id, which may be reused after the counter is freed.
    pub id: i32,
    /// The type id: a constant in [`type_id`](mod@type_id), or an application-defined id.
    pub type_id: i32,
    /// The counter's value.
    pub value: i64,
    /// The counter's registration id.
    pub registration_id: i64,
    /// The id of the client that owns the counter.
    pub owner_id: i64,
    /// The registration id of a related resource, such as the image of a subscriber position.
    pub reference_id: i64,
    /// The counter's key.
    pub key: [u8; KEY_LENGTH],
    /// The counter's label.
    pub label: String,
}

impl Reading {
    pub(super) fn of(counter: &Counter<'_>) -> Self {
        Self {
            id: counter.id(),
            type_id: counter.type_id(),
            value: counter.value(),
            registration_id: counter.registration_id(),
            owner_id: counter.owner_id(),
            reference_id: counter.reference_id(),
            key: counter.key(),
            label: counter.label(),
        }
    }

    /// Returns the stream that the counter belongs to, if any.
    pub fn stream(&self) -> Option<StreamKey<'_>> {
        StreamKey::decode(&self.key).filter(|_| STREAM_COUNTER_TYPES.contains(&self.type_id))
    }

    /// Returns the channel of a stream counter, or an empty string for other counters. The channel
    /// is taken from the label, which truncates it less than the key does.
    pub fn channel(&self) -> &str {
        let at = self.stream().and_then(|_| self.label.find(" aeron"));
        let rest = at.map_or("", |at| &self.label[at + 1..]);
        rest.rsplit_once(" @")
            .map_or(rest, |(channel, _)| channel)
            .trim_end()
    }
}
