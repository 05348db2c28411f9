//! The encryption of one agent. It seals the frames that the agent sends, opens those that it
//! receives, and passes everything else to the handshakes.

use std::net::SocketAddr;

use taranis_runtime::{
    cycle::Cycle,
    io::{Full, NetOut, Outcome, Run, Socket, SocketToken, Ticket},
    mem::Span,
};

use super::{
    MS, Route,
    binding::Binding,
    handshakes::{Handshakes, Shared},
    initiations::Demand,
    link::{Link, Rejection},
    outlet::{Opened, queue_run},
    pool::Pool,
    reports::{Problem, Reporter},
    sockets::{Protection, Sockets, post_empty},
    table::{Need, Table},
    wire::{HEADER, Index, Message, OVERHEAD},
};
use crate::{driver::event_log::EventLog, frame::Frame};

/// The interval at which the timers of the links are checked.
const CHECK_NS: i64 = 100 * MS;

/// A socket, and the address of a send unless the socket is connected.
type Target = (Socket, Option<SocketAddr>);

/// How frames travel to a target.
enum Way<'a> {
    Plain,
    Sealed(&'a mut Link),
    /// The frames must be sealed, and there is no link for them.
    None,
}

/// The addresses of a socket: its own, and the one to which it is connected.
pub(crate) type Addresses = (SocketAddr, Option<SocketAddr>);

/// The encryption of the sender or of the receiver.
pub(crate) struct Links {
    shared: Shared,
    handshakes: Handshakes,
    pool: Pool,
    /// The buffer in which one datagram is sealed.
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
        handshakes: Handshakes,
        reporter: Reporter,
        pool: Pool,
        events: EventLog,
        silence_ns: i64,
    ) -> Self {
        Self {
            shared: Shared {
                sockets: Sockets::default(),
                table: Table::default(),
                reporter,
                linked: Vec::new(),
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

    /// Returns the addresses of a socket that is about to be adopted.
    pub(crate) fn addresses(token: &SocketToken) -> Addresses {
        (token.local_address(), token.granted().connect)
    }

    pub(crate) fn add_socket(
        &mut self,
        socket: Socket,
        protection: Protection,
        addresses: Addresses,
    ) {
        self.shared.sockets.insert(socket, protection, addresses);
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
        if shared.now_ns < self.check_ns {
            return work;
        }
        // The checks fall on ticks, at which other agents wake up too.
        self.check_ns = (shared.now_ns.div_euclid(CHECK_NS) + 1) * CHECK_NS;
        handshakes.expire(shared.now_ns);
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
                Need::Renewal => {
                    let socket = shared.sockets.get(route.0);
                    let is_required = socket.is_some_and(|it| it.protection.is_required);
                    let demand = if is_required {
                        Demand::Soon
                    } else {
                        Demand::Optional
                    };
                    handshakes.want(shared, route, demand);
                }
            }
        }
        work
    }

    /// Returns a socket and an address between which a new link has come up. The agent should
    /// repeat the frames that may have been lost for want of it.
    pub(crate) fn take_linked(&mut self) -> Option<Route> {
        self.shared.linked.pop()
    }

    /// Ends a duty cycle.
    pub(crate) fn finish(&mut self, cycle: &mut Cycle<'_>) {
        self.handshakes.finish(cycle);
        cycle.wake.at(self.check_ns);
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
    ) -> Result<Option<Ticket>, Full> {
        let ((socket, to), now_ns) = (target, self.shared.now_ns);
        let Self {
            shared, handshakes, ..
        } = self;
        let ticket = match way(shared, handshakes, target, recipient, (1, Demand::Now)) {
            Way::None => return Ok(None),
            Way::Plain => net.send_copy(socket, frame, to)?,
            Way::Sealed(link) => {
                let datagram = &mut self.scratch[..frame.len() + OVERHEAD];
                datagram[HEADER..][..frame.len()].copy_from_slice(frame);
                link.seal(datagram);
                let ticket = net.send_copy(socket, datagram, to)?;
                self.pool.on_queued(ticket, datagram.len(), false);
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
        (span, segment): (&Span, Option<u16>),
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
        (span, segment): (&Span, Option<u16>),
        target: Target,
        recipient: Binding,
    ) -> Result<Option<Ticket>, Full> {
        let ((step, datagrams), now_ns) = (cut(span, segment), self.shared.now_ns);
        let Self {
            shared, handshakes, ..
        } = self;
        let ticket = match way(
            shared,
            handshakes,
            target,
            recipient,
            (datagrams, Demand::Soon),
        ) {
            Way::None => return Ok(None),
            Way::Plain => queue_run(net, (span, segment), target)?,
            Way::Sealed(link) => {
                let sealed = self.pool.take(span.len() + datagrams * OVERHEAD)?;
                seal_run(link, (span, step), &mut self.scratch, &sealed);
                let segment = segment.map(|length| length + OVERHEAD as u16);
                let ticket = queue_run(net, (&sealed, segment), target)?;
                self.pool.on_queued(ticket, step + OVERHEAD, true);
                shared
                    .reporter
                    .counters
                    .bytes_sealed
                    .fetch_add(span.len() as i64);
                ticket
            }
        };
        self.events.run_out((span, step), target.1, now_ns);
        Ok(Some(ticket))
    }

    /// See [`Outlet::open`](super::Outlet::open).
    pub(super) fn receive<'r>(
        &mut self,
        net: &mut NetOut,
        run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> (usize, Option<Opened<'r>>) {
        let (taken, opened) = self.dispatch(net, run, scratch);
        if let Some(opened) = opened {
            self.events.run_in(opened.run, self.shared.now_ns);
        }
        (taken, opened)
    }

    fn dispatch<'r>(
        &mut self,
        net: &mut NetOut,
        run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> (usize, Option<Opened<'r>>) {
        let Self {
            shared, handshakes, ..
        } = self;
        if shared.sockets.get(run.socket).is_none() {
            return (run.bytes.len(), Some(Opened { run, peer: None }));
        }
        let (from, first) = ((run.socket, run.from), run.first().bytes);
        match Message::parse(first) {
            Some(Message::Data(sealed)) => return self.open(net, sealed.index, run, scratch),
            Some(Message::Plain) => return receive_plain(shared, run),
            Some(Message::First {
                initiator,
                side,
                body,
            }) => handshakes.on_first(shared, net, from, (initiator, side), body),
            Some(Message::Second(index, body)) => handshakes.on_second(shared, from, index, body),
            Some(Message::Third(index, body)) => {
                handshakes.on_third(shared, net, (from, index), body)
            }
            Some(Message::UnknownIndex(remote)) => {
                if let Some(route) = shared.table.doubted(from, remote, shared.now_ns) {
                    handshakes.want(shared, route, Demand::Now);
                }
            }
            None => {
                shared.reporter.counters.forged.fetch_add(1);
            }
        }
        (first.len(), None)
    }

    fn open<'r>(
        &mut self,
        net: &mut NetOut,
        index: Index,
        run: Run<'r>,
        scratch: &'r mut [u8],
    ) -> (usize, Option<Opened<'r>>) {
        let (shared, first) = (&mut self.shared, run.first().bytes.len());
        let now_ns = shared.now_ns;
        let Some(link) = shared.table.get(run.socket, index) else {
            shared.reporter.counters.unknown_index.fetch_add(1);
            shared
                .sockets
                .hint(net, (run.socket, run.from), index, now_ns);
            return (first, None);
        };
        let opening = link.open(index, run, scratch);
        let (route, peer) = (link.route, Some(link.peer));
        if opening.datagrams > 0 {
            link.active_ns = now_ns;
            if !link.is_confirmed {
                self.handshakes.confirm(shared, route, index);
            }
        }
        shared.table.on_received(route, &opening, now_ns);
        let counters = &shared.reporter.counters;
        if let Some(rejection) = opening.rejection {
            match rejection {
                Rejection::Replayed => counters.replayed.fetch_add(1),
                Rejection::Forged => counters.forged.fetch_add(1),
            };
        }
        if opening.length == 0 {
            return (opening.taken, None);
        }
        counters.bytes_opened.fetch_add(opening.length as i64);
        let run = Run {
            socket: run.socket,
            from: route.1,
            bytes: &scratch[..opening.length],
            segment: first - OVERHEAD,
        };
        (opening.taken, Some(Opened { run, peer }))
    }
}

/// Decides how some datagrams travel to a target, and starts a handshake if it has no link.
fn way<'a>(
    shared: &'a mut Shared,
    handshakes: &mut Handshakes,
    (socket, to): Target,
    recipient: Binding,
    (datagrams, demand): (usize, Demand),
) -> Way<'a> {
    let Some(sealed) = shared.sockets.get(socket) else {
        return Way::Plain;
    };
    let may_be_plain = !sealed.protection.is_required;
    let Some(address) = to.or(sealed.connected) else {
        return Way::None;
    };
    let route = (socket, address);
    if let Some(index) = shared
        .table
        .for_sending(route, (datagrams, may_be_plain), shared.now_ns)
    {
        let found = shared.table.get(socket, index);
        let allowed = found.filter(|it| recipient.allows(it.peer));
        return allowed.map_or(Way::None, |it| Way::Sealed(&mut it.link));
    }
    if !address.ip().is_multicast() {
        handshakes.want(
            shared,
            route,
            if may_be_plain {
                Demand::Optional
            } else {
                demand
            },
        );
    }
    if !may_be_plain {
        return Way::None;
    }
    shared
        .reporter
        .counters
        .plain_passed
        .fetch_add(datagrams as i64);
    Way::Plain
}

/// Returns the length of each datagram of a run but the last, and the number of datagrams.
fn cut(span: &Span, segment: Option<u16>) -> (usize, usize) {
    let step = segment.map_or(span.len(), usize::from).max(1);
    (step, span.len().div_ceil(step))
}

/// Seals each `step` bytes of `frames` into `sealed`, by way of `scratch`.
fn seal_run(link: &mut Link, (frames, step): (&Span, usize), scratch: &mut [u8], sealed: &Span) {
    for (number, at) in (0..frames.len()).step_by(step).enumerate() {
        let length = step.min(frames.len() - at);
        let datagram = &mut scratch[..length + OVERHEAD];
        let read = frames
            .region()
            .read(frames.offset() + at, &mut datagram[HEADER..][..length]);
        read.expect("a span lies inside its region");
        link.seal(datagram);
        let written = sealed
            .region()
            .write(sealed.offset() + at + number * OVERHEAD, datagram);
        written.expect("a span lies inside its region");
    }
}

/// Passes or drops the plain datagrams at the start of a run on a sealed socket.
fn receive_plain<'r>(shared: &mut Shared, run: Run<'r>) -> (usize, Option<Opened<'r>>) {
    let all = run.datagrams().map(|datagram| datagram.bytes);
    let plain = all.take_while(|bytes| Message::parse(bytes) == Some(Message::Plain));
    let (count, taken) = plain.fold((0, 0), |(count, sum), it| (count + 1, sum + it.len()));
    let required = shared
        .sockets
        .get(run.socket)
        .filter(|it| it.protection.is_required);
    let Some(local) = required.map(|socket| socket.local) else {
        shared.reporter.counters.plain_passed.fetch_add(count);
        let run = Run {
            bytes: &run.bytes[..taken],
            ..run
        };
        return (taken, Some(Opened { run, peer: None }));
    };
    shared.reporter.counters.plain_dropped.fetch_add(count);
    if Frame::decode(run.first().bytes).is_ok() {
        shared.reporter.report(Problem::Plain, run.from, shared.now_ns, || {
            format!(
                "{} sends unencrypted frames to {local}, which drops them; turn encryption on in \
                 that driver, or add ats=false to the channel at both ends",
                run.from
            )
        });
    }
    (taken, None)
}
