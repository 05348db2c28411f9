//! The channel parameters `ats` and `peers`, which decide with the driver's settings whether an
//! endpoint's sockets are encrypted, and for whom (spec 03 §11.5).

use taranis_runtime::config::Setting as _;

use crate::{
    driver::{
        conductor::commands::reply::Refusal,
        encryption::{EncryptionMode, EncryptionSettings, MTU_MAX, Peers, Protection},
    },
    uri::{ChannelUri, UdpChannel, check_security, keys},
};

/// The driver's encryption settings, or `None` if encryption is off.
#[derive(Debug, Default)]
pub(crate) struct Policy(Option<EncryptionSettings>);

/// What a channel states about its encryption.
#[derive(Clone, Debug)]
struct Stated {
    ats: Option<bool>,
    peers: Option<Peers>,
}

impl Stated {
    fn of(uri: &ChannelUri) -> Result<Self, Refusal> {
        let peers = uri.get(keys::PEERS).map(|text| {
            let peers = Peers::parse(text).filter(|peers| !peers.is_everybody());
            peers.ok_or_else(|| {
                let fault = "peers is invalid; expected names and groups, separated by commas";
                refusal(fault, uri)
            })
        });
        Ok(Self {
            ats: uri.bool(keys::ATS)?,
            peers: peers.transpose()?,
        })
    }

    fn or(self, other: Self) -> Self {
        Self {
            ats: self.ats.or(other.ats),
            peers: self.peers.or(other.peers),
        }
    }
}

impl Policy {
    pub(crate) fn new(settings: EncryptionSettings) -> Self {
        Self(Some(settings))
    }

    pub(crate) fn is_off(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the protection of a new endpoint, or `None` if it is plain.
    pub(crate) fn of_endpoint(&self, channel: &UdpChannel) -> Result<Option<Protection>, Refusal> {
        self.of_destination(channel, channel)
    }

    /// Returns the protection of an endpoint's destination. A destination may leave out `ats` and
    /// `peers`, but must not contradict its endpoint.
    pub(super) fn of_destination(
        &self,
        endpoint: &UdpChannel,
        destination: &UdpChannel,
    ) -> Result<Option<Protection>, Refusal> {
        let protection = self.agreed(endpoint, destination, true)?;
        // A sender cannot tell whether all members of a group have encryption.
        Ok(protection.filter(|it| it.is_required || !destination.is_multicast()))
    }

    /// Checks a destination of a publication. Receivers answer a multicast sender on a group that
    /// only the socket of a multicast channel has joined.
    pub(crate) fn check_send_destination(
        &self,
        endpoint: &UdpChannel,
        destination: &UdpChannel,
    ) -> Result<(), Refusal> {
        if self.of_destination(endpoint, destination)?.is_some() && destination.is_multicast() {
            let fault = "an encrypted publication cannot have a multicast destination";
            return Err(refusal(fault, &destination.uri));
        }
        Ok(())
    }

    /// Returns the protection of name gossip.
    pub(crate) fn of_gossip(&self) -> Option<Protection> {
        self.0.as_ref().map(Protection::default_of)
    }

    /// Checks that a channel agrees with the endpoint that it would share. One that names the
    /// endpoint only by its tag may leave out `ats` and `peers`.
    pub(crate) fn confirm(
        &self,
        existing: &UdpChannel,
        requested: &UdpChannel,
    ) -> Result<(), Refusal> {
        let has_address = requested.has_explicit_endpoint() || requested.has_explicit_control();
        self.agreed(existing, requested, !has_address).map(drop)
    }

    /// Returns whether a publication gets a socket of its own instead of that of `existing`. It
    /// does if the two disagree and the system chooses the port. So a server can answer two clients
    /// that name the same endpoint, each only to its own driver.
    pub(super) fn separates(&self, existing: &UdpChannel, requested: &UdpChannel) -> bool {
        let is_free = requested.tag.is_none()
            && requested.local_control.port() == 0
            && !requested.is_multicast();
        !self.is_off() && is_free && self.confirm(existing, requested).is_err()
    }

    /// Checks that a publication's datagrams still fit into UDP once they are sealed.
    pub(crate) fn check_mtu(&self, endpoint: &UdpChannel, mtu: i32) -> Result<(), Refusal> {
        if mtu > MTU_MAX && self.of_endpoint(endpoint)?.is_some() {
            let fault = format!("mtu={mtu} is too large to encrypt; expected at most {MTU_MAX}");
            return Err(refusal(&fault, &endpoint.uri));
        }
        Ok(())
    }

    /// Returns the protection on which two channels agree.
    fn agreed(
        &self,
        existing: &UdpChannel,
        requested: &UdpChannel,
        inherits: bool,
    ) -> Result<Option<Protection>, Refusal> {
        let (old_uri, new_uri) = (&existing.uri, &requested.uri);
        let Some(settings) = &self.0 else {
            check_security(new_uri)?;
            return Ok(None);
        };
        let (old, new) = (Stated::of(old_uri)?, Stated::of(new_uri)?);
        let new = if inherits { new.or(old.clone()) } else { new };
        let protection = resolve(settings, new, new_uri)?;
        if protection != resolve(settings, old, old_uri)? {
            return Err(Refusal::invalid(format!(
                "ATS mismatch: channels that share a socket must agree on ats and peers: \
                 existingChannel={old_uri} channel={new_uri}"
            )));
        }
        Ok(protection)
    }
}

fn resolve(
    settings: &EncryptionSettings,
    stated: Stated,
    uri: &ChannelUri,
) -> Result<Option<Protection>, Refusal> {
    match stated.ats {
        Some(false) if !settings.plain_channels => Err(refusal(
            "ats=false is not allowed, because encryption.plain_channels is false",
            uri,
        )),
        Some(false) if stated.peers.is_some() => Err(refusal(
            "peers needs encryption, which ats=false turns off",
            uri,
        )),
        Some(false) => Ok(None),
        ats => Ok(Some(Protection {
            is_required: ats.is_some() || settings.mode == EncryptionMode::Require,
            peers: stated.peers.unwrap_or_else(|| settings.peers.clone()),
        })),
    }
}

fn refusal(fault: &str, uri: &ChannelUri) -> Refusal {
    Refusal::invalid(format!("{fault}: channel={uri}"))
}
