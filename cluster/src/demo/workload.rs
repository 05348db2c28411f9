//! The generator of bid payloads. It uses a fixed seed and varied lengths, and some payloads
//! contain only zeros after their id.

use taranis_runtime::cycle::Rng;

use super::{
    auction::bid::{Answer, BID_LENGTH, Bid, SESSIONS_OWN},
    options::Sizes,
};

/// A fixed seed, so that all runs send the same bids.
const SEED: u64 = 0x07A2_A115;
/// One in this many bids is all zeros except for its id. This includes the first bid.
const ZEROS_ONE_IN: usize = 8;
const REPEATED: u8 = 0xA5;
/// The offset that turns a request number into a bid id that is unique across all sessions, so that
/// the bid counts only once even if it is resent over another session.
pub(super) const GLOBAL_ID_BASE: i64 = SESSIONS_OWN;
/// The number of customers, which bid in rotation.
const CUSTOMERS: i64 = 7;

/// A generator of bids by index. A bid's index is also its id.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    sizes: Sizes,
    flipped: Option<usize>,
    is_repeating: bool,
}

impl Workload {
    /// Returns a workload of these sizes.
    pub fn new(sizes: Sizes) -> Self {
        Self {
            sizes,
            flipped: None,
            is_repeating: false,
        }
    }

    /// Returns a workload that flips one bit in the last byte of the bid with this index.
    pub fn flipping(mut self, index: Option<usize>) -> Self {
        self.flipped = index;
        self
    }

    /// Returns a workload whose bids repeat one byte, so that their fragments have equal checksums.
    pub const fn repeating(mut self, is_repeating: bool) -> Self {
        self.is_repeating = is_repeating;
        self
    }

    /// Returns the bid with this index. Every call returns the same bytes.
    pub fn bid(&self, index: usize) -> Vec<u8> {
        let mut bytes = self.unflipped(index);
        if self.flipped == Some(index)
            && let Some(last) = bytes.last_mut()
        {
            *last ^= 1;
        }
        bytes
    }

    fn unflipped(&self, index: usize) -> Vec<u8> {
        let mut rng = Rng::with_seed(SEED ^ (index as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let size = rng.usize(self.sizes.min..=self.sizes.max);
        let id = id_of(index);
        if index.is_multiple_of(ZEROS_ONE_IN) {
            return request(id, 0, size);
        }
        let mut bytes = request(id, rng.i64(1..1_000_000), size);
        for byte in bytes.iter_mut().skip(BID_LENGTH) {
            *byte = if self.is_repeating {
                REPEATED
            } else {
                rng.u8(..)
            };
        }
        bytes
    }

    /// Returns the total size in bytes of the first `count` bids.
    pub(crate) fn bytes(&self, count: usize) -> u64 {
        (0..count).map(|index| self.bid(index).len() as u64).sum()
    }
}

/// Returns the id of the bid with this index.
pub(crate) fn id_of(index: usize) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

/// Encodes the bid with this request number. It is `size` bytes long, but no shorter than a bid.
pub fn request(id: i64, price: i64, size: usize) -> Vec<u8> {
    let bid = Bid {
        id: GLOBAL_ID_BASE + id,
        customer_id: if price == 0 { 0 } else { 1 + id % CUSTOMERS },
        price,
    };
    bid.encode(size)
}

/// Decodes a response into the request number and the sequence number that the service gave the bid.
pub fn decode_answer(bytes: &[u8]) -> Option<(i64, i64)> {
    let answer = Answer::decode(bytes)?;
    Some((answer.bid_id.wrapping_sub(GLOBAL_ID_BASE), answer.number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bids_are_deterministic_cover_all_lengths_and_include_zero_filled_ones() {
        let workload = Workload::new(Sizes { min: 32, max: 288 });
        let bids: Vec<_> = (0..4_000).map(|index| workload.bid(index)).collect();
        let lengths: std::collections::BTreeSet<_> = bids.iter().map(Vec::len).collect();
        assert_eq!(lengths, (32..=288).collect());
        let bytes: usize = bids.iter().map(Vec::len).sum();
        assert_eq!(workload.bytes(4_000), bytes as u64);
        assert!(bids[0][8..].iter().all(|byte| *byte == 0));
        assert!(
            bids[8][8..].iter().all(|byte| *byte == 0)
                && bids[9][24..].iter().any(|byte| *byte != 0)
        );
        assert!((0..4_000).all(|index| workload.bid(index) == bids[index]));
        assert!(
            (GLOBAL_ID_BASE..)
                .zip(&bids)
                .all(|(id, bid)| bid[..8] == id.to_le_bytes())
        );
    }
}
