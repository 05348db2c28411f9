//! The 40 bytes that end each message between members, and some between members and clients. SBE decoders, including Java's, ignore them.
//! The diagram gives each field's byte offset.
//!
//! ```text
//!   0 identity   8 incarnation   16 roster term   24 roster version
//!   28 member id   32 flags   36 magic
//! ```
//!
//! A member whose membership is static writes the incarnation, the roster's stamp and the flags as
//! zero. The flags are 1 if the sender is impaired, 2 if it follows the live log, and 4 if it is
//! blank. A static member sets the flag 8 if the identity is that of the backup from which it was restored.
//! Any member sets the flag 16 while it has accepted a loss.

use taranis_runtime::sbe::MessageHeader;

use super::Identity;
use crate::consensus::roster::{Incarnation, RosterVersion, Sender};

const LENGTH: usize = 40;
const INCARNATION_AT: usize = 8;
const TERM_AT: usize = 16;
const VERSION_AT: usize = 24;
const MEMBER_ID_AT: usize = 28;
const FLAGS_AT: usize = 32;
const IMPAIRED: u8 = 1;
const LIVE: u8 = 2;
const BLANK: u8 = 4;
const RESTORED: u8 = 8;
const ACCEPTED_LOSS: u8 = 16;
const NAMES_KEYS: u8 = 32;
const MAGIC_AT: usize = 36;
/// Marks the end of a trailer. No consensus message otherwise ends in these bytes: they are not
/// UTF-8, and as an integer, or the high half of one, they are far below -1.
const MAGIC: [u8; 4] = [0x54, 0x52, 0xc0, 0xf5];

/// The trailer of a consensus message, which identifies the sender and its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trailer {
    /// The sender's confirmed identity.
    pub(crate) identity: Option<Identity>,
    /// The identity in the backup from which the sender was restored, as long as it has no claim.
    pub(crate) origin: Option<Identity>,
    pub(crate) has_accepted_loss: bool,
    /// Whether the sender's release makes principals of keys.
    pub(crate) names_keys: bool,
    pub(crate) member_id: i32,
    /// `None` if the sender's membership is static.
    pub(crate) sender: Option<Sender>,
}

impl Trailer {
    /// Returns the trailer of a message between a member and a client. A client's member id is -1.
    pub(crate) const fn naming(identity: Option<Identity>, member_id: i32) -> Self {
        Self {
            identity,
            origin: None,
            has_accepted_loss: false,
            names_keys: false,
            member_id,
            sender: None,
        }
    }

    pub(crate) fn to_bytes(self) -> [u8; LENGTH] {
        let mut bytes = [0; LENGTH];
        let named = self.origin.or(self.identity);
        bytes[..8].copy_from_slice(&named.map_or(0, Identity::get).to_le_bytes());
        bytes[FLAGS_AT] = (u8::from(self.origin.is_some()) * RESTORED)
            | (u8::from(self.has_accepted_loss) * ACCEPTED_LOSS)
            | (u8::from(self.names_keys) * NAMES_KEYS);
        bytes[MEMBER_ID_AT..MEMBER_ID_AT + 4].copy_from_slice(&self.member_id.to_le_bytes());
        bytes[MAGIC_AT..].copy_from_slice(&MAGIC);
        if let Some(sender) = self.sender {
            let (term, version) = sender.stamp.map_or((0, 0), |it| (it.term, it.version));
            bytes[INCARNATION_AT..TERM_AT].copy_from_slice(&sender.incarnation.get().to_le_bytes());
            bytes[TERM_AT..VERSION_AT].copy_from_slice(&term.to_le_bytes());
            bytes[VERSION_AT..MEMBER_ID_AT].copy_from_slice(&version.to_le_bytes());
            bytes[FLAGS_AT] |= (u8::from(sender.is_impaired) * IMPAIRED)
                | (u8::from(sender.is_live) * LIVE)
                | (u8::from(sender.is_blank) * BLANK);
        }
        bytes
    }

    /// Writes `message` followed by this trailer into `buffer`, and returns the bytes.
    pub(crate) fn behind<'a>(self, message: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
        buffer.clear();
        buffer.extend_from_slice(message);
        buffer.extend_from_slice(&self.to_bytes());
        buffer
    }

    /// Reads the trailer of a message. Java members send none.
    pub(crate) fn of(message: &[u8]) -> Option<Self> {
        let bytes: &[u8; LENGTH] = message.get(MessageHeader::LENGTH..)?.last_chunk()?;
        if !bytes.ends_with(&MAGIC) {
            return None;
        }
        let incarnation = u64::from_le_bytes(*bytes[INCARNATION_AT..].first_chunk()?);
        let stamp = RosterVersion {
            term: i64::from_le_bytes(*bytes[TERM_AT..].first_chunk()?),
            version: u32::from_le_bytes(*bytes[VERSION_AT..].first_chunk()?),
        };
        let named = Identity::new(u64::from_le_bytes(*bytes.first_chunk()?));
        let is_restored = bytes[FLAGS_AT] & RESTORED != 0;
        Some(Self {
            sender: Incarnation::new(incarnation).map(|incarnation| Sender {
                incarnation,
                stamp: (stamp.version > 0).then_some(stamp),
                is_impaired: bytes[FLAGS_AT] & IMPAIRED != 0,
                is_live: bytes[FLAGS_AT] & LIVE != 0,
                is_blank: bytes[FLAGS_AT] & BLANK != 0,
            }),
            identity: named.filter(|_| !is_restored),
            origin: named.filter(|_| is_restored),
            has_accepted_loss: bytes[FLAGS_AT] & ACCEPTED_LOSS != 0,
            names_keys: bytes[FLAGS_AT] & NAMES_KEYS != 0,
            member_id: i32::from_le_bytes(*bytes[MEMBER_ID_AT..].first_chunk()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::{Decode as _, Message as _};

    use super::*;
    use crate::consensus::codecs::consensus::CatchupPosition;

    #[test]
    fn a_trailer_is_found_only_where_it_was_appended_and_hides_nothing_from_a_decoder() {
        let message = CatchupPosition {
            leadership_term_id: 3,
            log_position: 960,
            follower_member_id: 2,
            catchup_endpoint: "a-host-with-a-long-name.example.org:20004",
        };
        let mut bytes = message.to_vec();
        for length in 0..=bytes.len() {
            assert_eq!(Trailer::of(&bytes[..length]), None);
        }
        let sender = |stamp: Option<RosterVersion>, is_live: bool| Sender {
            incarnation: Incarnation::drawn(u64::MAX - 1),
            stamp,
            is_impaired: !is_live,
            is_live,
            is_blank: stamp.is_none(),
        };
        for (identity, sender) in [
            (None, None),
            (Identity::new(u64::MAX), None),
            (None, Some(sender(None, false))),
            (
                Identity::new(7),
                Some(sender(Some(RosterVersion::FOUNDING), true)),
            ),
        ] {
            let trailer = Trailer {
                names_keys: sender.is_some(),
                identity,
                origin: Identity::new(9).filter(|_| identity.is_none() && sender.is_none()),
                has_accepted_loss: identity.is_some(),
                sender,
                member_id: 2,
            };
            bytes.extend(trailer.to_bytes());
            assert_eq!(Trailer::of(&bytes), Some(trailer));
            assert_eq!(CatchupPosition::decode(&bytes), Ok(message));
        }
    }
}
