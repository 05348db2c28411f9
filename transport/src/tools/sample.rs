//! A point-in-time copy of a driver's counters (`Sample`). The counters are read one after another,
//! so the copy is not atomic.

use std::fmt;

use taranis_runtime::{clock::Now, mem::counters::Counter};

use crate::counters::{KEY_LENGTH, StreamKey, SystemCounter, type_id};

/// For how long a driver that lives may be silent: the default of its clients' time-out (spec 02 §1.5).
const SILENCE_MS: i64 = 10_000;
/// The same where its process is not seen: three heartbeats.
const UNSEEN_SILENCE_MS: i64 = 3_000;
/// The types that have a [`StreamKey`].
const OF_STREAMS: [i32; 12] = [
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

/// What [`Stat::sample`](super::stat::Stat::sample) has read. Counters are read one after the other while they move.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Sample {
    /// When.
    pub at: Now,
    /// The driver's process.
    pub pid: i64,
    /// When the driver started, epoch ms.
    pub start_ms: i64,
    /// Whether it runs.
    pub life: Life,
    /// In the order of their ids.
    pub counters: Vec<Reading>,
}

impl Sample {
    /// The counters of a type.
    pub fn of_type(&self, type_id: i32) -> impl Iterator<Item = &Reading> {
        self.counters.iter().filter(move |it| it.type_id == type_id)
    }

    /// One of the driver's own; a driver that has closed may have none.
    pub fn system(&self, counter: SystemCounter) -> Option<&Reading> {
        self.of_type(type_id::SYSTEM)
            .find(|it| it.id == counter.id())
    }

    /// The name that a client has given itself.
    pub fn client_name(&self, client_id: i64) -> Option<&str> {
        let mut heartbeats = self.of_type(type_id::CLIENT_HEARTBEAT);
        let heartbeat = heartbeats.find(|it| it.registration_id == client_id)?;
        let (_, rest) = heartbeat.label.split_once(" name=")?;
        rest.split(" version=")
            .next()
            .filter(|name| !name.is_empty())
    }
}

/// Whether a driver runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Life {
    /// Its heart beats.
    Alive,
    /// It has ended in order.
    Closed,
    /// It was killed, or stands still.
    Dead {
        /// Since its last heartbeat.
        silent_ms: i64,
    },
}

impl Life {
    pub(super) fn after(silent_ms: i64, is_seen: bool) -> Self {
        let allowed_ms = if is_seen {
            SILENCE_MS
        } else {
            UNSEEN_SILENCE_MS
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

/// One counter (spec 02 §7.1).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reading {
    /// Its id, which another counter may get after it.
    pub id: i32,
    /// One of [`type_id`](mod@type_id), or an application's.
    pub type_id: i32,
    /// Its value.
    pub value: i64,
    /// What it was registered as.
    pub registration_id: i64,
    /// The client it belongs to.
    pub owner_id: i64,
    /// What it refers to.
    pub reference_id: i64,
    /// Its key.
    pub key: [u8; KEY_LENGTH],
    /// Its label.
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

    /// The stream that it is about, if any.
    pub fn stream(&self) -> Option<StreamKey<'_>> {
        StreamKey::decode(&self.key).filter(|_| OF_STREAMS.contains(&self.type_id))
    }

    /// That stream's channel; empty for other counters. From the label, which has room for more of it than the key.
    pub fn channel(&self) -> &str {
        let at = self.stream().and_then(|_| self.label.find(" aeron"));
        let rest = at.map_or("", |at| &self.label[at + 1..]);
        rest.rsplit_once(" @")
            .map_or(rest, |(channel, _)| channel)
            .trim_end()
    }
}
