//! An auction client that sends bids one at a time.

use std::error::Error;

use crate::client::AeronCluster;

use super::bid::{Answer, Bid};

/// Bids `price` first and then one more than the best price, and reports each result. The bid ids
/// are scoped to the session, so a bid that is resent to a new leader counts once.
///
/// # Errors
/// Fails if a request fails, or if its response is not an answer of the auction.
pub fn run(
    mut cluster: AeronCluster<'_>,
    customer_id: i64,
    mut price: i64,
    bids: u32,
    mut tell: impl FnMut(&str),
) -> Result<(), Box<dyn Error>> {
    for id in 1..=i64::from(bids) {
        let bid = Bid {
            id,
            customer_id,
            price,
        };
        let answer = Answer::decode(cluster.request(&bid.encode(0))?);
        let answer = answer.ok_or("the answer is too short: this service is not our auction")?;
        let verdict = if answer.is_accepted {
            "accepted"
        } else {
            "too low"
        };
        tell(&format!(
            "bid {}: {price} is {verdict}; customer {} leads with {}\n",
            answer.number, answer.winner, answer.best_price
        ));
        price = answer.best_price.saturating_add(1);
    }
    cluster.close();
    Ok(())
}
