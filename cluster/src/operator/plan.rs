//! The recovery plan: the snapshot and the log from which a node would start (09 §2.3).
//!
//! The plan is read from the node's files, because it is often needed for a node that fails to
//! start.

use std::{
    fs,
    path::{Path, PathBuf},
};

use taranis_archive::catalog::{Catalog, Recording, layout};
use taranis_runtime::io::{Durability, OsDisk};

use super::{
    error::{OperatorError, of_file},
    files::entries_in,
    table::{Cell, Table},
};
use crate::recording_log::{RecordingLog, SnapshotSet};

/// The catalog of a running or stopped archive, as read from its file.
pub(super) struct ArchiveCatalog {
    path: PathBuf,
    catalog: Catalog,
}

impl ArchiveCatalog {
    pub(super) fn read(archive_dir: &Path) -> Result<Self, OperatorError> {
        let path = archive_dir.join(layout::FILE_NAME);
        let file = fs::read(&path).map_err(of_file(&path))?;
        let catalog = Catalog::decode(&file, None).map_err(of_file(&path))?;
        Ok(Self { path, catalog })
    }

    pub(super) fn log(&self, recording_id: i64) -> Result<&Recording, OperatorError> {
        let lacks = || {
            format!(
                "the node's log, recording {recording_id}, is missing; expected the archive.dir of the same node"
            )
        };
        self.catalog
            .get(recording_id)
            .ok_or_else(lacks)
            .map_err(of_file(&self.path))
    }

    /// Returns whether the recording exists and is not known to stop before `end`.
    pub(super) fn has(&self, recording_id: i64, end: Option<i64>) -> bool {
        let recording = self.catalog.get(recording_id);
        recording.is_some_and(|it| it.stop.is_none_or(|stop| Some(stop.position) >= end))
    }
}

/// Returns the snapshot that a node with `services` services would load, and the part of the log
/// that it would then replay. It does not modify any file.
///
/// The log's end position is -1 while the log is being recorded, and after a crash until the
/// archive has restarted.
///
/// # Errors
/// [`OperatorError::File`] if `recording.log` or the archive's catalog cannot be read, or if the
/// catalog lacks the node's log.
pub fn recovery_plan(
    cluster_dir: &Path,
    archive_dir: &Path,
    services: usize,
) -> Result<Table, OperatorError> {
    // Check that the file exists, because opening the recording log would create it.
    entries_in(cluster_dir)?;
    let files = RecordingLog::open(&mut OsDisk, cluster_dir, Durability::Taken);
    let files = files.map_err(of_file(cluster_dir))?;
    let archive = ArchiveCatalog::read(archive_dir)?;
    let log = files.recording_id().map(|id| archive.log(id)).transpose()?;
    let end = log.map_or(Some(0), |log| log.stop.map(|stop| stop.position));
    let snapshot = files.snapshots(services).into_iter().find(|set| {
        let mut parts = set.parts.iter();
        end.is_none_or(|end| set.at.log_position <= end)
            && parts.all(|part| archive.has(part.recording_id, part.end))
    });
    let (term, from) = snapshot.as_ref().map_or((-1, 0), |set| {
        (set.at.leadership_term_id, set.at.log_position)
    });
    let last = files.term_history().last();
    let log_start = log.map_or(0, |log| log.start_position);
    let mut table = Table::new(&[
        "can_start",
        "last_leadership_term_id",
        "last_term_base_log_position",
        "appended_log_position",
        "snapshots",
        "log",
    ]);
    table.add(vec![
        Cell::Is(files.is_enough(snapshot.as_ref(), log_start)),
        Cell::Number(last.map_or(term, |last| last.term)),
        Cell::Number(last.map_or(0, |last| last.base)),
        Cell::Number(end.unwrap_or(-1)),
        Cell::Rows(parts(snapshot.as_ref())),
        Cell::Rows(replayed(log, from.max(log_start))),
    ]);
    Ok(table)
}

fn parts(snapshot: Option<&SnapshotSet>) -> Table {
    let mut table = Table::new(&[
        "service_id",
        "recording_id",
        "leadership_term_id",
        "log_position",
    ]);
    if let Some(SnapshotSet { at, parts }) = snapshot {
        for part in parts {
            let row = [
                part.service_id.into(),
                part.recording_id,
                at.leadership_term_id,
                at.log_position,
            ];
            table.add(row.map(Cell::Number).to_vec());
        }
    }
    table
}

fn replayed(log: Option<&Recording>, from: i64) -> Table {
    let mut table = Table::new(&[
        "recording_id",
        "start_position",
        "stop_position",
        "mtu_length",
    ]);
    if let Some(log) = log {
        let stop = log.stop.map_or(-1, |stop| stop.position);
        table.add(
            [log.id, from, stop, log.mtu_length.into()]
                .map(Cell::Number)
                .to_vec(),
        );
    }
    table
}
