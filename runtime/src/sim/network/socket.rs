//! A simulated UDP socket and its receive buffer.

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
};

use crossbeam_channel::Sender;

use super::Packet;
use crate::{
    io::SocketOptions,
    sim::{HostId, ProcessId},
};

/// The id of a simulated socket. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SocketId(pub(super) u64);

impl From<SocketId> for u64 {
    fn from(id: SocketId) -> Self {
        id.0
    }
}

/// The owner of a newly bound socket, until an agent adopts the socket for I/O. Dropping it closes
/// the socket.
#[derive(Debug)]
pub(crate) struct SocketHandle {
    id: SocketId,
    /// The channel that closes the socket on drop, or `None` once an agent has adopted it.
    close: Option<Sender<SocketId>>,
}

impl SocketHandle {
    pub(super) fn new(id: SocketId, close: Sender<SocketId>) -> Self {
        Self {
            id,
            close: Some(close),
        }
    }

    /// Returns the socket's id and makes the caller responsible for closing it.
    pub(crate) fn into_id(mut self) -> SocketId {
        self.close = None;
        self.id
    }
}

impl Drop for SocketHandle {
    fn drop(&mut self) {
        if let Some(close) = &self.close {
            // The send fails only if the simulation, and with it the socket, was already dropped.
            let _ = close.send(self.id);
        }
    }
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "an option, a property and an error of a socket, independent of each other"
)]
pub(in crate::sim) struct SimSocket {
    pub(super) host: HostId,
    pub(super) process: ProcessId,
    pub(super) local: SocketAddr,
    pub(super) peer: Option<SocketAddr>,
    pub(super) group: Option<IpAddr>,
    /// The address of the interface for sending and receiving multicast, if one was chosen.
    pub(super) interface: Option<IpAddr>,
    pub(super) reuses_address: bool,
    pub(super) takes_segments: bool,
    /// Whether a receive takes the error of a refused datagram, also without a connected peer.
    pub(super) reports_refusals: bool,
    /// Whether a datagram found no socket at its destination, so that the next send fails.
    pub(super) refused: bool,
    send_buffer_bytes: usize,
    receive_buffer_bytes: usize,
    /// The time until which the network device is busy with earlier sends, in picoseconds.
    busy_until_ps: u128,
    queue: VecDeque<Packet>,
    queued_bytes: usize,
}

/// The bytes of receive buffer that the kernel charges per datagram in addition to the payload.
const OVERHEAD_BYTES: usize = 256;

impl SimSocket {
    pub(super) fn new(
        host: HostId,
        process: ProcessId,
        local: SocketAddr,
        granted: &SocketOptions,
        takes_segments: bool,
    ) -> Self {
        Self {
            host,
            process,
            local,
            peer: granted.connect,
            group: granted
                .multicast
                .as_ref()
                .and_then(|multicast| multicast.join),
            interface: granted
                .multicast
                .as_ref()
                .map(|multicast| multicast.interface)
                .filter(|interface| !interface.is_unspecified()),
            reuses_address: granted.reuse_address,
            takes_segments,
            reports_refusals: false,
            refused: false,
            send_buffer_bytes: granted.send_buffer_bytes,
            receive_buffer_bytes: granted.receive_buffer_bytes,
            busy_until_ps: 0,
            queue: VecDeque::new(),
            queued_bytes: 0,
        }
    }

    /// Returns whether this socket receives `group` from the given sender. It must have joined the
    /// group on the matching interface, and loopback traffic stays on its host.
    pub(super) fn receives_group(&self, group: IpAddr, host: HostId, from: IpAddr) -> bool {
        let is_on_loopback = self.interface.is_some_and(|ip| ip.is_loopback());
        self.group == Some(group)
            && is_on_loopback == from.is_loopback()
            && (!is_on_loopback || self.host == host)
    }

    /// Puts up to `len` bytes into the send buffer, `step` at a time, and returns how many fit. An
    /// empty buffer accepts even a datagram that is larger than the buffer.
    pub(super) fn occupy(&mut self, len: usize, step: usize, now_ns: u64, byte_ps: u64) -> usize {
        let now_ps = u128::from(now_ns) * 1_000;
        let byte_ps = u128::from(byte_ps);
        let mut busy_until = self.busy_until_ps.max(now_ps);
        let mut taken = 0;
        while taken < len {
            let next = step.min(len - taken) as u128;
            let waiting = (busy_until - now_ps).checked_div(byte_ps).unwrap_or(0);
            if waiting > 0 && waiting + next > self.send_buffer_bytes as u128 {
                break;
            }
            busy_until += next * byte_ps;
            taken += next as usize;
        }
        self.busy_until_ps = busy_until;
        taken
    }

    /// Puts a datagram into the receive buffer; returns whether there was room.
    pub(super) fn put(&mut self, packet: Packet) -> bool {
        let charge = packet.bytes.len() + OVERHEAD_BYTES;
        if self.queued_bytes + charge > self.receive_buffer_bytes.max(charge) {
            return false;
        }
        self.queued_bytes += charge;
        self.queue.push_back(packet);
        true
    }

    pub(super) fn has_undelivered(&self) -> bool {
        !self.queue.is_empty() || self.refused && self.reports_refusals
    }

    /// Takes the next datagram if `fits` accepts it.
    pub(super) fn take_if(&mut self, fits: impl FnOnce(&Packet) -> bool) -> Option<Packet> {
        if fits(self.queue.front()?) {
            self.take()
        } else {
            None
        }
    }

    pub(super) fn take(&mut self) -> Option<Packet> {
        let packet = self.queue.pop_front()?;
        self.queued_bytes -= packet.bytes.len() + OVERHEAD_BYTES;
        Some(packet)
    }
}
