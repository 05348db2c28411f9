//! Leadership transfer, on the leader and on its successor (09 §19.4 H).

pub(super) mod succession;
pub(crate) mod transfer;
