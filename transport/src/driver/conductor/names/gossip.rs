//! The I/O side of the gossip protocol through which drivers resolve each other's names
//! (spec 03 §8.3). It manages the socket, the periodic announcements and the counters.

use std::{
    mem,
    net::{IpAddr, SocketAddr},
};

use taranis_runtime::{
    agent::Fault,
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Datagram, Interest, Outcome, Socket, SocketOptions, Ticket,
        completions, is_network_ticket, net::SMALL_SEND_BYTES,
    },
};

use super::{
    gossip_cache::GossipCache,
    peer_address::{PeerAddress, PeerOwner},
    resolve::Key,
};
use crate::{
    counters::{SystemCounter, bootstrap_key, type_id},
    driver::{
        conductor::{
            commands::reply::Refusal,
            completions::Completions,
            context::Context,
            counters::{AllocatedCounter, DriverCounters, Ids},
        },
        encryption::{Addresses, Links, Outlet},
        event_log::Code,
        name_settings::GossipSettings,
        send_failures::SendFailures,
        silence::IntervalTimer,
    },
    frame::{EntryFault, Resolution},
    uri::HostPort,
};

/// The maximum length of a resolution frame. It is independent of the configured MTU, so that any
/// network can carry it.
const FRAME_MAX: usize = 1_408;

const _: () = assert!(FRAME_MAX <= SMALL_SEND_BYTES);

/// The gossip state of a driver that has a resolver name.
pub(crate) struct Gossip {
    interface: SocketAddr,
    socket: State,
    gossip_cache: GossipCache,
    bootstrap: Vec<Bootstrap>,
    own_rounds: IntervalTimer,
    names_rounds: IntervalTimer,
    bootstrap_rounds: IntervalTimer,
    neighbors: AllocatedCounter,
    cache_entries: AllocatedCounter,
    /// The socket's encryption, if the driver has it, and the buffer into which it opens datagrams.
    links: Option<Box<Links>>,
    opened: Vec<u8>,
    failures: SendFailures,
}

#[derive(Clone, Copy, Debug)]
enum State {
    ToBind,
    Binding(Ticket),
    Open(Socket),
}

/// A configured bootstrap neighbour, to which this driver announces itself even before it has
/// received anything from that neighbour.
#[derive(Debug)]
struct Bootstrap {
    /// The neighbour's host and port as configured.
    text: String,
    /// The parsed address, or `None` if `text` is malformed.
    place: Option<PeerAddress>,
    counter: AllocatedCounter,
}

impl Bootstrap {
    fn address(&self) -> Option<SocketAddr> {
        self.place.as_ref().and_then(PeerAddress::address)
    }

    /// Updates the counter's label with the neighbour's current address.
    fn show_address(&self, counters: &DriverCounters) {
        let address = self.address();
        let resolved = address.map_or_else(String::new, |address| address.to_string());
        let label = format!("Bootstrap neighbor: name={} resolved={resolved}", self.text);
        counters.set_label(self.counter.id, &label);
    }
}

impl Gossip {
    /// Returns whether the socket still has to be opened, or a check of the bootstrap neighbours is
    /// due.
    pub(crate) fn has_work(&self, now_ns: i64) -> bool {
        !matches!(self.socket, State::Open(_))
            || now_ns >= self.bootstrap_rounds.next_ns()
            || self.links.as_ref().is_some_and(|links| links.has_work())
    }

    pub(crate) fn encrypt(&mut self, links: Box<Links>) {
        (self.links, self.opened) = (Some(links), vec![0; Links::SCRATCH_BYTES]);
    }

    /// Creates the gossip state and allocates its counters.
    pub(crate) fn new(
        settings: GossipSettings,
        counters: &mut DriverCounters,
    ) -> Result<Self, Refusal> {
        let ids = Ids::new(0, 0);
        let mut add =
            |type_id, key: &[u8], label: &str| counters.allocate(type_id, key, label, ids, 0);
        let interface = settings.interface;
        let neighbors = add(
            type_id::RESOLVER_NEIGHBORS,
            &[],
            &neighbors_label(interface),
        )?;
        let label = format!("Resolver cache entries: name={}", settings.name);
        let cache_entries = add(type_id::RESOLVER_CACHE, &[], &label)?;
        let mut bootstrap = Vec::with_capacity(settings.bootstrap.len());
        for (index, text) in (0..).zip(settings.bootstrap) {
            let counter = add(type_id::RESOLVER_BOOTSTRAP, &bootstrap_key(index), "")?;
            let name = HostPort::parse(Key::Endpoint.text(), &text).ok();
            bootstrap.push(Bootstrap {
                text,
                place: name.map(PeerAddress::to),
                counter,
            });
        }
        for one in &bootstrap {
            one.show_address(counters);
        }
        Ok(Self {
            interface,
            socket: State::ToBind,
            gossip_cache: GossipCache::new(settings.name, interface, settings.neighbor_timeout_ns),
            bootstrap,
            own_rounds: IntervalTimer::every(settings.own_interval_ns),
            names_rounds: IntervalTimer::every(settings.names_interval_ns),
            bootstrap_rounds: IntervalTimer::every(settings.bootstrap_interval_ns),
            neighbors,
            cache_entries,
            links: None,
            opened: Vec::new(),
            failures: SendFailures::default(),
        })
    }

    /// Returns an error for each bootstrap neighbour that is not a valid host and port.
    pub(crate) fn refusals(&self) -> impl Iterator<Item = Refusal> {
        let malformed = self.bootstrap.iter().filter(|one| one.place.is_none());
        malformed.map(|one| {
            Refusal::invalid(format!(
                "resolver_bootstrap_neighbor: `{}` is ignored; expected a host and a port",
                one.text
            ))
        })
    }

    /// Sends this driver's name to the bootstrap neighbours and to all other known neighbours.
    fn announce_own_name(&self, socket: Socket, net: &mut Outlet<'_>) {
        let mut frame = [0; FRAME_MAX];
        let len = self.gossip_cache.write_own(&mut frame);
        let bootstrap = self.bootstrap.iter().filter_map(Bootstrap::address);
        let bootstrap: Vec<_> = bootstrap.collect();
        let others = self.gossip_cache.neighbors();
        let others = others.filter(|address| !bootstrap.contains(address));
        for to in bootstrap.iter().copied().chain(others) {
            // If the send queue is full, the neighbour gets the frame in the next round.
            let _ = net.send_copy(socket, &frame[..len], Some(to));
        }
        for one in &self.bootstrap {
            let address = one.address();
            let is_there = address.is_some_and(|address| self.gossip_cache.is_neighbor(address));
            one.counter.word.store_release(is_there.into());
        }
    }

    /// Sends the cached names of other drivers to all neighbours.
    fn forward_names(&self, socket: Socket, net: &mut Outlet<'_>, now_ns: i64) {
        let gossip_cache = &self.gossip_cache;
        gossip_cache.write_names(&mut [0; FRAME_MAX], now_ns, |frame| {
            for to in gossip_cache.neighbors() {
                // If the send queue is full, the neighbour gets the names in the next round.
                let _ = net.send_copy(socket, frame, Some(to));
            }
        });
    }

    fn show(&self) {
        let neighbors = self.gossip_cache.neighbors().count();
        self.neighbors.word.store_release(neighbors as i64);
        let names = self.gossip_cache.names();
        self.cache_entries.word.store_release(names as i64);
    }

    /// Returns the indices of the bootstrap neighbours that are not live neighbours, if their check
    /// is due.
    pub(super) fn missing(&mut self, now_ns: i64) -> Vec<usize> {
        if !matches!(self.socket, State::Open(_)) || !self.bootstrap_rounds.is_due(now_ns) {
            return Vec::new();
        }
        let all = self.bootstrap.iter().enumerate();
        let missing = all.filter(|(_, one)| {
            let address = one.address();
            !address.is_some_and(|address| self.gossip_cache.is_neighbor(address))
        });
        missing.map(|(at, _)| at).collect()
    }

    /// Returns the address of the driver with this name, if gossip has told it.
    pub(super) fn address_of(&self, name: &str) -> Option<IpAddr> {
        self.gossip_cache.address_of(name)
    }

    /// Returns the address of a bootstrap neighbour.
    pub(crate) fn peer(&mut self, at: usize) -> Option<&mut PeerAddress> {
        self.bootstrap.get_mut(at)?.place.as_mut()
    }

    pub(crate) fn each_peer(&mut self, visit: &mut dyn FnMut(PeerOwner, &mut PeerAddress)) {
        for (at, one) in self.bootstrap.iter_mut().enumerate() {
            if let Some(place) = &mut one.place {
                visit(PeerOwner::Bootstrap(at), place);
            }
        }
    }

    /// Shows the new address of a bootstrap neighbour in its counter's label.
    pub(super) fn on_moved(&self, at: usize, counters: &DriverCounters) {
        if let Some(moved) = self.bootstrap.get(at) {
            moved.show_address(counters);
        }
    }

    /// Receives resolution frames from other drivers, and sends the announcements that are due.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> Result<usize, Fault> {
        let socket = match self.socket {
            State::Open(socket) => socket,
            State::ToBind => {
                let (local, options) = (self.interface, SocketOptions::UNICAST);
                if let Ok(ticket) = BlockingOps::of(cycle).ask(BlockingOp::Bind { local, options })
                {
                    self.socket = State::Binding(ticket);
                }
                return Ok(1);
            }
            State::Binding(ticket) => {
                let Some(outcome) = completions.take(ticket) else {
                    return Ok(0);
                };
                return self.on_bound(context, cycle, outcome).map(|()| 1);
            }
        };
        let now_ns = cycle.now.mono_ns;
        self.note_sends(context, completions);
        let mut links = self.links.take();
        if let Some(links) = &mut links {
            links.begin(now_ns);
        }
        let heard = self.receive(context, cycle, links.as_deref_mut());
        let linked = links.as_mut().map_or(0, |it| self.poll_links(it, cycle));
        let net = &mut Outlet::new(cycle.net, links.as_deref_mut());
        let is_time = self.own_rounds.is_due(now_ns);
        if is_time {
            let events = &context.reply.events;
            self.gossip_cache.expire(now_ns, |gone| {
                events.note(Code::NeighborRemoved, || gone.to_string())
            });
            self.announce_own_name(socket, net);
        }
        if self.names_rounds.is_due(now_ns) {
            self.forward_names(socket, net, now_ns);
        }
        if is_time || heard > 0 {
            self.show();
        }
        cycle.wake.at(self.own_rounds.next_ns());
        cycle.wake.at(self.names_rounds.next_ns());
        if let Some(links) = &mut links {
            links.finish(cycle);
        }
        self.links = links;
        Ok(heard + linked)
    }

    /// Advances the encryption, and tells each newly linked neighbour this driver's name, which may
    /// have been lost without the link.
    fn poll_links(&self, links: &mut Links, cycle: &mut Cycle<'_>) -> usize {
        let work = links.poll(cycle.net);
        while let Some((socket, to)) = links.take_linked() {
            let mut frame = [0; FRAME_MAX];
            let len = self.gossip_cache.write_own(&mut frame);
            // If the send queue is full, the neighbour gets the frame in the next round.
            let _ = Outlet::new(cycle.net, Some(links)).send_copy(socket, &frame[..len], Some(to));
        }
        work
    }

    fn on_bound(
        &mut self,
        context: &Context,
        cycle: &mut Cycle<'_>,
        outcome: Outcome,
    ) -> Result<(), Fault> {
        let local = self.interface;
        let socket = match outcome {
            Outcome::Socket(socket) => socket,
            Outcome::Failed(cause) => {
                return Err(Fault::stop(format!("resolver_interface {local}: {cause}")));
            }
            other => return Err(Fault::stop(format!("bind {local}: {other:?}"))),
        };
        let bound = socket.local_address();
        self.gossip_cache.set_own_address(bound);
        let addresses = Addresses::of(&socket, None);
        let adopted = Socket::adopt(cycle.net, socket, Interest::Receive);
        let socket = adopted.map_err(Fault::stop)?;
        self.socket = State::Open(socket);
        if let Some((links, protection)) = self.links.as_mut().zip(context.policy.of_gossip()) {
            links.add_socket(socket, protection, addresses);
        }
        context
            .counters
            .set_label(self.neighbors.id, &neighbors_label(bound));
        Ok(())
    }

    /// Processes the resolution frames received from other drivers, and returns their number.
    fn receive(
        &mut self,
        context: &mut Context,
        cycle: &mut Cycle<'_>,
        links: Option<&mut Links>,
    ) -> usize {
        let (mut net, mut scratch) = (Outlet::new(cycle.net, links), mem::take(&mut self.opened));
        let mut heard = 0;
        for run in completions::runs(cycle.mail) {
            let mut left = Some(run);
            while let Some(run) = left {
                let (taken, opened) = net.open(run, &mut scratch);
                left = run.behind(taken);
                for datagram in opened.iter().flat_map(|it| it.run.datagrams()) {
                    heard += 1;
                    self.on_datagram(context, &datagram);
                }
            }
        }
        self.opened = scratch;
        heard
    }

    fn on_datagram(&mut self, context: &mut Context, datagram: &Datagram<'_>) {
        let (cache, now_ns) = (&mut self.gossip_cache, context.now_ns());
        let frame = Resolution::decode(datagram.bytes).map_err(EntryFault::Invalid);
        let known = cache.neighbors().count();
        let taken = frame.and_then(|frame| cache.on_frame(&frame, datagram.from, now_ns));
        for new in cache.neighbors().skip(known) {
            context.note(Code::NeighborAdded, &new);
        }
        match taken {
            Ok(()) => {}
            Err(EntryFault::Invalid(_)) => context.count(SystemCounter::InvalidPackets),
            Err(unknown) => context.record(&Refusal::invalid(unknown.to_string())),
        }
    }

    /// Consumes the completions of sends, which are all those of gossip, and logs failures.
    fn note_sends(&mut self, context: &mut Context, completions: &mut Completions) {
        let now_ns = context.now_ns();
        let mut problem = None;
        completions.retain(|completion| {
            if !is_network_ticket(completion.ticket) {
                return true;
            }
            if let Some(links) = &mut self.links {
                // Only a failure matters here, so the byte count need not be corrected.
                links.on_completion(completion.ticket, &mut Outcome::Done);
            }
            if let Outcome::Failed(failure) = completion.outcome {
                let reported = self.failures.report(failure, now_ns);
                problem = reported.or_else(|| problem.take());
            }
            false
        });
        if let Some(problem) = problem {
            let text = format!("Failed to send resolution frames to neighbor: {problem}");
            context.record_problem(&text);
        }
    }
}

fn neighbors_label(bound: SocketAddr) -> String {
    format!("Resolver neighbors: bound {bound}")
}
