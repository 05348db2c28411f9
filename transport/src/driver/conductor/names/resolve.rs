//! The resolution of a channel URI to socket addresses. Its hostnames are looked up one at a time,
//! as blocking operations outside the conductor's duty cycle.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6};

use taranis_runtime::io::{BlockingOp, InterfaceAddress, Outcome, Ticket};

use super::{Names, Peers, ResolutionMethod};
use crate::{
    command::ErrorCode,
    driver::{
        conductor::{
            commands::{
                add_publication::AddPublication,
                add_subscription::AddSubscription,
                reply::Refusal,
                work::{CommandIds, CommandStep, Progress, unexpected},
            },
            context::Context,
            endpoints::interfaces::choose_interface,
        },
        event_log::Code,
    },
    uri::{
        ChannelRole, ChannelUri, Host, HostPort, InterfaceSpec, Resolved, Scope, UdpNames, Wanted,
        keys,
    },
};

/// A UDP channel whose names are being resolved, with the addresses found so far.
#[derive(Debug)]
pub(crate) struct PendingChannel {
    pub(crate) purpose: Purpose,
    pub(crate) names: UdpNames,
    pub(crate) resolved: Resolved,
}

/// The lookup of the name that a channel has under `key`.
#[derive(Debug)]
pub(crate) struct Resolve {
    channel: PendingChannel,
    key: Key,
    requested_ns: i64,
    /// The time at which the hostname's last known address is next looked for.
    late_ns: i64,
}

/// The channel parameter that holds an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Endpoint,
    Control,
    Interface,
}

impl Key {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Endpoint => keys::ENDPOINT,
            Self::Control => keys::CONTROL,
            Self::Interface => keys::INTERFACE,
        }
    }
}

/// How long adding a publication or send destination waits for a lookup before it falls back to the
/// hostname's last known address.
const LATE_NS: i64 = 200_000_000;
/// The reason that is reported when a lookup fails.
pub(super) const UNANSWERED: &str = "the name is unknown, or the name server does not respond";

/// The command for which a channel is being resolved.
#[derive(Debug)]
pub(crate) enum Purpose {
    AddPublication(AddPublication),
    AddSubscription(AddSubscription),
    AddSpy(AddSubscription),
    AddSpyDestination(AddSubscription),
    AddDestination {
        publication_id: i64,
    },
    /// Adds a send destination whose endpoint hostname could not be resolved yet.
    AddLostDestination {
        publication_id: i64,
    },
    RemoveDestination {
        publication_id: i64,
    },
    AddReceiveDestination {
        subscription_id: i64,
    },
    RemoveReceiveDestination {
        subscription_id: i64,
    },
}

impl Purpose {
    pub(crate) fn role(&self) -> ChannelRole {
        match self {
            Self::AddPublication(_) | Self::AddSubscription(_) | Self::AddSpy(_) => {
                ChannelRole::Channel
            }
            Self::AddSpyDestination(_)
            | Self::AddDestination { .. }
            | Self::AddLostDestination { .. }
            | Self::RemoveDestination { .. }
            | Self::AddReceiveDestination { .. }
            | Self::RemoveReceiveDestination { .. } => ChannelRole::Destination,
        }
    }
}

impl Resolve {
    /// Returns the host that is being resolved, its text in the channel, and its port.
    fn name(&self) -> Option<(&Host, &str, u16)> {
        let name = match self.key {
            Key::Endpoint => self.channel.names.endpoint.as_ref()?,
            Key::Control => self.channel.names.control.as_ref()?,
            Key::Interface => {
                let spec = self.channel.names.interface.as_ref()?;
                let Wanted::Address { host, .. } = &spec.wanted else {
                    return None;
                };
                return Some((host, &spec.text, spec.port));
            }
        };
        Some((&name.host, &name.text, name.port))
    }

    fn host(&self) -> Option<&str> {
        match self.name()?.0 {
            Host::Name(host) => Some(host),
            Host::Address(_) | Host::Scoped(..) => None,
        }
    }

    fn found(&mut self, ip: IpAddr) {
        let port = self.name().map_or(0, |(_, _, port)| port);
        self.found_at(SocketAddr::new(ip, port));
    }

    fn found_at(&mut self, address: SocketAddr) {
        match self.key {
            Key::Endpoint => self.channel.resolved.endpoint = Some(address),
            Key::Control => self.channel.resolved.control = Some(address),
            Key::Interface => self.channel.resolved.interface = Some(address.ip()),
        }
    }

    /// Resolves the scope of an address such as `[fe80::1%eth0]` to the index of that interface.
    fn find_scope(&mut self, interfaces: &[InterfaceAddress]) -> Result<(), Refusal> {
        let Some((Host::Scoped(ip, Scope::Name(name)), _, port)) = self.name() else {
            return Err(self.refusal(UNANSWERED));
        };
        let Some(interface) = interfaces.iter().find(|one| one.name == *name) else {
            return Err(self.refusal(&format!("unknown interface {name}")));
        };
        self.found_at(SocketAddrV6::new(*ip, port, 0, interface.index).into());
        Ok(())
    }

    /// Picks the address from a lookup's result. For an interface, an address of the channel's IP
    /// family is preferred.
    fn address_in(&self, outcome: &Outcome) -> Option<IpAddr> {
        let Outcome::Addresses(addresses) = outcome else {
            return None;
        };
        if self.key == Key::Interface {
            let channel = &self.channel;
            let is_ipv6 = channel.names.is_ipv6(&channel.resolved).unwrap_or(false);
            let fitting = addresses.iter().find(|ip| ip.is_ipv6() == is_ipv6);
            if fitting.is_some() {
                return fitting.copied();
            }
        }
        preferred(addresses)
    }

    fn refusal(&self, why: &str) -> Refusal {
        unknown_host(self.key, self.name().map_or("", |(_, text, _)| text), why)
    }

    /// Returns the time from which the hostname's last known address may be used instead of the
    /// lookup's result. Only senders can do this, because re-resolution corrects their address
    /// later.
    pub(crate) fn late_ns(&self) -> Option<i64> {
        let sends = matches!(
            self.channel.purpose,
            Purpose::AddPublication(_) | Purpose::AddDestination { .. }
        );
        (sends && self.key == Key::Endpoint).then_some(self.late_ns)
    }

    /// Abandons the slow lookup `ticket` if the hostname's last address is known, and returns that
    /// address as a substitute result.
    pub(crate) fn fall_back(
        &mut self,
        names: &mut Names,
        peers: &mut Peers<'_>,
        ticket: Ticket,
        now_ns: i64,
    ) -> Option<Outcome> {
        self.late_ns = now_ns + LATE_NS;
        let ip = names.fall_back(peers, self.host()?, ticket)?;
        Some(Outcome::Addresses(vec![ip]))
    }
}

/// Parses a client's channel URI. Parts that are ignored, and may be typos, are recorded as
/// warnings in the error log.
pub(crate) fn read_channel(context: &mut Context, text: &str) -> Result<ChannelUri, Refusal> {
    let uri = ChannelUri::parse(text)?;
    uri.bool(keys::FOLLOW_NAME)?;
    for remark in uri.remarks() {
        context.warn(&format!("{remark}: channel={text}"));
    }
    if context.policy.is_off() && uri.is_udp() && uri.contains(keys::PEERS) {
        context.warn(&format!(
            "peers is ignored, because encryption is off: channel={text}"
        ));
    }
    Ok(uri)
}

/// One step in the resolution of a command's channel.
pub(crate) struct Resolution<'a> {
    pub(crate) request: CommandIds,
    pub(crate) context: &'a mut Context,
    pub(crate) names: &'a mut Names,
}

impl Resolution<'_> {
    pub(crate) fn on_resolved(
        &mut self,
        mut step: Resolve,
        outcome: &Outcome,
    ) -> Result<Progress, Refusal> {
        if let Outcome::Interfaces(interfaces) = outcome {
            step.find_scope(interfaces)?;
            return self.next_name(step.channel);
        }
        let now_ns = self.context.now_ns();
        self.names.look_ups.took(step.requested_ns, now_ns);
        let host = step.host().unwrap_or_default();
        self.context
            .note(Code::Resolve, &format_args!("{host}: {outcome:?}"));
        match (step.address_in(outcome), outcome) {
            (Some(ip), _) => {
                if let (Purpose::AddPublication(add), Key::Endpoint, Outcome::Addresses(all)) =
                    (&mut step.channel.purpose, step.key, outcome)
                {
                    add.addresses.clone_from(all);
                }
                step.found(ip);
                self.next_name(step.channel)
            }
            (None, Outcome::Failed(_)) => self.on_unresolved(step, UNANSWERED),
            (None, other) => Err(unexpected("resolve", other)),
        }
    }

    /// Handles a hostname that cannot be resolved. If re-resolution is enabled, a send destination
    /// is still added, and receives data once its name resolves (03 §2.11).
    fn on_unresolved(&mut self, mut step: Resolve, why: &str) -> Result<Progress, Refusal> {
        let refusal = step.refusal(why);
        match step.channel.purpose {
            Purpose::AddDestination { publication_id }
                if step.key == Key::Endpoint
                    && self.context.settings.reresolution_check_interval.0 > 0 =>
            {
                let text = refusal.text();
                let warning =
                    format!("{text}\nThe destination will receive data once its name resolves.");
                self.context.warn(&warning);
                // Continue with the wildcard address as a placeholder. Only the destination's port
                // is used until its name resolves.
                step.found(Ipv4Addr::UNSPECIFIED.into());
                step.channel.purpose = Purpose::AddLostDestination { publication_id };
                self.next_name(step.channel)
            }
            // No current destination has that name, so there is nothing to remove.
            Purpose::RemoveDestination { .. } => Ok(self.request.succeed(self.context)),
            _ => Err(refusal),
        }
    }

    /// Resolves the next hostname of a channel. If none is left, the command continues immediately.
    pub(crate) fn next_name(&mut self, channel: PendingChannel) -> Result<Progress, Refusal> {
        let (names, resolved) = (&channel.names, &channel.resolved);
        let is_open = |name: &Option<HostPort>, given: Option<SocketAddr>| {
            let name = name.as_ref().filter(|name| name.literal().is_none());
            name.is_some() && given.is_none()
        };
        let interface = names.interface.as_ref();
        let is_host = |spec: &InterfaceSpec| {
            matches!(spec.wanted, Wanted::Address { .. }) && spec.literal().is_none()
        };
        let key = if is_open(&names.endpoint, resolved.endpoint) {
            Key::Endpoint
        } else if is_open(&names.control, resolved.control) {
            Key::Control
        } else if interface.is_some_and(is_host) && resolved.interface.is_none() {
            Key::Interface
        } else {
            return choose_interface(channel);
        };
        let mut step = Resolve {
            channel,
            key,
            requested_ns: self.context.now_ns(),
            late_ns: self.context.now_ns() + LATE_NS,
        };
        let Some(host) = step.host() else {
            // An unresolved host that is not a hostname is an IPv6 address whose scope names an
            // interface.
            let step = CommandStep::Resolve(Box::new(step));
            return Ok(Progress::Waits(step, BlockingOp::ListInterfaces));
        };
        let way = match key {
            // An interface name is local to this machine, so the gossip cache is not consulted.
            Key::Interface => ResolutionMethod::Ask(BlockingOp::Resolve {
                host: host.to_owned(),
            }),
            Key::Endpoint | Key::Control => self.names.resolution_method(self.context, host),
        };
        match way {
            ResolutionMethod::Known(ip) => {
                step.found(ip);
                self.next_name(step.channel)
            }
            ResolutionMethod::Ask(blocking_op) => Ok(Progress::Waits(
                CommandStep::Resolve(Box::new(step)),
                blocking_op,
            )),
            ResolutionMethod::Unresolvable(why) => self.on_unresolved(step, why),
        }
    }
}

/// Picks an address, preferring IPv4 to IPv6 regardless of the OS's order, so that all drivers
/// choose the same one (03 §8.1).
pub(super) fn preferred(addresses: &[IpAddr]) -> Option<IpAddr> {
    let four = addresses.iter().find(|ip| ip.is_ipv4());
    four.or_else(|| addresses.first()).copied()
}

/// Returns the error for an unresolvable host. `text` is the host and port as written in the
/// channel.
pub(super) fn unknown_host(key: Key, text: &str, why: &str) -> Refusal {
    let key = key.text();
    let host = text.rsplit_once(':').map_or(text, |(host, _)| host);
    let text = format!(
        "Unable to resolve host=({host}): {why}\nUnresolved - {key}={text}, name-and-port={text}"
    );
    Refusal::new(ErrorCode::UnknownHost, text)
}
