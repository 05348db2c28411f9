//! A model for testing the consensus core, in one process and in virtual time. It consists of each
//! member's core and disk, and the messages in flight. A random run is called a walk.
//!
//! ```text
//!  seed ──► fault plan ──► World: for each member  messages ─► step ─► effects ─► Disk
//!                            │                                            │
//!                            └── History: answered and applied data, compared block by block
//! ```
//!
//! The model runs the same `step` function as a real node. It is the
//! simplest executor of that function's effects, which it applies to models of the files, the
//! archive and the network. [`random::run`] injects random faults from a seed, and [`links`] cuts
//! links permanently. [`reads`] adds queries. [`rosters`] changes the members, also among queries
//! and exactly-once requests (`callers`). [`play`] runs a script for a whole cluster, and
//! [`play_core`] runs one for a single core.
//!
//! Members take snapshots, restart from them and purge the log before them. They install the
//! leader's snapshot if the leader has purged data that they lack. The invariants are therefore
//! checked across these operations too. Start with `member.rs`.
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

mod archive;
mod audit;
mod callers;
mod disk;
mod fault_schedule;
mod history;
#[cfg(test)]
mod identity;
pub mod links;
mod member;
mod network;
mod packet;
mod purge;
pub mod random;
pub mod reads;
mod rng;
pub mod rosters;
mod script;
mod show;
mod snapshot;
mod solo;
mod transfer;
mod words;
mod world;

pub use archive::Planted;
pub use history::Violation;
pub use script::play;
pub use solo::play_core;
pub use words::ScriptError;
