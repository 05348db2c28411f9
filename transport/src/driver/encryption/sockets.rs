//! The sockets of an agent whose datagrams are sealed, and the sending of the datagrams that carry
//! no frames.

use std::{collections::BTreeMap, net::SocketAddr};

use taranis_runtime::io::{NetOut, Socket};

use super::{
    MS, Route,
    settings::Peers,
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

/// A socket whose datagrams are sealed.
pub(super) struct SealedSocket {
    pub(super) protection: Protection,
    pub(super) local: SocketAddr,
    /// The address to which the socket is connected, if it is.
    pub(super) connected: Option<SocketAddr>,
    next_hint_ns: i64,
}

/// The sealed sockets of an agent. Its other sockets are plain.
#[derive(Default)]
pub(super) struct Sockets(BTreeMap<Socket, SealedSocket>);

impl Sockets {
    pub(super) fn insert(
        &mut self,
        socket: Socket,
        protection: Protection,
        (local, connected): (SocketAddr, Option<SocketAddr>),
    ) {
        let sealed = SealedSocket {
            protection,
            local,
            connected,
            next_hint_ns: i64::MIN,
        };
        self.0.insert(socket, sealed);
    }

    /// Returns whether the socket was sealed.
    pub(super) fn remove(&mut self, socket: Socket) -> bool {
        self.0.remove(&socket).is_some()
    }

    pub(super) fn get(&self, socket: Socket) -> Option<&SealedSocket> {
        self.0.get(&socket)
    }

    /// Tells the source of a sealed datagram that its index is unknown, unless the socket has just
    /// said that to anybody.
    pub(super) fn hint(&mut self, net: &mut NetOut, from: Route, index: Index, now_ns: i64) {
        if let Some(socket) = self.0.get_mut(&from.0)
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
pub(super) fn post(net: &mut NetOut, (socket, to): Route, datagram: &[u8]) -> bool {
    net.remaining() > DESTINATIONS_MAX && net.send_copy(socket, datagram, Some(to)).is_ok()
}

/// Queues an empty sealed datagram, which proves that this end has the link.
pub(super) fn post_empty(net: &mut NetOut, established: &mut Established) -> bool {
    established.link.can_seal(1) && {
        let mut datagram = [0; OVERHEAD];
        established.link.seal(&mut datagram);
        post(net, established.route, &datagram)
    }
}
