//! The re-resolution of hostnames whose peers have gone silent, so that a peer that returns with a
//! different address is found again (spec 03 §8.5).
//!
//! The sender or receiver reports a silent peer (`Silent`). The conductor finds the peer's name and
//! address (`PeerAddress`) and queues a lookup. Lookups run one host at a time. If the address has
//! changed, the conductor redirects the sender or receiver to the new one.

use std::net::{IpAddr, SocketAddr};

use taranis_runtime::{cycle::Cycle, io::BlockingOp};

use super::{
    DriverConductor,
    core::ConductorTables,
    look_ups::{MAX_SLEEP_NS, PendingLookup},
    resolve::{Key, UNANSWERED, address_of, unknown_host},
};
use crate::{
    counters::SystemCounter,
    driver::{
        delegates::{ReceiveEndpointId, SendEndpointId, ToReceiver, ToSender},
        event_log::Code,
    },
    uri::{ChannelUri, Host, HostPort},
};

/// A peer's host and port as given in a channel, with the address that they resolve to.
#[derive(Debug)]
pub(crate) struct PeerAddress {
    key: Key,
    name: HostPort,
    /// The resolved address, or `None` if the hostname has not been resolved yet.
    address: Option<SocketAddr>,
    /// The time at which `address` was resolved.
    found_ns: i64,
    /// Whether the peer is silent, so that the next lookup of the hostname updates `address`.
    is_silent: bool,
    /// Whether the last lookup failed. That failure is already in the error log.
    is_lost: bool,
}

/// The resource that a peer address belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerOwner {
    /// A send endpoint, whose publications all go to one address.
    Publications(SendEndpointId),
    /// A manual destination of a send endpoint, by registration id.
    Destination(SendEndpointId, i64),
    /// A gossip bootstrap neighbour, by its index in the list.
    Bootstrap(usize),
    /// The control address of a receive destination.
    Control(ReceiveEndpointId, i64),
}

/// The way in which a hostname is to be resolved.
pub(super) enum ResolutionMethod {
    /// The address is known from gossip, so no lookup is needed.
    Known(IpAddr),
    Ask(BlockingOp),
    /// The name cannot be resolved, for the given reason.
    Unresolvable(&'static str),
}

impl PeerAddress {
    /// Returns the host and port that `uri` has under `key`, if any, paired with `address`.
    pub(super) fn of(
        uri: &ChannelUri,
        key: Key,
        address: Option<SocketAddr>,
        now_ns: i64,
    ) -> Option<Self> {
        let name = HostPort::parse(key.text(), uri.get(key.text())?).ok()?;
        Some(Self {
            key,
            address,
            found_ns: now_ns,
            is_lost: address.is_none(),
            ..Self::to(name)
        })
    }

    /// Creates an entry for a host that has not been looked up yet.
    pub(super) fn to(name: HostPort) -> Self {
        Self {
            key: Key::Endpoint,
            address: name.literal(),
            name,
            found_ns: i64::MIN,
            is_silent: false,
            is_lost: false,
        }
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns the hostname, or `None` if the host was given as an IP address.
    pub(super) fn host(&self) -> Option<&str> {
        match &self.name.host {
            Host::Name(host) => Some(host),
            Host::Address(_) | Host::Scoped(..) => None,
        }
    }

    /// Returns whether the peer was given by hostname, and exactly as `text`.
    pub(super) fn is_named(&self, text: &str) -> bool {
        self.host().is_some() && self.name.text == text
    }

    /// Applies the result of a lookup. Returns the new address if the peer was silent and its
    /// address has changed.
    fn found(&mut self, ip: IpAddr, now_ns: i64) -> Option<SocketAddr> {
        self.is_lost = false;
        if !std::mem::take(&mut self.is_silent) {
            return None;
        }
        self.found_ns = now_ns;
        let address = SocketAddr::new(ip, self.name.port);
        (self.address.replace(address) != Some(address)).then_some(address)
    }
}

/// Returns whether the value of `key` in `uri` is a hostname rather than an IP address.
pub(super) fn is_name(uri: &ChannelUri, key: Key) -> bool {
    PeerAddress::of(uri, key, None, 0).is_some_and(|place| place.host().is_some())
}

impl ConductorTables {
    /// Decides how to resolve `host`. The gossip cache is consulted first, then the name table.
    pub(super) fn resolution_method(&self, host: &str) -> ResolutionMethod {
        let gossip = self.gossip.as_ref();
        if let Some(ip) = gossip.and_then(|gossip| gossip.gossip_cache.address_of(host)) {
            self.note(
                Code::Resolve,
                &format_args!("{host}: {ip}, a driver's name"),
            );
            return ResolutionMethod::Known(ip);
        }
        let found = self.look_ups.host_for(host);
        let (Ok(text) | Err(text)) = found;
        self.note(Code::Lookup, &format_args!("{host}: {text}"));
        match found.map(str::to_owned) {
            Ok(host) => ResolutionMethod::Ask(BlockingOp::Resolve { host }),
            Err(why) => ResolutionMethod::Unresolvable(why),
        }
    }

    /// Marks a peer as silent, and queues its hostname for re-resolution.
    pub(super) fn on_silent(&mut self, owner: PeerOwner) {
        let Some(place) = self.place_of(owner) else {
            return;
        };
        place.is_silent = true;
        if let Some(host) = place.host().map(str::to_owned) {
            self.look_ups.want(host);
        }
    }

    fn place_of(&mut self, owner: PeerOwner) -> Option<&mut PeerAddress> {
        match owner {
            PeerOwner::Publications(id) => self.send_endpoints.get_mut(id.0)?.target.as_mut(),
            PeerOwner::Destination(id, destination) => {
                let mut all = self.send_endpoints.get_mut(id.0)?.destinations.iter_mut();
                let found = all.find(|one| one.registration_id == destination)?;
                Some(&mut found.place)
            }
            PeerOwner::Bootstrap(at) => {
                let all = &mut self.gossip.as_mut()?.bootstrap;
                all.get_mut(at)?.place.as_mut()
            }
            PeerOwner::Control(id, destination) => {
                let mut all = self
                    .receive_endpoints
                    .get_mut(id.0)?
                    .destinations
                    .iter_mut();
                let found = all.find(|one| one.registration_id == destination)?;
                found.control.as_mut()
            }
        }
    }

    /// Applies a successful re-resolution of `host`, and redirects the peers whose address changed.
    fn on_found(&mut self, host: &str, ip: IpAddr) {
        let (now_ns, mut moved) = (self.now_ns(), Vec::new());
        self.each_place(|owner, place| {
            if place.host() == Some(host)
                && let Some(address) = place.found(ip, now_ns)
            {
                moved.push((owner, address));
            }
        });
        if !moved.is_empty() {
            tracing::info!("{host} now resolves to {ip}; redirecting its traffic");
        }
        for (owner, address) in moved {
            self.redirect(owner, address);
        }
    }

    /// Handles a failed re-resolution of `host`. The last address stays in use. The failure is
    /// logged only once until the name resolves again.
    fn on_lost(&mut self, host: &str, why: &str) {
        let (mut was_said, mut refusal) = (false, None);
        self.each_place(|_, place| {
            if place.host() == Some(host) {
                was_said |= std::mem::replace(&mut place.is_lost, true);
                place.is_silent = false;
                refusal.get_or_insert_with(|| unknown_host(place.key, &place.name.text, why));
            }
        });
        if let Some(refusal) = refusal.filter(|_| !was_said) {
            let now_ms = self.now_ms();
            self.reply.record(now_ms, &refusal);
        }
    }

    fn redirect(&mut self, owner: PeerOwner, address: SocketAddr) {
        if !matches!(owner, PeerOwner::Bootstrap(_)) {
            let changes = self.counters.system(SystemCounter::ResolutionChanges);
            changes.increment();
        }
        match owner {
            PeerOwner::Bootstrap(at) => {
                let gossip = self.gossip.as_ref();
                if let Some(moved) = gossip.and_then(|gossip| gossip.bootstrap.get(at)) {
                    moved.show_address(&self.counters);
                }
            }
            PeerOwner::Publications(endpoint) => {
                if let Some(moved) = self.send_endpoints.get_mut(endpoint.0) {
                    // A later channel that refers to the endpoint by tag is compared with the new
                    // address.
                    moved.channel.remote_data = address;
                    moved.channel.remote_control = address;
                }
                self.to_sender.send(ToSender::Redirect {
                    endpoint,
                    destination: None,
                    address,
                });
            }
            PeerOwner::Destination(endpoint, id) => self.to_sender.send(ToSender::Redirect {
                endpoint,
                destination: Some(id),
                address,
            }),
            PeerOwner::Control(endpoint, destination) => {
                if let Some(moved) = self.receive_endpoints.get_mut(endpoint.0) {
                    moved.redirect(destination, address);
                }
                self.to_receiver.send(ToReceiver::Redirect {
                    endpoint,
                    destination,
                    control: address,
                });
            }
        }
    }

    /// Returns the most recently resolved address of `host` among the existing resources.
    pub(super) fn last_known(&mut self, host: &str) -> Option<IpAddr> {
        let mut last = None;
        self.each_place(|_, place| {
            if place.host() == Some(host)
                && let Some(address) = place.address
            {
                last = last.max(Some((place.found_ns, address.ip())));
            }
        });
        last.map(|(_, ip)| ip)
    }

    fn each_place(&mut self, mut visit: impl FnMut(PeerOwner, &mut PeerAddress)) {
        self.send_endpoints.for_each_mut(|id, endpoint| {
            let id = SendEndpointId(id);
            if let Some(place) = &mut endpoint.target {
                visit(PeerOwner::Publications(id), place);
            }
            for one in &mut endpoint.destinations {
                visit(
                    PeerOwner::Destination(id, one.registration_id),
                    &mut one.place,
                );
            }
        });
        let bootstrap = self.gossip.iter_mut().flat_map(|one| &mut one.bootstrap);
        for (at, one) in bootstrap.enumerate() {
            if let Some(place) = &mut one.place {
                visit(PeerOwner::Bootstrap(at), place);
            }
        }
        self.receive_endpoints.for_each_mut(|id, endpoint| {
            for one in &mut endpoint.destinations {
                if let Some(place) = &mut one.control {
                    let id = ReceiveEndpointId(id);
                    visit(PeerOwner::Control(id, one.registration_id), place);
                }
            }
        });
    }
}

impl DriverConductor {
    /// Advances re-resolution. Only one name is looked up at a time, so that lookups for client
    /// commands can run in between.
    pub(super) fn work_on_names(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = self.core.now.mono_ns;
        if let Some(in_progress) = self.core.look_ups.in_progress.take() {
            let Some(completion) = self.outcome_of(in_progress.ticket) else {
                self.core.look_ups.keep_waiting(in_progress, now_ns);
                cycle.wake.at(now_ns + MAX_SLEEP_NS);
                return 0;
            };
            self.core.look_ups.end(&in_progress, now_ns);
            let (host, outcome) = (&in_progress.host, &completion.outcome);
            self.core
                .note(Code::Resolve, &format_args!("{host}, again: {outcome:?}"));
            match address_of(outcome) {
                Some(ip) => self.core.on_found(host, ip),
                None => self.core.on_lost(host, UNANSWERED),
            }
            return 1;
        }
        let Some(host) = self.core.look_ups.next(now_ns) else {
            return 0;
        };
        match self.core.resolution_method(&host) {
            ResolutionMethod::Known(ip) => self.core.on_found(&host, ip),
            ResolutionMethod::Unresolvable(why) => self.core.on_lost(&host, why),
            ResolutionMethod::Ask(blocking_op) => match cycle.chores.ask(blocking_op) {
                Ok(ticket) => {
                    let in_progress = PendingLookup::new(host, ticket, now_ns);
                    self.core.look_ups.in_progress = Some(in_progress);
                    cycle.wake.at(now_ns + MAX_SLEEP_NS);
                }
                // The queue of blocking operations is full, so retry later.
                Err(_) => self.core.look_ups.want(host),
            },
        }
        1
    }
}
