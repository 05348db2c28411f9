//! Nodes on simulated machines. The test kit, the replay of a log and the simulator are built on them.

pub(crate) mod configs;
mod machine;

pub(crate) use machine::{Machine, StartError, add_member};
