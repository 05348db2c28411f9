//! What a member shows of itself, in its counters and in its log.

pub(super) mod alarm;
pub mod counters;
pub(super) mod missing_voters;
pub(super) mod notices;
pub(crate) mod phase;
pub mod problem;
pub mod statistics;
