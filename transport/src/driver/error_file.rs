//! Saves the error log of a dead driver to a file next to its directory (spec 02 §1.6, 01 §12.4).

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::Disk,
    mem::error_log::{ErrorLogReader, is_error},
};

use crate::tools::{
    date,
    errors::{DistinctError, text},
};

/// Writes all errors in `log` to `<directory>-<time>-error.log`. Returns the path of that file, or
/// `None` if there are only warnings, which need no operator.
///
/// Where files cannot be written, as on hugetlbfs or beside a directory that root has provided, the
/// errors go to the process's log instead, and the result is `None`.
///
/// # Errors
/// Returns the path and the OS error if writing the file fails for another reason.
pub fn save(
    directory: &Path,
    log: &ErrorLogReader,
    disk: &mut dyn Disk,
    epoch_ms: i64,
) -> Result<Option<PathBuf>, (PathBuf, io::Error)> {
    let errors = DistinctError::all_of(log);
    if !errors.iter().any(|it| is_error(&it.text)) {
        return Ok(None);
    }
    let text = text(&errors);
    let mut name = directory.as_os_str().to_owned();
    let time = date::text(epoch_ms).replace(':', "-");
    name.push(format!("-{time}-error.log"));
    let path = PathBuf::from(name);
    let saved = disk
        .remove(&path)
        .and_then(|()| disk.create(&path, text.as_bytes(), text.len() as u64));
    match saved {
        Ok(()) => Ok(Some(path)),
        Err(cause)
            if matches!(
                cause.kind(),
                io::ErrorKind::InvalidInput
                    | io::ErrorKind::PermissionDenied
                    | io::ErrorKind::ReadOnlyFilesystem
            ) =>
        {
            tracing::warn!(
                "{}: {cause}; the previous driver recorded these errors:\n{text}",
                path.display()
            );
            Ok(None)
        }
        Err(cause) => Err((path, cause)),
    }
}
