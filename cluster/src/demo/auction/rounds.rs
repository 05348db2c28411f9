//! The bidding strategy, apart from the client that sends the bids.

use std::error::Error;

use super::bid::{Answer, Bid};

/// Bids `price` first and then one more than the best price, and reports each result. `request` sends a bid
/// and decodes its answer.
///
/// # Errors
/// Fails if a request fails, or if its response is not an answer of the auction.
pub(crate) fn bid_through(
    mut request: impl FnMut(&[u8]) -> Result<Option<Answer>, Box<dyn Error>>,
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
        let answer = request(&bid.encode(0))?;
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
    Ok(())
}
