//! The implementation of `taranis demo`, which runs three nodes on this machine and verifies that
//! failures lose no data.
//!
//! While a client sends requests (bids), the demo replaces a member, kills the leader and wipes a
//! follower's disk.
//!
//! ```text
//!   Directories, settings, ports ─► Nodes (child processes) ◄── killed and restarted
//!                                     ▲ counters: CounterView
//!   Workload ─► Bids (due, sent, answered) ◄──► ClusterSession
//!                  └──► verify: responses against all three nodes' counters ──► Report, JSON
//! ```
//!
//! Start with `run.rs`. The modules `bids`, `schedule`, `verify` and `report` do no I/O. `floor`
//! measures the lowest latency that the machine allows, and `soak` runs a soak test of any duration.
//! [`auction`] is the service that is built into the `taranis` command.

pub mod auction;
pub mod bids;
mod client;
mod error;
mod faults;
mod floor;
mod load;
mod nodes;
mod options;
mod replacement;
mod report;
mod run;
pub mod schedule;
mod soak;
pub mod verify;
pub mod workload;

pub use error::DemoError;
pub use options::{Options, Sizes};
pub use report::Report;
pub use run::run;
pub(crate) use soak::soak;
pub use verify::ServiceState;
pub use verify::Verdict;
