//! The `[encryption]` section of the settings.

use std::path::PathBuf;

use taranis_runtime::{config::ConfigError, settings};
use taranis_transport::driver::encryption::{
    Cipher, Encryption, EncryptionMode, EncryptionSettings, Peers,
};

use super::{environment::Environment, error::NodeError};

settings! {
    /// The encryption and mutual authentication of the UDP traffic between drivers.
    pub struct EncryptionSection {
        /// Whether the driver encrypts its UDP channels. `prefer` also sends and accepts plain
        /// traffic, and is meant only for the change between the other two.
        pub mode: EncryptionMode = "off", env "TARANIS_ENCRYPTION", allowed "off, prefer or require";
        /// The file with this driver's private key, from `taranis keys new`.
        pub key: Option<PathBuf> = "", env "TARANIS_ENCRYPTION_KEY", allowed "a path";
        /// The file of trusted drivers, with one line from `taranis keys show` for each key.
        pub trusted: Option<PathBuf> = "", env "TARANIS_ENCRYPTION_TRUSTED", allowed "a path";
        /// The drivers that may use a channel without `peers`. If empty, all trusted drivers may.
        pub peers: Peers = "", env "TARANIS_ENCRYPTION_PEERS",
            allowed "names and groups of the trust file, separated by commas";
        /// Whether a channel may turn encryption off with `ats=false`.
        pub plain_channels: bool = "true", env "TARANIS_ENCRYPTION_PLAIN_CHANNELS", allowed "true or false";
        /// The implementation of AES-256-GCM. `rustcrypto` is slower, and is also used on processors
        /// that `graviola` does not support. Peers need not agree.
        pub cipher: Cipher = "graviola", env "TARANIS_ENCRYPTION_CIPHER", allowed "graviola or rustcrypto";
    }
}

impl EncryptionSection {
    /// Reads the key files, unless encryption is off.
    pub(super) fn load(&self, environment: &Environment) -> Result<Option<Encryption>, NodeError> {
        if self.mode == EncryptionMode::Off {
            return Ok(None);
        }
        let (Some(key), Some(trusted)) = (&self.key, &self.trusted) else {
            let missing = [
                (
                    &self.key,
                    "key is not set; expected a file from `taranis keys new`",
                ),
                (
                    &self.trusted,
                    "trusted is not set; expected a file of lines from `taranis keys show`",
                ),
            ];
            let missing = missing.into_iter().filter(|(path, _)| path.is_none());
            let faults =
                missing.map(|(_, text)| ConfigError::Contradiction(format!("encryption.{text}")));
            return Err(NodeError::Settings(faults.collect()));
        };
        let mut settings = EncryptionSettings::new(key, trusted);
        (settings.mode, settings.cipher) = (self.mode, self.cipher);
        (settings.peers, settings.plain_channels) = (self.peers.clone(), self.plain_channels);
        Ok(Encryption::load(settings, environment.secrets.clone())?)
    }
}
