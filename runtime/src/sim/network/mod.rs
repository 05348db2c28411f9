//! The simulated network, which carries datagrams between hosts over links that can delay and drop
//! them.

mod deliver;
mod socket;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use crossbeam_channel::{Receiver, Sender, unbounded};
use fastrand::Rng;

pub(crate) use self::socket::SocketHandle;
pub(super) use self::{
    deliver::Arrival,
    socket::{SimSocket, SocketId},
};
use super::{
    HostId, ProcessId, errno,
    numbered::Numbered,
    random::happens,
    settings::{Link, Settings, Sockets},
};
use crate::io::{InterfaceAddress, IoFailure, SocketOptions, SocketToken, socket::SocketSource};

/// The longest payload of a UDP datagram.
const LONGEST_DATAGRAM: usize = 65_507;
/// The maximum number of datagrams, and of bytes, that `UDP_GRO` coalesces into one receive.
const JOINED: usize = 64;
const JOINED_BYTES: usize = 65_535;
/// Linux's ephemeral port range, used for binds to port 0.
const EPHEMERAL: std::ops::Range<u16> = 32_768..61_000;

/// The sockets of all hosts, and the links between the hosts.
pub(super) struct Network {
    sockets: Numbered<SocketId, SimSocket>,
    ports: BTreeMap<(HostId, u16), Vec<SocketId>>,
    addresses: BTreeMap<IpAddr, HostId>,
    next_id: u64,
    links: BTreeMap<(HostId, HostId), Link>,
    cut: BTreeSet<(HostId, HostId)>,
    /// The longest datagram that each link carries, if it has a limit.
    longest: BTreeMap<(HostId, HostId), usize>,
    /// If ICMP errors are limited, the time at which each link has its whole allowance again.
    allowances: Option<BTreeMap<(HostId, HostId), u64>>,
    pub(super) cut_bug: Option<CutBug>,
    /// The arrival time of the last in-order datagram, for each pair of source and destination
    /// host.
    last_arrival: BTreeMap<(HostId, HostId), u64>,
    default_link: Link,
    loopback: Link,
    settings: Sockets,
    wire: Option<Wire>,
    dropped: (Sender<SocketId>, Receiver<SocketId>),
}

/// A hook that sees each datagram as it leaves its host, and may modify or drop it.
pub type Wire = Box<dyn FnMut(&mut OnWire<'_>) -> Fate>;

/// A datagram as it leaves its host.
#[derive(Debug)]
pub struct OnWire<'a> {
    /// The sender's address.
    pub from: SocketAddr,
    /// The destination address.
    pub to: SocketAddr,
    /// The payload, which the hook may modify.
    pub bytes: &'a mut [u8],
}

/// A `Wire` hook's decision about a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Forward the datagram. Its link may still lose it.
    Pass,
    /// Drop the datagram.
    Lose,
}

/// A deliberate bug in how the simulated network cuts links, to test that a simulation's invariant
/// checks detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CutBug {
    /// A cut link still carries datagrams.
    Leaks,
    /// A link stays cut after it is restored.
    Lasts,
}

/// A datagram in flight.
#[derive(Clone, Debug)]
pub(super) struct Packet {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    pub(super) to_host: HostId,
    pub(super) sender: SocketId,
    pub(super) bytes: Box<[u8]>,
}

/// A send: some bytes, as one datagram or several.
pub(super) struct SendRequest<'a> {
    pub(super) socket: SocketId,
    pub(super) bytes: &'a [u8],
    pub(super) segment: Option<u16>,
    pub(super) to: Option<SocketAddr>,
}

/// One datagram of a send.
struct OutgoingDatagram<'a> {
    sender: SocketId,
    host: HostId,
    from: SocketAddr,
    to: SocketAddr,
    bytes: &'a [u8],
}

/// A datagram with its arrival time.
pub(super) type ScheduledPacket = (u64, Packet);

impl Network {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            sockets: Numbered::new(),
            ports: BTreeMap::new(),
            addresses: BTreeMap::new(),
            next_id: 0,
            links: BTreeMap::new(),
            cut: BTreeSet::new(),
            longest: BTreeMap::new(),
            allowances: None,
            cut_bug: None,
            last_arrival: BTreeMap::new(),
            default_link: settings.link.clone(),
            loopback: settings.loopback.clone(),
            settings: settings.sockets.clone(),
            wire: None,
            dropped: unbounded(),
        }
    }

    pub(super) fn add_address(&mut self, ip: IpAddr, host: HostId) {
        let before = self.addresses.insert(ip, host);
        assert!(before.is_none(), "{ip} belongs to a host already");
    }

    pub(super) fn remove_addresses_of(&mut self, host: HostId) {
        self.addresses.retain(|_, owner| *owner != host);
    }

    /// Returns a host's interface addresses: the loopback ones on `lo`, and all others on `eth0`.
    pub(super) fn interfaces_of(&self, host: HostId) -> Vec<InterfaceAddress> {
        let own = self.addresses.iter().filter(|(_, owner)| **owner == host);
        let own = own.map(|(ip, _)| InterfaceAddress {
            name: "eth0".to_owned(),
            index: 2,
            address: *ip,
            prefix_length: if ip.is_ipv4() { 24 } else { 64 },
            is_loopback: false,
            is_multicast: true,
        });
        let loopback = |address, prefix_length| InterfaceAddress {
            name: "lo".to_owned(),
            index: 1,
            address,
            prefix_length,
            is_loopback: true,
            is_multicast: false,
        };
        let loopbacks = [
            loopback(Ipv4Addr::LOCALHOST.into(), 8),
            loopback(Ipv6Addr::LOCALHOST.into(), 128),
        ];
        let mut all: Vec<_> = loopbacks.into_iter().chain(own).collect();
        // The system lists IPv4 first.
        all.sort_by_key(|one| one.address.is_ipv6());
        all
    }

    pub(super) fn set_link(&mut self, from: HostId, to: HostId, link: Link) {
        self.links.insert((from, to), link);
    }

    pub(super) fn set_cut(&mut self, from: HostId, to: HostId, is_cut: bool) {
        if is_cut && self.cut_bug != Some(CutBug::Leaks) {
            self.cut.insert((from, to));
        } else if self.cut_bug != Some(CutBug::Lasts) {
            self.cut.remove(&(from, to));
        }
    }

    pub(super) fn limit_datagrams(&mut self, from: HostId, to: HostId, longest: Option<usize>) {
        match longest {
            Some(longest) => self.longest.insert((from, to), longest),
            None => self.longest.remove(&(from, to)),
        };
    }

    pub(super) fn limit_refusals(&mut self, limits: bool) {
        self.allowances = limits.then(BTreeMap::new);
    }

    pub(super) fn set_wire(&mut self, wire: Option<Wire>) {
        self.wire = wire;
    }

    /// Binds a socket with the given options (spec 03 §6.2), and fails with the same errors as
    /// Linux.
    pub(super) fn bind(
        &mut self,
        host: HostId,
        process: ProcessId,
        local: SocketAddr,
        options: &SocketOptions,
        rng: &mut Rng,
    ) -> Result<SocketToken, IoFailure> {
        let is_in_use = self.is_in_use(host, local, options);
        let ip = local.ip();
        let is_here =
            ip.is_unspecified() || ip.is_multicast() || self.host_of(host, ip) == Some(host);
        if !is_here {
            return Err(errno(libc::EADDRNOTAVAIL));
        }
        let port = match local.port() {
            0 => self.free_port(host, ip, rng)?,
            _ if is_in_use => return Err(errno(libc::EADDRINUSE)),
            port => port,
        };
        let local = SocketAddr::new(ip, port);
        let mut granted = options.clone();
        granted.send_buffer_bytes = self.grant(options.send_buffer_bytes);
        granted.receive_buffer_bytes = self.grant(options.receive_buffer_bytes);
        let id = SocketId(self.next_id);
        self.next_id += 1;
        let takes_segments = !happens(rng, self.settings.without_segments_ppm);
        let socket = SimSocket::new(host, process, local, &granted, takes_segments);
        self.sockets.insert(id, Box::new(socket));
        self.ports.entry((host, port)).or_default().push(id);
        let handle = SocketHandle::new(id, self.dropped.0.clone());
        // As on Linux, a connected socket reports the source address of the route to its peer.
        let source = options
            .connect
            .and_then(|to| self.source_ip(host, ip, to.ip()).ok());
        let local = SocketAddr::new(source.unwrap_or(ip), port);
        Ok(SocketToken::new(
            SocketSource::Simulated(handle),
            local,
            granted,
        ))
    }

    /// Returns whether another socket is already bound to the address.
    pub(super) fn is_in_use(
        &mut self,
        host: HostId,
        local: SocketAddr,
        options: &SocketOptions,
    ) -> bool {
        self.close_dropped();
        local.port() != 0 && self.conflicts(host, local, options.reuse_address)
    }

    /// Sends datagrams and appends them to `due` with their arrival times. Ordering, errors and
    /// partial sends match `sendmsg` with `MSG_DONTWAIT`.
    pub(super) fn send(
        &mut self,
        sending: &SendRequest<'_>,
        now_ns: u64,
        rng: &mut Rng,
        due: &mut Vec<ScheduledPacket>,
    ) -> Result<usize, IoFailure> {
        let refused_ppm = self.settings.refused_ppm;
        let byte_ps = self.settings.byte_ps;
        let socket = self.sockets.get_mut(sending.socket);
        let socket = socket.ok_or_else(|| errno(libc::EBADF))?;
        if std::mem::take(&mut socket.refused) {
            return Err(errno(libc::ECONNREFUSED));
        }
        let to = sending.to.or(socket.peer);
        let to = to.ok_or_else(|| errno(libc::EDESTADDRREQ))?;
        if to.port() == 0 {
            return Err(errno(libc::EINVAL));
        }
        let len = sending.bytes.len();
        let step = sending.segment.map_or(len, usize::from).max(1);
        if step.min(len) > LONGEST_DATAGRAM {
            return Err(errno(libc::EMSGSIZE));
        }
        let whole = sending.segment.is_none() || socket.takes_segments;
        let taken = if happens(rng, refused_ppm) {
            0
        } else {
            socket.occupy(len, if whole { len } else { step }, now_ns, byte_ps)
        };
        if taken == 0 && len > 0 {
            return Err(errno(libc::EAGAIN));
        }
        let (host, local) = (socket.host, socket.local);
        let ip = match socket.interface {
            Some(interface) if to.ip().is_multicast() => interface,
            _ => self.source_ip(host, local.ip(), to.ip())?,
        };
        let from = SocketAddr::new(ip, local.port());
        // An empty datagram is valid, but `chunks` would yield nothing for it.
        let empty = (len == 0).then_some(&[][..]);
        for bytes in empty.into_iter().chain(sending.bytes[..taken].chunks(step)) {
            let leaving = OutgoingDatagram {
                sender: sending.socket,
                host,
                from,
                to,
                bytes,
            };
            self.launch(&leaving, now_ns, rng, due);
        }
        Ok(taken)
    }

    /// Takes the next datagram from a socket's buffer. Depending on the seed, it also takes those
    /// that `UDP_GRO` could coalesce with it: from the same sender and of the same length, except
    /// that the last may be shorter.
    pub(super) fn receive(&mut self, socket: SocketId, rng: &mut Rng) -> Option<Vec<Packet>> {
        let joins = happens(rng, self.settings.joined_ppm);
        let socket = self.sockets.get_mut(socket)?;
        let first = socket.take()?;
        let (from, step) = (first.from, first.bytes.len());
        let mut packets = vec![first];
        while joins
            && step > 0
            && packets.len() < JOINED
            && (packets.len() + 1) * step <= JOINED_BYTES
        {
            let fits = |next: &Packet| next.from == from && (1..=step).contains(&next.bytes.len());
            let Some(next) = socket.take_if(fits) else {
                break;
            };
            let is_last = next.bytes.len() < step;
            packets.push(next);
            if is_last {
                break;
            }
        }
        Some(packets)
    }

    /// Whether a datagram is in a socket's buffer.
    pub(super) fn has_undelivered(&self, socket: SocketId) -> bool {
        self.sockets
            .get(socket)
            .is_some_and(SimSocket::has_undelivered)
    }

    /// Records a port unreachable error on a socket, so that its next send fails with
    /// `ECONNREFUSED`. Returns the socket's host, unless it is closed.
    pub(super) fn refuse(&mut self, socket: SocketId) -> Option<HostId> {
        let socket = self.sockets.get_mut(socket)?;
        socket.refused = true;
        Some(socket.host)
    }

    /// Returns the sockets that are bound to a host's address and a port.
    pub(super) fn bound_to(&self, address: SocketAddr) -> Vec<SocketId> {
        let host = self.addresses.get(&address.ip());
        let ids = host.and_then(|host| self.ports.get(&(*host, address.port())));
        ids.cloned().unwrap_or_default()
    }

    pub(super) fn report_refusals(&mut self, socket: SocketId) {
        if let Some(socket) = self.sockets.get_mut(socket) {
            socket.reports_refusals = true;
        }
    }

    /// Takes a socket's port unreachable error, if the socket reports those.
    pub(super) fn take_refusal(&mut self, socket: SocketId) -> bool {
        let socket = self.sockets.get_mut(socket);
        socket.is_some_and(|it| it.reports_refusals && std::mem::take(&mut it.refused))
    }

    /// Closes a socket; its port is free.
    pub(super) fn close(&mut self, id: SocketId) {
        if let Some(socket) = self.sockets.remove(id) {
            self.free_port_of(id, &socket);
        }
    }

    fn free_port_of(&mut self, id: SocketId, socket: &SimSocket) {
        let place = (socket.host, socket.local.port());
        if let Some(ids) = self.ports.get_mut(&place) {
            ids.retain(|other| *other != id);
            if ids.is_empty() {
                self.ports.remove(&place);
            }
        }
    }

    /// Closes all sockets of a process.
    pub(super) fn close_all_of(&mut self, process: ProcessId) {
        for (id, socket) in self.sockets.remove_if(|socket| socket.process == process) {
            self.free_port_of(SocketId(id), &socket);
        }
    }

    fn close_dropped(&mut self) {
        while let Ok(id) = self.dropped.1.try_recv() {
            self.close(id);
        }
    }

    /// Returns the host that `ip` refers to when `host` uses it.
    fn host_of(&self, host: HostId, ip: IpAddr) -> Option<HostId> {
        if ip.is_loopback() {
            return Some(host);
        }
        self.addresses.get(&ip).copied()
    }

    fn source_ip(&self, host: HostId, local: IpAddr, to: IpAddr) -> Result<IpAddr, IoFailure> {
        if !local.is_unspecified() && !local.is_multicast() {
            return Ok(local);
        }
        if self.host_of(host, to) == Some(host) {
            return Ok(to);
        }
        let own = self.addresses.iter();
        let own = own.filter(|(ip, owner)| **owner == host && ip.is_ipv4() == to.is_ipv4());
        let own = own.map(|(ip, _)| *ip).next();
        own.ok_or_else(|| errno(libc::ENETUNREACH))
    }

    fn conflicts(&self, host: HostId, local: SocketAddr, reuse: bool) -> bool {
        let there = self.ports.get(&(host, local.port()));
        let mut there = there.into_iter().flatten();
        there.any(|id| {
            let other = &self.sockets[*id];
            let (ip, theirs) = (local.ip(), other.local.ip());
            let overlap = ip.is_ipv4() == theirs.is_ipv4()
                && (ip == theirs || ip.is_unspecified() || theirs.is_unspecified());
            overlap && !(reuse && other.reuses_address)
        })
    }

    fn free_port(&self, host: HostId, ip: IpAddr, rng: &mut Rng) -> Result<u16, IoFailure> {
        let first = rng.u16(EPHEMERAL);
        let from_first = (first..EPHEMERAL.end).chain(EPHEMERAL.start..first);
        let free = from_first
            .into_iter()
            .find(|port| !self.conflicts(host, SocketAddr::new(ip, *port), false));
        free.ok_or_else(|| errno(libc::EADDRINUSE))
    }

    fn grant(&self, requested: usize) -> usize {
        match requested {
            0 => self.settings.default_buffer_bytes,
            requested => requested.min(self.settings.largest_buffer_bytes),
        }
    }
}
