//! An agent's submission queue for network operations. Each operation returns a ticket that
//! identifies its completion. A send takes a `Span`, which is a byte range of a memory region.

use std::{marker, net::SocketAddr, os::fd::AsFd, sync::Arc};

use super::{
    socket::{Interest, Socket, SocketToken},
    table::Slots,
    ticket::{AgentId, Full, Lane, Ticket, Tickets},
    watches::{Watch, WatchOp},
};
use crate::mem::Span;

/// The maximum number of sends that an agent can queue in one duty cycle.
pub const SENDS_PER_TURN: usize = 256;
/// The maximum number of sockets per agent.
pub const SOCKETS_PER_AGENT: u16 = 8192;
/// The maximum length of a frame that is sent by copying instead of by reference to a span.
pub const SMALL_SEND_BYTES: usize = 2048;

/// An agent's submission queue for network operations, which are submitted after its duty cycle.
///
/// # Threading
/// The queue belongs to one agent on one thread.
#[derive(Debug)]
pub struct NetOut {
    tickets: Tickets,
    sockets: Slots,
    pub(crate) staged: Vec<NetOp>,
    sends: usize,
    /// The bytes of the small frames that were copied in this duty cycle.
    pub(crate) small: Vec<u8>,
    pub(crate) watches: Vec<WatchOp>,
}

/// A queued network operation.
#[derive(Debug)]
pub(crate) enum NetOp {
    Adopt {
        socket: Socket,
        token: SocketToken,
        interest: Interest,
    },
    Send(Send),
    Release {
        ticket: Ticket,
        socket: Socket,
    },
}

/// A queued send of one datagram, or of several equal-sized ones if `segment` is set.
#[derive(Clone, Debug)]
pub(crate) struct Send {
    pub(crate) ticket: Ticket,
    pub(crate) socket: Socket,
    pub(crate) payload: Payload,
    /// The length of each datagram except the last, or `None` for a single datagram.
    pub(crate) segment: Option<u16>,
    /// The destination, or `None` on a connected socket.
    pub(crate) to: Option<SocketAddr>,
}

#[derive(Clone, Debug)]
pub(crate) enum Payload {
    Span(Span),
    /// A range of [`NetOut::small`].
    Small {
        at: usize,
        len: usize,
    },
}

impl NetOut {
    pub(crate) fn new(agent: AgentId) -> Self {
        Self {
            tickets: Tickets::of(agent, Lane::Net),
            sockets: Slots::new("an agent's socket table", SOCKETS_PER_AGENT),
            staged: Vec::with_capacity(SENDS_PER_TURN + 16),
            sends: 0,
            small: Vec::with_capacity(SENDS_PER_TURN * 256),
            watches: Vec::new(),
        }
    }

    /// Reserves a slot in the agent's socket table.
    pub(crate) fn reserve(&mut self) -> Result<Socket, Full> {
        let (slot, generation) = self.sockets.take()?;
        Ok(Socket { slot, generation })
    }

    /// Has the thread wait for a non-blocking descriptor of the application, such as a TCP socket. The
    /// thread waits in its ring, or in `epoll` on the plain backend.
    ///
    /// A completion with the returned ticket and `Ok(())` arrives whenever the descriptor becomes readable
    /// or writable, or its peer closes it. This is edge-triggered, so read, write or accept until the
    /// call would block. If the descriptor cannot be watched, as in a simulation, the only
    /// completion is a failure.
    ///
    /// The descriptor stays open until [`Self::unwatch`] is called or the agent ends.
    pub fn watch(&mut self, descriptor: Arc<dyn AsFd + marker::Send + Sync>) -> Ticket {
        let ticket = self.tickets.issue();
        self.watches
            .push(WatchOp::Add(Watch { ticket, descriptor }));
        ticket
    }

    /// Ends a watch. Completions that it has already caused may still be delivered.
    pub fn unwatch(&mut self, ticket: Ticket) {
        self.watches.push(WatchOp::Remove(ticket));
    }

    /// Resets the queue after the backend has taken its operations.
    pub(crate) fn taken(&mut self) {
        self.staged.clear();
        self.small.clear();
        self.sends = 0;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.staged.is_empty() && self.watches.is_empty()
    }

    fn room(&self) -> Result<(), Full> {
        if self.sends < SENDS_PER_TURN {
            return Ok(());
        }
        Err(Full {
            what: "a duty cycle's send queue",
            limit: SENDS_PER_TURN,
        })
    }

    fn stage(
        &mut self,
        socket: Socket,
        payload: Payload,
        segment: Option<u16>,
        to: Option<SocketAddr>,
    ) -> Result<Ticket, Full> {
        self.must_hold(socket);
        self.room()?;
        let ticket = self.tickets.issue();
        self.sends += 1;
        self.staged.push(NetOp::Send(Send {
            ticket,
            socket,
            payload,
            segment,
            to,
        }));
        Ok(ticket)
    }

    fn must_hold(&self, socket: Socket) {
        assert!(
            self.sockets.holds(socket.slot, socket.generation),
            "{socket:?} was already released"
        );
    }
}

/// The operations on UDP sockets, which only Taranis's own agents use. The backend performs the sends
/// with `MSG_DONTWAIT`, in order per socket. Each ticket is returned in exactly one completion.
impl Socket {
    /// Transfers a bound socket to this thread's backend, and returns its handle.
    ///
    /// # Errors
    /// [`Full`] if the agent already holds `SOCKETS_PER_AGENT` sockets. The socket is then
    /// closed.
    pub fn adopt(net: &mut NetOut, token: SocketToken, interest: Interest) -> Result<Self, Full> {
        let socket = net.reserve()?;
        net.staged.push(NetOp::Adopt {
            socket,
            token,
            interest,
        });
        Ok(socket)
    }

    /// Queues a send of the span's bytes as one datagram. The span keeps its region alive until the
    /// completion.
    ///
    /// # Errors
    /// [`Full`] if `SENDS_PER_TURN` sends are already queued in this duty cycle.
    ///
    /// # Panics
    /// Panics if the socket has been released. Only this agent's own handles are valid.
    pub fn send(
        self,
        net: &mut NetOut,
        span: Span,
        to: Option<SocketAddr>,
    ) -> Result<Ticket, Full> {
        net.stage(self, Payload::Span(span), None, to)
    }

    /// Queues a send of the span's bytes as datagrams of `segment` bytes each (`UDP_SEGMENT`). The
    /// last one may be shorter.
    ///
    /// # Errors
    /// As [`Self::send`].
    ///
    /// # Panics
    /// As [`Self::send`], and if the span is not 1 to 64 segments long.
    pub fn send_segments(
        self,
        net: &mut NetOut,
        span: Span,
        segment: u16,
        to: Option<SocketAddr>,
    ) -> Result<Ticket, Full> {
        let segments = span.len().div_ceil(segment.max(1).into());
        assert!(
            (1..=64).contains(&segments),
            "{segments} segments in one send; 1 to 64 are allowed"
        );
        net.stage(self, Payload::Span(span), Some(segment), to)
    }

    /// Copies a small frame, such as a status message, NAK or setup frame, and queues it as one
    /// datagram.
    ///
    /// # Errors
    /// As [`Self::send`].
    ///
    /// # Panics
    /// As [`Self::send`], and if the frame is longer than `SMALL_SEND_BYTES`.
    pub fn send_copy(
        self,
        net: &mut NetOut,
        frame: &[u8],
        to: Option<SocketAddr>,
    ) -> Result<Ticket, Full> {
        let (at, len) = (net.small.len(), frame.len());
        assert!(
            len <= SMALL_SEND_BYTES,
            "{len} bytes; at most {SMALL_SEND_BYTES} are copied"
        );
        net.room()?;
        net.small.extend_from_slice(frame);
        net.stage(self, Payload::Small { at, len }, None, to)
    }

    /// Closes a socket. The completion arrives once none of its operations is in flight and its
    /// port is free.
    ///
    /// # Panics
    /// Panics if the socket has already been released.
    pub fn release(self, net: &mut NetOut) -> Ticket {
        net.must_hold(self);
        net.sockets.give_back(self.slot);
        let ticket = net.tickets.issue();
        net.staged.push(NetOp::Release {
            ticket,
            socket: self,
        });
        ticket
    }
}

/// Returns how many more sends can be queued in this duty cycle.
#[inline]
pub fn remaining_sends(net: &NetOut) -> usize {
    SENDS_PER_TURN - net.sends
}

/// Calls `visit` for each datagram queued in this duty cycle, with as many of its first bytes
/// as fit into `head`, its full length, and its destination (`None` on a connected socket).
pub fn peek_staged(
    net: &NetOut,
    head: &mut [u8],
    mut visit: impl FnMut(&[u8], usize, Option<SocketAddr>),
) {
    let most = head.len();
    for operation in &net.staged {
        let NetOp::Send(send) = operation else {
            continue;
        };
        match &send.payload {
            Payload::Small { at, len } => {
                visit(&net.small[*at..][..most.min(*len)], *len, send.to);
            }
            Payload::Span(span) => {
                let segment = send.segment.map_or_else(|| span.len(), usize::from).max(1);
                for at in (0..span.len()).step_by(segment) {
                    let len = segment.min(span.len() - at);
                    let head = &mut head[..most.min(len)];
                    if span.region().read(span.offset() + at, head).is_ok() {
                        visit(head, len, send.to);
                    }
                }
            }
        }
    }
}
