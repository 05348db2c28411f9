//! The state and progress of a cluster backup, read from its driver's counters.

use std::path::Path;

use taranis_transport::{counters::type_id, tools::stat::grouped};

use super::{counters::View, error::OperatorError, name_among, progress::Streams};
use crate::{
    admin::output::{Cell, Table, bytes},
    backup::{BACKUP_LAG, BackupState},
};

/// A view of a Taranis or Aeron cluster backup through its driver's counters.
#[derive(Debug)]
pub struct Backup {
    view: View,
}

impl Backup {
    /// Finds the backup on the driver in `aeron_dir`. If there are several, `cluster_id` selects
    /// one.
    ///
    /// # Errors
    /// [`OperatorError::NoDriver`] if no driver runs there, and [`OperatorError::NoMember`] if the
    /// driver has no such backup.
    pub fn find(aeron_dir: &Path, cluster_id: Option<i32>) -> Result<Self, OperatorError> {
        let view = View::open(type_id::BACKUP_STATE, aeron_dir, cluster_id)?;
        Ok(Self { view })
    }

    /// Describes what the backup is doing, or returns `None` if it is in the state `BACKING_UP`.
    pub fn progress(&self) -> Option<String> {
        let (view, streams) = (&self.view, Streams::default());
        if view.state() == BackupState::BackingUp as i64 {
            return None;
        }
        Some(if let Some(count) = view.snapshot_bytes(streams) {
            format!("copying a snapshot: {} so far", bytes(count.unsigned_abs()))
        } else if let Some(position) = view.recorded_position(streams) {
            format!("copying the log: at position {}", grouped(position))
        } else {
            "waiting for a member".to_owned()
        })
    }

    /// Returns the backup's current state and progress.
    ///
    /// In the state `BACKING_UP`, a member can start from the backup's files. `snapshots` counts
    /// the snapshots copied since the backup started. `next_query_ms` is the time of the next query
    /// for newer snapshots, in milliseconds since the Unix epoch. `lag` is the number of committed bytes
    /// that the backup lacks, or 0 while it keeps up.
    pub fn describe(&self) -> Table {
        let state = name_among(&BackupState::NAMES, self.view.state());
        let value = |type_id| Cell::Number(self.view.value(type_id));
        Table::of_row([
            ("state", state.into()),
            ("log_position", value(type_id::BACKUP_LIVE_LOG_POSITION)),
            ("snapshots", value(type_id::BACKUP_SNAPSHOT_RETRIEVE_COUNT)),
            ("errors", value(type_id::BACKUP_ERRORS)),
            ("next_query_ms", value(type_id::BACKUP_QUERY_DEADLINE)),
            ("lag", value(BACKUP_LAG)),
        ])
    }
}
