//! Nodes on simulated machines. The test kit, the replay of a log and the simulator are built on them.

pub mod configs;
#[cfg(feature = "cli")]
pub mod internals;
mod machine;

pub use machine::{Machine, StartError, add_member};
