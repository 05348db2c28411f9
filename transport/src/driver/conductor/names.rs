//! The re-resolution of hostnames whose peers have gone silent, so that a peer that returns with a
//! different address is found again (spec 03 §8.5).
//!
//! The sender or receiver reports a silent peer (`Silent`). The conductor finds the peer's name and
//! address (`Place`) and queues a lookup. Lookups run one host at a time. If the address has
//! changed, the conductor redirects the sender or receiver to the new one.

use std::net::{IpAddr, SocketAddr};

use taranis_runtime::{cycle::Cycle, io::BlockingOp};

use super::{
    DriverConductor,
    core::Core,
    look_ups::{TURN_NS, UnderWay},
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

/// Where a channel leads.
#[derive(Debug)]
pub(crate) struct Place {
    key: Key,
    name: HostPort,
    /// `None` as long as the name is not known.
    address: Option<SocketAddr>,
    /// When that was found out.
    found_ns: i64,
    /// Nothing is heard from there: the next look-up of the name is for it, too.
    is_silent: bool,
    /// The last look-up was in vain, and the error log says so.
    is_lost: bool,
}

/// Whose place it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Whose {
    /// Of all publications of an endpoint.
    Publications(SendEndpointId),
    /// Of a destination of theirs.
    Destination(SendEndpointId, i64),
    /// Of a driver that this one tells its name to, by its place in the list.
    Bootstrap(usize),
    /// The control address of a receive destination.
    Control(ReceiveEndpointId, i64),
}

/// How a name is looked up.
pub(super) enum Way {
    /// Not at all: this is where it leads.
    Known(IpAddr),
    Ask(BlockingOp),
    /// In vain, and why.
    Nowhere(&'static str),
}

impl Place {
    /// What a channel has under a key, if anything, and the address that it leads to.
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

    /// Nobody has looked yet where a name leads.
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

    /// The name, if it is none that was written as an address.
    pub(super) fn host(&self) -> Option<&str> {
        match &self.name.host {
            Host::Name(host) => Some(host),
            Host::Address(_) | Host::Scoped(..) => None,
        }
    }

    /// Whether it was written just like that, as a name.
    pub(super) fn is_named(&self, text: &str) -> bool {
        self.host().is_some() && self.name.text == text
    }

    /// The new address, if the name leads elsewhere now.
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

/// Whether what a channel has under a key is a name.
pub(super) fn is_name(uri: &ChannelUri, key: Key) -> bool {
    Place::of(uri, key, None, 0).is_some_and(|place| place.host().is_some())
}

impl Core {
    /// How a name is looked up: other drivers may have told where it leads.
    pub(super) fn way_to(&self, host: &str) -> Way {
        let gossip = self.gossip.as_ref();
        if let Some(ip) = gossip.and_then(|gossip| gossip.gossip_cache.address_of(host)) {
            self.note(
                Code::Resolve,
                &format_args!("{host}: {ip}, a driver's name"),
            );
            return Way::Known(ip);
        }
        let found = self.look_ups.host_for(host);
        let (Ok(text) | Err(text)) = found;
        self.note(Code::Lookup, &format_args!("{host}: {text}"));
        match found.map(str::to_owned) {
            Ok(host) => Way::Ask(BlockingOp::Resolve { host }),
            Err(why) => Way::Nowhere(why),
        }
    }

    /// Nothing is heard from where a name leads.
    pub(super) fn on_silent(&mut self, whose: Whose) {
        let Some(place) = self.place_of(whose) else {
            return;
        };
        place.is_silent = true;
        if let Some(host) = place.host().map(str::to_owned) {
            self.look_ups.want(host);
        }
    }

    fn place_of(&mut self, whose: Whose) -> Option<&mut Place> {
        match whose {
            Whose::Publications(id) => self.send_endpoints.get_mut(id.0)?.target.as_mut(),
            Whose::Destination(id, destination) => {
                let mut all = self.send_endpoints.get_mut(id.0)?.destinations.iter_mut();
                let found = all.find(|one| one.registration_id == destination)?;
                Some(&mut found.place)
            }
            Whose::Bootstrap(at) => {
                let all = &mut self.gossip.as_mut()?.bootstrap;
                all.get_mut(at)?.place.as_mut()
            }
            Whose::Control(id, destination) => {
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

    /// A name that was looked up again leads there.
    fn on_found(&mut self, host: &str, ip: IpAddr) {
        let (now_ns, mut moved) = (self.now_ns(), Vec::new());
        self.each_place(|whose, place| {
            if place.host() == Some(host)
                && let Some(address) = place.found(ip, now_ns)
            {
                moved.push((whose, address));
            }
        });
        if !moved.is_empty() {
            tracing::info!("{host} leads to {ip} now, and so does what is sent there");
        }
        for (whose, address) in moved {
            self.redirect(whose, address);
        }
    }

    /// A name that was looked up again is not known any more: its last address stays. That is said once, until it is known again.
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

    fn redirect(&mut self, whose: Whose, address: SocketAddr) {
        if !matches!(whose, Whose::Bootstrap(_)) {
            let changes = self.counters.system(SystemCounter::ResolutionChanges);
            changes.increment();
        }
        match whose {
            Whose::Bootstrap(at) => {
                let gossip = self.gossip.as_ref();
                if let Some(moved) = gossip.and_then(|gossip| gossip.bootstrap.get(at)) {
                    moved.show_address(&self.counters);
                }
            }
            Whose::Publications(endpoint) => {
                if let Some(moved) = self.send_endpoints.get_mut(endpoint.0) {
                    // Whoever asks for the endpoint by its tag gives the address that the name has now.
                    moved.channel.remote_data = address;
                    moved.channel.remote_control = address;
                }
                self.to_sender.send(ToSender::Redirect {
                    endpoint,
                    destination: None,
                    address,
                });
            }
            Whose::Destination(endpoint, id) => self.to_sender.send(ToSender::Redirect {
                endpoint,
                destination: Some(id),
                address,
            }),
            Whose::Control(endpoint, destination) => {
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

    /// Where a name led when it was last looked up for something that is still there.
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

    fn each_place(&mut self, mut visit: impl FnMut(Whose, &mut Place)) {
        self.send_endpoints.for_each_mut(|id, endpoint| {
            let id = SendEndpointId(id);
            if let Some(place) = &mut endpoint.target {
                visit(Whose::Publications(id), place);
            }
            for one in &mut endpoint.destinations {
                visit(Whose::Destination(id, one.registration_id), &mut one.place);
            }
        });
        let bootstrap = self.gossip.iter_mut().flat_map(|one| &mut one.bootstrap);
        for (at, one) in bootstrap.enumerate() {
            if let Some(place) = &mut one.place {
                visit(Whose::Bootstrap(at), place);
            }
        }
        self.receive_endpoints.for_each_mut(|id, endpoint| {
            for one in &mut endpoint.destinations {
                if let Some(place) = &mut one.control {
                    let id = ReceiveEndpointId(id);
                    visit(Whose::Control(id, one.registration_id), place);
                }
            }
        });
    }
}

impl DriverConductor {
    /// Goes on with the names that are looked up again, one at a time: whoever waits for another one has its turn in between.
    pub(super) fn work_on_names(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = self.core.now.mono_ns;
        if let Some(under_way) = self.core.look_ups.under_way.take() {
            let Some(completion) = self.outcome_of(under_way.ticket) else {
                self.core.look_ups.go_on(under_way, now_ns);
                cycle.wake.at(now_ns + TURN_NS);
                return 0;
            };
            self.core.look_ups.end(&under_way, now_ns);
            let (host, outcome) = (&under_way.host, &completion.outcome);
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
        match self.core.way_to(&host) {
            Way::Known(ip) => self.core.on_found(&host, ip),
            Way::Nowhere(why) => self.core.on_lost(&host, why),
            Way::Ask(blocking_op) => match cycle.chores.ask(blocking_op) {
                Ok(ticket) => {
                    let under_way = UnderWay::new(host, ticket, now_ns);
                    self.core.look_ups.under_way = Some(under_way);
                    cycle.wake.at(now_ns + TURN_NS);
                }
                // There is no room now.
                Err(_) => self.core.look_ups.want(host),
            },
        }
        1
    }
}
