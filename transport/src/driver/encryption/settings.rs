//! The settings of a driver's encryption.

use std::{path::PathBuf, sync::Arc};

use taranis_runtime::config::Setting;

use super::keys::names;

/// The settings of a driver's encryption.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncryptionSettings {
    /// Whether UDP channels are encrypted.
    pub mode: EncryptionMode,
    /// The file with this driver's private key.
    pub key: PathBuf,
    /// The file with the names, public keys and groups of the trusted drivers.
    pub trusted: PathBuf,
    /// The peers that may use a channel that has no `peers` parameter.
    pub peers: Peers,
    /// Whether a channel may turn encryption off with `ats=false`.
    pub plain_channels: bool,
    /// The implementation of AES-256-GCM.
    pub cipher: Cipher,
}

impl EncryptionSettings {
    /// Returns settings that require encryption, and admit every driver in the trust file.
    pub fn new(key: impl Into<PathBuf>, trusted: impl Into<PathBuf>) -> Self {
        Self {
            mode: EncryptionMode::Require,
            key: key.into(),
            trusted: trusted.into(),
            peers: Peers::default(),
            plain_channels: true,
            cipher: Cipher::Graviola,
        }
    }
}

/// Whether a driver encrypts its UDP channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncryptionMode {
    /// Nothing is encrypted, as in open-source Aeron.
    Off,
    /// Traffic with a peer is encrypted once a handshake succeeds, and plain traffic is accepted.
    /// This mode is for the change between the other two. It does not withstand an active attacker.
    Prefer,
    /// Only encrypted traffic is sent and accepted.
    Require,
}

impl Setting for EncryptionMode {
    fn parse(text: &str) -> Option<Self> {
        let mut all = [Self::Off, Self::Prefer, Self::Require].into_iter();
        all.find(|mode| mode.show().eq_ignore_ascii_case(text.trim()))
    }

    fn show(&self) -> String {
        match self {
            Self::Off => "off",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
        .to_owned()
    }
}

/// An implementation of AES-256-GCM. Both produce the same datagrams, so peers need not agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cipher {
    /// The crate `graviola`, which is faster. On a processor that it does not support, the other
    /// implementation is used.
    Graviola,
    /// The crate `aes-gcm`.
    RustCrypto,
}

impl Setting for Cipher {
    fn parse(text: &str) -> Option<Self> {
        let mut all = [Self::Graviola, Self::RustCrypto].into_iter();
        all.find(|cipher| cipher.show().eq_ignore_ascii_case(text.trim()))
    }

    fn show(&self) -> String {
        match self {
            Self::Graviola => "graviola",
            Self::RustCrypto => "rustcrypto",
        }
        .to_owned()
    }
}

/// The names and groups of the peers that may use a channel. The default, an empty list, admits
/// every driver in the trust file. [`Setting::parse`] reads a list that is separated by commas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers(Arc<[String]>);

impl Peers {
    /// Returns whether the list admits every driver in the trust file.
    pub fn is_everybody(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn admits(&self, name: &str, groups: &[String]) -> bool {
        self.is_everybody() || self.0.iter().any(|it| it == name || groups.contains(it))
    }
}

impl Setting for Peers {
    fn parse(text: &str) -> Option<Self> {
        let mut names = names(text).ok()?;
        names.sort();
        names.dedup();
        // A list of nothing but commas must not be taken for everybody.
        (!names.is_empty() || text.trim().is_empty()).then(|| Self(names.into()))
    }

    fn show(&self) -> String {
        self.0.join(",")
    }
}
