//! The simulated clients and services.

pub(super) mod bidder;
pub(super) mod extra_load;
pub(super) mod gateway;
pub(super) mod neighbour;
pub(super) mod orders;
pub(super) mod overload;
mod reader;
pub(super) mod tally;
pub(super) mod tally_client;
pub(super) mod timer_workload;
mod timer_workload_snapshot;
mod typed;
