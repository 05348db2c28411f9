//! An agent's sockets and network operations in the plain backend, which uses ordinary system calls
//! instead of `io_uring`.

use std::{
    io,
    os::fd::{AsRawFd, OwnedFd, RawFd},
};

use super::{
    datagram::{self, Message},
    errors,
    watch::Poller,
};
use crate::io::{
    backend::IoWork,
    burst::Burst,
    completions::{CompletionQueue, Outcome, ReceiveBuffer, Received},
    net::{NetOp, NetOut, Payload, Send},
    socket::{Interest, IoFailure, Socket, SocketToken},
    table::put,
};

/// The maximum number of receives in an agent's completion queue.
pub(crate) const RECEIVES_PER_AGENT: usize = 64;

#[derive(Default)]
pub(super) struct AgentSockets {
    open: Vec<Option<OpenSocket>>,
    first: usize,
    message: Box<Message>,
}

#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct OpenSocket {
    handle: Socket,
    fd: OwnedFd,
    interest: Interest,
    burst: Burst,
    /// Whether the kernel accepts `UDP_SEGMENT` for this socket's route.
    segments: bool,
    /// Whether the send buffer was full in this duty cycle. Later sends then fail too, because they
    /// could otherwise overtake the failed one if space became free.
    full: bool,
    reports_refusals: bool,
}

impl AgentSockets {
    /// Performs all network operations that the agent in slot `agent` has queued.
    pub(super) fn perform(
        &mut self,
        agent: u16,
        net: &mut NetOut,
        inbox: &mut CompletionQueue,
        watch: &mut Poller,
        work: &mut IoWork,
    ) {
        if net.is_empty() {
            return;
        }
        for socket in self.open.iter_mut().flatten() {
            socket.full = false;
        }
        for op in net.staged.drain(..) {
            match op {
                NetOp::Adopt {
                    socket,
                    token,
                    interest,
                } => {
                    let fd = self.adopt(socket, token, interest);
                    if interest == Interest::Receive {
                        watch.add(fd, key(agent, socket.slot));
                    }
                }
                NetOp::Send(send) => {
                    let outcome = match self.send(&send, &net.small, work) {
                        Ok(sent) => Outcome::Moved(sent),
                        Err(error) => Outcome::Failed(IoFailure::from(error)),
                    };
                    inbox.push_completion(send.ticket, outcome);
                }
                NetOp::Release { ticket, socket } => {
                    self.close(usize::from(socket.slot), watch);
                    inbox.push_completion(ticket, Outcome::Done);
                }
            }
        }
        net.taken();
    }

    /// Tries to receive on each of the agent's sockets, within the limits for one duty cycle.
    pub(super) fn receive(
        &mut self,
        turn: usize,
        inbox: &mut CompletionQueue,
        pool: &mut Vec<ReceiveBuffer>,
        work: &mut IoWork,
    ) {
        let (first, count) = (self.first, self.open.len());
        for slot in (0..count).map(|step| (first + step) % count) {
            self.receive_on(slot, turn, inbox, pool, work);
        }
        self.first = first.wrapping_add(1);
    }

    /// Receives on the socket in `slot`, within the limits for one duty cycle.
    pub(super) fn receive_on(
        &mut self,
        slot: usize,
        turn: usize,
        inbox: &mut CompletionQueue,
        pool: &mut Vec<ReceiveBuffer>,
        work: &mut IoWork,
    ) {
        if let Some(Some(socket)) = self.open.get_mut(slot)
            && socket.interest == Interest::Receive
        {
            socket.receive(turn, &mut self.message, inbox, pool, work);
        }
    }

    /// Closes all sockets of an agent that has finished.
    pub(super) fn close_all(&mut self, watch: &mut Poller) {
        for slot in 0..self.open.len() {
            self.close(slot, watch);
        }
    }

    fn close(&mut self, slot: usize, watch: &mut Poller) {
        if let Some(socket) = self.open[slot].take()
            && socket.interest == Interest::Receive
        {
            watch.remove(socket.fd.as_raw_fd());
        }
    }

    fn adopt(&mut self, handle: Socket, token: SocketToken, interest: Interest) -> RawFd {
        let fd = token.source.into_os();
        let raw = fd.as_raw_fd();
        if interest == Interest::Receive {
            datagram::prepare_arrivals(raw, token.is_offloaded, token.times_arrivals);
        }
        let socket = OpenSocket {
            handle,
            fd,
            interest,
            burst: Burst::default(),
            segments: token.is_offloaded,
            full: false,
            reports_refusals: token.reports_refusals,
        };
        put(&mut self.open, handle.slot, socket);
        raw
    }

    fn send(&mut self, send: &Send, small: &[u8], work: &mut IoWork) -> io::Result<usize> {
        let socket = self.open[usize::from(send.socket.slot)]
            .as_mut()
            .filter(|open| open.handle == send.socket);
        let socket = socket.expect("handles are only issued for adopted sockets");
        let (bytes, len) = match &send.payload {
            Payload::Span(span) => (span.as_ptr().cast_const(), span.len()),
            Payload::Small { at, len } => {
                work.copied_bytes += *len as u64;
                (small[*at..*at + *len].as_ptr(), *len)
            }
        };
        if socket.full {
            return Err(io::Error::from_raw_os_error(libc::EAGAIN));
        }
        let sent = socket.send(&mut self.message, bytes, len, send, work);
        if let Err(error) = &sent
            && error.raw_os_error() == Some(libc::EAGAIN)
        {
            socket.full = true;
        }
        sent
    }
}

/// Returns the epoll key for an agent's socket.
fn key(agent: u16, slot: u16) -> u32 {
    u32::from(agent) << 16 | u32::from(slot)
}

/// Splits an epoll key into the agent's slot and the socket's slot.
pub(super) fn slots(key: u32) -> (u16, usize) {
    ((key >> 16) as u16, (key & 0xffff) as usize)
}

impl OpenSocket {
    fn send(
        &mut self,
        message: &mut Message,
        bytes: *const u8,
        len: usize,
        send: &Send,
        work: &mut IoWork,
    ) -> io::Result<usize> {
        let fd = self.fd.as_raw_fd();
        let Some(segment) = send.segment else {
            work.system_calls += 1;
            // SAFETY: the payload, which is a span or part of the queue's copy buffer, stays alive
            // during the call.
            let sent = unsafe { datagram::send(fd, message, bytes, len, None, send.to) }?;
            work.datagrams_sent += 1;
            return Ok(sent);
        };
        if self.segments {
            work.system_calls += 1;
            // SAFETY: the payload stays alive during the call.
            match unsafe { datagram::send(fd, message, bytes, len, Some(segment), send.to) } {
                Err(error) if error.raw_os_error().is_some_and(datagram::refuses_segments) => {
                    self.segments = false;
                }
                Err(error) => return Err(error),
                Ok(sent) => {
                    work.datagrams_sent += sent.div_ceil(segment.max(1).into()) as u64;
                    return Ok(sent);
                }
            }
        }
        self.send_one_by_one(message, bytes, len, send, work)
    }

    /// Sends each segment separately. It stops at the first failure, so that nothing is reordered.
    fn send_one_by_one(
        &mut self,
        message: &mut Message,
        bytes: *const u8,
        len: usize,
        send: &Send,
        work: &mut IoWork,
    ) -> io::Result<usize> {
        let step = send.segment.map_or(len, |it| usize::from(it.max(1)));
        let fd = self.fd.as_raw_fd();
        let mut sent = 0;
        while sent < len {
            let (next, next_len) = (bytes.wrapping_add(sent), step.min(len - sent));
            work.system_calls += 1;
            // SAFETY: the caller's bytes are valid for `len`, and this segment lies within them.
            match unsafe { datagram::send(fd, message, next, next_len, None, send.to) } {
                Ok(_) => work.datagrams_sent += 1,
                Err(error) if sent == 0 => return Err(error),
                Err(error) => {
                    self.full |= error.raw_os_error() == Some(libc::EAGAIN);
                    break;
                }
            }
            sent += next_len;
        }
        Ok(sent)
    }

    fn receive(
        &mut self,
        turn: usize,
        message: &mut Message,
        inbox: &mut CompletionQueue,
        pool: &mut Vec<ReceiveBuffer>,
        work: &mut IoWork,
    ) {
        for _ in 0..self.burst.next(turn) {
            if inbox.receives() >= RECEIVES_PER_AGENT {
                return;
            }
            let Some(mut buffer) = pool.pop() else { return };
            work.system_calls += 1;
            match datagram::receive(self.fd.as_raw_fd(), message, &mut buffer) {
                Ok((len, from, segment)) => {
                    work.receives += 1;
                    self.burst.came();
                    inbox.push_datagram(Received {
                        socket: self.handle,
                        from,
                        buffer,
                        payload: 0..len,
                        segment,
                        arrived_ns: message.arrived_ns(),
                    });
                }
                Err(error) => {
                    // Either the socket is empty, or the peer's host rejected an earlier send. The
                    // socket stays usable.
                    let errno = IoFailure::from(error).errno;
                    if self.reports_refusals && errors::take(self.fd.as_raw_fd(), errno) {
                        inbox.push_refusal(self.handle);
                    }
                    pool.push(buffer);
                    return;
                }
            }
        }
    }
}
