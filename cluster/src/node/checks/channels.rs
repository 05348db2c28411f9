//! The start-up check of the settings that hold channels.
//!
//! The driver finds the same faults, but it cannot name the setting, and it sees some channels only
//! after an election or at the first snapshot.

use std::io;

use taranis_runtime::{
    config::{ConfigError, Settings},
    io::list_interfaces,
};
use taranis_transport::{
    driver::encryption::EncryptionMode,
    uri::{
        ChannelUri, HostPort, InterfaceQuery, InterfaceSpec, PublicationDefaults,
        PublicationParams, SubscriptionDefaults, SubscriptionParams, UriError, Wanted, keys,
    },
};

use crate::node::{error::NodeError, settings::NodeSettings};

/// The settings whose channels lose `ats` and `peers` on their way through an archive.
const STRIPPED: [&str; 3] = [
    "replication_channel",
    "leader_archive_control_channel",
    "catchup_channel",
];

/// Checks every setting of a section whose key ends in `_channel`. Interfaces are checked only if
/// `has_driver`, because a driver in another process may be in another network namespace.
pub(crate) fn check<S: Settings>(
    name: &str,
    section: &S,
    settings: &NodeSettings,
    has_driver: bool,
) -> Result<(), NodeError> {
    let keys = S::rows().iter().map(|row| row.key);
    let channels = keys.filter(|key| key.ends_with("_channel"));
    let channels =
        channels.filter_map(|key| Some((key, section.get(key).filter(|it| !it.is_empty())?)));
    let (mut faults, mut interfaces) = (Vec::new(), Vec::new());
    for (key, channel) in channels {
        let setting = format!("{name}.{key}=`{channel}`");
        let fault = match check_channel(&channel) {
            Ok(interface) => {
                interfaces.extend(
                    interface
                        .filter(|_| has_driver)
                        .map(|it| (setting.clone(), it)),
                );
                fault_of_protection(key, &channel, settings, has_driver).map(str::to_owned)
            }
            Err(fault) => Some(fault.to_string()),
        };
        faults.extend(
            fault.map(|it| ConfigError::Contradiction(format!("{setting} is invalid: {it}"))),
        );
    }
    NodeError::refuse_any(faults)?;
    // An interface may appear later, so the settings are not wrong for good.
    interfaces.into_iter().try_for_each(|(setting, interface)| {
        check_interface(&interface)
            .map_err(|fault| NodeError::system(setting, io::Error::other(fault.to_string())))
    })
}

/// Returns why a channel would be less protected than its `ats` and `peers` demand, if it would.
fn fault_of_protection(
    key: &str,
    channel: &str,
    settings: &NodeSettings,
    has_driver: bool,
) -> Option<&'static str> {
    let uri = ChannelUri::parse(channel).ok().filter(ChannelUri::is_udp)?;
    let mode = settings.encryption.mode();
    let needs_ats =
        |uri: &ChannelUri| mode != EncryptionMode::Require && uri.bool(keys::ATS) == Ok(Some(true));
    let peers = uri.get(keys::PEERS).filter(|_| mode != EncryptionMode::Off);
    if needs_ats(&uri) && mode == EncryptionMode::Off && has_driver {
        Some("ats=true needs encryption, but encryption is off")
    } else if key == "follower_catchup_channel" {
        let log = ChannelUri::parse(&settings.cluster.context.log_channel).ok()?;
        let differs = (needs_ats(&uri) && !needs_ats(&log))
            || (peers.is_some() && peers != log.get(keys::PEERS));
        differs.then_some("catch-up has the ats and peers of cluster.log_channel; set them there")
    } else {
        (STRIPPED.contains(&key) && (needs_ats(&uri) || peers.is_some())).then_some(
            "ats and peers have no effect here; use encryption.mode=require and encryption.peers",
        )
    }
}

/// Returns the interface that a valid channel names, if any.
fn check_channel(channel: &str) -> Result<Option<InterfaceSpec>, UriError> {
    let mut uri = ChannelUri::parse(channel)?;
    // A session id may be the tag of a publication that does not exist yet.
    uri.session_id()?;
    uri.remove(keys::SESSION_ID);
    // The MTU and the term length limit each other. The loosest defaults leave only the faults that
    // the channel has with any driver.
    let (longest, shortest) = (1 << 30, 64);
    let defaults = PublicationDefaults {
        term_length: longest,
        ipc_term_length: longest,
        mtu_length: shortest,
        ipc_mtu_length: shortest,
        ..PublicationDefaults::default()
    };
    PublicationParams::evaluate(&uri, &defaults, |_| None)?;
    SubscriptionParams::evaluate(&uri, &SubscriptionDefaults::default())?;
    if !uri.is_udp() {
        return Ok(None);
    }
    for key in [keys::ENDPOINT, keys::CONTROL] {
        uri.get(key)
            .map(|at| HostPort::parse(key, at))
            .transpose()?;
    }
    uri.get(keys::INTERFACE)
        .map(InterfaceSpec::parse)
        .transpose()
}

/// Checks that this machine has the interface. A hostname is left to the driver's resolver.
fn check_interface(spec: &InterfaceSpec) -> Result<(), UriError> {
    let Ok(up) = list_interfaces() else {
        return Ok(());
    };
    let chosen = match (&spec.wanted, spec.literal()) {
        (Wanted::Name(name), _) => {
            let choose = |is_ipv6| {
                let (name, port) = (name.clone(), spec.port);
                InterfaceQuery::Named {
                    name,
                    is_ipv6,
                    port,
                }
                .choose(&up)
            };
            choose(true).or_else(|_| choose(false))
        }
        (Wanted::Address { prefix_length, .. }, Some(address))
            if !address.ip().is_unspecified() =>
        {
            let longest = if address.is_ipv6() { 128 } else { 32 };
            let subnet = InterfaceQuery::Subnet {
                address,
                prefix_length: prefix_length.unwrap_or(longest),
                text: spec.text.clone(),
            };
            subnet.choose(&up)
        }
        (Wanted::Address { .. }, _) => return Ok(()),
    };
    chosen.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_is_refused_if_its_encryption_would_not_hold() {
        use EncryptionMode::{Off, Prefer, Require};
        for (mode, key, parameter, is_valid) in [
            (Off, "log_channel", "ats=true", false),
            (Prefer, "log_channel", "ats=true", true),
            (Prefer, "replication_channel", "ats=true", false),
            (Require, "replication_channel", "ats=true", true),
            (Require, "leader_archive_control_channel", "peers=eu", false),
            (Prefer, "follower_catchup_channel", "ats=true", false),
        ] {
            let (mut settings, channel) =
                (NodeSettings::default(), format!("aeron:udp?{parameter}"));
            settings.encryption.mode = Some(mode);
            settings.cluster.set(key, &channel).unwrap();
            let checked = check("cluster", &settings.cluster, &settings, true);
            assert_eq!(checked.is_ok(), is_valid, "{key}={channel}");
        }
    }
}
