//! Remembers that a running node has not been restarted since its files were replaced.

use std::{fs, io::ErrorKind, path::PathBuf};

use taranis_runtime::io::permissions::write_file;
use taranis_runtime::io::whole_file::read_text;

use super::unit::Unit;
use crate::{
    cli::commands::member_files::system,
    node::{NodeError, checks::own_node::OwnNode},
};

/// A note with the id of the process that runs the earlier files. A reboot removes it, and makes it needless.
pub(super) struct PendingRestart {
    path: PathBuf,
    /// The id of the process that runs now, or nothing if that is unknown.
    process: String,
}

impl PendingRestart {
    pub(super) fn of(unit: Unit, node: OwnNode) -> Self {
        Self {
            path: format!("/run/{unit}.needs-restart").into(),
            process: match node {
                OwnNode::Running(pid) => pid.to_string(),
                _ => String::new(),
            },
        }
    }

    /// Returns whether the noted process may still run.
    pub(super) fn is_due(&self) -> bool {
        let noted = read_text(&self.path);
        noted.is_ok_and(|it| it == self.process || it.is_empty() || self.process.is_empty())
    }

    pub(super) fn note(&self) -> Result<(), NodeError> {
        write_file(&self.path, &self.process).map_err(system(&self.path))
    }

    pub(super) fn clear(&self) -> Result<(), NodeError> {
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(system(&self.path)(error)),
            _ => Ok(()),
        }
    }
}
