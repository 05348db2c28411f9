//! The files in a node's cluster directory. `file_writer` writes them without blocking.

pub(crate) mod checkpoints;
pub(crate) mod damage;
pub(crate) mod error;
pub(crate) mod file_writer;
pub(crate) mod identity_files;
pub mod mark;
pub(crate) mod node_state;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod recording_log;
pub(crate) mod roster_file;
mod whole_file;

#[cfg(test)]
pub(crate) mod damage_tests;
