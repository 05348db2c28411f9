//! The address syntax of channel URIs: `host:port` and `[IPv6%scope]:port` (04 §1.6).

use super::{error::UriError, quantity::parse_integer};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

const MAX_HOST_LENGTH: usize = 383;
const MAX_PORT_LENGTH: usize = 7;

/// The host part of an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Host {
    /// A literal address.
    Address(IpAddr),
    /// A literal IPv6 address with a scope id.
    Scoped(Ipv6Addr, Scope),
    /// A hostname that must be resolved.
    Name(String),
}

/// The scope of a link-local IPv6 address, which identifies a network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The interface's index.
    Index(u32),
    /// The interface's name.
    Name(String),
}

impl Host {
    /// Returns the socket address, or `None` if a hostname or a named scope must be resolved first.
    #[must_use]
    pub(crate) const fn literal(&self, port: u16) -> Option<SocketAddr> {
        match self {
            Self::Address(address) => Some(SocketAddr::new(*address, port)),
            Self::Scoped(address, Scope::Index(index)) => {
                Some(SocketAddr::V6(SocketAddrV6::new(*address, port, 0, *index)))
            }
            Self::Scoped(_, Scope::Name(_)) | Self::Name(_) => None,
        }
    }

    /// Parses `host`, which is the text between the brackets or before the port.
    pub(super) fn parse(
        key: &'static str,
        host: &str,
        is_bracketed: bool,
        whole: &str,
    ) -> Result<Self, UriError> {
        let refuse = || UriError::host(key, whole);
        if host.is_empty() || host.len() > MAX_HOST_LENGTH {
            return Err(refuse());
        }
        if !is_bracketed {
            if host.contains(['[', ']', '%', '/']) {
                return Err(refuse());
            }
            return Ok(host
                .parse()
                .map_or_else(|_| Self::Name(host.to_owned()), Self::Address));
        }
        let (address, scope) = match host.split_once('%') {
            Some((address, scope)) => (address, Some(scope)),
            None => (host, None),
        };
        let address: Ipv6Addr = address.parse().map_err(|_| refuse())?;
        Ok(match scope {
            None => Self::Address(address.into()),
            Some("") => return Err(refuse()),
            Some(scope) => Self::Scoped(
                address,
                scope
                    .parse()
                    .map_or_else(|_| Scope::Name(scope.to_owned()), Scope::Index),
            ),
        })
    }
}

/// A parsed, unresolved `endpoint` or `control` address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    /// The original text.
    pub(crate) text: String,
    /// The host.
    pub host: Host,
    /// The port, or 0 for a wildcard port.
    pub port: u16,
}

impl HostPort {
    /// Parses the value of the `endpoint` or `control` parameter.
    ///
    /// # Errors
    /// Returns [`UriError::Host`] for a malformed host, [`UriError::Port`] for a missing or
    /// malformed port, and [`UriError::PortRange`] for a port above 65535.
    pub fn parse(key: &'static str, text: &str) -> Result<Self, UriError> {
        let (host, port, is_bracketed) = split(key, text)?;
        let Some(port) = port.filter(|port| !port.is_empty() && port.len() <= MAX_PORT_LENGTH)
        else {
            return Err(UriError::Port {
                value: text.to_owned(),
            });
        };
        Ok(Self {
            text: text.to_owned(),
            host: Host::parse(key, host, is_bracketed, text)?,
            port: parse_port(port)?,
        })
    }

    /// Returns the socket address, or `None` if a name must be resolved first.
    #[must_use]
    pub const fn literal(&self) -> Option<SocketAddr> {
        self.host.literal(self.port)
    }
}

/// Splits an address at the colon outside brackets. Returns the host, the port and whether the host
/// was bracketed.
pub(super) fn split<'a>(
    key: &'static str,
    text: &'a str,
) -> Result<(&'a str, Option<&'a str>, bool), UriError> {
    let refuse = || UriError::host(key, text);
    if let Some(inside) = text.strip_prefix('[') {
        let (host, after) = inside.split_once(']').ok_or_else(refuse)?;
        return match (after.is_empty(), after.strip_prefix(':')) {
            (true, _) => Ok((host, None, true)),
            (false, Some(port)) => Ok((host, Some(port), true)),
            (false, None) => Err(refuse()),
        };
    }
    Ok(match text.rsplit_once(':') {
        Some((host, port)) => (host, Some(port), false),
        None => (text, None, false),
    })
}

pub(super) fn parse_port(text: &str) -> Result<u16, UriError> {
    match parse_integer(text) {
        Ok(port) if port >= 0 => u16::try_from(port).map_err(|_| UriError::PortRange {
            value: text.to_owned(),
        }),
        _ => Err(UriError::Port {
            value: format!("'{text}'"),
        }),
    }
}

/// Returns `endpoint` with its port replaced by 0, or `None` if it has no colon. This is for replay
/// and response channels that may use any port.
#[must_use]
pub fn replace_port_with_wildcard(endpoint: &str) -> Option<String> {
    endpoint
        .rsplit_once(':')
        .map(|(host, _)| format!("{host}:0"))
}

/// Formats an address for a channel's canonical form, which identifies its endpoint:
/// `a.b.c.d:port`, or `[IPv6]:port` without a scope.
pub(super) fn format_address(address: SocketAddr) -> String {
    match address {
        SocketAddr::V4(address) => address.to_string(),
        SocketAddr::V6(address) => format!("[{}]:{}", address.ip(), address.port()),
    }
}

/// Returns the IPv4 or IPv6 wildcard address with port 0.
pub(super) const fn wildcard(is_ipv6: bool) -> SocketAddr {
    let address = if is_ipv6 {
        IpAddr::V6(Ipv6Addr::UNSPECIFIED)
    } else {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED)
    };
    SocketAddr::new(address, 0)
}

/// Returns the control address of a multicast group, which is the data address with its last byte
/// incremented (03 §6.1).
///
/// # Errors
/// Returns [`UriError::MulticastEven`] if the last byte is even. Data addresses must be odd so that
/// they never collide with control addresses.
pub fn multicast_control_address(data: SocketAddr) -> Result<SocketAddr, UriError> {
    let ip = match data.ip() {
        IpAddr::V4(v4) => control_octets(v4.octets()).map(IpAddr::from),
        IpAddr::V6(v6) => control_octets(v6.octets()).map(IpAddr::from),
    };
    let Some(ip) = ip else {
        return Err(UriError::MulticastEven { address: data.ip() });
    };
    let mut control = data;
    control.set_ip(ip);
    Ok(control)
}

/// Increments the last byte, or returns `None` if it is even. 255 wraps to 0, as in Aeron.
fn control_octets<const N: usize>(mut octets: [u8; N]) -> Option<[u8; N]> {
    let last = octets.last_mut().filter(|last| **last & 1 == 1)?;
    *last = last.wrapping_add(1);
    Some(octets)
}
