//! An agent's completion queue (`CompletionQueue`), which holds the datagrams and completions that
//! have arrived since its last duty cycle. Users see only its methods. Taranis's own agents read the
//! datagrams and the full outcomes with the functions of this module.

use std::{fmt, io, net::SocketAddr, ops::Range, vec::Drain};

use super::{
    blocking::Entry,
    files::FileToken,
    probes::interfaces::InterfaceAddress,
    socket::{IoFailure, Socket, SocketToken},
    ticket::Ticket,
};
use crate::mem::Region;

/// The datagrams and completions that have arrived for an agent since its last duty cycle. Anything
/// that the agent does not take in this duty cycle is dropped.
#[derive(Debug, Default)]
pub struct CompletionQueue {
    datagrams: Vec<Received>,
    completions: Vec<Completion>,
    /// The sockets whose peer has refused a datagram, if they report that.
    refusals: Vec<Socket>,
}

impl CompletionQueue {
    /// Takes the completions, in order of completion: the ticket of each operation, such as a
    /// [watch](super::NetOut::watch), and its result.
    pub fn take_completions(&mut self) -> impl Iterator<Item = (Ticket, io::Result<()>)> {
        drain(self).map(|done| match done.outcome {
            Outcome::Failed(failure) => (done.ticket, Err(failure.into())),
            _ => (done.ticket, Ok(())),
        })
    }

    /// Returns whether the queue holds no datagrams and no completions.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.datagrams.is_empty() && self.completions.is_empty() && self.refusals.is_empty()
    }

    pub(crate) fn push_refusal(&mut self, socket: Socket) {
        if !self.refusals.contains(&socket) {
            self.refusals.push(socket);
        }
    }

    pub(crate) fn push_datagram(&mut self, received: Received) {
        self.datagrams.push(received);
    }

    pub(crate) fn push_completion(&mut self, ticket: Ticket, outcome: Outcome) {
        self.completions.push(Completion { ticket, outcome });
    }

    /// Returns the number of receives in the queue, each of which holds one buffer.
    pub(crate) fn receives(&self) -> usize {
        self.datagrams.len()
    }

    /// Empties the queue and returns its receive buffers to `pool`.
    pub(crate) fn recycle(&mut self, pool: &mut Vec<ReceiveBuffer>) {
        self.completions.clear();
        self.refusals.clear();
        if !self.datagrams.is_empty() {
            pool.extend(self.datagrams.drain(..).map(|received| received.buffer));
        }
    }
}

/// Returns the datagrams, in order of arrival per socket.
pub fn datagrams(mail: &CompletionQueue) -> impl Iterator<Item = Datagram<'_>> {
    runs(mail).flat_map(Run::datagrams)
}

/// Returns the datagrams grouped by receive. Datagrams that the kernel coalesced form one
/// contiguous `Run`.
pub fn runs(mail: &CompletionQueue) -> impl Iterator<Item = Run<'_>> {
    mail.datagrams.iter().map(Received::run)
}

/// Like [`runs`], with the kernel's receive timestamp in nanoseconds since the epoch. The
/// timestamp is `None` unless the socket is a real one with [timestamps
/// enabled](SocketToken::time_arrivals).
pub fn timed_runs(mail: &CompletionQueue) -> impl Iterator<Item = (Run<'_>, Option<i64>)> {
    mail.datagrams.iter().map(|one| (one.run(), one.arrived_ns))
}

/// Takes the outcome of one operation, if it has arrived. This lets several components share
/// one agent's queue.
pub fn take_outcome(mail: &mut CompletionQueue, ticket: Ticket) -> Option<Outcome> {
    let at = mail
        .completions
        .iter()
        .position(|done| done.ticket == ticket)?;
    Some(mail.completions.remove(at).outcome)
}

/// Passes each completion to `take`, and keeps those that it returns, in order. Returns the
/// number that were taken.
#[inline]
pub fn offer(
    mail: &mut CompletionQueue,
    mut take: impl FnMut(Completion) -> Option<Completion>,
) -> usize {
    let count = mail.completions.len();
    for _ in 0..count {
        let left = take(mail.completions.remove(0));
        mail.completions.extend(left);
    }
    count - mail.completions.len()
}

/// Drains the completions, in order of completion. Each operation's ticket is returned exactly
/// once.
#[inline]
pub fn drain(mail: &mut CompletionQueue) -> Drain<'_, Completion> {
    mail.completions.drain(..)
}

/// Returns the sockets that have had a datagram refused since the agent's last duty cycle.
#[inline]
pub fn refused_sockets(mail: &CompletionQueue) -> &[Socket] {
    &mail.refusals
}

/// A received datagram.
#[derive(Clone, Copy, Debug)]
pub struct Datagram<'a> {
    /// The socket that received the datagram.
    pub socket: Socket,
    /// The sender's address.
    pub from: SocketAddr,
    /// The datagram's payload.
    pub bytes: &'a [u8],
}

/// One datagram, or several from one sender that the kernel coalesced (`UDP_GRO`). All have the
/// same length, except that the last may be shorter.
#[derive(Clone, Copy, Debug)]
pub struct Run<'a> {
    /// The socket that received the datagrams.
    pub socket: Socket,
    /// The sender's address.
    pub from: SocketAddr,
    /// The concatenated payloads.
    pub bytes: &'a [u8],
    /// The length of each datagram except the last, or the whole length if there is only one.
    pub segment: usize,
}

impl<'a> Run<'a> {
    /// Returns an iterator over the run's datagrams.
    pub fn datagrams(self) -> impl Iterator<Item = Datagram<'a>> {
        // An empty payload is still one datagram, but `chunks` would yield nothing for it.
        let whole = self.bytes.is_empty().then_some(self.bytes);
        let parts = self.bytes.chunks(self.segment.max(1));
        whole
            .into_iter()
            .chain(parts)
            .map(move |bytes| self.one(bytes))
    }

    /// Returns the run's first datagram.
    #[inline]
    pub fn first(&self) -> Datagram<'a> {
        self.one(&self.bytes[..self.segment.min(self.bytes.len())])
    }

    /// Returns the rest of the run after its first `bytes` bytes, which must be whole datagrams.
    /// Returns `None` if nothing is left.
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

/// The completion of one operation.
#[derive(Debug)]
pub struct Completion {
    /// The ticket that was returned when the operation was queued.
    pub ticket: Ticket,
    /// The operation's result.
    pub outcome: Outcome,
}

/// The result of an operation.
#[derive(Debug)]
pub enum Outcome {
    /// The number of bytes sent, read or written. It can be less than requested.
    Moved(usize),
    /// An operation without a return value, such as a sync, release or unlink, succeeded.
    Done,
    /// A shared-memory object was created or opened.
    Region(Region),
    /// A durable file was opened.
    File(FileToken),
    /// A socket was bound.
    Socket(SocketToken),
    /// A hostname was resolved to at least one address.
    Addresses(Vec<std::net::IpAddr>),
    /// The addresses of this machine's interfaces, in the system's order.
    Interfaces(Vec<InterfaceAddress>),
    /// The entries of a directory, sorted by name.
    Entries(Vec<Entry>),
    /// The operation failed with an operating system error.
    Failed(IoFailure),
}

/// The result of one receive: a single datagram, or several of `segment` bytes that the kernel
/// coalesced.
pub(crate) struct Received {
    pub(crate) socket: Socket,
    pub(crate) from: SocketAddr,
    pub(crate) buffer: ReceiveBuffer,
    /// The range of `buffer` that holds the datagrams.
    pub(crate) payload: Range<usize>,
    /// The length of each datagram except the last, or `None` for a single datagram.
    pub(crate) segment: Option<u16>,
    pub(crate) arrived_ns: Option<i64>,
}

/// The buffer for one receive. The backend owns it during the receive, and the completion queue
/// afterwards.
pub(crate) type ReceiveBuffer = Box<[u8]>;

/// The length of a receive buffer, which fits any UDP datagram or coalesced batch.
pub(crate) const RECEIVE_BUFFER_BYTES: usize = 65_536;

impl Received {
    fn run(&self) -> Run<'_> {
        let bytes = &self.buffer[self.payload.clone()];
        Run {
            socket: self.socket,
            from: self.from,
            bytes,
            segment: self.segment.map_or(bytes.len(), usize::from),
        }
    }
}

impl fmt::Debug for Received {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Received({} bytes from {} on {:?})",
            self.payload.len(),
            self.from,
            self.socket
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::ticket::{AgentId, Lane, Tickets};

    #[test]
    fn an_application_gets_each_ticket_once_with_its_result() {
        let mut tickets = Tickets::of(AgentId::default(), Lane::Net);
        let (ready, failed) = (tickets.issue(), tickets.issue());
        let mut mail = CompletionQueue::default();
        mail.push_completion(ready, Outcome::Done);
        mail.push_completion(failed, Outcome::Failed(IoFailure { errno: libc::EBADF }));
        let taken = mail.take_completions();
        let errors: Vec<_> = taken
            .map(|(ticket, result)| (ticket, result.err().and_then(|it| it.raw_os_error())))
            .collect();
        assert_eq!(errors, [(ready, None), (failed, Some(libc::EBADF))]);
        assert!(mail.is_empty());
    }
}
