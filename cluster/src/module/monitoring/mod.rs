//! What a member shows of itself, in its counters and in its log.

pub(super) mod alarm;
pub(super) mod commit_watch;
pub(crate) mod counters;
pub(super) mod notices;
pub(crate) mod problem;
pub(crate) mod stages;
pub(crate) mod statistics;
pub(super) mod waits;
