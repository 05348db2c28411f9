//! The deterministic simulation behind `taranis-sim`. It runs a complete cluster and its clients on one
//! thread, in virtual time, from one seed (09 §20).
//!
//! ```text
//!   seed ─► Plan ─► Scenario ─ faults ─► nodes: driver, archive, consensus module, service
//!                     ▲                  clients: Bidder, exactly-once client, gateway, consumer
//!                     ├── ClientEvent: events from the Bidder
//!                     └── Observer: reads all members' counters after each round ──► Rules
//! ```
//!
//! A seed draws a plan: the shape of the cluster, its features, and faults that overlap. The scenario
//! injects them, heals everything, restarts all members, and checks that they agree.
//!
//! The processes are built from the same components as `taranis node`. Each member's service is
//! wrapped in [`TimerWorkload`], a workload in which client messages also cause timers and
//! messages from the services to the cluster.
//!
//! The seed also determines delays, packet loss, the order of duty cycles, and the fate of writes in
//! flight. The simulation uses no real sockets, files or clocks. Start with
//! [`scenario::run_plan`].
//!
//! The tests in `scenes` script such a cluster step by step. [`model_test`] runs the state machines of
//! the consensus protocol alone, without drivers or files.
#![forbid(unsafe_code)]

mod attacker;
mod bug;
mod checks;
mod cluster;
mod command;
mod configs;
pub mod coverage;
mod delayed;
mod encryption;
mod error;
mod machine;
pub mod model_test;
mod observer;
pub mod plan;
mod roster;
pub mod scenario;
#[cfg(test)]
mod scenes;
mod stray;
mod workloads;

pub use bug::Bug;
pub use command::run_command;
pub use error::SimError;
pub use scenario::Outcome;
pub use workloads::timer_workload::{TimerWorkload, TimerWorkloadCounters, TimerWorkloadState};

/// Some scenes count their allocations.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
