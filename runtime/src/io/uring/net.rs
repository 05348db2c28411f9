//! An agent's sockets in the `io_uring` backend.

use std::{
    collections::VecDeque,
    os::fd::{AsRawFd, OwnedFd},
};

use super::{
    ring::{PollSlot, Ring, Target},
    send::Sends,
};
use crate::io::{
    IoQueues,
    backend::IoWork,
    burst::Burst,
    completions::{CompletionQueue, Outcome},
    net::NetOp,
    plain::{datagram::prepare_arrivals, errors},
    socket::{Interest, Socket, SocketToken},
    table::put,
    ticket::AgentId,
};

/// The sockets of one agent, by the slots of their handles.
#[derive(Default)]
pub(super) struct AgentSockets {
    open: Vec<Option<OpenSocket>>,
    /// The slots of the receiving sockets whose polls are not armed, in the order in which they are
    /// read. The others get no receives, which could overtake their multishot receive.
    pub(super) unarmed: VecDeque<u16>,
    /// The number of sockets that receive.
    receiving: usize,
    /// The slots of the sockets whose send mode has changed in this duty cycle.
    with_failures: Vec<u16>,
    /// The number of this agent's receives in the round (the batch of ring operations) that is
    /// being prepared.
    pub(super) pending_receives: usize,
}

pub(super) struct OpenSocket {
    pub(super) handle: Socket,
    pub(super) target: Target,
    /// Whether the kernel accepts `UDP_SEGMENT` for this socket's route.
    pub(super) segments: bool,
    reports_refusals: bool,
    send_mode: SendMode,
    interest: Interest,
    /// The slot of the socket's `io_uring` poll, which fires when a datagram arrives. It is `None`
    /// if the socket only sends or all slots are taken.
    poll: Option<PollSlot>,
    burst: Burst,
    /// The descriptor. It is closed last, once neither the ring's file table nor a poll holds the
    /// socket.
    pub(super) fd: OwnedFd,
}

/// How a socket's remaining sends of this duty cycle are performed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SendMode {
    Linked,
    /// A send failed, so the remaining ones use plain system calls.
    OneByOne,
    /// The send buffer was full, so the remaining sends fail too.
    Refused,
}

impl AgentSockets {
    /// Performs all queued network operations. The sends have completed when this returns.
    pub(super) fn perform(
        &mut self,
        queues: &mut IoQueues,
        sends: &mut Sends,
        ring: &mut Ring,
        inbox: &mut CompletionQueue,
        work: &mut IoWork,
    ) {
        let (agent, net) = (queues.agent, &mut queues.net);
        sends.swap_small(&mut net.small);
        for slot in self.with_failures.drain(..) {
            if let Some(socket) = &mut self.open[usize::from(slot)] {
                socket.send_mode = SendMode::Linked;
            }
        }
        for op in net.staged.drain(..) {
            match op {
                NetOp::Adopt {
                    socket,
                    token,
                    interest,
                } => self.adopt(agent, socket, token, interest, ring),
                NetOp::Send(send) => {
                    debug_assert_eq!(self.get(send.socket.slot).handle, send.socket, "adopted");
                    sends.add(send);
                }
                NetOp::Release { ticket, socket } => {
                    // Sends that were queued before the release go out first.
                    sends.perform(self, ring, inbox, work);
                    self.close(usize::from(socket.slot), ring);
                    inbox.push_completion(ticket, Outcome::Done);
                }
            }
        }
        sends.perform(self, ring, inbox, work);
        sends.swap_small(&mut net.small);
        net.taken();
    }

    /// Closes all sockets of an agent that has finished.
    pub(super) fn close_all(&mut self, ring: &mut Ring) {
        for slot in 0..self.open.len() {
            self.close(slot, ring);
        }
    }

    /// Returns the number of receives to queue for the socket in `slot`, and its ring target.
    pub(super) fn receives(&mut self, slot: usize, turn: usize) -> (usize, Target) {
        let socket = self.get(slot as u16);
        (socket.burst.next(turn), socket.target)
    }

    /// Notes that a socket must be read again, unless it has been closed.
    pub(super) fn on_poll_ended(
        &mut self,
        socket: Socket,
        result: i32,
        inbox: &mut CompletionQueue,
    ) {
        if self.holds(socket) {
            self.unarmed.push_back(socket.slot);
            self.on_receive(socket.slot.into(), result, inbox);
        }
    }

    /// Reports a refusal if that is the result of a receive on the socket in `slot`.
    pub(super) fn on_receive(&self, slot: usize, result: i32, inbox: &mut CompletionQueue) {
        if let Some(socket) = &self.open[slot]
            && socket.reports_refusals
            && result < 0
            && errors::take(socket.fd.as_raw_fd(), -result)
        {
            inbox.push_refusal(socket.handle);
        }
    }

    /// Records that a receive on the socket in `slot` returned data, and returns the socket's
    /// handle.
    pub(super) fn filled(&mut self, slot: usize) -> Option<Socket> {
        let socket = self.open[slot].as_mut()?;
        socket.burst.came();
        Some(socket.handle)
    }

    pub(super) fn has_receivers(&self) -> bool {
        self.receiving > 0
    }

    /// Returns whether `socket` is still open.
    pub(super) fn holds(&self, socket: Socket) -> bool {
        let open = self.open.get(usize::from(socket.slot));
        open.and_then(Option::as_ref)
            .is_some_and(|open| open.handle == socket)
    }

    /// Returns how the socket in `slot` performs its remaining sends of this duty cycle.
    pub(super) fn send_mode(&mut self, slot: u16) -> SendMode {
        self.get(slot).send_mode
    }

    /// Changes the send mode of the socket in `slot` until the end of this duty cycle.
    pub(super) fn set_send_mode(&mut self, slot: u16, mode: SendMode) {
        if std::mem::replace(&mut self.get(slot).send_mode, mode) == SendMode::Linked {
            self.with_failures.push(slot);
        }
    }

    /// Arms the polls of the sockets that their receives have emptied.
    pub(super) fn arm_emptied(&mut self, ring: &mut Ring) {
        self.arm_if(ring, Burst::has_emptied_socket);
    }

    /// Returns the descriptors of the sockets that receive.
    pub(super) fn receivers(&self) -> impl Iterator<Item = &OwnedFd> {
        let open = self.open.iter().flatten();
        let receiving = open.filter(|it| it.interest == Interest::Receive);
        receiving.map(|it| &it.fd)
    }

    /// Arms the polls of all receiving sockets, and returns whether each of them has one.
    pub(super) fn arm(&mut self, ring: &mut Ring) -> bool {
        self.arm_if(ring, |_| true);
        self.unarmed.is_empty()
    }

    fn arm_if(&mut self, ring: &mut Ring, is_due: impl Fn(&Burst) -> bool) {
        self.unarmed.retain(|slot| {
            if let Some(socket) = &mut self.open[usize::from(*slot)]
                && let Some(poll) = &socket.poll
                && is_due(&socket.burst)
            {
                socket.burst.reset();
                ring.arm(poll, socket.target);
                return false;
            }
            true
        });
    }

    pub(super) fn get(&mut self, slot: u16) -> &mut OpenSocket {
        self.open[usize::from(slot)]
            .as_mut()
            .expect("handles are only issued for adopted sockets")
    }

    fn adopt(
        &mut self,
        agent: AgentId,
        handle: Socket,
        token: SocketToken,
        interest: Interest,
        ring: &mut Ring,
    ) {
        let fd = token.source.into_os();
        let poll = match interest {
            Interest::Receive => {
                prepare_arrivals(fd.as_raw_fd(), token.is_offloaded, token.times_arrivals);
                ring.outside.add_socket(fd.as_raw_fd());
                self.receiving += 1;
                self.unarmed.reserve(self.receiving);
                self.unarmed.push_back(handle.slot);
                ring.take_poll(agent, handle)
            }
            Interest::SendOnly => None,
        };
        self.with_failures.reserve(usize::from(handle.slot) + 1);
        let socket = OpenSocket {
            handle,
            target: ring.register_socket(fd.as_raw_fd()),
            segments: token.is_offloaded,
            reports_refusals: token.reports_refusals,
            send_mode: SendMode::Linked,
            interest,
            poll,
            burst: Burst::default(),
            fd,
        };
        put(&mut self.open, handle.slot, socket);
    }

    /// Closes a socket. When this returns, none of its operations is in flight and its port is
    /// free.
    fn close(&mut self, slot: usize, ring: &mut Ring) {
        let Some(mut socket) = self.open[slot].take() else {
            return;
        };
        self.receiving -= usize::from(socket.interest == Interest::Receive);
        self.unarmed
            .retain(|unarmed| *unarmed != socket.handle.slot);
        if let Some(poll) = socket.poll.take() {
            ring.give_back_poll(poll);
        }
        ring.unregister(socket.target);
    }
}
