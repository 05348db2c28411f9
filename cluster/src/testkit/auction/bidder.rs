//! An auction client that sends bids one at a time.

use std::error::Error;

use crate::client::AeronCluster;

use super::{bid::Answer, rounds};

/// Bids `price` first and then one more than the best price, and reports each result. The bid ids
/// are scoped to the session, so a bid that is resent to a new leader counts once.
///
/// # Errors
/// Fails if a request fails, or if its response is not an answer of the auction.
pub fn run(
    mut cluster: AeronCluster<'_>,
    customer_id: i64,
    price: i64,
    bids: u32,
    tell: impl FnMut(&str),
) -> Result<(), Box<dyn Error>> {
    let request = |bid: &[u8]| Ok(Answer::decode(cluster.request(bid)?));
    rounds::bid_through(request, customer_id, price, bids, tell)?;
    cluster.close();
    Ok(())
}
