//! The generator of bid payloads. It uses a fixed seed and varied lengths, and some payloads
//! contain only zeros after their id.

use taranis_runtime::cycle::Rng;

use super::{application::Application, options::Sizes};

/// A fixed seed, so that all runs send the same bids.
const SEED: u64 = 0x07A2_A115;
/// One in this many bids is all zeros except for its id. This includes the first bid, whose id is
/// also zero.
const ZEROS_ONE_IN: usize = 8;
const REPEATED: u8 = 0xA5;

/// A generator of bids by index. A bid's index is also its id.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    application: Application,
    sizes: Sizes,
    flipped: Option<usize>,
    is_repeating: bool,
}

impl Workload {
    pub(crate) fn new(application: Application, sizes: Sizes) -> Self {
        Self {
            application,
            sizes,
            flipped: None,
            is_repeating: false,
        }
    }

    pub(crate) const fn application(&self) -> Application {
        self.application
    }

    /// Returns a workload that flips one bit in the last byte of the bid with this index.
    pub(crate) fn flipping(mut self, index: Option<usize>) -> Self {
        self.flipped = index;
        self
    }

    /// Returns a workload whose bids repeat one byte, so that their fragments have equal checksums.
    pub(crate) const fn repeating(mut self, is_repeating: bool) -> Self {
        self.is_repeating = is_repeating;
        self
    }

    /// Returns the bid with this index. Every call returns the same bytes.
    pub(crate) fn bid(&self, index: usize) -> Vec<u8> {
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
            return (self.application.request)(id, 0, size);
        }
        let mut bytes = (self.application.request)(id, rng.i64(1..1_000_000), size);
        for byte in bytes.iter_mut().skip(self.application.request_min) {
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

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::demo::{Answered, CounterTypes};

    /// Returns a test application whose messages start with the id, and whose digest is sensitive
    /// to any change of order, sequence number or content.
    pub(crate) fn application() -> Application {
        Application {
            request_min: 24,
            request: |id, value, size| {
                let mut bytes = [id.to_le_bytes(), [0; 8], value.to_le_bytes()].concat();
                bytes.resize(size.max(24), 0);
                bytes
            },
            answer: |bytes| {
                let word = |at: usize| Some(i64::from_le_bytes(*bytes.get(at..)?.first_chunk()?));
                Some(Answered {
                    id: word(0)?,
                    number: word(8)?,
                })
            },
            digest: |so_far, number, id, bytes| {
                let mixed = (so_far ^ number.cast_unsigned()).wrapping_mul(0x100_0000_01B3);
                bytes
                    .iter()
                    .fold(mixed ^ id.cast_unsigned(), |digest, byte| {
                        (digest ^ u64::from(*byte)).wrapping_mul(0x100_0000_01B3)
                    })
            },
            counters: CounterTypes {
                count: 1,
                digest: 2,
                position: 3,
            },
        }
    }

    #[test]
    fn bids_are_deterministic_cover_all_lengths_and_include_zero_filled_ones() {
        let workload = Workload::new(application(), Sizes { min: 32, max: 288 });
        let bids: Vec<_> = (0..4_000).map(|index| workload.bid(index)).collect();
        let lengths: std::collections::BTreeSet<_> = bids.iter().map(Vec::len).collect();
        assert_eq!(lengths, (32..=288).collect());
        let bytes: usize = bids.iter().map(Vec::len).sum();
        assert_eq!(workload.bytes(4_000), bytes as u64);
        assert!(bids[0].iter().all(|byte| *byte == 0));
        assert!(
            bids[8][8..].iter().all(|byte| *byte == 0)
                && bids[9][24..].iter().any(|byte| *byte != 0)
        );
        assert!((0..4_000).all(|index| workload.bid(index) == bids[index]));
        assert!(
            bids.iter()
                .enumerate()
                .all(|(index, bid)| bid[..8] == index.to_le_bytes())
        );
    }
}
