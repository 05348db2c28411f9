//! The re-resolution of hostnames whose addresses are in doubt, so that a peer that returns with a
//! different address is found again (spec 03 §8.5).
//!
//! The sender or receiver reports a peer that is silent or new (`Doubt`). The conductor finds the
//! peer's name and address (`PeerAddress`) and queues a lookup. If the address has changed, the
//! conductor redirects the sender or receiver to the new one.
//!
//! [`rebinding`] does the same for the addresses of this machine.

pub(crate) mod gossip;
mod gossip_cache;
pub(crate) mod lookups;
pub(super) mod own_address;
pub(super) mod peer_address;
pub(super) mod rebinding;
pub(super) mod resolve;
pub(crate) mod table;

use std::net::IpAddr;

use taranis_runtime::{
    agent::Fault,
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Outcome, Ticket},
    readiness::Readiness,
    scheduler::Probe,
};

use super::{
    completions::Completions,
    context::Context,
    endpoints::{receive::ReceiveEndpoints, send::SendEndpoints},
};
use crate::{
    counters::SystemCounter,
    driver::{encryption::Links, event_log::Code, silence::Doubt},
};
use gossip::Gossip;
use lookups::{LookUps, MAX_SLEEP_NS};
use peer_address::{PeerAddress, PeerOwner};
use rebinding::{Rebinding, SocketOwner};
use resolve::{UNANSWERED, preferred};

/// The way in which a hostname is to be resolved.
pub(crate) enum ResolutionMethod {
    /// The address is known from gossip, so no lookup is needed.
    Known(IpAddr),
    Ask(BlockingOp),
    /// The name cannot be resolved, for the given reason.
    Unresolvable(&'static str),
}

/// The endpoints, which hold the addresses of peers.
pub(crate) struct Peers<'a> {
    pub(super) send: &'a mut SendEndpoints,
    pub(super) receive: &'a mut ReceiveEndpoints,
}

/// The driver's resolver of hostnames.
pub(crate) struct Names {
    look_ups: LookUps,
    /// The state of name gossip with other drivers, if this driver has a resolver name.
    gossip: Option<Gossip>,
    rebinding: Rebinding,
}

impl Names {
    pub(crate) fn new(look_ups: LookUps, gossip: Option<Gossip>) -> Self {
        Self {
            look_ups,
            gossip,
            rebinding: Rebinding::default(),
        }
    }

    pub(super) fn encrypt_gossip(&mut self, links: Box<Links>) {
        if let Some(gossip) = &mut self.gossip {
            gossip.encrypt(links);
        }
    }

    /// Abandons a command's lookup, so that its result is ignored.
    pub(super) fn give_up(&mut self, ticket: Ticket) {
        self.look_ups.give_up(ticket);
    }

    /// Returns whether `ticket` belongs to an abandoned lookup, and forgets the ticket.
    pub(super) fn was_given_up(&mut self, ticket: Ticket) -> bool {
        self.look_ups.was_given_up(ticket)
    }

    /// Decides how to resolve `host`. The gossip cache is consulted first, then the name table.
    pub(super) fn resolution_method(&self, context: &Context, host: &str) -> ResolutionMethod {
        let gossip = self.gossip.as_ref();
        if let Some(ip) = gossip.and_then(|gossip| gossip.address_of(host)) {
            context.note(
                Code::Resolve,
                &format_args!("{host}: {ip}, a driver's name"),
            );
            return ResolutionMethod::Known(ip);
        }
        let found = self.look_ups.host_for(host);
        let (Ok(text) | Err(text)) = found;
        context.note(Code::Lookup, &format_args!("{host}: {text}"));
        match found.map(str::to_owned) {
            Ok(host) => ResolutionMethod::Ask(BlockingOp::Resolve { host }),
            Err(why) => ResolutionMethod::Unresolvable(why),
        }
    }

    /// Records a problem of the sender or the receiver. It may be a send from a former address.
    pub(super) fn on_problem(&mut self, context: &mut Context, text: &str) {
        context.record_problem(text);
        self.rebinding.on_problem(context);
    }

    /// Queues a peer's hostname for re-resolution, if the doubt about its address calls for that. If
    /// a whole socket is silent, its own address is in doubt too.
    pub(super) fn on_doubt(
        &mut self,
        context: &Context,
        peers: &mut Peers<'_>,
        owner: PeerOwner,
        doubt: Doubt,
    ) {
        let socket = match owner {
            PeerOwner::Send(id, None) => Some(SocketOwner::Send(id)),
            PeerOwner::Control(id, destination) => Some(SocketOwner::Receive(id, destination)),
            PeerOwner::Send(..) | PeerOwner::Bootstrap(_) => None,
        };
        if let Some(socket) = socket.filter(|_| doubt == Doubt::Silent) {
            self.rebinding.on_silence(context, peers, socket);
        }
        let peer = match owner {
            PeerOwner::Send(id, destination) => peers.send.peer(id, destination),
            PeerOwner::Bootstrap(at) => self.gossip.as_mut().and_then(|gossip| gossip.peer(at)),
            PeerOwner::Control(id, destination) => peers.receive.peer(id, destination),
        };
        if let Some(peer) = peer
            && peer.on_doubt(doubt)
            && let Some(host) = peer.host()
        {
            self.look_ups.want(host.to_owned());
        }
    }

    /// Applies a successful re-resolution of `host`, and redirects the peers whose address changed.
    fn on_found(
        &mut self,
        context: &mut Context,
        peers: &mut Peers<'_>,
        host: &str,
        all: &[IpAddr],
    ) {
        let Some(ip) = preferred(all) else {
            return self.on_lost(context, peers, host, UNANSWERED);
        };
        if let Some(rule) = context.confinement.broken_rule(ip) {
            return self.on_lost(context, peers, host, rule);
        }
        let (now_ns, mut moved) = (context.now_ns(), Vec::new());
        self.rebinding.on_found(peers, host, all, now_ns);
        self.each_named(peers, host, |owner, peer| {
            moved.extend(peer.found(ip, all, now_ns).map(|address| (owner, address)));
        });
        if !moved.is_empty() {
            tracing::info!("{host} now resolves to {ip}; redirecting its traffic");
        }
        for (owner, address) in moved {
            match owner {
                PeerOwner::Send(id, destination) => {
                    context.count(SystemCounter::ResolutionChanges);
                    peers.send.redirect(context, id, destination, address);
                }
                PeerOwner::Control(id, destination) => {
                    context.count(SystemCounter::ResolutionChanges);
                    peers.receive.redirect(context, id, destination, address);
                }
                PeerOwner::Bootstrap(at) => {
                    if let Some(gossip) = &self.gossip {
                        gossip.on_moved(at, &context.counters);
                    }
                }
            }
        }
    }

    /// Handles a failed re-resolution of `host`. The last address stays in use. The failure is
    /// logged only if a peer is silent, and only once until the name resolves again.
    fn on_lost(&mut self, context: &mut Context, peers: &mut Peers<'_>, host: &str, why: &str) {
        let (mut is_silent, mut was_reported, mut refusal) = (false, false, None);
        self.each_named(peers, host, |_, peer| is_silent |= peer.take_silence());
        if !is_silent {
            return;
        }
        self.each_named(peers, host, |_, peer| {
            was_reported |= peer.lose();
            refusal.get_or_insert_with(|| peer.unknown_host(why));
        });
        if let Some(refusal) = refusal.filter(|_| !was_reported) {
            context.record(&refusal);
        }
    }

    /// Abandons the slow lookup `ticket` if an existing resource has an address for `host`, and
    /// returns the most recently resolved one.
    pub(super) fn fall_back(
        &mut self,
        peers: &mut Peers<'_>,
        host: &str,
        ticket: Ticket,
    ) -> Option<IpAddr> {
        let mut last = None;
        self.each_named(peers, host, |_, peer| last = last.max(peer.last_found()));
        let (_, ip) = last?;
        self.look_ups.give_up(ticket);
        Some(ip)
    }

    fn each_named(
        &mut self,
        peers: &mut Peers<'_>,
        host: &str,
        mut visit: impl FnMut(PeerOwner, &mut PeerAddress),
    ) {
        let mut visit = |owner, peer: &mut PeerAddress| {
            if peer.host() == Some(host) {
                visit(owner, peer);
            }
        };
        peers.send.each_peer(&mut visit);
        if let Some(gossip) = &mut self.gossip {
            gossip.each_peer(&mut visit);
        }
        peers.receive.each_peer(&mut visit);
    }

    /// Advances gossip and re-resolution, and returns the work count.
    pub(super) fn poll(
        &mut self,
        context: &mut Context,
        peers: &mut Peers<'_>,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> Result<usize, Fault> {
        let mut work = 0;
        if let Some(gossip) = &mut self.gossip {
            work += gossip.poll(context, cycle, completions)?;
            for at in gossip.missing(context.now_ns()) {
                self.on_doubt(context, peers, PeerOwner::Bootstrap(at), Doubt::Silent);
            }
        }
        work += (self.rebinding).finish(context, peers, &mut self.look_ups, completions);
        work += self.resolve_again(context, peers, cycle, completions);
        Ok(work + self.rebinding.begin(context, peers, cycle))
    }

    /// Applies the result of one re-resolution, or starts one.
    fn resolve_again(
        &mut self,
        context: &mut Context,
        peers: &mut Peers<'_>,
        cycle: &mut Cycle<'_>,
        completions: &mut Completions,
    ) -> usize {
        let now_ns = context.now.mono_ns;
        if self.look_ups.is_in_progress() {
            cycle.wake.at(now_ns + MAX_SLEEP_NS);
        }
        if let Some((host, outcome)) = self.look_ups.poll(completions, now_ns) {
            context.note(Code::Resolve, &format_args!("{host}, again: {outcome:?}"));
            match outcome {
                Outcome::Addresses(all) => self.on_found(context, peers, &host, &all),
                _ => self.on_lost(context, peers, &host, UNANSWERED),
            }
            return 1;
        }
        let Some(host) = self.look_ups.next(now_ns) else {
            return 0;
        };
        match self.resolution_method(context, &host) {
            ResolutionMethod::Known(ip) => self.on_found(context, peers, &host, &[ip]),
            ResolutionMethod::Unresolvable(why) => self.on_lost(context, peers, &host, why),
            ResolutionMethod::Ask(blocking_op) => match BlockingOps::of(cycle).ask(blocking_op) {
                Ok(ticket) => {
                    self.look_ups.begin(host, ticket, now_ns);
                    cycle.wake.at(now_ns + MAX_SLEEP_NS);
                }
                // The queue of blocking operations is full, so retry later.
                Err(_) => self.look_ups.want(host),
            },
        }
        1
    }
}

impl Readiness for Names {
    #[inline]
    fn has_input(&mut self, probe: Probe) -> bool {
        let now_ns = probe.now.mono_ns;
        self.look_ups.is_pending()
            || self.rebinding.has_work(now_ns)
            || self.gossip.as_ref().is_some_and(|it| it.has_work(now_ns))
    }

    fn waits_for(&self, ticket: Ticket) -> bool {
        self.look_ups.waits_for(ticket) || self.rebinding.waits_for(ticket)
    }
}
