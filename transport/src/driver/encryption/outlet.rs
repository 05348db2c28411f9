//! The only way on which the sender and the receiver exchange frames with their sockets.

use std::net::SocketAddr;

use taranis_runtime::{
    io::{Full, NetOut, Run, Socket, Ticket, net::remaining_sends},
    mem::Span,
};

use super::{
    binding::{Binding, Peer},
    handshakes::initiations::Demand,
    links::Links,
    plain::LocalUsers,
};
use crate::log::Origin;

/// Received datagrams that hold plain Aeron frames.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opened<'a> {
    /// The datagrams. If a unicast link has carried them, their source is that link's address.
    pub(crate) run: Run<'a>,
    /// The peer that sealed them, or `None` if they arrived plain on a channel that allows that.
    pub(crate) peer: Option<Peer>,
}

/// An agent's send queue, together with its links if the driver has encryption.
///
/// A send returns no ticket if the frames had to be sealed and there is no link for them yet. They
/// then count as lost on the network.
pub(crate) struct Outlet<'a> {
    net: &'a mut NetOut,
    links: Option<&'a mut Links>,
    /// The only peer for which the frames that are sent now may be sealed. A multicast receiver
    /// needs it to find the link.
    recipient: Binding,
    users: Option<&'a mut LocalUsers>,
}

impl<'a> Outlet<'a> {
    #[inline]
    pub(crate) fn new(net: &'a mut NetOut, links: Option<&'a mut Links>) -> Self {
        Self {
            net,
            links,
            recipient: Binding::default(),
            users: None,
        }
    }

    /// Lets `users` decide who [may be sent messages](Self::may_reach).
    #[inline]
    pub(crate) const fn checked_by(mut self, users: &'a mut LocalUsers) -> Self {
        self.users = Some(users);
        self
    }

    #[inline]
    pub(crate) fn may_reach(&mut self, socket: Socket, peer: SocketAddr, now_ns: i64) -> bool {
        (self.users.as_mut()).is_none_or(|it| it.may_reach(socket, peer, now_ns))
    }

    /// Makes the outlet seal only for the peer to which a stream is bound.
    #[inline]
    pub(crate) fn send_only_to(&mut self, recipient: Binding) {
        self.recipient = recipient;
    }

    /// Returns how many more sends can be queued in this duty cycle.
    #[inline]
    pub(crate) fn remaining(&self) -> usize {
        remaining_sends(self.net)
    }

    /// Queues a copy of a small frame.
    #[inline]
    pub(crate) fn send_copy(
        &mut self,
        socket: Socket,
        frame: &[u8],
        to: Option<SocketAddr>,
    ) -> Result<Option<Ticket>, Full> {
        self.copy(frame, socket, to, Demand::Now)
    }

    /// Like [`Self::send_copy`], to an address that only an arriving datagram has named.
    #[inline]
    pub(crate) fn reply(
        &mut self,
        socket: Socket,
        frame: &[u8],
        to: SocketAddr,
    ) -> Result<Option<Ticket>, Full> {
        self.copy(frame, socket, Some(to), Demand::Reply)
    }

    #[inline]
    fn copy(
        &mut self,
        frame: &[u8],
        socket: Socket,
        to: Option<SocketAddr>,
        demand: Demand,
    ) -> Result<Option<Ticket>, Full> {
        match &mut self.links {
            None => socket.send_copy(self.net, frame, to).map(Some),
            Some(links) => links.send_copy(self.net, frame, (socket, to), self.recipient, demand),
        }
    }

    /// Queues a datagram, or several of `segment` bytes each.
    #[inline]
    pub(crate) fn send_run(
        &mut self,
        socket: Socket,
        span: &Span,
        segment: Option<u16>,
        to: Option<SocketAddr>,
    ) -> Result<Option<Ticket>, Full> {
        match &mut self.links {
            None => queue_run(self.net, span, segment, socket, to).map(Some),
            Some(links) => links.send_run(self.net, span, segment, (socket, to), self.recipient),
        }
    }

    /// Checks that there is memory to seal a run for `count` destinations.
    #[inline]
    pub(crate) fn reserve(
        &mut self,
        socket: Socket,
        span: &Span,
        segment: Option<u16>,
        count: usize,
    ) -> Result<(), Full> {
        match &mut self.links {
            None => Ok(()),
            Some(links) => links.reserve(socket, span, segment, count),
        }
    }

    /// Processes the first datagrams of a received run. Returns the number of bytes that it has
    /// used up, and the frames in them, which may lie in `scratch`.
    #[inline]
    pub(crate) fn open<'r>(
        &mut self,
        run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> (usize, Option<Opened<'r>>) {
        match &mut self.links {
            None => (run.bytes.len(), Some(Opened { run, peer: None })),
            Some(links) => links.receive(self.net, run, scratch),
        }
    }

    /// Returns the origin of an image whose SETUP frame has arrived on a sealed socket.
    pub(crate) fn origin(&self, socket: Socket, peer: Option<Peer>) -> Option<Origin> {
        self.links.as_ref()?.origin(socket, peer)
    }

    /// Counts a frame that a trusted peer has sent for a stream that is bound to another.
    pub(crate) fn count_wrong_peer(&self) {
        if let Some(links) = &self.links {
            links.count_wrong_peer();
        }
    }
}

#[inline]
pub(super) fn queue_run(
    net: &mut NetOut,
    span: &Span,
    segment: Option<u16>,
    socket: Socket,
    to: Option<SocketAddr>,
) -> Result<Ticket, Full> {
    match segment {
        Some(segment) => socket.send_segments(net, span.clone(), segment, to),
        None => socket.send(net, span.clone(), to),
    }
}
