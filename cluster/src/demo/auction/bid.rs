//! The auction's messages (05 §10.4). They are little-endian and can be padded with zeros to any
//! size.
//!
//! ```text
//!   bid     0         8             16        24
//!           ├ bid id ─┼ customer id ┼ price ──┤ padding …
//!   answer  0         8             16           24         32                40
//!           ├ bid id ─┼ winner ─────┼ best price ┼ accepted ┼ sequence number ┤ padding …
//! ```
//!
//! The bid id is the correlation id of Aeron's auction tutorial. Ids below [`SESSIONS_OWN`] are
//! scoped to a session, so other sessions may reuse them. Larger ids are global, so such a bid may
//! be resent over another session. The first 25 bytes of an answer have the same layout as in
//! Aeron. An answer is as long as its bid, but at least 40 bytes.

/// The minimum length of a bid, in bytes.
pub const BID_LENGTH: usize = 24;
/// The minimum length of an answer, in bytes.
pub(crate) const ANSWER_LENGTH: usize = 40;

/// The number of bid ids that need to be unique only within a session. Ids from this value on are
/// unique across all sessions.
pub const SESSIONS_OWN: i64 = 1 << 32;

/// A bid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bid {
    /// The bid's id. A bid that is resent with the same id counts only once.
    pub id: i64,
    /// The id of the customer that bids.
    pub customer_id: i64,
    /// The price offered.
    pub price: i64,
}

/// The service's response to a bid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The id of the bid that this answers.
    pub bid_id: i64,
    /// The customer with the best bid so far, or -1 if there is none.
    pub winner: i64,
    /// The best price so far.
    pub best_price: i64,
    /// Whether this bid was the best when it was applied.
    pub is_accepted: bool,
    /// The bid's sequence number in the auction, from 1. A resent bid gets the same number.
    pub number: i64,
}

impl Bid {
    /// Decodes a bid. Returns `None` if the message is too short.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            id: word(bytes, 0)?,
            customer_id: word(bytes, 8)?,
            price: word(bytes, 16)?,
        })
    }

    /// Returns the key by which duplicates of this bid are detected. `session` is the id of the
    /// session that sent it.
    pub(crate) fn name(&self, session: Option<i64>) -> i64 {
        match session {
            Some(session) if (0..SESSIONS_OWN).contains(&self.id) => {
                session.wrapping_mul(SESSIONS_OWN).wrapping_add(self.id)
            }
            _ => self.id,
        }
    }

    /// Encodes the bid, padded with zeros to `size`.
    pub fn encode(&self, size: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(size.max(BID_LENGTH));
        for word in [self.id, self.customer_id, self.price] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes.resize(size.max(BID_LENGTH), 0);
        bytes
    }
}

impl Answer {
    /// Decodes an answer. Returns `None` if the message is too short.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            bid_id: word(bytes, 0)?,
            winner: word(bytes, 8)?,
            best_price: word(bytes, 16)?,
            is_accepted: *bytes.get(24)? != 0,
            number: word(bytes, 32)?,
        })
    }

    /// Encodes the answer into `bytes`, padded with zeros to `size`. It allocates only if the
    /// buffer has to grow.
    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>, size: usize) {
        bytes.clear();
        for word in [self.bid_id, self.winner, self.best_price] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes.extend_from_slice(&[u8::from(self.is_accepted), 0, 0, 0, 0, 0, 0, 0]);
        bytes.extend_from_slice(&self.number.to_le_bytes());
        bytes.resize(size.max(ANSWER_LENGTH), 0);
    }
}

/// Adds a bid to a digest, eight bytes at a time. The last word is padded with zeros.
pub fn digest(so_far: u64, number: i64, bid_id: i64, bytes: &[u8]) -> u64 {
    let mix = |digest: u64, word: u64| {
        (digest.rotate_left(5) ^ word).wrapping_mul(0x51_7C_C1_B7_27_22_0A_95)
    };
    let head = [number, bid_id, bytes.len() as i64].map(i64::cast_unsigned);
    let begun = head.into_iter().fold(so_far, mix);
    bytes.chunks(8).fold(begun, |digest, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        mix(digest, u64::from_le_bytes(word))
    })
}

fn word(bytes: &[u8], at: usize) -> Option<i64> {
    let word = bytes.get(at..)?.first_chunk()?;
    Some(i64::from_le_bytes(*word))
}
