//! What a member shows of itself, in its counters and in its log.

pub(super) mod alarm;
pub(crate) mod counters;
pub(super) mod missing_voters;
pub(super) mod notices;
pub(crate) mod phase;
pub(crate) mod problem;
pub mod statistics;
