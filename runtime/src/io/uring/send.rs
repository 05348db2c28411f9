//! Submits the sends that an agent queued in one duty cycle. A *round* is one batch of them, which
//! is submitted to the ring together and then waited for.
//!
//! A few single datagrams are sent with `sendto` instead, which is faster than the ring.
//!
//! Sends on the same socket are linked, so the kernel starts each one only after the previous one
//! has succeeded. A full socket buffer (`EAGAIN`) therefore fails all later sends too, and the
//! datagrams sent are a prefix of those queued. Without links, buffer space that became free
//! between two attempts would let the second send overtake the first.
//!
//! The kernel also cancels the rest of the chain when a send fails for any other reason. After the
//! first such failure, the remaining sends use plain system calls, in order. If they were linked
//! again, the next failure would cancel them again, and each failure would cost a resubmission of
//! all remaining sends.

use std::{mem, os::fd::AsRawFd};

use io_uring::{opcode, squeue::Flags};

use super::{
    net::{AgentSockets, SendMode},
    ring::{Ring, entry},
};
use crate::io::{
    backend::IoWork,
    completions::{CompletionQueue, Outcome},
    net::{Payload, Send},
    plain::{
        datagram::{self, Message, SEND_FLAGS, refuses_segments},
        errors,
    },
    socket::IoFailure,
};

/// The largest number of single datagrams that are sent without the ring.
const FEW_SENDS: usize = 4;

/// The sends of one duty cycle and their message headers. The value is reused for each duty cycle.
///
/// # Soundness
/// During a round, the kernel reads the headers, copied frames and spans of the queued sends. This
/// value owns all of them, and touches none until the round has finished.
#[derive(Default)]
pub(super) struct Sends {
    messages: Box<[Message]>,
    /// The agent's copied frames, held here while its sends are performed.
    small: Vec<u8>,
    staged: Vec<QueuedSend>,
    /// The messages to send, in order per socket.
    pieces: Vec<Piece>,
    /// The messages that remain for the next round.
    left: Vec<Piece>,
    /// Whether the staged sends are few enough to be sent without the ring.
    are_few: bool,
}

struct QueuedSend {
    send: Send,
    sent: usize,
    failure: Option<i32>,
}

/// One `sendmsg`: a whole send, or one of its segments if the kernel rejects segmented sends.
/// Pieces sort by socket, and then in queue order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Piece {
    socket: u16,
    send: usize,
    at: usize,
    len: usize,
    segment: Option<u16>,
}

impl Sends {
    pub(super) fn new(round_capacity: usize) -> Self {
        Self {
            messages: (0..round_capacity).map(|_| Message::default()).collect(),
            ..Self::default()
        }
    }

    /// Takes the agent's buffer of copied frames in exchange for an empty one, or gives it back.
    pub(super) fn swap_small(&mut self, small: &mut Vec<u8>) {
        mem::swap(&mut self.small, small);
    }

    pub(super) fn add(&mut self, send: Send) {
        self.staged.push(QueuedSend {
            send,
            sent: 0,
            failure: None,
        });
    }

    /// Performs all added sends, and posts their completions in queue order.
    pub(super) fn perform(
        &mut self,
        sockets: &mut AgentSockets,
        ring: &mut Ring,
        inbox: &mut CompletionQueue,
        work: &mut IoWork,
    ) {
        self.are_few = self.staged.len() <= FEW_SENDS
            && self.staged.iter().all(|it| it.send.segment.is_none());
        for at in 0..self.staged.len() {
            let send = &self.staged[at].send;
            let (len, copied) = match &send.payload {
                Payload::Span(span) => (span.len(), 0),
                Payload::Small { len, .. } => (*len, *len),
            };
            work.copied_bytes += copied as u64;
            let piece = Piece {
                socket: send.socket.slot,
                send: at,
                at: 0,
                len,
                segment: send.segment,
            };
            self.keep(piece, sockets, work);
        }
        mem::swap(&mut self.pieces, &mut self.left);
        while !self.pieces.is_empty() {
            self.pieces.sort_unstable();
            self.round(sockets, ring, work);
        }
        for staged in self.staged.drain(..) {
            let outcome = match staged.failure {
                Some(errno) if staged.sent == 0 => Outcome::Failed(IoFailure { errno }),
                _ => Outcome::Moved(staged.sent),
            };
            inbox.push_completion(staged.send.ticket, outcome);
        }
    }

    /// Submits as many pieces as fit into one round, and keeps the unsent ones for the next.
    fn round(&mut self, sockets: &mut AgentSockets, ring: &mut Ring, work: &mut IoWork) {
        let count = self.pieces.len().min(ring.round_capacity());
        ring.begin_round(count);
        for (at, message) in self.messages[..count].iter_mut().enumerate() {
            let piece = self.pieces[at];
            let send = &self.staged[piece.send].send;
            let bytes = piece.bytes(send, &self.small);
            let header = message.outgoing(bytes, piece.len, piece.segment, send.to);
            let target = sockets.get(piece.socket).target;
            let mut entry = entry!(target, fd => opcode::SendMsg::new(fd, header).flags(SEND_FLAGS as u32).build());
            if at + 1 < count && self.pieces[at + 1].socket == piece.socket {
                entry = entry.flags(Flags::IO_LINK);
            }
            // SAFETY: `MSG_DONTWAIT` makes the kernel send inline. `self` owns the header, address,
            // control bytes and payload, and does not touch them until the round has finished. If
            // that unwinds, the backend leaks `self`.
            unsafe { ring.push_in_round(entry) };
        }
        ring.finish_round();
        for at in 0..count {
            let result = ring.result(at);
            work.ring_sends += u64::from(result >= 0);
            if result < 0 {
                errors::take(sockets.get(self.pieces[at].socket).fd.as_raw_fd(), -result);
            }
            self.handle_result(self.pieces[at], result, sockets, work);
        }
        for at in count..self.pieces.len() {
            self.keep(self.pieces[at], sockets, work);
        }
        self.pieces.clear();
        mem::swap(&mut self.pieces, &mut self.left);
    }

    /// Sends a piece with a plain system call, between two rounds.
    fn send_now(&mut self, piece: Piece, sockets: &mut AgentSockets, work: &mut IoWork) {
        let fd = sockets.get(piece.socket).fd.as_raw_fd();
        let send = &self.staged[piece.send].send;
        let bytes = piece.bytes(send, &self.small);
        work.system_calls += 1;
        // SAFETY: `self` owns the bytes during the call, and the kernel has finished with the last
        // round's headers.
        let sent = unsafe {
            datagram::send(
                fd,
                &mut self.messages[0],
                bytes,
                piece.len,
                piece.segment,
                send.to,
            )
        };
        let result = match sent {
            Ok(sent) => sent as i32,
            Err(error) => -error.raw_os_error().unwrap_or(libc::EIO),
        };
        self.handle_result(piece, result, sockets, work);
    }

    fn handle_result(
        &mut self,
        piece: Piece,
        result: i32,
        sockets: &mut AgentSockets,
        work: &mut IoWork,
    ) {
        if let Ok(sent) = usize::try_from(result) {
            let step = piece.segment.map_or(piece.len, usize::from).max(1);
            work.datagrams_sent += piece.len.div_ceil(step).max(1) as u64;
            self.staged[piece.send].sent += sent;
            return;
        }
        match -result {
            // An earlier send in the chain failed, and its error determines whether this one is
            // retried.
            libc::ECANCELED => self.keep(piece, sockets, work),
            libc::EAGAIN => {
                sockets.set_send_mode(piece.socket, SendMode::Refused);
                self.staged[piece.send].fail(libc::EAGAIN);
            }
            errno if piece.segment.is_some() && refuses_segments(errno) => {
                sockets.get(piece.socket).segments = false;
                self.keep(piece, sockets, work);
            }
            errno => {
                sockets.set_send_mode(piece.socket, SendMode::OneByOne);
                self.staged[piece.send].fail(errno);
            }
        }
    }

    /// Handles a piece that the ring did not send. The piece fails, is split into segments, is sent
    /// now with a plain system call, or waits for the next round.
    fn keep(&mut self, piece: Piece, sockets: &mut AgentSockets, work: &mut IoWork) {
        let mode = sockets.send_mode(piece.socket);
        let staged = &mut self.staged[piece.send];
        if mode == SendMode::Refused {
            staged.fail(libc::EAGAIN);
        }
        if staged.failure.is_some() {
            return;
        }
        match piece.segment {
            Some(segment) if !sockets.get(piece.socket).segments => {
                for part in piece.parts(segment) {
                    self.keep(part, sockets, work);
                }
            }
            _ if self.are_few || mode == SendMode::OneByOne => self.send_now(piece, sockets, work),
            _ => self.left.push(piece),
        }
    }
}

impl Piece {
    /// Returns a pointer to the piece's payload.
    fn bytes(&self, send: &Send, small: &[u8]) -> *const u8 {
        let bytes = match &send.payload {
            Payload::Span(span) => span.as_ptr().cast_const(),
            Payload::Small { at, .. } => small[*at..].as_ptr(),
        };
        bytes.wrapping_add(self.at)
    }

    /// Splits the piece into one piece per segment.
    fn parts(self, segment: u16) -> impl Iterator<Item = Self> {
        let step = usize::from(segment.max(1));
        (0..self.len).step_by(step).map(move |at| Self {
            at,
            len: step.min(self.len - at),
            segment: None,
            ..self
        })
    }
}

impl QueuedSend {
    /// Records an error, unless the send already has one.
    fn fail(&mut self, errno: i32) {
        self.failure.get_or_insert(errno);
    }
}
