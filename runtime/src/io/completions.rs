//! An agent's completion queue (`CompletionQueue`), which holds the datagrams and completions that have
//! arrived since its last duty cycle.

use std::{fmt, net::SocketAddr, vec::Drain};

use super::{
    blocking::Entry,
    files::FileToken,
    interfaces::InterfaceAddress,
    socket::{IoFailure, Socket, SocketToken},
    ticket::Ticket,
};
use crate::mem::Region;

/// An agent's datagrams and completions since its last turn. What it does not take in its turn is dropped afterwards.
#[derive(Debug, Default)]
pub struct CompletionQueue {
    datagrams: Vec<Received>,
    completions: Vec<Completion>,
}

impl CompletionQueue {
    /// The datagrams, in order of arrival per socket.
    pub fn datagrams(&self) -> impl Iterator<Item = Datagram<'_>> {
        self.runs().flat_map(Run::datagrams)
    }

    /// The same, as they came out of the sockets: neighbours that the kernel joined lie one behind the other.
    pub fn runs(&self) -> impl Iterator<Item = Run<'_>> {
        self.datagrams.iter().map(Received::run)
    }

    /// The same, each with the time at which the kernel got it, in ns since the epoch: `None` but on sockets of the system that
    /// were [asked for it](SocketToken::time_arrivals).
    pub fn timed_runs(&self) -> impl Iterator<Item = (Run<'_>, Option<i64>)> {
        self.datagrams.iter().map(|one| (one.run(), one.arrived_ns))
    }

    /// Takes the completions, in order of completion. An operation's ticket comes back exactly once.
    #[inline]
    pub fn take_completions(&mut self) -> Drain<'_, Completion> {
        self.completions.drain(..)
    }

    /// Takes the outcome of one operation, if it came: for those who share an agent's mail.
    pub fn take_outcome(&mut self, ticket: Ticket) -> Option<Outcome> {
        let at = self
            .completions
            .iter()
            .position(|done| done.ticket == ticket)?;
        Some(self.completions.remove(at).outcome)
    }

    /// Whether there is nothing.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.datagrams.is_empty() && self.completions.is_empty()
    }

    pub(crate) fn push_datagram(&mut self, received: Received) {
        self.datagrams.push(received);
    }

    pub(crate) fn push_completion(&mut self, ticket: Ticket, outcome: Outcome) {
        self.completions.push(Completion { ticket, outcome });
    }

    /// How many receives lie in it.
    pub(crate) fn receives(&self) -> usize {
        self.datagrams.len()
    }

    /// Empties it and gives the receive buffers back to their pool.
    pub(crate) fn recycle(&mut self, pool: &mut Vec<ReceiveBuffer>) {
        self.completions.clear();
        pool.extend(self.datagrams.drain(..).map(|received| received.buffer));
    }
}

/// One datagram.
#[derive(Clone, Copy, Debug)]
pub struct Datagram<'a> {
    /// The socket it came in on.
    pub socket: Socket,
    /// The sender.
    pub from: SocketAddr,
    /// Its bytes.
    pub bytes: &'a [u8],
}

/// One datagram, or several of one sender's that the kernel joined (`UDP_GRO`): all equally long but the last, which may be
/// shorter.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The socket they came in on.
    pub socket: Socket,
    /// The sender.
    pub from: SocketAddr,
    /// Their bytes, without anything between them.
    pub bytes: &'a [u8],
    /// Length of each datagram but the last; of a single one its own.
    pub segment: usize,
}

impl<'a> Run<'a> {
    /// Its datagrams, one by one.
    pub fn datagrams(self) -> impl Iterator<Item = Datagram<'a>> {
        // A datagram without bytes is one, too; chunks would make none of it.
        let whole = self.bytes.is_empty().then_some(self.bytes);
        let parts = self.bytes.chunks(self.segment.max(1));
        whole
            .into_iter()
            .chain(parts)
            .map(move |bytes| self.one(bytes))
    }

    /// The first of its datagrams.
    #[inline]
    pub fn first(&self) -> Datagram<'a> {
        self.one(&self.bytes[..self.segment.min(self.bytes.len())])
    }

    /// What is left behind the first datagrams, which have that many bytes together; `None` when those were all.
    #[inline]
    pub fn behind(self, bytes: usize) -> Option<Self> {
        let rest = self.bytes.get(bytes..).filter(|rest| !rest.is_empty())?;
        Some(Self {
            bytes: rest,
            ..self
        })
    }

    fn one(&self, bytes: &'a [u8]) -> Datagram<'a> {
        Datagram {
            socket: self.socket,
            from: self.from,
            bytes,
        }
    }
}

/// The end of one operation.
#[derive(Debug)]
pub struct Completion {
    /// What staging the operation returned.
    pub ticket: Ticket,
    /// How it ended.
    pub outcome: Outcome,
}

/// How an operation ended.
#[derive(Debug)]
pub enum Outcome {
    /// Bytes sent, read or written; fewer than asked for is not a failure of the system's.
    Moved(usize),
    /// A sync, a release, an unlink and the like took place.
    Done,
    /// A shared-memory object was created or opened.
    Region(Region),
    /// A durable file was opened.
    File(FileToken),
    /// A socket was bound.
    Socket(SocketToken),
    /// A host name was resolved: at least one address.
    Addresses(Vec<std::net::IpAddr>),
    /// The addresses of this machine's interfaces, in the system's order.
    Interfaces(Vec<InterfaceAddress>),
    /// A directory was read, in order of name.
    Entries(Vec<Entry>),
    /// The system refused.
    Failed(IoFailure),
}

/// A receive that filled (part of) a buffer: one datagram, or several of `segment` bytes when the kernel joined them.
pub(crate) struct Received {
    pub(crate) socket: Socket,
    pub(crate) from: SocketAddr,
    pub(crate) buffer: ReceiveBuffer,
    pub(crate) len: usize,
    /// Length of each datagram but the last; `None` when there is one.
    pub(crate) segment: Option<u16>,
    pub(crate) arrived_ns: Option<i64>,
}

/// Memory for one receive; owned by the kernel's side while a receive is under way, by the mail afterwards.
pub(crate) type ReceiveBuffer = Box<[u8]>;

/// Length of a receive buffer: no UDP datagram and no joined batch is longer.
pub(crate) const RECEIVE_BUFFER_BYTES: usize = 65_536;

impl Received {
    fn run(&self) -> Run<'_> {
        Run {
            socket: self.socket,
            from: self.from,
            bytes: &self.buffer[..self.len],
            segment: self.segment.map_or(self.len, usize::from),
        }
    }
}

impl fmt::Debug for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Received({} bytes from {} on {:?})",
            self.len, self.from, self.socket
        )
    }
}
