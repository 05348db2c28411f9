//! The encryption of one agent. It seals the frames that the agent sends, opens those that it
//! receives, and passes everything else to the handshakes.

use std::net::SocketAddr;

use taranis_runtime::{
    config::Setting as _,
    cycle::Cycle,
    io::{Full, NetOut, Outcome, Run, Socket, Ticket},
    mem::Span,
};

use super::{
    MS, Route,
    binding::{Binding, Peer},
    group_keys::{GroupFrame, GroupKeys},
    groups,
    handshakes::{Handshakes, Shared, initiations::Demand},
    link::Sealer,
    outlet::queue_run,
    pool::Pool,
    receiving::{Received, Receiving},
    reports::Reporter,
    sockets::{Addresses, Protection, Sockets, post_empty},
    table::{Need, Table},
    wire::{HEADER, Index, OVERHEAD},
};
use crate::{driver::event_log::EventLog, log::Origin};

/// The interval at which the timers of the links are checked.
const CHECK_NS: i64 = 100 * MS;
/// The maximum number of bytes of a datagram that are prefetched. The processor fetches the rest.
const PREFETCH_MAX: usize = 2_048;

/// A socket, and the address of a send unless the socket is connected.
type Target = (Socket, Option<SocketAddr>);

/// How frames travel to a target.
enum Way<'a> {
    Plain,
    Sealed(&'a mut Sealer),
    /// The frames must be sealed, and there is no link for them.
    None,
}

/// The encryption of the sender, of the receiver, or of the conductor's name gossip.
pub(crate) struct Links {
    shared: Shared,
    handshakes: Handshakes,
    pool: Pool,
    /// The buffer in which a control frame is sealed.
    scratch: Box<[u8]>,
    events: EventLog,
    /// The silence after which a link is forgotten.
    silence_ns: i64,
    check_ns: i64,
    needs: Vec<(Route, Need)>,
}

impl Links {
    /// The length of a buffer that holds any datagram, or any run of received ones.
    pub(crate) const SCRATCH_BYTES: usize = 1 << 16;

    pub(super) fn new(
        defaults: Protection,
        handshakes: Handshakes,
        reporter: Reporter,
        pool: Pool,
        events: EventLog,
        silence_ns: i64,
    ) -> Self {
        Self {
            shared: Shared {
                sockets: Sockets::new(defaults),
                table: Table::default(),
                reporter,
                linked: Vec::new(),
                has_revoked: false,
                now_ns: 0,
            },
            handshakes,
            pool,
            scratch: vec![0; Self::SCRATCH_BYTES].into(),
            events,
            silence_ns,
            check_ns: i64::MIN,
            needs: Vec::with_capacity(64),
        }
    }

    pub(crate) fn add_socket(
        &mut self,
        socket: Socket,
        protection: Protection,
        addresses: Addresses,
    ) {
        let (group, keys) = addresses
            .group
            .map(|it| self.handshakes.enter_group(it, self.shared.now_ns))
            .unwrap_or_default();
        self.shared
            .sockets
            .insert(socket, protection, addresses, group, keys);
        self.shared.reporter.counters.sockets.fetch_add(1);
    }

    /// Forgets a socket and its links, before the socket is released.
    pub(crate) fn remove_socket(&mut self, socket: Socket) {
        if self.shared.sockets.remove(socket) {
            self.shared.reporter.counters.sockets.fetch_add(-1);
            self.shared.table.retain(|link| link.route.0 != socket);
            self.shared.linked.retain(|route| route.0 != socket);
            self.handshakes.remove_socket(socket);
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        self.handshakes.has_work()
    }

    /// Begins a duty cycle.
    pub(crate) fn begin(&mut self, now_ns: i64) {
        self.shared.now_ns = now_ns;
    }

    /// Must see each completion before the agent does, which then counts only the bytes of frames.
    pub(crate) fn on_completion(&mut self, ticket: Ticket, outcome: &mut Outcome) {
        self.pool.on_completed(ticket, outcome);
    }

    /// Advances the handshakes and the timers, and returns the work count.
    pub(crate) fn poll(&mut self, net: &mut NetOut) -> usize {
        let Self {
            shared, handshakes, ..
        } = self;
        let work = handshakes.poll(shared, net);
        for at in 0..shared.linked.len() {
            groups::offer(shared, net, shared.linked[at]);
        }
        if shared.now_ns < self.check_ns && !shared.has_revoked {
            return work;
        }
        // The checks fall on ticks, at which other agents wake up too.
        self.check_ns = (shared.now_ns.div_euclid(CHECK_NS) + 1) * CHECK_NS;
        handshakes.expire(shared.now_ns);
        groups::check(shared, net);
        shared
            .table
            .check(shared.now_ns, self.silence_ns, &mut self.needs);
        for (route, need) in self.needs.drain(..) {
            match need {
                Need::KeepAlive(index) => {
                    if shared
                        .table
                        .get(route.0, index)
                        .is_some_and(|it| post_empty(net, it))
                    {
                        shared.table.on_kept_alive(route);
                    }
                }
                Need::Renewal => match shared.sockets.get(route.0) {
                    Some(socket) if socket.group.is_some_and(|it| it.is_sender) => {
                        groups::post_frame(shared, net, route, GroupFrame::Renew);
                    }
                    Some(socket) if socket.protection.is_required => {
                        handshakes.want(shared, route, Demand::Soon);
                    }
                    _ => handshakes.want(shared, route, Demand::Optional),
                },
            }
        }
        work
    }

    /// Returns a socket and an address between which a new link has come up. The agent should
    /// repeat the frames that may have been lost for want of it.
    pub(crate) fn take_linked(&mut self) -> Option<(Socket, SocketAddr)> {
        self.shared.linked.pop().map(|route| (route.0, route.1))
    }

    /// Ends a duty cycle.
    pub(crate) fn finish(&mut self, cycle: &mut Cycle<'_>) {
        self.handshakes.finish(cycle);
        cycle.wake.at(self.check_ns);
    }

    pub(super) fn origin(&self, socket: Socket, peer: Option<Peer>) -> Option<Origin> {
        let sockets = &self.shared.sockets;
        let protection = &sockets.get(socket)?.protection;
        let name = peer.and_then(|peer| self.handshakes.trust().name(peer.id));
        let origin = Origin::new(name.unwrap_or_default().to_owned(), protection.peers.show());
        Some(origin.with_ats(protection.is_required && !sockets.defaults().is_required))
    }

    pub(super) fn count_wrong_peer(&self) {
        self.shared.reporter.counters.wrong_peer.fetch_add(1);
    }

    pub(super) fn send_copy(
        &mut self,
        net: &mut NetOut,
        frame: &[u8],
        target: Target,
        recipient: Binding,
        demand: Demand,
    ) -> Result<Option<Ticket>, Full> {
        let ((socket, to), now_ns) = (target, self.shared.now_ns);
        let Self {
            shared, handshakes, ..
        } = self;
        let ticket = match way(shared, handshakes, target, recipient, 1, demand) {
            Way::None => return Ok(None),
            Way::Plain => socket.send_copy(net, frame, to)?,
            Way::Sealed(sealer) => {
                let datagram = &mut self.scratch[..frame.len() + OVERHEAD];
                datagram[HEADER..][..frame.len()].copy_from_slice(frame);
                sealer.seal(datagram);
                let ticket = socket.send_copy(net, datagram, to)?;
                self.pool.on_queued(ticket, datagram.len());
                shared
                    .reporter
                    .counters
                    .bytes_sealed
                    .fetch_add(frame.len() as i64);
                ticket
            }
        };
        self.events.frame_out(frame, to, now_ns);
        Ok(Some(ticket))
    }

    pub(super) fn reserve(
        &mut self,
        socket: Socket,
        span: &Span,
        segment: Option<u16>,
        count: usize,
    ) -> Result<(), Full> {
        if self.shared.sockets.get(socket).is_none() {
            return Ok(());
        }
        let (_, datagrams) = cut(span, segment);
        self.pool.reserve(span.len() + datagrams * OVERHEAD, count)
    }

    pub(super) fn send_run(
        &mut self,
        net: &mut NetOut,
        span: &Span,
        segment: Option<u16>,
        target: Target,
        recipient: Binding,
    ) -> Result<Option<Ticket>, Full> {
        let ((socket, to), now_ns) = (target, self.shared.now_ns);
        let (step, datagrams) = cut(span, segment);
        let Self {
            shared, handshakes, ..
        } = self;
        let ticket = match way(
            shared,
            handshakes,
            target,
            recipient,
            datagrams,
            Demand::Soon,
        ) {
            Way::None => return Ok(None),
            Way::Plain => queue_run(net, span, segment, socket, to)?,
            Way::Sealed(sealer) => {
                let fill = |sealed: &mut [u8]| seal_run(sealer, span, step, sealed);
                let sealed = self.pool.write(span.len() + datagrams * OVERHEAD, fill)?;
                let segment = segment.map(|length| length + OVERHEAD as u16);
                let ticket = queue_run(net, &sealed, segment, socket, to)?;
                self.pool.on_queued(ticket, step + OVERHEAD);
                shared
                    .reporter
                    .counters
                    .bytes_sealed
                    .fetch_add(span.len() as i64);
                ticket
            }
        };
        self.events.run_out(span, step, to, now_ns);
        Ok(Some(ticket))
    }

    /// See [`Outlet::open`](super::Outlet::open).
    pub(super) fn receive<'r>(
        &mut self,
        net: &mut NetOut,
        run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> Received<'r> {
        let mut receiving = Receiving {
            shared: &mut self.shared,
            handshakes: &mut self.handshakes,
            net,
        };
        let (taken, opened) = receiving.receive(run, scratch);
        if let Some(opened) = opened {
            self.events.run_in(opened.run, self.shared.now_ns);
        }
        (taken, opened)
    }
}

/// Decides how some datagrams travel to a target, and starts a handshake if it has no link.
fn way<'a>(
    shared: &'a mut Shared,
    handshakes: &mut Handshakes,
    target: Target,
    recipient: Binding,
    datagrams: usize,
    demand: Demand,
) -> Way<'a> {
    let (socket, to) = target;
    let Some(sealed) = shared.sockets.get(socket) else {
        return Way::Plain;
    };
    let may_be_plain = !sealed.protection.is_required;
    let route = match sealed.group {
        Some(group) if group.is_sender => {
            let sealer = shared.sockets.group_keys(socket).map(GroupKeys::sealer);
            return sealer
                .filter(|it| it.can_seal(datagrams))
                .map_or(Way::None, Way::Sealed);
        }
        Some(group) => recipient.0.map(|peer| (socket, group.address, peer.tag)),
        None => to.or(sealed.connected).map(|it| (socket, it, Index::NONE)),
    };
    let Some(route) = route else {
        return Way::None;
    };
    let (table, now_ns) = (&mut shared.table, shared.now_ns);
    if let Some(index) = table.for_sending(route, datagrams, may_be_plain, now_ns) {
        let found = shared.table.get(socket, index);
        let allowed = found.filter(|it| recipient.allows(it.peer));
        return allowed.map_or(Way::None, |it| Way::Sealed(&mut it.sealer));
    }
    if !may_be_plain {
        handshakes.want(shared, route, demand);
        return Way::None;
    }
    if !route.1.ip().is_multicast() && demand != Demand::Reply {
        handshakes.want(shared, route, Demand::Optional);
    }
    let counters = &shared.reporter.counters;
    counters.plain_passed.fetch_add(datagrams as i64);
    Way::Plain
}

/// Returns the length of each datagram of a run but the last, and the number of datagrams.
fn cut(span: &Span, segment: Option<u16>) -> (usize, usize) {
    let step = segment.map_or(span.len(), usize::from).max(1);
    (step, span.len().div_ceil(step))
}

/// Copies each `step` bytes of `frames` into a datagram in `sealed`, and seals it there.
fn seal_run(sealer: &mut Sealer, frames: &Span, step: usize, sealed: &mut [u8]) {
    for (datagram, at) in sealed.chunks_mut(step + OVERHEAD).zip((0..).step_by(step)) {
        let length = datagram.len() - OVERHEAD;
        let read = frames
            .region()
            .read(frames.offset() + at, &mut datagram[HEADER..][..length]);
        read.expect("a span lies inside its region");
        // The publisher's core has the next frames, and they arrive while these are sealed.
        frames.prefetch(at + step, step.min(PREFETCH_MAX));
        sealer.seal(datagram);
    }
}
