//! The deterministic simulation behind `taranis sim`. It runs a complete three-node cluster and a
//! client on one thread, in virtual time, from one seed (09 §20).
//!
//! ```text
//!   Scenario ─ starts, kills, restarts ► 3 members: driver, archive, consensus module, service
//!     ▲                                  1 client: driver, Bidder
//!     ├── ClientEvent: events from the Bidder
//!     └── Observer: reads all members' counters after each round ──► Rules (invariants)
//! ```
//!
//! `Scenario` drives a run: it injects the faults and waits for the cluster to recover.
//!
//! The processes are built from the same components as `taranis node`. Each member's service is
//! wrapped in [`TimerWorkload`], a workload in which client messages also cause timers and
//! messages from the services to the cluster.
//!
//! The seed determines delays, packet loss, the order of duty cycles, the layout of agents on
//! threads, the client's send rate and when it stops reading responses, the exact moment of each
//! kill, and the fate of writes in flight. The simulation uses no real sockets, files or clocks.
//! Start with [`run`].

mod attacker;
mod bug;
mod checks;
pub(crate) mod cluster;
pub(crate) mod configs;
mod encryption;
mod error;
mod features;
pub(crate) mod machine;
pub(crate) mod observer;
mod options;
mod plan;
mod roster;
mod scenario;
#[cfg(test)]
mod scenes;
mod stray;
mod workloads;

pub use crate::compat::sim::*;
pub use bug::Bug;
pub use error::SimError;
pub use options::Options;
pub(crate) use scenario::text_of_panic;
pub use scenario::{Outcome, run, run_planted};
pub use workloads::timer_workload::{TimerWorkload, TimerWorkloadCounters, TimerWorkloadState};
