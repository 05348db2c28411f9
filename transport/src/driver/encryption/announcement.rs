//! What a driver tells other processes about its encryption settings. It stands in the key of the
//! counter `Encrypted sockets` (spec 03 §11.8).

use taranis_runtime::mem::counters::CountersReader;

use super::{settings::EncryptionMode, setup::Encryption};
use crate::counters::type_id;

/// The encryption settings of a running driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Announcement {
    /// The driver's mode.
    pub mode: EncryptionMode,
    /// Whether a channel without `peers` admits every trusted driver.
    pub admits_everybody: bool,
    /// Whether a channel may turn encryption off.
    pub plain_channels: bool,
    /// Whether the trust file had the group `members` or an authority when the driver started.
    pub has_members: bool,
}

impl Announcement {
    /// Returns the counter's key for a driver with this encryption.
    pub(crate) fn key(encryption: &Encryption) -> [u8; 4] {
        let settings = encryption.settings();
        [
            1 + u8::from(settings.mode == EncryptionMode::Require),
            settings.peers.is_everybody().into(),
            settings.plain_channels.into(),
            encryption.has_group("members").into(),
        ]
    }

    /// Reads a driver's announcement. Returns `None` if the driver has no encryption.
    pub fn read(counters: &CountersReader) -> Option<Self> {
        let mut all = counters.iter();
        let counter = all.find(|it| it.type_id() == type_id::ENCRYPTED_SOCKETS)?;
        let [mode, admits_everybody, plain_channels, has_members, ..] = counter.key();
        Some(Self {
            mode: match mode {
                1 => EncryptionMode::Prefer,
                2 => EncryptionMode::Require,
                _ => return None,
            },
            admits_everybody: admits_everybody != 0,
            plain_channels: plain_channels != 0,
            has_members: has_members != 0,
        })
    }
}
