//! Keeps the sockets of a driver on the loopback interface (spec 03 §11.10).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::{driver::conductor::commands::reply::Refusal, uri::UdpChannel};

const RULE: &str = "without encryption, the driver of a member, a backup or an archive uses only loopback \
                    addresses; set encryption.key and encryption.trusted, or set encryption.mode = \"off\" \
                    (TARANIS_ENCRYPTION=off) on a network that you trust";

/// The addresses that a driver may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Confinement {
    #[default]
    None,
    Loopback,
}

impl Confinement {
    /// Returns the rule that forbids an address, if there is one.
    pub(crate) fn broken_rule(self, ip: IpAddr) -> Option<&'static str> {
        (self == Self::Loopback && !ip.to_canonical().is_loopback()).then_some(RULE)
    }

    /// Checks an address that a channel names or implies.
    pub(super) fn check(self, ip: IpAddr, channel: &UdpChannel) -> Result<(), Refusal> {
        self.broken_rule(ip).map_or(Ok(()), |rule| {
            let text = format!("{ip} is refused: {rule}: channel={}", channel.uri);
            Err(Refusal::invalid(text))
        })
    }

    /// Returns the address that a channel's send socket binds.
    pub(super) fn of_sender(self, channel: &UdpChannel) -> Result<SocketAddr, Refusal> {
        // Linux delivers what is sent to the wildcard address to the loopback interface.
        if !channel.remote_data.ip().is_unspecified() {
            self.check(channel.remote_data.ip(), channel)?;
        }
        self.local(
            channel.local_control,
            channel.has_explicit_control(),
            channel,
        )
    }

    /// Returns the address that a channel's receive socket binds.
    pub(super) fn of_receiver(self, channel: &UdpChannel) -> Result<SocketAddr, Refusal> {
        if channel.has_explicit_control() {
            self.check(channel.local_control.ip(), channel)?;
        }
        self.local(
            channel.remote_data,
            channel.has_explicit_endpoint(),
            channel,
        )
    }

    /// Checks a local address. A wildcard that the channel does not name becomes the loopback address.
    fn local(
        self,
        mut address: SocketAddr,
        is_named: bool,
        channel: &UdpChannel,
    ) -> Result<SocketAddr, Refusal> {
        if self == Self::Loopback && !is_named && address.ip().is_unspecified() {
            address.set_ip(match address {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        self.check(address.ip(), channel).map(|()| address)
    }
}
