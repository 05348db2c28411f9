//! The commands and queries of operators and of Aeron's tools.

pub(crate) mod activation;
pub(super) mod marks;
pub(super) mod member_queries;
mod snapshot_schedule;
pub(super) mod termination;
pub(super) mod toggles;
mod versions_round;
