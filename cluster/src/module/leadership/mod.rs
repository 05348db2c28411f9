//! Leadership transfer, on the leader and on its successor (09 §19.4 H), and the end of a leadership
//! that makes no progress (L).

pub(super) mod departure;
pub(super) mod failed_copies;
pub(super) mod giving_way;
mod probes;
pub(super) mod succession;
pub(super) mod transfer;
