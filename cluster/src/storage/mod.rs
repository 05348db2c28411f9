//! The files in a node's cluster directory. `file_writer` writes them without blocking.

pub(crate) mod checked_word;
pub mod checkpoints;
pub(crate) mod damage;
pub mod error;
pub mod evidence;
pub(crate) mod file_writer;
pub(crate) mod known_backups;
pub mod mark;
pub(crate) mod missing_data;
pub mod node_state;
pub mod record;
pub mod recording_log;
pub(crate) mod space;
pub(crate) mod stored_identity;
pub(crate) mod stored_roster;
pub(crate) mod temporary;
pub(crate) mod whole_file;

#[cfg(test)]
pub(crate) mod damage_tests;

use std::path::Path;

use taranis_runtime::mem::space::total_bytes;

/// Returns the size of the file system for a directory, which need not exist yet.
pub(crate) fn volume_size(dir: &Path) -> Option<u64> {
    let mut paths = dir.ancestors().chain([Path::new(".")]);
    paths.find_map(|it| total_bytes(it).ok())
}
