//! Batches the receives of all agents on a thread, once per loop iteration. A *round* is one such
//! batch, which is submitted to the ring together and then waited for.

use io_uring::opcode;

use super::{
    provided::{PREFIX_BYTES, PROVIDED_BUFFERS},
    ring::{Ring, Target, entry},
};
use crate::io::{
    completions::{RECEIVE_BUFFER_BYTES, ReceiveBuffer},
    plain::{
        RECEIVE_BUFFERS,
        datagram::{Message, RECEIVE_FLAGS},
        receive_buffer,
    },
};

/// A thread's receive buffers and pending receives.
///
/// # Soundness
/// During a round, the kernel writes to the headers and buffers of the pending receives. This value
/// owns both, and moves a buffer to an agent's completion queue only after the round has finished.
pub(super) struct Receives {
    pool: Vec<ReceiveBuffer>,
    messages: Box<[Message]>,
    pending: Vec<PendingReceive>,
}

/// A receive that has been queued on the ring.
pub(super) struct PendingReceive {
    /// The agent's index in the backend.
    pub(super) agent: usize,
    /// The socket's slot.
    pub(super) slot: usize,
    pub(super) buffer: ReceiveBuffer,
}

impl Receives {
    pub(super) fn new(round_capacity: usize) -> Self {
        let pool = (0..RECEIVE_BUFFERS + PROVIDED_BUFFERS)
            .map(|_| receive_buffer(PREFIX_BYTES + RECEIVE_BUFFER_BYTES))
            .collect();
        Self {
            pool,
            messages: (0..round_capacity).map(|_| Message::default()).collect(),
            pending: Vec::with_capacity(round_capacity),
        }
    }

    /// Returns the pool to which used receive buffers are returned.
    pub(super) fn pool(&mut self) -> &mut Vec<ReceiveBuffer> {
        &mut self.pool
    }

    /// Returns whether another receive fits into this round.
    pub(super) fn has_room(&self) -> bool {
        self.pending.len() < self.messages.len() && !self.pool.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Queues a receive for one datagram or one coalesced batch.
    ///
    /// # Panics
    /// Panics unless [`Self::has_room`] returns `true`.
    pub(super) fn ask(&mut self, agent: usize, slot: usize, target: Target, ring: &mut Ring) {
        if self.pending.is_empty() {
            ring.begin_round(0);
        }
        let at = self.pending.len();
        let buffer = self.pool.pop().expect("the caller checked for room");
        self.pending.push(PendingReceive {
            agent,
            slot,
            buffer,
        });
        let header = self.messages[at].incoming(&mut self.pending[at].buffer);
        let entry = entry!(target, fd => opcode::RecvMsg::new(fd, header).flags(RECEIVE_FLAGS as u32).build());
        // SAFETY: `MSG_DONTWAIT` makes the kernel receive inline. `self` owns the header and the
        // buffer and does not touch them until `finish`, which waits for the round. If that
        // unwinds, the backend leaks `self`.
        unsafe { ring.push_in_round(entry) };
    }

    /// Waits for the round, and calls `take` with each receive, its result and its message header.
    /// `take` returns the buffer if it does not keep it.
    pub(super) fn finish(
        &mut self,
        ring: &mut Ring,
        mut take: impl FnMut(PendingReceive, i32, &mut Message) -> Option<ReceiveBuffer>,
    ) {
        ring.finish_round();
        for (at, pending) in self.pending.drain(..).enumerate() {
            let unused = take(pending, ring.result(at), &mut self.messages[at]);
            self.pool.extend(unused);
        }
    }
}
