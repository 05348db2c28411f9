//! The `[encryption]` section of the settings, and what it means for a cluster member.

use std::path::PathBuf;

use taranis_runtime::{
    config::{ConfigError, Setting as _},
    settings,
};
use taranis_transport::{
    driver::encryption::{Cipher, Encryption, EncryptionMode, EncryptionSettings, Peers},
    uri::{ChannelUri, keys},
};

use super::{environment::Environment, error::NodeError, settings::NodeSettings};

settings! {
    /// The encryption and mutual authentication of the UDP traffic between drivers.
    pub struct EncryptionSection {
        /// Whether the driver encrypts its UDP channels. `prefer` also sends and accepts plain
        /// traffic, and is meant only for the change between the other two.
        pub mode: EncryptionMode = "off", env "TARANIS_ENCRYPTION",
            allowed "off, prefer or require";
        /// The file with this driver's private key, from `taranis keys new`.
        pub key: Option<PathBuf> = "", env "TARANIS_ENCRYPTION_KEY", allowed "a path";
        /// The file of trusted drivers, with one line from `taranis keys show` for each key.
        pub trusted: Option<PathBuf> = "", env "TARANIS_ENCRYPTION_TRUSTED", allowed "a path";
        /// The drivers that may use a channel without `peers`. If empty, they are the group
        /// `members` where `cluster.members` or `backup.consensus_endpoints` is set, and otherwise
        /// all trusted drivers.
        pub peers: Peers = "", env "TARANIS_ENCRYPTION_PEERS",
            allowed "names and groups of the trust file, separated by commas";
        /// The drivers that may use a member's ingress besides `peers`. If empty, no others may.
        pub clients: Peers = "clients", env "TARANIS_ENCRYPTION_CLIENTS",
            allowed "names and groups of the trust file, separated by commas";
        /// Whether a channel may turn encryption off with `ats=false`.
        pub plain_channels: bool = "true", env "TARANIS_ENCRYPTION_PLAIN_CHANNELS",
            allowed "true or false";
        /// The implementation of AES-256-GCM. `rustcrypto` is slower, and is also used on
        /// processors that `graviola` does not support. Peers need not agree.
        pub cipher: Cipher = "graviola", env "TARANIS_ENCRYPTION_CIPHER",
            allowed "graviola or rustcrypto";
    }
}

/// Returns the drivers that may use the channels of a cluster member or a backup.
fn members(section: &EncryptionSection) -> Peers {
    match section.peers.is_everybody() {
        true => Peers::parse("members").expect("it is a valid name"),
        false => section.peers.clone(),
    }
}

/// Lets the clients use a member's ingress, unless that channel decides about its own encryption.
pub(super) fn open_ingress(settings: &mut NodeSettings) {
    let section = &settings.added.encryption;
    let channel = &mut settings.cluster.context.ingress_channel;
    let peers = format!("{},{}", members(section).show(), section.clients.show());
    if section.mode != EncryptionMode::Off
        && let Ok(mut uri) = ChannelUri::parse(channel)
        && uri.is_udp()
        && !uri.contains(keys::PEERS)
        && uri.get(keys::ATS) != Some("false")
        && uri.put(keys::PEERS, peers.trim_end_matches(',')).is_ok()
    {
        *channel = uri.to_string();
    }
}

/// Makes a tool's driver encrypt its traffic. Unless `encryption` names other peers, the driver
/// talks only to the members, so that no client with a trusted key can pose as one.
pub(crate) fn encrypt_for_members(settings: &mut NodeSettings, encryption: &EncryptionSettings) {
    let section = &mut settings.added.encryption;
    (section.mode, section.cipher) = (encryption.mode, encryption.cipher);
    section.key = Some(encryption.key.clone());
    section.trusted = Some(encryption.trusted.clone());
    section.peers.clone_from(&encryption.peers);
    section.peers = members(section);
}

/// Reads the key files, unless encryption is off.
pub(super) fn load(
    node: &NodeSettings,
    environment: &Environment,
) -> Result<Option<Encryption>, NodeError> {
    let Some(settings) = of_driver(node)? else {
        return Ok(None);
    };
    let loaded = Encryption::load(settings, environment.secrets.clone())?;
    Ok(loaded.map(&environment.adjust_encryption))
}

/// Returns the settings of the driver's encryption, unless that is off.
pub(crate) fn of_driver(node: &NodeSettings) -> Result<Option<EncryptionSettings>, NodeError> {
    let section = &node.added.encryption;
    if section.mode == EncryptionMode::Off {
        return Ok(None);
    }
    let (Some(key), Some(trusted)) = (&section.key, &section.trusted) else {
        let missing = [
            (
                &section.key,
                "key is not set; expected a file from `taranis keys new`",
            ),
            (
                &section.trusted,
                "trusted is not set; expected a file of lines from `taranis keys show`",
            ),
        ];
        let missing = missing.into_iter().filter(|(path, _)| path.is_none());
        let faults =
            missing.map(|(_, text)| ConfigError::Contradiction(format!("encryption.{text}")));
        return Err(NodeError::Settings(faults.collect()));
    };
    let mut settings = EncryptionSettings::new(key, trusted);
    (settings.mode, settings.cipher) = (section.mode, section.cipher);
    settings.plain_channels = section.plain_channels;
    let is_in_cluster =
        node.cluster.context.members.is_some() || !node.backup.consensus_endpoints.is_empty();
    settings.peers = if is_in_cluster {
        members(section)
    } else {
        section.peers.clone()
    };
    Ok(Some(settings))
}
