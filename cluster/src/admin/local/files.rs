//! Readers for the recording log and the mark files in a cluster directory. They work whether or
//! not the node is running.

use std::{io::ErrorKind, path::Path};

use taranis_runtime::io::whole_file::{SMALL_FILE_MAX, read_at_most};
use taranis_runtime::{
    io::OsDisk,
    mem::{
        RegionMapper,
        mark_file::{self, MarkFileReader, link},
    },
};

use super::error::{OperatorError, of_file};
use crate::{
    admin::output::Table,
    storage::recording_log::{
        copy,
        layout::{self, Entry, Kind},
    },
};

/// The name of a consensus module's mark file, without the extension.
pub(crate) const MODULE_MARK: &str = "cluster-mark";

/// Returns the entries of `recording.log` in file order. It does not modify the file.
///
/// # Errors
/// [`OperatorError::File`] if the file cannot be read or is corrupt.
pub fn recording_log(cluster_dir: &Path) -> Result<Table, OperatorError> {
    Ok(Table::of(&entries_in(cluster_dir)?)
        .column("type", |it| type_and_endpoint(it).0)
        .column("valid", |it| it.is_valid)
        .column("recording_id", |it| it.recording_id)
        .column("leadership_term_id", |it| it.leadership_term_id)
        .column("term_base_log_position", |it| it.term_base_log_position)
        .column("log_position", |it| it.log_position)
        .column("timestamp", |it| it.timestamp)
        .column("service_id", |it| it.service_id)
        .column("archive_endpoint", |it| type_and_endpoint(it).1)
        .build())
}

pub(crate) fn entries_in(cluster_dir: &Path) -> Result<Vec<Entry>, OperatorError> {
    let path = cluster_dir.join(layout::FILE_NAME);
    layout::entries(&verified_log(cluster_dir)?).map_err(of_file(&path))
}

/// Returns the bytes of the recording log that the node would start with.
pub(crate) fn verified_log(cluster_dir: &Path) -> Result<Vec<u8>, OperatorError> {
    let path = cluster_dir.join(layout::FILE_NAME);
    let (file, _) = copy::read_verified(&OsDisk, cluster_dir).map_err(of_file(&path))?;
    Ok(file)
}

/// Opens the named mark file, if it exists. The file is in `dir`, unless an Aeron link file there
/// points to another directory (08 §2.3).
pub(crate) fn mark_at(dir: &Path, name: &str) -> Result<Option<MarkFileReader>, OperatorError> {
    let mark = dir.join(format!("{name}.dat"));
    let link = link::path_of(&mark);
    let path = match read_at_most(&link, SMALL_FILE_MAX) {
        Ok(path) => link::target(&mark, &path),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            return Err(of_file(&link)(error));
        }
        Err(_) => mark,
    };
    match RegionMapper::of_files_to_read().open(&path) {
        Ok(region) => Ok(MarkFileReader::open(region, mark_file::Kind::Cluster).ok()),
        // A power failure may leave an empty mark file.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
            Ok(None)
        }
        Err(error) => Err(of_file(&path)(error)),
    }
}

fn type_and_endpoint(entry: &Entry) -> (&'static str, &str) {
    match &entry.kind {
        Kind::Term => ("TERM", ""),
        Kind::Snapshot => ("SNAPSHOT", ""),
        Kind::StandbySnapshot { endpoint } => ("STANDBY_SNAPSHOT", endpoint),
    }
}
