//! An agent's sockets in the `io_uring` backend.

use std::os::fd::{AsRawFd, OwnedFd};

use super::{
    ring::{PollSlot, Ring, Target},
    send::Sends,
};
use crate::io::{
    backend::IoWork,
    burst::Burst,
    completions::{CompletionQueue, Outcome},
    net::{NetOp, NetOut},
    plain::datagram::prepare_arrivals,
    socket::{Interest, Socket, SocketToken},
};

/// The sockets of one agent, by the slots of their handles.
#[derive(Default)]
pub(super) struct AgentSockets {
    open: Vec<Option<OpenSocket>>,
    /// How far this agent's rounds of receives start ahead of the backend's rotation. It grows when
    /// a round ends early, so that no socket starves while more are busy than a turn can serve.
    pub(super) lead: usize,
}

pub(super) struct OpenSocket {
    pub(super) handle: Socket,
    pub(super) target: Target,
    /// Whether the kernel takes `UDP_SEGMENT` for this socket's route.
    pub(super) segments: bool,
    pub(super) way: Way,
    interest: Interest,
    /// `None` for a socket that only sends, or when the ring has no more.
    poll: Option<PollSlot>,
    burst: Burst,
    /// Closed last, when neither the ring's table nor a poll holds the socket any more.
    pub(super) fd: OwnedFd,
}

/// How the rest of what a turn sends on a socket goes out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Linked,
    /// A send failed: with plain calls.
    OneByOne,
    /// The socket was full: what is staged behind the refused send is refused too.
    Refused,
}

impl AgentSockets {
    /// Takes everything staged; what is sent is done when this returns.
    pub(super) fn perform(
        &mut self,
        net: &mut NetOut,
        sends: &mut Sends,
        ring: &mut Ring,
        inbox: &mut CompletionQueue,
        work: &mut IoWork,
    ) {
        sends.begin(&mut net.small);
        for socket in self.open.iter_mut().flatten() {
            socket.way = Way::Linked;
        }
        for op in net.staged.drain(..) {
            match op {
                NetOp::Adopt {
                    socket,
                    token,
                    interest,
                } => self.adopt(socket, token, interest, ring),
                NetOp::Send(send) => {
                    debug_assert_eq!(self.get(send.socket.slot).handle, send.socket, "adopted");
                    sends.add(send);
                }
                NetOp::Release { ticket, socket } => {
                    // What was staged before it goes out before it.
                    sends.perform(self, ring, inbox, work);
                    self.close(usize::from(socket.slot), ring);
                    inbox.push_completion(ticket, Outcome::Done);
                }
            }
        }
        sends.perform(self, ring, inbox, work);
        sends.end(&mut net.small);
        net.taken();
    }

    /// Closes all sockets of an agent that is gone.
    pub(super) fn close_all(&mut self, ring: &mut Ring) {
        for slot in 0..self.open.len() {
            self.close(slot, ring);
        }
    }

    /// Slots in use, open or not.
    pub(super) fn slots(&self) -> usize {
        self.open.len()
    }

    /// How many receives to ask for in a turn on the socket in a slot, and by what name. A socket whose poll has not fired is empty.
    pub(super) fn receives(
        &mut self,
        slot: usize,
        turn: usize,
        ring: &Ring,
    ) -> Option<(usize, Target)> {
        let socket = self.open[slot].as_mut()?;
        let is_empty = socket.poll.as_ref().is_some_and(|poll| ring.is_armed(poll));
        let receives = socket.interest == Interest::Receive && !is_empty;
        receives.then(|| (socket.burst.next(turn), socket.target))
    }

    /// A receive of this loop brought something; gives the socket's handle for the mail.
    pub(super) fn filled(&mut self, slot: usize) -> Option<Socket> {
        let socket = self.open[slot].as_mut()?;
        socket.burst.came();
        Some(socket.handle)
    }

    /// How many of them are read.
    pub(super) fn receiving(&self) -> usize {
        let open = self.open.iter().flatten();
        open.filter(|socket| socket.interest == Interest::Receive)
            .count()
    }

    /// Arms the poll of the socket in a slot: behind the receives of this turn, so that it tells whether there is more.
    pub(super) fn arm_one(&self, slot: usize, ring: &mut Ring) {
        if let Some(socket) = &self.open[slot]
            && let Some(poll) = &socket.poll
        {
            ring.arm(poll, socket.target);
        }
    }

    /// Arms the polls of all sockets that receive; returns whether each has one.
    pub(super) fn arm(&self, ring: &mut Ring) -> bool {
        let mut all = true;
        for socket in self.open.iter().flatten() {
            match &socket.poll {
                Some(poll) => ring.arm(poll, socket.target),
                None => all &= socket.interest == Interest::SendOnly,
            }
        }
        all
    }

    pub(super) fn get(&mut self, slot: u16) -> &mut OpenSocket {
        self.open[usize::from(slot)]
            .as_mut()
            .expect("the desk hands out handles of adopted sockets only")
    }

    fn adopt(&mut self, handle: Socket, token: SocketToken, interest: Interest, ring: &mut Ring) {
        let fd = token.source.into_os();
        let poll = match interest {
            Interest::Receive => {
                prepare_arrivals(fd.as_raw_fd(), token.is_offloaded, token.times_arrivals);
                ring.take_poll()
            }
            Interest::SendOnly => None,
        };
        let slot = usize::from(handle.slot);
        if self.open.len() <= slot {
            self.open.resize_with(slot + 1, || None);
        }
        self.open[slot] = Some(OpenSocket {
            handle,
            target: ring.register_socket(fd.as_raw_fd()),
            segments: token.is_offloaded,
            way: Way::Linked,
            interest,
            poll,
            burst: Burst::default(),
            fd,
        });
    }

    /// Closes a socket: when this returns, nothing of it is in flight and its port is free.
    fn close(&mut self, slot: usize, ring: &mut Ring) {
        let Some(mut socket) = self.open[slot].take() else {
            return;
        };
        if let Some(poll) = socket.poll.take() {
            ring.give_back_poll(poll);
        }
        ring.unregister(socket.target);
    }
}
