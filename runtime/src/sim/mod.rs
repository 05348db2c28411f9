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
//! uses no real clock, socket or file. Read [`Simulation`] first, then [`Settings`]. The
//! [crate's front page](crate#a-complete-program) has an example.

mod act;
mod agenda;
mod backend;
mod disk;
mod hash;
mod host_disk;
mod invariants;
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
    act::{Act, FileDamage, SimAction},
    disk::DiskFaults,
    invariants::checks_all_invariants,
    network::{CutBug, Fate, OnWire, Wire},
    random::{Delay, MILLION},
    trace::{Line, Sink},
    words::{InMemory, Memory, Words},
    world::Watch,
};
pub(crate) use self::{disk::SimFile, network::SocketHandle};
pub use self::{
    place::Place,
    settings::{Link, Settings},
    simulation::{NotReached, Simulation},
};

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
