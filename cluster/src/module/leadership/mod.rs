//! Leadership transfer, on the leader and on its successor (09 §19.4 H).

pub(super) mod departure;
pub(super) mod held_log;
pub(super) mod succession;
pub(super) mod transfer;
