//! Tests of the simulator: its network, disks and faults, and the exact replay of a seed.
//!
//! The test agents in `scenario` work with any backend. A source sends numbered records to a record
//! store, which writes them to a file and acknowledges them.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod brief;
mod determinism;
mod idling;
mod kills;
mod loss;
mod names;
mod network;
mod no_system_calls;
mod scenario;
mod scheduling;
mod script;
mod wakers;
