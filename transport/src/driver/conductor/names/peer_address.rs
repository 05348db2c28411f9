//! The address of a peer, which follows its hostname when that is resolved again (spec 03 §8.5).

use std::net::{IpAddr, SocketAddr};

use super::resolve::{Key, unknown_host};
use crate::{
    driver::{
        conductor::commands::reply::Refusal,
        delegates::{ReceiveEndpointId, SendEndpointId},
        silence::Doubt,
    },
    uri::{ChannelUri, Host, HostPort, keys},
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
    /// Whether a channel to it has `follow-name=true`.
    follows_name: bool,
    /// The last report on the peer.
    last_doubt: Option<Doubt>,
    /// The reason for which the next lookup of the hostname may change `address`.
    doubt: Option<Doubt>,
    /// Whether the last lookup failed. That failure is already in the error log.
    is_lost: bool,
}

/// The resource that a peer address belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerOwner {
    /// A manual destination of a send endpoint, by registration id, or the endpoint's single
    /// target.
    Send(SendEndpointId, Option<i64>),
    /// A gossip bootstrap neighbour, by its index in the list.
    Bootstrap(usize),
    /// The control address of a receive destination.
    Control(ReceiveEndpointId, i64),
}

impl PeerAddress {
    /// Returns the host and port that `uri` has under `key`, if any, paired with `address`.
    pub(crate) fn of(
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
            follows_name: matches!(uri.bool(keys::FOLLOW_NAME), Ok(Some(true))),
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
            follows_name: false,
            last_doubt: None,
            doubt: None,
            is_lost: false,
        }
    }

    /// Notes a further channel that sends to this peer.
    pub(crate) fn share_with(&mut self, uri: &ChannelUri) {
        self.follows_name |= matches!(uri.bool(keys::FOLLOW_NAME), Ok(Some(true)));
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns the hostname, or `None` if the host was given as an IP address.
    pub(crate) fn host(&self) -> Option<&str> {
        match &self.name.host {
            Host::Name(host) => Some(host),
            Host::Address(_) | Host::Scoped(..) => None,
        }
    }

    /// Returns whether the peer was given by hostname, and exactly as `text`.
    pub(crate) fn is_named(&self, text: &str) -> bool {
        self.host().is_some() && self.name.text == text
    }

    /// Returns the time of the last successful lookup, and its result.
    pub(super) fn last_found(&self) -> Option<(i64, IpAddr)> {
        Some((self.found_ns, self.address?.ip()))
    }

    /// Returns whether a receiver answers at the address, although `is_current` rejects it.
    pub(crate) fn is_stale(&self, is_current: impl Fn(IpAddr) -> bool) -> bool {
        let answers = self.last_doubt.is_some_and(|it| it != Doubt::Silent);
        answers && self.address.is_some_and(|it| !is_current(it.ip()))
    }

    /// Records a report on the peer, and returns whether its hostname should be looked up.
    pub(crate) fn on_doubt(&mut self, doubt: Doubt) -> bool {
        self.last_doubt = Some(doubt);
        self.doubt = (doubt != Doubt::FirstReceiver || self.follows_name).then_some(doubt);
        self.doubt.is_some()
    }

    /// Ends the wait for a lookup that has failed, and returns whether the peer is silent.
    pub(super) fn take_silence(&mut self) -> bool {
        self.doubt.take() == Some(Doubt::Silent)
    }

    /// Records a failed lookup, and returns whether the one before had failed too.
    pub(super) fn lose(&mut self) -> bool {
        std::mem::replace(&mut self.is_lost, true)
    }

    pub(super) fn unknown_host(&self, why: &str) -> Refusal {
        unknown_host(self.key, &self.name.text, why)
    }

    /// Applies a lookup that has found `all` these addresses, of which `ip` is preferred. Returns
    /// the new address if the old one was in doubt and has changed. A peer that answers keeps its
    /// address for as long as that is one of them.
    pub(crate) fn found(&mut self, ip: IpAddr, all: &[IpAddr], now_ns: i64) -> Option<SocketAddr> {
        self.is_lost = false;
        let is_current = self.address.is_some_and(|it| all.contains(&it.ip()));
        if self.doubt.take()? != Doubt::Silent && is_current {
            return None;
        }
        self.found_ns = now_ns;
        let address = SocketAddr::new(ip, self.name.port);
        (self.address.replace(address) != Some(address)).then_some(address)
    }
}

/// Returns whether the value of `key` in `uri` is a hostname rather than an IP address.
pub(crate) fn is_name(uri: &ChannelUri, key: Key) -> bool {
    PeerAddress::of(uri, key, None, 0).is_some_and(|place| place.host().is_some())
}
