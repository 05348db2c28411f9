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

/// Shortest bid.
pub(crate) const BID_LENGTH: usize = 24;
/// Shortest answer.
pub(crate) const ANSWER_LENGTH: usize = 40;

/// Bid ids that each session has to itself.
pub(crate) const SESSIONS_OWN: i64 = 1 << 32;

/// A bid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bid {
    /// Names the bid; sending it again does not bid again.
    pub(crate) id: i64,
    /// Who bids.
    pub(crate) customer_id: i64,
    /// How much.
    pub(crate) price: i64,
}

/// What came of a bid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    /// Of the bid.
    pub(crate) bid_id: i64,
    /// Who holds the best bid now; −1 for nobody.
    pub(crate) winner: i64,
    /// The best bid now.
    pub(crate) best_price: i64,
    /// Whether this bid was the best when it came.
    pub(crate) is_accepted: bool,
    /// Which bid of the auction it was, from 1; the same whenever it is sent again.
    pub(crate) number: i64,
}

impl Bid {
    /// Reads a bid; `None` when it is too short.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            id: word(bytes, 0)?,
            customer_id: word(bytes, 8)?,
            price: word(bytes, 16)?,
        })
    }

    /// The bid's name among all that are remembered; `session` is the one that it came over.
    pub(crate) fn name(&self, session: Option<i64>) -> i64 {
        match session {
            Some(session) if (0..SESSIONS_OWN).contains(&self.id) => {
                session.wrapping_mul(SESSIONS_OWN).wrapping_add(self.id)
            }
            _ => self.id,
        }
    }

    /// The bid as bytes, filled up to `size`.
    pub(crate) fn encode(&self, size: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(size.max(BID_LENGTH));
        for word in [self.id, self.customer_id, self.price] {
            bytes.extend_from_slice(&word.to_le_bytes());
        }
        bytes.resize(size.max(BID_LENGTH), 0);
        bytes
    }
}

impl Answer {
    /// Reads an answer; `None` when it is too short.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self {
            bid_id: word(bytes, 0)?,
            winner: word(bytes, 8)?,
            best_price: word(bytes, 16)?,
            is_accepted: *bytes.get(24)? != 0,
            number: word(bytes, 32)?,
        })
    }

    /// Puts the answer into `bytes`, filled up to `size`. Allocates only for the largest so far.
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

/// One bid more in a digest: word by word, the last filled up with zeros.
pub(crate) fn digest(so_far: u64, number: i64, bid_id: i64, bytes: &[u8]) -> u64 {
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
