//! What a member shows of itself, in its counters and in its log.

pub(super) mod alarm;
pub(super) mod commit_watch;
pub mod counters;
pub(super) mod notices;
pub(crate) mod phase;
pub mod problem;
mod service_progress;
mod service_sampler;
pub(crate) mod stages;
pub mod statistics;
pub(super) mod waits;
