//! The snapshot format of the auction: a header, followed by the remembered bids, oldest first.

use std::iter;

use crate::service::ServiceError;

use super::Auction;

/// The length of a remembered bid in the snapshot, in bytes.
const BID_LENGTH: usize = 16;

impl Auction {
    /// Returns the pieces of a snapshot of the current state. Bids that arrive while the pieces are
    /// written do not change them.
    pub(super) fn to_pieces(&self) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
        let head = [
            self.winner,
            self.best_price,
            self.count,
            self.digest.cast_signed(),
            self.position,
            self.bid_position,
        ];
        let pages = self.applied.shared();
        let bids = pages.map(|(page, begin)| bytes(page[begin..].iter().flatten()));
        iter::once(bytes(head.iter())).chain(bids)
    }

    /// Loads one piece of a snapshot. The first piece is the header.
    pub(super) fn take_piece(&mut self, piece: &[u8], is_head: bool) -> Result<(), ServiceError> {
        let words = piece.as_chunks().0.iter().copied();
        let numbers: Vec<i64> = words.map(i64::from_le_bytes).collect();
        if is_head {
            let [winner, best_price, count, digest, position, bid_position] = numbers[..] else {
                return Err(format!("the header has {} bytes; expected 48", piece.len()).into());
            };
            self.bid_position = bid_position;
            (self.winner, self.best_price, self.count) = (winner, best_price, count);
            (self.digest, self.position) = (digest.cast_unsigned(), position);
            return Ok(());
        }
        if !piece.len().is_multiple_of(BID_LENGTH) {
            let length = piece.len();
            return Err(
                format!("a piece has {length} bytes; expected {BID_LENGTH} per bid").into(),
            );
        }
        for bid in numbers.as_chunks().0 {
            self.applied.push(*bid);
        }
        Ok(())
    }
}

fn bytes<'a>(numbers: impl Iterator<Item = &'a i64>) -> Vec<u8> {
    numbers.flat_map(|number| number.to_le_bytes()).collect()
}
