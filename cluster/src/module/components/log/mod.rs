//! The components that read the log, watch a follower's lag, and purge the log.

pub(super) mod lag;
mod purge_hold;
pub(super) mod reader;
pub(super) mod retention;
