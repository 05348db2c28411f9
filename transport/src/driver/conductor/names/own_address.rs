//! The address that a socket has taken from its machine, and the rules by which it is derived again
//! (spec 03 §8.5).
//!
//! A socket keeps an address that is still right, whatever a new channel would get. It never moves
//! to the loopback interface, which is all that a machine has while its link is down.

use std::net::{IpAddr, SocketAddr};

use super::resolve::preferred;
use crate::{
    driver::conductor::endpoints::ports::Side,
    uri::{
        Host, InterfaceAddress, InterfaceQuery, LocalInterface, Resolved, UdpChannel, UdpNames,
        Wanted, keys,
    },
};

/// The local address of a socket whose channel does not spell it out.
#[derive(Debug)]
pub(crate) struct OwnAddress {
    channel: UdpChannel,
    origin: Origin,
    /// The hostname of this machine from which the address is derived, if any.
    host: Option<String>,
    /// The socket's port, with its address or that of its multicast interface.
    address: SocketAddr,
    /// The time until which the last report of silence holds.
    silent_until_ns: i64,
    /// Whether the machine no longer has the address.
    is_lost: bool,
    /// Whether a failed move is already in the error log.
    is_reported: bool,
}

#[derive(Debug)]
enum Origin {
    /// The hostname in a subscription's `endpoint`.
    Endpoint,
    /// The hostname in a publication's `control`.
    Control,
    Interface(InterfaceQuery),
    /// The route to the address that the socket is connected to.
    Route,
    /// The socket needs no new address, but its channel's canonical form has that of an interface.
    FormOnly,
}

impl OwnAddress {
    /// Returns the record for a channel whose socket is bound to `bound`, unless nothing about it
    /// depends on the machine's addresses.
    pub(crate) fn of(channel: &UdpChannel, side: Side, bound: SocketAddr) -> Option<Box<Self>> {
        let names = UdpNames::of(&channel.uri).ok()?;
        let resolved = Resolved {
            endpoint: Some(channel.remote_data),
            control: Some(channel.local_control),
            interface: Some(channel.local_data.ip()),
        };
        let query = names.interface_query(&resolved).ok()?;
        let is_any = matches!(query, InterfaceQuery::Any(_));
        let interface_host = names.interface.and_then(|it| match it.wanted {
            Wanted::Address { host, .. } => name_of(host),
            Wanted::Name(_) => None,
        });
        let mut address = bound;
        let (origin, host) = match side {
            _ if channel.is_multicast() => {
                address.set_ip(channel.local_data.ip());
                (Origin::Interface(query), interface_host)
            }
            Side::Receiver => match names.endpoint.and_then(|it| name_of(it.host)) {
                Some(host) => (Origin::Endpoint, Some(host)),
                None if is_any => return None,
                None => (Origin::FormOnly, None),
            },
            Side::Sender if channel.has_explicit_control() => {
                (Origin::Control, Some(name_of(names.control?.host)?))
            }
            Side::Sender if !is_any => (Origin::Interface(query), interface_host),
            // A second socket on the wildcard address could not have the same fixed port.
            Side::Sender if channel.local_control.port() != 0 => return None,
            Side::Sender if bound.ip().is_unspecified() || bound.ip().is_loopback() => return None,
            Side::Sender => (Origin::Route, None),
        };
        Some(Box::new(Self {
            channel: channel.clone(),
            origin,
            host,
            address,
            silent_until_ns: i64::MIN,
            is_lost: false,
            is_reported: false,
        }))
    }

    /// Returns the canonical form of the socket's channel, if `other` differs from that at most in
    /// the address of its interface.
    pub(super) fn form_for(&self, other: &UdpChannel) -> Option<&str> {
        // The form is `UDP-<interface>-<rest>`, and an address has no hyphen.
        fn identity(channel: &UdpChannel) -> Option<(Option<&str>, &str)> {
            let rest = channel.canonical_form.splitn(3, '-').nth(2)?;
            (!channel.has_explicit_control()).then(|| (channel.uri.get(keys::INTERFACE), rest))
        }
        let is_alike = identity(&self.channel)? == identity(other)?;
        is_alike.then_some(&self.channel.canonical_form)
    }

    pub(super) fn on_silence(&mut self, until_ns: i64) {
        self.silent_until_ns = until_ns;
    }

    /// Returns whether the address is to be derived again.
    pub(super) fn is_in_doubt(&self, now_ns: i64) -> bool {
        !matches!(self.origin, Origin::FormOnly) && (self.is_lost || now_ns < self.silent_until_ns)
    }

    pub(super) fn host(&self) -> Option<&str> {
        self.host.as_deref()
    }

    /// Applies a list of the machine's addresses, and returns the place to move to, if any.
    pub(super) fn on_interfaces(
        &mut self,
        up: &[InterfaceAddress],
        now_ns: i64,
    ) -> Option<LocalInterface> {
        // A group is joined on an interface, and one that was created again has another index.
        let current = up.iter().find(|it| {
            it.address == self.address.ip()
                && (!self.channel.is_multicast() || it.index == self.channel.interface_index)
        });
        self.is_lost = current.is_none() && !self.address.ip().is_loopback();
        let place = match &self.origin {
            _ if !self.is_in_doubt(now_ns) => return None,
            Origin::Interface(query) => {
                let fits = |it: &InterfaceAddress| query.choose(std::slice::from_ref(it)).is_ok();
                if current.is_some_and(|it| !it.is_loopback && fits(it)) {
                    return None;
                }
                query.choose(up).ok()?
            }
            Origin::Route if self.is_lost => LocalInterface {
                address: self.channel.local_control,
                index: 0,
            },
            Origin::Route | Origin::Endpoint | Origin::Control | Origin::FormOnly => return None,
        };
        Some(place).filter(|it| self.may_move_to(it))
    }

    /// Applies the addresses that the hostname has now, and returns the place to move to, if any.
    pub(super) fn on_name(
        &mut self,
        all: &[IpAddr],
        up: &[InterfaceAddress],
        now_ns: i64,
    ) -> Option<LocalInterface> {
        let own = self.address.ip();
        if !self.is_in_doubt(now_ns) || !self.is_lost && all.contains(&own) {
            return None;
        }
        let mut all = all.to_vec();
        all.retain(|ip| ip.is_ipv4() == own.is_ipv4() && up.iter().any(|it| it.address == *ip));
        let ip = preferred(&all)?;
        if let Origin::Interface(InterfaceQuery::Subnet { address, .. }) = &mut self.origin {
            address.set_ip(ip);
            return self.on_interfaces(up, now_ns);
        }
        let address = SocketAddr::new(ip, 0);
        Some(LocalInterface { address, index: 0 }).filter(|it| self.may_move_to(it))
    }

    pub(super) fn may_move_to(&self, place: &LocalInterface) -> bool {
        let (own, ip) = (self.address.ip(), place.address.ip());
        let rejoins = self.channel.is_multicast() && place.index != self.channel.interface_index;
        !ip.is_loopback() && (ip != own || rejoins)
    }

    /// Returns the channel as it is at another place.
    pub(crate) fn channel_at(&self, place: LocalInterface) -> UdpChannel {
        self.moved(place, None)
    }

    /// Like [`Self::channel_at`], but with the socket's port, which peers may have been told.
    pub(crate) fn channel_to_bind(&self, place: LocalInterface) -> UdpChannel {
        self.moved(place, Some(self.address.port()))
    }

    fn moved(&self, mut place: LocalInterface, port: Option<u16>) -> UdpChannel {
        let mut channel = self.channel.clone();
        let (data, control) = match self.origin {
            Origin::Route | Origin::FormOnly => return channel,
            Origin::Endpoint => (&mut channel.remote_data, &mut channel.remote_control),
            Origin::Control | Origin::Interface(_) => {
                channel.interface_index = place.index;
                (&mut channel.local_data, &mut channel.local_control)
            }
        };
        place.address.set_port(port.unwrap_or_else(|| data.port()));
        (*data, *control) = (place.address, place.address);
        channel
    }

    /// Returns the channel to report for the first failed move, and `None` for later ones.
    pub(super) fn on_failure(&mut self) -> Option<&UdpChannel> {
        (!std::mem::replace(&mut self.is_reported, true)).then_some(&self.channel)
    }
}

/// Returns a hostname whose address may change.
fn name_of(host: Host) -> Option<String> {
    match host {
        Host::Name(name) if name != "localhost" => Some(name),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::uri::{CanonicalSuffixes, ChannelRole, ChannelUri};

    fn eth0(index: u32) -> InterfaceAddress {
        InterfaceAddress {
            name: "eth0".to_owned(),
            index,
            address: [10, 0, 0, 1].into(),
            prefix_length: 24,
            is_loopback: false,
            is_multicast: true,
        }
    }

    /// No silence is reported here, because a missing address is reason enough.
    #[test]
    fn a_group_is_joined_again_on_a_recreated_interface_and_never_on_loopback() {
        let uri = ChannelUri::parse("aeron:udp?endpoint=224.20.30.39:24326").unwrap();
        let (names, resolved) = (UdpNames::of(&uri).unwrap(), Resolved::default());
        let chosen = names.interface_query(&resolved).unwrap().choose(&[eth0(2)]);
        let suffixes = &mut CanonicalSuffixes::default();
        let channel = names.channel(&resolved, chosen.unwrap(), ChannelRole::Channel, suffixes);
        let bound = ([0; 4], 24326).into();
        let mut own = OwnAddress::of(&channel.unwrap(), Side::Receiver, bound).unwrap();
        let loopback = InterfaceAddress {
            address: [127, 0, 0, 1].into(),
            is_loopback: true,
            ..eth0(1)
        };
        let indices = [loopback, eth0(2), eth0(3)]
            .map(|up| own.on_interfaces(&[up], 0).map(|place| place.index));
        assert_eq!(indices, [None, None, Some(3)]);
    }
}
