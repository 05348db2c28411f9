//! The auction's message formats and counter types, as the demo and the simulator need them to send
//! bids and verify the results.

use super::{
    COUNT_TYPE, DIGEST_TYPE, POSITION_TYPE,
    bid::{Answer, BID_LENGTH, Bid, SESSIONS_OWN, digest},
};
use crate::demo::{Answered, Application, CounterTypes};

/// The offset that turns a request number into a bid id that is unique across all sessions, so that
/// the bid counts only once even if it is resent over another session.
const GLOBAL_ID_BASE: i64 = SESSIONS_OWN;

/// The number of customers, which bid in rotation.
const CUSTOMERS: i64 = 7;

/// Returns the auction's message codecs and counter types.
pub fn auction() -> Application {
    Application {
        request_min: BID_LENGTH,
        request: |id, price, size| {
            let customer_id = if price == 0 { 0 } else { 1 + id % CUSTOMERS };
            Bid {
                id: GLOBAL_ID_BASE + id,
                customer_id,
                price,
            }
            .encode(size)
        },
        answer: |bytes| {
            let answer = Answer::decode(bytes)?;
            Some(Answered {
                id: answer.bid_id.wrapping_sub(GLOBAL_ID_BASE),
                number: answer.number,
            })
        },
        digest: |so_far, number, id, bytes| digest(so_far, number, GLOBAL_ID_BASE + id, bytes),
        counters: CounterTypes {
            count: COUNT_TYPE,
            digest: DIGEST_TYPE,
            position: POSITION_TYPE,
        },
    }
}
