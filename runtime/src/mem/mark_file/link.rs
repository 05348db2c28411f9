//! Link files. If a mark file is kept outside its component's directory, a `.lnk` file in that
//! directory holds the path of the mark file's directory (06 §3.3, 08 §2.3).
//!
//! Each function takes `mark`, the path that the mark file has when there is no link.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::io::Disk;

/// Returns the path of the link file.
#[must_use]
pub fn path_of(mark: &Path) -> PathBuf {
    mark.with_extension("lnk")
}

/// Returns the path of the mark file that a link file with the contents `text` points to.
#[must_use]
pub fn target(mark: &Path, text: &[u8]) -> PathBuf {
    Path::new(String::from_utf8_lossy(text).trim()).join(mark.file_name().unwrap_or_default())
}

/// Writes a link file that points to the directory `home`. If `mark` is in that directory, this
/// deletes the link file instead.
///
/// # Errors
/// A path cannot be made absolute, or the link file cannot be deleted or created.
pub fn write(disk: &mut dyn Disk, mark: &Path, home: &Path) -> io::Result<()> {
    let (link, home) = (path_of(mark), std::path::absolute(home)?);
    if home == std::path::absolute(mark.parent().unwrap_or(mark))? {
        return disk.remove(&link);
    }
    let text = home.as_os_str().as_encoded_bytes();
    // Keep a correct link file, since a full disk would have no space for a new one.
    if (disk.read_at_most(&link, text.len() as u64)).is_ok_and(|there| there == text) {
        return Ok(());
    }
    disk.remove(&link)?;
    disk.create(&link, text, text.len() as u64)
}
