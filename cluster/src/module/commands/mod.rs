//! The commands and queries of operators and of Aeron's tools.

pub(super) mod activation;
pub(super) mod marks;
pub(super) mod member_queries;
pub(super) mod node_control;
pub(super) mod outcome;
pub(super) mod termination;
pub(super) mod toggles;
mod versions_round;
