//! The auction's queries.
//!
//! The queries `price`, `winner` and `bids` are answered with decimal text. A query of eight or
//! more bytes gets an [`Answer`], whose bid id is the query's first eight bytes, and whose sequence
//! number is the number of bids.

use std::io::Write as _;

use super::{Auction, bid::Answer};
use crate::service::QueryError;

pub(super) fn answer(auction: &Auction, query: &[u8], out: &mut Vec<u8>) -> Result<(), QueryError> {
    if let Some(id) = query.first_chunk() {
        let state = Answer {
            bid_id: i64::from_le_bytes(*id),
            winner: auction.winner,
            best_price: auction.best_price,
            is_accepted: false,
            number: auction.count,
        };
        state.encode_into(out, query.len());
        return Ok(());
    }
    let value = match query {
        b"price" => auction.best_price,
        b"winner" => auction.winner,
        b"bids" => auction.count,
        _ => {
            return Err(QueryError::rejected(format_args!(
                "`{}` is not a query of the auction; expected price, winner, bids, or an id of \
                 eight bytes",
                query.escape_ascii()
            )));
        }
    };
    write!(out, "{value}").map_err(QueryError::rejected)
}
