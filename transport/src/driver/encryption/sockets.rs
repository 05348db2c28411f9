//! The sockets of an agent whose datagrams are sealed, and the sending of the datagrams that carry
//! no frames.

use std::{collections::BTreeMap, net::SocketAddr};

use taranis_runtime::io::{NetOut, Socket, SocketToken, net::remaining_sends};

use super::{
    MS, Route,
    group_keys::GroupKeys,
    settings::{EncryptionMode, EncryptionSettings, Peers},
    table::Established,
    wire::{self, Index, Kind, OVERHEAD},
};
use crate::driver::delegates::DESTINATIONS_MAX;

/// The minimum time between two "unknown index" messages of a socket.
const HINT_INTERVAL_NS: i64 = 10 * MS;

/// The encryption of a channel's sockets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Protection {
    /// Whether plain frames are neither sent nor accepted.
    pub(crate) is_required: bool,
    pub(crate) peers: Peers,
}

impl Protection {
    /// Returns the protection of a channel that has neither `ats` nor `peers`.
    pub(crate) fn default_of(settings: &EncryptionSettings) -> Self {
        Self {
            is_required: settings.mode == EncryptionMode::Require,
            peers: settings.peers.clone(),
        }
    }
}

/// The addresses of a socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Addresses {
    pub(super) local: SocketAddr,
    pub(super) connected: Option<SocketAddr>,
    /// The multicast group to which the socket sends.
    pub(super) group: Option<SocketAddr>,
}

impl Addresses {
    /// Returns the addresses of a socket that is about to be adopted. `to` is where it sends, if
    /// that is a single address.
    pub(crate) fn of(token: &SocketToken, to: Option<SocketAddr>) -> Self {
        Self {
            local: token.local_address(),
            connected: token.granted().connect,
            group: to.filter(|address| address.ip().is_multicast()),
        }
    }
}

/// A socket's part in a multicast group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Group {
    /// The address to which the socket sends, whichever member it means.
    pub(super) address: SocketAddr,
    /// The random tag by which the other members know the socket.
    pub(super) tag: Index,
    pub(super) is_sender: bool,
}

/// A socket whose datagrams are sealed.
pub(crate) struct SealedSocket {
    pub(super) protection: Protection,
    pub(super) local: SocketAddr,
    /// The address to which the socket is connected, if it is.
    pub(super) connected: Option<SocketAddr>,
    pub(super) group: Option<Group>,
    next_hint_ns: i64,
}

/// The sealed sockets of an agent. Its other sockets are plain.
pub(crate) struct Sockets {
    /// The protection of a channel that has neither `ats` nor `peers`.
    defaults: Protection,
    all: BTreeMap<Socket, SealedSocket>,
    /// The secrets of the multicast send sockets.
    group_keys: BTreeMap<Socket, Box<GroupKeys>>,
}

impl Sockets {
    pub(super) fn new(defaults: Protection) -> Self {
        Self {
            defaults,
            all: BTreeMap::new(),
            group_keys: BTreeMap::new(),
        }
    }

    pub(super) fn defaults(&self) -> &Protection {
        &self.defaults
    }

    pub(super) fn insert(
        &mut self,
        socket: Socket,
        protection: Protection,
        addresses: Addresses,
        group: Option<Group>,
        keys: Option<GroupKeys>,
    ) {
        let sealed = SealedSocket {
            protection,
            local: addresses.local,
            connected: addresses.connected,
            group,
            next_hint_ns: i64::MIN,
        };
        self.all.insert(socket, sealed);
        self.group_keys
            .extend(keys.map(|keys| (socket, Box::new(keys))));
    }

    /// Returns whether the socket was sealed.
    pub(super) fn remove(&mut self, socket: Socket) -> bool {
        self.group_keys.remove(&socket);
        self.all.remove(&socket).is_some()
    }

    pub(super) fn group_keys(&mut self, socket: Socket) -> Option<&mut GroupKeys> {
        self.group_keys.get_mut(&socket).map(|keys| &mut **keys)
    }

    pub(super) fn all_group_keys(&mut self) -> impl Iterator<Item = (Socket, &mut GroupKeys)> {
        self.group_keys
            .iter_mut()
            .map(|(socket, keys)| (*socket, &mut **keys))
    }

    pub(super) fn get(&self, socket: Socket) -> Option<&SealedSocket> {
        self.all.get(&socket)
    }

    /// Tells the source of a sealed datagram that its index is unknown, unless the socket has just
    /// said that to anybody.
    pub(super) fn hint(&mut self, net: &mut NetOut, from: Route, index: Index, now_ns: i64) {
        if let Some(socket) = self.all.get_mut(&from.0)
            && now_ns >= socket.next_hint_ns
            && from.1.port() != 0
        {
            socket.next_hint_ns = now_ns + HINT_INTERVAL_NS;
            post(net, from, &wire::header(0, Kind::UnknownIndex, index));
        }
    }
}

/// Queues a datagram that carries no frames, and returns whether it did. Such datagrams leave room
/// in the send queue for a stream, so that a flood of handshakes cannot crowd it out.
pub(super) fn post(net: &mut NetOut, (socket, to, _): Route, datagram: &[u8]) -> bool {
    remaining_sends(net) > DESTINATIONS_MAX && socket.send_copy(net, datagram, Some(to)).is_ok()
}

/// Seals a datagram of the link itself, and returns whether it was queued.
pub(super) fn post_sealed(net: &mut NetOut, link: &mut Established, datagram: &mut [u8]) -> bool {
    link.sealer.can_seal(1) && {
        link.sealer.seal(datagram);
        post(net, link.route, datagram)
    }
}

/// Queues an empty sealed datagram, which proves that this end has the link.
pub(super) fn post_empty(net: &mut NetOut, link: &mut Established) -> bool {
    post_sealed(net, link, &mut [0; OVERHEAD])
}
