//! A model world for the consensus core: members are a core, a disk and messages in flight, all in one process and in virtual time.
//!
//! ```text
//!  seed ──► plan of faults ──► World: for each member  messages ─► step ─► effects ─► Disk
//!                                │                                            │
//!                                └────────────── History: what was answered and applied, compared block by block
//! ```
//!
//! It runs the very [`step`](crate::election::step) of a node, and is the executor in its plainest form: what a node does with files, archive and network is
//! done here to a model of them. [`random::run`] walks at random under a seed; [`links`] cuts some for good; [`play`] follows a script of commands, [`play_core`]
//! one of a single core. Members take snapshots of what they have applied, start from them, purge the log
//! before them, and take the leader's where it has purged what they lack, so that the rules hold across these, too. Read `member.rs` first.
#![deny(clippy::wildcard_enum_match_arm, clippy::float_arithmetic)]

mod archive;
mod audit;
mod disk;
mod drama;
mod history;
#[cfg(test)]
mod identity;
pub mod links;
mod member;
mod network;
mod purge;
pub mod random;
mod rng;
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
