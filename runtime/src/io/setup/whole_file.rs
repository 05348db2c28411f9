//! Reads files whole, up to a limit. A path may name a device that never ends, and damage to an inode
//! can give a file any length.

use std::{
    fs::OpenOptions,
    io::{self, ErrorKind, Read as _},
    path::Path,
};

/// The limit for settings and for all other files that do not grow with the recorded data, in bytes.
pub const SMALL_FILE_MAX: u64 = 16 << 20;

/// Reads a file, a pipe or a device to its end.
///
/// # Errors
/// Any I/O error, and [`ErrorKind::FileTooLarge`] after more than `limit` bytes.
pub fn read_at_most(path: impl AsRef<Path>, limit: u64) -> io::Result<Vec<u8>> {
    let file = OpenOptions::new().read(true).open(&path)?;
    let length = file.metadata()?.len();
    if length > limit {
        return Err(too_long(path.as_ref(), limit));
    }
    let mut bytes = Vec::new();
    // A buffer that never grows leaves no copies of a key in freed memory.
    bytes.try_reserve_exact(length as usize + 1)?;
    file.take(limit.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > limit {
        return Err(too_long(path.as_ref(), limit));
    }
    Ok(bytes)
}

/// Reads a text of at most [`SMALL_FILE_MAX`] bytes.
///
/// # Errors
/// As [`read_at_most`], and [`ErrorKind::InvalidData`] if the text is not UTF-8.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    let text = String::from_utf8(read_at_most(path, SMALL_FILE_MAX)?);
    text.map_err(|error| io::Error::new(ErrorKind::InvalidData, error.utf8_error()))
}

pub(super) fn too_long(path: &Path, limit: u64) -> io::Error {
    let name = path.file_name().unwrap_or_default().display();
    let text = format!("{name} can have at most {limit} bytes, but is longer");
    io::Error::new(ErrorKind::FileTooLarge, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::FreshDir;

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_file_may_reach_the_limit_and_a_device_without_an_end_is_refused() {
        let directory = FreshDir::on_disk("whole-file");
        let path = directory.join("file");
        std::fs::write(&path, [0xFF; 100]).unwrap();
        assert_eq!(read_at_most(&path, 100).unwrap(), [0xFF; 100]);
        let refused = read_at_most(&path, 99).unwrap_err().to_string();
        assert_eq!(refused, "file can have at most 99 bytes, but is longer");
        assert_eq!(read_text(&path).unwrap_err().kind(), ErrorKind::InvalidData);
        let endless = read_text("/dev/zero").unwrap_err();
        assert_eq!(endless.kind(), ErrorKind::FileTooLarge);
    }
}
