//! Temporary directories.

use std::{fs::Permissions, io, os::unix::fs::PermissionsExt as _, path::Path};

use taranis_runtime::io::permissions::DIRECTORY_MODE;
use tempfile::{Builder, TempDir};

/// Creates a directory in `parent` that is closed to other users, and that is deleted on drop.
pub(crate) fn temporary_directory(prefix: &str, parent: &Path) -> io::Result<TempDir> {
    let permissions = Permissions::from_mode(DIRECTORY_MODE);
    (Builder::new().prefix(prefix).permissions(permissions)).tempdir_in(parent)
}
