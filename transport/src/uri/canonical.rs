//! The addresses of a UDP channel (03 §6.1), and the canonical form that determines which channels
//! share an endpoint (04 §1.7).
//!
//! | kind (first match) | remote data | remote control | local data and control | canonical form |
//! |---|---|---|---|---|
//! | multicast endpoint | endpoint | endpoint, last byte + 1 | interface | `UDP-<interface>-<endpoint>`, both resolved |
//! | `control` given | endpoint | endpoint | control | `UDP-<control text>-<endpoint text>` + suffix |
//! | otherwise | endpoint | endpoint | interface | `UDP-<interface>-<endpoint text>` + suffix |
//!
//! If a channel has no endpoint, the wildcard address of the control address's family is used
//! instead, with port 0.

use super::address::{HostPort, format_address, multicast_control_address, wildcard};
use super::error::UriError;
use super::grammar::ChannelUri;
use super::interface::{InterfaceQuery, InterfaceSpec, LocalInterface};
use super::keys;
use super::params::ControlMode;
use std::net::{IpAddr, SocketAddr};

/// The parsed and validated addresses of a UDP channel, before hostnames are resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UdpNames {
    /// The channel URI.
    pub(crate) uri: ChannelUri,
    /// The address that a publication sends to or a subscription binds.
    pub endpoint: Option<HostPort>,
    /// The control address.
    pub control: Option<HostPort>,
    /// The local interface.
    pub(crate) interface: Option<InterfaceSpec>,
}

/// The resolved addresses of a channel's hostnames. Literal addresses can be left as `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Resolved {
    /// The resolved address of `endpoint`.
    pub endpoint: Option<SocketAddr>,
    /// The resolved address of `control`.
    pub control: Option<SocketAddr>,
    /// The resolved address of `interface`, if that is a hostname.
    pub interface: Option<IpAddr>,
}

/// Whether a URI is the channel of a publication or subscription, or one of its destinations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChannelRole {
    /// The channel of a publication or subscription.
    Channel,
    /// A destination of a publication or subscription. Its canonical form gets no distinguishing
    /// suffix.
    Destination,
}

/// A generator of canonical form suffixes, which distinguish channels that must not share an
/// endpoint. Each driver process has one, which counts from 0.
#[derive(Debug, Default)]
pub struct CanonicalSuffixes {
    next: i32,
}

impl CanonicalSuffixes {
    fn take(&mut self) -> i32 {
        let number = self.next;
        self.next = self.next.wrapping_add(1);
        number
    }
}

/// The kind of a UDP channel, which determines how its addresses are derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChannelKind {
    /// The endpoint is a multicast group. Any `control` parameter is ignored.
    Multicast,
    /// `control` is the local address.
    ExplicitControl,
    /// The interface is the local address.
    Unicast,
}

/// A UDP channel with resolved addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UdpChannel {
    /// The parsed channel URI.
    pub(crate) uri: ChannelUri,
    /// The kind of channel, which determines how the addresses were derived.
    pub kind: ChannelKind,
    /// The address that a sender sends data to and a receiver binds.
    pub remote_data: SocketAddr,
    /// The address to which multicast receivers send control frames.
    pub remote_control: SocketAddr,
    /// The local address for data.
    pub local_data: SocketAddr,
    /// The local address for control.
    pub local_control: SocketAddr,
    /// The interface index, or 0 if no interface was selected.
    pub interface_index: u32,
    /// The `control-mode` parameter, which determines how destinations are managed.
    pub(crate) control_mode: Option<ControlMode>,
    /// The channel tag, which identifies the endpoint.
    pub(crate) tag: Option<i64>,
    /// The multicast TTL, or 0 to use the driver's setting.
    pub ttl: u8,
    /// The canonical form. Channels with equal canonical forms can share an endpoint.
    pub canonical_form: String,
}

impl UdpNames {
    /// Parses a channel's addresses and performs the checks that need no name resolution.
    ///
    /// # Errors
    /// Returns [`UriError::InvalidChannel`] if the channel is not UDP or lacks a required
    /// parameter, or the parse error of an invalid address.
    pub fn of(uri: &ChannelUri) -> Result<Self, UriError> {
        let refuse = |rule| Err(UriError::invalid_channel(rule, uri));
        if !uri.is_udp() {
            return refuse("UDP channels must use UDP URIs");
        }
        let mode = uri.control_mode();
        if mode == Some(ControlMode::Dynamic) && !uri.contains(keys::CONTROL) {
            return refuse("explicit control expected with dynamic control mode");
        }
        let has_address = uri.contains(keys::ENDPOINT)
            || uri.contains(keys::CONTROL)
            || uri.channel_tag_text().is_some();
        if !has_address && !matches!(mode, Some(ControlMode::Manual | ControlMode::Response)) {
            return refuse(
                "URIs for UDP must specify endpoint, control, tags, or control-mode=manual/response",
            );
        }
        let address = |key| {
            uri.get(key)
                .map(|text| HostPort::parse(key, text))
                .transpose()
        };
        Ok(Self {
            control: address(keys::CONTROL)?,
            endpoint: address(keys::ENDPOINT)?,
            interface: uri
                .get(keys::INTERFACE)
                .map(InterfaceSpec::parse)
                .transpose()?,
            uri: uri.clone(),
        })
    }

    /// Returns the query that selects the channel's local interface.
    ///
    /// # Errors
    /// Returns [`UriError::Unresolved`] if `resolved` lacks the address of a hostname.
    pub fn interface_query(&self, resolved: &Resolved) -> Result<InterfaceQuery, UriError> {
        let (endpoint, _) = self.addresses(resolved)?;
        InterfaceQuery::of(
            self.interface.as_ref(),
            resolved.interface,
            endpoint.ip().is_multicast(),
            self.is_ipv6(resolved)?,
        )
    }

    /// Returns whether the channel's local address must be IPv6.
    ///
    /// # Errors
    /// Returns [`UriError::Unresolved`] if `resolved` lacks the endpoint or control address.
    pub(crate) fn is_ipv6(&self, resolved: &Resolved) -> Result<bool, UriError> {
        let (endpoint, control) = self.addresses(resolved)?;
        let local = control.filter(|_| !endpoint.ip().is_multicast());
        Ok(local.unwrap_or(endpoint).is_ipv6())
    }

    /// Builds the channel from its resolved addresses and its local interface.
    ///
    /// # Errors
    /// Returns [`UriError::Unresolved`] if `resolved` lacks the address of a hostname,
    /// [`UriError::MulticastEven`] for an even multicast address, and [`UriError::ChannelTag`] for
    /// an invalid tag. Also fails if timestamp offsets overlap, or if `ttl`, `ats` or a socket
    /// option is invalid.
    pub fn channel(
        self,
        resolved: &Resolved,
        interface: LocalInterface,
        role: ChannelRole,
        suffixes: &mut CanonicalSuffixes,
    ) -> Result<UdpChannel, UriError> {
        let (endpoint, control) = self.addresses(resolved)?;
        let tag = self.uri.channel_tag()?;
        self.check_options()?;
        let (kind, local, remote_control, ttl) = if endpoint.ip().is_multicast() {
            (
                ChannelKind::Multicast,
                interface.address,
                multicast_control_address(endpoint)?,
                self.uri.ttl()?,
            )
        } else if let Some(control) = control {
            (ChannelKind::ExplicitControl, control, endpoint, 0)
        } else {
            (ChannelKind::Unicast, interface.address, endpoint, 0)
        };
        let canonical_form = {
            let local = match (kind, &self.control) {
                (ChannelKind::ExplicitControl, Some(control)) => control.text.clone(),
                _ => format_address(local),
            };
            let remote = match (kind, &self.endpoint) {
                (ChannelKind::Multicast, _) | (_, None) => format_address(endpoint),
                (_, Some(endpoint)) => endpoint.text.clone(),
            };
            let suffix = match (kind, role) {
                (ChannelKind::Multicast, _) | (_, ChannelRole::Destination) => String::new(),
                _ if !self.needs_own_endpoint(endpoint, control) => String::new(),
                _ => tag.map_or_else(|| format!("-{}", suffixes.take()), |tag| format!("#{tag}")),
            };
            format!("UDP-{local}-{remote}{suffix}")
        };
        Ok(UdpChannel {
            kind,
            remote_data: endpoint,
            remote_control,
            local_data: local,
            local_control: local,
            interface_index: interface.index,
            control_mode: self.uri.control_mode(),
            tag,
            ttl,
            canonical_form,
            uri: self.uri,
        })
    }

    /// Returns the endpoint address (the wildcard address if there is none) and the control
    /// address.
    fn addresses(&self, resolved: &Resolved) -> Result<(SocketAddr, Option<SocketAddr>), UriError> {
        let of = |name: &Option<HostPort>, given: Option<SocketAddr>, key| match name {
            None => Ok(None),
            Some(name) => {
                given
                    .or_else(|| name.literal())
                    .map(Some)
                    .ok_or_else(|| UriError::Unresolved {
                        key,
                        value: name.text.clone(),
                    })
            }
        };
        let control = of(&self.control, resolved.control, keys::CONTROL)?;
        let endpoint = of(&self.endpoint, resolved.endpoint, keys::ENDPOINT)?;
        let is_ipv6 = control.is_some_and(|control| control.is_ipv6());
        Ok((endpoint.unwrap_or_else(|| wildcard(is_ipv6)), control))
    }

    /// Returns whether the channel has a wildcard port or no address. Two such channels get
    /// separate endpoints even if their URIs are equal.
    fn needs_own_endpoint(&self, endpoint: SocketAddr, control: Option<SocketAddr>) -> bool {
        (self.endpoint.is_none() && control.is_none())
            || (self.endpoint.is_some() && endpoint.port() == 0)
            || control.is_some_and(|control| control.port() == 0)
    }

    fn check_options(&self) -> Result<(), UriError> {
        self.uri.bool(keys::ATS)?;
        self.uri.length(keys::SO_SNDBUF)?;
        self.uri.length(keys::SO_RCVBUF)?;
        self.uri.length(keys::RCV_WND)?;
        self.uri.traffic_class()?;
        self.uri.check_timestamps()
    }
}

impl UdpChannel {
    /// Returns whether the endpoint is a multicast group.
    #[must_use]
    pub(crate) fn is_multicast(&self) -> bool {
        self.kind == ChannelKind::Multicast
    }

    /// Returns whether `control-mode` is `manual` or `dynamic`.
    #[must_use]
    pub const fn is_multi_destination(&self) -> bool {
        matches!(
            self.control_mode,
            Some(ControlMode::Manual | ControlMode::Dynamic)
        )
    }

    /// Returns whether the channel is multicast or multi-destination. Flow control, NAKs and status
    /// messages must then allow for multiple receivers.
    #[must_use]
    pub fn has_group_semantics(&self) -> bool {
        self.is_multicast() || self.is_multi_destination()
    }

    /// Returns whether the URI has an `endpoint` parameter.
    #[must_use]
    pub fn has_explicit_endpoint(&self) -> bool {
        self.uri.contains(keys::ENDPOINT)
    }

    /// Returns whether `control` is the local address. This is false for a multicast channel.
    #[must_use]
    pub fn has_explicit_control(&self) -> bool {
        self.kind == ChannelKind::ExplicitControl
    }

    /// Returns whether both the local and remote addresses are wildcards, as in a tag-only channel.
    #[must_use]
    pub(crate) fn is_wildcard(&self) -> bool {
        let is_open = |address: &SocketAddr| address.ip().is_unspecified() && address.port() == 0;
        is_open(&self.remote_data) && is_open(&self.local_data)
    }

    /// Returns whether this channel refers to the endpoint of `existing` by its tag (04 §1.5).
    ///
    /// # Errors
    /// Returns [`UriError::TagMismatch`] if the tags match but the control mode or addresses
    /// differ.
    pub fn matches_tag(&self, existing: &Self) -> Result<bool, UriError> {
        let tag = match (self.tag, existing.tag) {
            (Some(tag), Some(other)) if tag == other => tag,
            _ => return Ok(false),
        };
        let mismatch = |what| {
            let (requested, existing) = (self.uri.to_string(), existing.uri.to_string());
            Err(UriError::TagMismatch {
                tag,
                what,
                requested,
                existing,
            })
        };
        if self.control_mode.is_some() && self.control_mode != existing.control_mode {
            return mismatch("control-mode");
        }
        let addresses = |channel: &Self| (channel.local_data, channel.remote_data);
        if self.is_wildcard() || addresses(self) == addresses(existing) {
            return Ok(true);
        }
        mismatch("endpoint or control")
    }

    /// Returns whether the two channels have the same canonical form and no conflicting tags, and
    /// therefore share an endpoint.
    #[must_use]
    pub fn shares_endpoint_with(&self, existing: &Self) -> bool {
        let tags_differ =
            matches!((self.tag, existing.tag), (Some(tag), Some(other)) if tag != other);
        self.canonical_form == existing.canonical_form && !tags_differ
    }
}
