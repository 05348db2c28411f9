//! The `[encryption]` section of the settings, and what it means for a cluster member.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    config::{ConfigError, Setting as _, apply_env, system_environment},
    mem::counters::open_counters,
    settings,
};
use taranis_transport::{
    client::{ClientError, Context},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    driver::encryption::{
        Cipher, Encryption, EncryptionMode, EncryptionSettings, Peers, PrivateKey,
        announcement::Announcement,
    },
    uri::{ChannelUri, keys},
};
use zeroize::Zeroizing;

use super::{
    builder::NodeBuilder, environment::Environment, error::NodeError, settings::NodeSettings,
};

settings! {
    /// The encryption and mutual authentication of the UDP traffic between drivers.
    pub struct EncryptionSection {
        /// Whether the driver encrypts its UDP channels. `prefer` also sends and accepts plain
        /// traffic, and is meant only for the change between the other two. If empty, it is `require`
        /// with keys. Without keys, a member, a backup or an archive then uses only loopback addresses.
        pub mode: Option<EncryptionMode> = "", env "TARANIS_ENCRYPTION",
            allowed "off, prefer, require or empty";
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

impl EncryptionSection {
    /// Returns the mode that the user has chosen, by its name or by giving keys.
    pub(crate) fn chosen_mode(&self) -> Option<EncryptionMode> {
        let has_keys = self.key.is_some() || self.trusted.is_some();
        (self.mode).or_else(|| has_keys.then_some(EncryptionMode::Require))
    }

    /// Returns the mode in which the driver runs.
    pub(crate) fn mode(&self) -> EncryptionMode {
        self.chosen_mode().unwrap_or(EncryptionMode::Off)
    }

    pub(super) fn take(&mut self, settings: EncryptionSettings) {
        (self.mode, self.cipher) = (Some(settings.mode), settings.cipher);
        (self.key, self.trusted) = (Some(settings.key), Some(settings.trusted));
        (self.peers, self.plain_channels) = (settings.peers, settings.plain_channels);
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
    let section = &settings.encryption;
    let channel = &mut settings.cluster.context.ingress_channel;
    let peers = format!("{},{}", members(section).show(), section.clients.show());
    if section.mode() != EncryptionMode::Off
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
    let section = &mut settings.encryption;
    section.take(encryption.clone());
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
    if node.cluster.context.members.is_some()
        && let Ok(file) = environment
            .secrets
            .read_private(&settings.key)
            .map(Zeroizing::new)
        && PrivateKey::parse(&file).is_ok_and(|key| is_only_a_clients(&key, &node.encryption))
    {
        tracing::warn!(
            "{} is a client's key, so the other members may refuse this one. Check encryption.key, and \
             TARANIS_ENCRYPTION_KEY, which overrides it",
            settings.key.display()
        );
    }
    let loaded = Encryption::load(settings, environment.secrets.clone())?;
    Ok(loaded.map(&environment.adjust_encryption))
}

/// Returns whether a key's name and groups admit it to the ingress, but not to the members' channels.
fn is_only_a_clients(key: &PrivateKey, section: &EncryptionSection) -> bool {
    let line = key.trust_line();
    let is_among = |peers: &Peers| {
        peers
            .show()
            .split(',')
            .any(|peer| line.split([' ', ',']).any(|it| it == peer))
    };
    is_among(&section.clients) && !is_among(&members(section))
}

/// Returns the settings of the driver's encryption, unless that is off.
pub(crate) fn of_driver(node: &NodeSettings) -> Result<Option<EncryptionSettings>, NodeError> {
    let section = &node.encryption;
    if section.mode() == EncryptionMode::Off {
        warn_of_unused_keys(section);
        return Ok(None);
    }
    let (Some(key), Some(trusted)) = (&section.key, &section.trusted) else {
        let missing = [
            (
                &section.key,
                "key is not set; expected a file from `taranis keys new --name NAME --out FILE`",
            ),
            (
                &section.trusted,
                "trusted is not set; expected a file of lines from `taranis keys show FILE`",
            ),
        ];
        let missing = missing.into_iter().filter(|(path, _)| path.is_none());
        let faults =
            missing.map(|(_, text)| ConfigError::Contradiction(format!("encryption.{text}")));
        return Err(NodeError::Settings(faults.collect()));
    };
    let mut settings = EncryptionSettings::new(key, trusted);
    (settings.mode, settings.cipher) = (section.mode(), section.cipher);
    settings.plain_channels = section.plain_channels;
    settings.peers = default_peers(node);
    Ok(Some(settings))
}

/// Returns the drivers that may use a channel without `peers`.
fn default_peers(node: &NodeSettings) -> Peers {
    let section = &node.encryption;
    if node.cluster.context.members.is_some() || !node.backup.consensus_endpoints.is_empty() {
        members(section)
    } else {
        section.peers.clone()
    }
}

fn warn_of_unused_keys(section: &EncryptionSection) {
    if section.key.is_some() || section.trusted.is_some() {
        tracing::warn!(
            "encryption.key and encryption.trusted have no effect, because encryption.mode is \
             off; remove that setting to encrypt the traffic"
        );
    }
}

/// Checks that the driver that a component is about to use protects its traffic as the settings
/// demand. It waits for a driver in another process.
pub(super) fn check_driver(
    builder: &NodeBuilder,
    settings: &NodeSettings,
) -> Result<(), NodeError> {
    let section = &settings.encryption;
    let is_own = builder.driver_directory.is_some();
    if section.mode() == EncryptionMode::Off {
        if !is_own {
            warn_of_unused_keys(section);
        }
        return Ok(());
    }
    if !is_own {
        builder.connect(settings, "encryption-check")?;
    }
    let directory = settings.aeron_dir();
    let announced = announcement(&builder.environment, &directory, is_own)?;
    compare(section, &default_peers(settings), announced, &directory)
}

/// Checks that the running driver in `directory` protects its traffic as the `TARANIS_ENCRYPTION`
/// variables demand.
///
/// # Errors
/// [`NodeError::Settings`] if it does not, or if a variable is invalid.
pub(crate) fn check_driver_against_variables(directory: &Path) -> Result<(), NodeError> {
    let mut section = EncryptionSection::default();
    NodeError::refuse_any(apply_env(&mut section, system_environment))?;
    if section.mode() == EncryptionMode::Off {
        warn_of_unused_keys(&section);
        return Ok(());
    }
    let announced = announcement(&Environment::of_system(), directory, false)?;
    compare(&section, &section.peers, announced, directory)
}

/// Reads the announcement of the driver in `directory`. A driver makes it after clients can attach,
/// but before its first duty cycle. Unless `is_complete`, this waits for either.
fn announcement(
    environment: &Environment,
    directory: &Path,
    is_complete: bool,
) -> Result<Option<Announcement>, NodeError> {
    let probe = probe_cnc(&environment.names(), &directory.join(CNC_FILE));
    let CncProbe::Found(cnc) = probe.map_err(ClientError::from)? else {
        return Ok(None);
    };
    let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
    let Ok(counters) = open_counters(values.clone(), metadata.clone()) else {
        return Ok(None);
    };
    let timeout_ns = Context::new(directory).driver_timeout.as_ns();
    let deadline_ns = environment.time.now().mono_ns + timeout_ns;
    environment.time.until(|now| {
        let has_run = cnc.driver_heartbeat_ms() != cnc.start_epoch_ms();
        let announced = Announcement::read(&counters);
        let is_final = announced.is_some() || is_complete || has_run || now.mono_ns >= deadline_ns;
        Ok(is_final.then_some(announced))
    })
}

/// Refuses a driver that does less than the section demands. `prefer` accepts plain traffic anyway,
/// so it only warns.
fn compare(
    section: &EncryptionSection,
    peers: &Peers,
    announced: Option<Announcement>,
    directory: &Path,
) -> Result<(), NodeError> {
    let (mode, directory) = (section.mode().show(), directory.display());
    let shortfall = match announced {
        None => "has no encryption".to_owned(),
        Some(it) if it.mode != section.mode() && it.mode == EncryptionMode::Prefer => {
            "has encryption.mode=prefer".to_owned()
        }
        Some(it) if it.admits_everybody && !peers.is_everybody() => format!(
            "admits every trusted driver instead of encryption.peers={}",
            peers.show()
        ),
        Some(it) if it.plain_channels && !section.plain_channels => {
            "has encryption.plain_channels=true instead of false".to_owned()
        }
        Some(_) => return Ok(()),
    };
    let text = format!(
        "encryption.mode is {mode}, but the driver in {directory} {shortfall}; start that driver \
         with the same encryption settings"
    );
    if section.mode() == EncryptionMode::Require {
        return Err(NodeError::contradiction(text));
    }
    tracing::warn!("{text}");
    Ok(())
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_a_clients_unless_its_name_or_a_group_is_among_the_peers() {
        for (groups, peers, expected) in [
            ("clients", "", true),
            ("clients,members", "", false),
            ("clients", "a,b", false),
            ("", "", false),
        ] {
            let key =
                PrivateKey::generate("a", groups, &taranis_runtime::io::OsSecrets::new()).unwrap();
            let section = EncryptionSection {
                peers: Peers::parse(peers).unwrap(),
                ..EncryptionSection::default()
            };
            assert_eq!(
                is_only_a_clients(&key, &section),
                expected,
                "{groups} {peers}"
            );
        }
    }
}
