//! Carries a simulated datagram over a link and into the receive buffers of the destination
//! sockets.

use std::net::SocketAddr;

use fastrand::Rng;

use super::{Fate, Network, OnWire, OutgoingDatagram, Packet, ScheduledPacket, SocketId};
use crate::sim::{HostId, random::happens, settings::Link};

/// Linux sends one ICMP error per second to each other host, after a burst of six.
const REFUSAL_NS: u64 = 1_000_000_000;
const REFUSAL_BURST: u64 = 6;

/// The result of a datagram's arrival at its destination host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Arrival {
    /// The datagram was queued at this many sockets.
    Queued(usize),
    /// The datagram was dropped, because the socket's receive buffer was full.
    Overflowed,
    /// No socket matched. If the sender gets such errors and is reachable, this holds its socket and the
    /// delay of the port unreachable error.
    NoSocket(Option<(SocketId, u64)>),
}

impl Network {
    /// Sends a datagram over the link to its destination host or, for multicast, to each host with
    /// a member of the group.
    pub(super) fn launch(
        &mut self,
        leaving: &OutgoingDatagram<'_>,
        now_ns: u64,
        rng: &mut Rng,
        due: &mut Vec<ScheduledPacket>,
    ) {
        let &OutgoingDatagram {
            sender,
            host,
            from,
            to,
            bytes,
        } = leaving;
        let mut bytes: Box<[u8]> = bytes.into();
        if let Some(wire) = &mut self.wire {
            let mut on_wire = OnWire {
                from,
                to,
                bytes: &mut bytes,
            };
            if wire(&mut on_wire) == Fate::Lose {
                return;
            }
        }
        for to_host in self.hosts_of(host, from, to) {
            let packet = Packet {
                from,
                to,
                to_host,
                sender,
                bytes: bytes.clone(),
            };
            self.travel(host, packet, now_ns, rng, due);
        }
    }

    /// Returns a datagram that no socket has sent, once for each host that it reaches. Its source
    /// must be the address of a host, and it does not cross a cut link.
    pub(in crate::sim) fn injected(
        &self,
        from: SocketAddr,
        to: SocketAddr,
        bytes: &[u8],
    ) -> Vec<Packet> {
        let host = self.addresses.get(&from.ip());
        let hosts = host.map(|host| {
            let all = self.hosts_of(*host, from, to).into_iter();
            all.filter(|to_host| !self.cut.contains(&(*host, *to_host)))
        });
        let packet = |to_host| Packet {
            from,
            to,
            to_host,
            sender: SocketId(u64::MAX),
            bytes: bytes.into(),
        };
        hosts.into_iter().flatten().map(packet).collect()
    }

    /// Delivers a datagram to the matching sockets on its destination host.
    pub(in crate::sim) fn arrive(&mut self, packet: Packet, now_ns: u64) -> Arrival {
        self.close_dropped();
        if packet.to.ip().is_multicast() {
            return self.arrive_at_group(&packet);
        }
        let there = self.ports.get(&(packet.to_host, packet.to.port()));
        let there = there.into_iter().flatten();
        let fitting = there.filter_map(|id| {
            let socket = &self.sockets[*id];
            let exact = socket.local.ip() == packet.to.ip();
            let wild =
                socket.local.ip().is_unspecified() && socket.local.is_ipv4() == packet.to.is_ipv4();
            let connected = socket.peer.is_some();
            let fits = (exact || wild) && socket.peer.is_none_or(|peer| peer == packet.from);
            // Linux prefers a connected socket, then one bound to the exact address, and among
            // equals the one that was bound last.
            fits.then_some(((connected, exact, *id), *id))
        });
        let Some((_, id)) = fitting.max() else {
            return Arrival::NoSocket(self.return_path(&packet, now_ns));
        };
        let socket = self.sockets.get_mut(id);
        let socket = socket.expect("a socket in the port table is in the socket table");
        if socket.put(packet) {
            Arrival::Queued(1)
        } else {
            Arrival::Overflowed
        }
    }

    fn arrive_at_group(&mut self, packet: &Packet) -> Arrival {
        let mut queued = 0;
        for socket in self.sockets.values_mut() {
            let fits = socket.host == packet.to_host
                && socket.receives_group(packet.to.ip(), packet.to_host, packet.from.ip())
                && socket.local.port() == packet.to.port()
                && (socket.local.ip().is_unspecified() || socket.local.ip() == packet.to.ip());
            if fits && socket.put(packet.clone()) {
                queued += 1;
            }
        }
        Arrival::Queued(queued)
    }

    fn return_path(&mut self, packet: &Packet, now_ns: u64) -> Option<(SocketId, u64)> {
        let sender = self.sockets.get(packet.sender)?;
        let back = (packet.to_host, sender.host);
        // An error counts against the allowance also if its socket ignores it.
        if let Some(allowances) = self.allowances.as_mut().filter(|_| back.0 != back.1) {
            let whole_ns = allowances.entry(back).or_default();
            if *whole_ns > now_ns + (REFUSAL_BURST - 1) * REFUSAL_NS {
                return None;
            }
            *whole_ns = now_ns.max(*whole_ns) + REFUSAL_NS;
        }
        if sender.peer.is_none() && !sender.reports_refusals || self.cut.contains(&back) {
            return None;
        }
        Some((packet.sender, self.link(back.0, back.1).delay.least_ns))
    }

    fn hosts_of(&self, host: HostId, from: SocketAddr, to: SocketAddr) -> Vec<HostId> {
        if !to.ip().is_multicast() {
            return self.host_of(host, to.ip()).into_iter().collect();
        }
        let sockets = self.sockets.values();
        let members = sockets.filter(|socket| socket.receives_group(to.ip(), host, from.ip()));
        let mut hosts: Vec<_> = members.map(|socket| socket.host).collect();
        hosts.sort_unstable();
        hosts.dedup();
        hosts
    }

    fn travel(
        &mut self,
        host: HostId,
        packet: Packet,
        now_ns: u64,
        rng: &mut Rng,
        due: &mut Vec<ScheduledPacket>,
    ) {
        let way = (host, packet.to_host);
        let is_too_long = |longest: &usize| packet.bytes.len() > *longest;
        if self.cut.contains(&way) || self.longest.get(&way).is_some_and(is_too_long) {
            return;
        }
        let link = self.link(host, packet.to_host).clone();
        if happens(rng, link.loss_ppm) {
            return;
        }
        if happens(rng, link.duplicate_ppm) {
            let at = now_ns + link.delay.draw(rng) + link.reorder.draw(rng);
            due.push((at, packet.clone()));
        }
        let mut at = now_ns + link.delay.draw(rng);
        if happens(rng, link.reorder_ppm) {
            at += link.reorder.draw(rng);
        } else {
            let last = self.last_arrival.entry(way).or_default();
            at = at.max(*last);
            *last = at;
        }
        due.push((at, packet));
    }

    fn link(&self, from: HostId, to: HostId) -> &Link {
        self.links.get(&(from, to)).unwrap_or(if from == to {
            &self.loopback
        } else {
            &self.default_link
        })
    }
}
