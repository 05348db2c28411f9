//! A deterministic simulator that serves as an I/O backend. It runs hosts, networks and disks on
//! one thread, in virtual time, from one seed.
//!
//! ```text
//!   Simulation ── schedule ── threads (invokers) of processes, run in rounds in a seeded order
//!       │                        │ each has a backend that connects to
//!       └──────── world ◄────────┘
//!                   ├ clock     virtual time; jumps to the next event when all threads are idle
//!                   ├ agenda    future arrivals and completions
//!                   ├ network   sockets, ports, and links that delay, drop, duplicate and reorder
//!                   ├ hosts     clocks, shared memory, durable files (visible and synced data)
//!                   └ trace     one line per event, and one hash of all events
//! ```
//!
//! The simulator runs the production agents unchanged, because agents do not depend on a particular
//! backend. A run depends only on the seed, the settings and the calls made on [`Simulation`]; it
//! uses no real clock, socket or file. Read [`Simulation`] first, then [`settings`].
//!
//! ```
//! use taranis_runtime::{
//!     agent::{Agent, Fault, WorkStatus},
//!     cycle::Cycle,
//!     invoker::Invoker,
//!     sim::{Settings, Simulation},
//! };
//!
//! /// Finishes after an hour.
//! struct Patient {
//!     until_ns: Option<i64>,
//! }
//!
//! impl Agent for Patient {
//!     fn name(&self) -> &str {
//!         "patient"
//!     }
//!
//!     fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
//!         let now = cycle.now.mono_ns;
//!         let until = *self.until_ns.get_or_insert(now + 3_600_000_000_000);
//!         cycle.wake.at(until);
//!         Ok(if now < until { WorkStatus::Worked(0) } else { WorkStatus::Finished })
//!     }
//! }
//!
//! let hash_of = |seed| {
//!     let mut settings = Settings::seeded(seed);
//!     settings.longest_idle_ns = 60_000_000_000;
//!     let mut simulation = Simulation::new(settings);
//!     let host = simulation.add_host("node0", &["10.0.0.1".parse().unwrap()]);
//!     let process = simulation.start("patient", host, |place| {
//!         let agents: Vec<Box<dyn Agent>> = vec![Box::new(Patient { until_ns: None })];
//!         let (backend, rng) = (place.backend(), place.rng());
//!         vec![Invoker::new(agents, backend, rng, place.halt(), place.fault_handler())]
//!     });
//!     simulation
//!         .run_until(3_700_000_000_000, |simulation| !simulation.is_alive(process))
//!         .unwrap();
//!     simulation.hash()
//! };
//! assert_eq!(hash_of(7), hash_of(7));
//! assert_ne!(hash_of(7), hash_of(8));
//! ```

mod act;
mod agenda;
mod backend;
mod disk;
mod hash;
mod host_disk;
pub(crate) mod invariants;
mod names;
mod network;
mod numbered;
mod one_thread;
mod operation;
mod place;
mod random;
mod schedule;
mod secrets;
pub mod settings;
mod simulation;
mod submit;
mod thread_io;
mod trace;
mod words;
mod world;

pub use self::{
    act::Act,
    disk::DiskFaults,
    network::{CutBug, Fate, OnWire, Wire},
    place::Place,
    random::{Delay, MILLION},
    settings::Settings,
    simulation::{NotReached, Simulation},
    trace::{Line, Sink},
    words::{InMemory, Memory, Words},
    world::Watch,
};
pub(crate) use self::{disk::SimFile, network::SocketHandle};

use crate::io::IoFailure;

/// The id of a simulated host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostId(u16);

/// The id of one run of a simulated process. A restart gets a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcessId(u32);

/// Returns an I/O failure with the given Linux error number.
fn errno(errno: i32) -> IoFailure {
    IoFailure { errno }
}
