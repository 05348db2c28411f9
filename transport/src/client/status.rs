//! The status and local socket addresses of a channel, read from the driver's counters
//! (spec 05 §2.10).

use taranis_runtime::mem::counters::{CountersReader, ReadableCounter};

use crate::counters::{self, LocalSocketAddressKey, type_id};

/// The status of a publication's or subscription's channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChannelStatus {
    /// The socket is being created.
    Initializing,
    /// The socket is bound. Channels without a socket (IPC and spies) are always in this state.
    Active,
    /// The socket is closing.
    Closing,
    /// The socket failed.
    Errored,
    /// The publication or subscription was closed.
    HandleClosed,
    /// A status value that this version does not recognise.
    Unknown(i64),
}

/// The status counter of a publication's or subscription's channel.
#[derive(Debug)]
pub(super) struct StatusCounter {
    id: i32,
    counter: Option<ReadableCounter>,
}

impl StatusCounter {
    pub(super) fn open(counters: &CountersReader, id: i32) -> Self {
        let counter = counters.readable(id);
        Self { id, counter }
    }

    pub(super) const fn id(&self) -> i32 {
        self.id
    }

    pub(super) fn status(&self, is_closed: bool) -> ChannelStatus {
        if is_closed {
            return ChannelStatus::HandleClosed;
        }
        match self.id {
            -1 => return ChannelStatus::Active,
            // Id 0 belongs to a system counter, so it cannot be a channel status counter.
            0 => return ChannelStatus::Initializing,
            _ => {}
        }
        match self
            .counter
            .as_ref()
            .and_then(ReadableCounter::get_if_alive)
        {
            Some(counters::CHANNEL_INITIALIZING) => ChannelStatus::Initializing,
            Some(counters::CHANNEL_ACTIVE) => ChannelStatus::Active,
            Some(counters::CHANNEL_CLOSING) | None => ChannelStatus::Closing,
            Some(counters::CHANNEL_ERRORED) => ChannelStatus::Errored,
            Some(other) => ChannelStatus::Unknown(other),
        }
    }

    pub(super) fn local_socket_addresses(
        &self,
        counters: &CountersReader,
        is_closed: bool,
    ) -> Vec<String> {
        if self.status(is_closed) != ChannelStatus::Active {
            return Vec::new();
        }
        let bound = counters
            .iter()
            .filter(|counter| counter.type_id() == type_id::LOCAL_SOCKET_ADDRESS)
            .filter(|counter| counter.value() == counters::CHANNEL_ACTIVE);
        bound
            .filter_map(|counter| {
                let key = counter.key();
                let key = LocalSocketAddressKey::decode(&key)?;
                (key.channel_status_id == self.id && !key.address.is_empty())
                    .then(|| String::from_utf8_lossy(key.address).into_owned())
            })
            .collect()
    }
}
