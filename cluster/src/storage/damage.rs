//! Checksums for a node's small files, and the handling of a damaged one at startup (08 §2.8).

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::io::Disk;

use super::whole_file;

const EIO: i32 = 5;
const LINE_LENGTH: usize = "crc32=00000000\n".len();

/// Returns whether the disk cannot return the data. Other errors, such as a missing permission, say
/// nothing about the file.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error() == Some(EIO) || error.kind() == io::ErrorKind::FileTooLarge
}

/// Reads a file, or returns `None` if there is none. An unreadable file has no bytes.
pub(crate) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Option<Vec<u8>>> {
    match whole_file::read(disk, path) {
        Err(error) if is_unreadable(&error) => Ok(Some(Vec::new())),
        read => read,
    }
}

pub(crate) fn report(path: &Path, consequence: &str) {
    tracing::warn!("{} is damaged: {consequence}", path.display());
}

/// Reports a file that is ignored because its read has failed, which need not mean damage.
pub(crate) fn report_unread(path: &Path, error: &io::Error, consequence: &str) {
    if is_unreadable(error) {
        report(path, consequence);
    } else {
        tracing::warn!("{}: {error}; {consequence}", path.display());
    }
}

/// Appends a line with the text's checksum.
pub(crate) fn with_line(text: &str) -> String {
    text.to_owned() + &line_of(text.as_bytes())
}

fn line_of(text: &[u8]) -> String {
    format!("crc32={:08x}\n", crc32fast::hash(text))
}

/// Returns what precedes the checksum line, if the checksum matches.
pub(crate) fn before_line(file: &[u8]) -> Option<&[u8]> {
    let (text, line) = file.split_last_chunk::<LINE_LENGTH>()?;
    (line == line_of(text).as_bytes()).then_some(text)
}

/// Encodes words and appends their checksum. Older releases ignore it as an incomplete record.
pub(crate) fn encode_words(words: &[i64]) -> Vec<u8> {
    let mut file: Vec<u8> = words.iter().flat_map(|it| it.to_le_bytes()).collect();
    file.extend(crc32fast::hash(&file).to_le_bytes());
    file
}

/// Returns the words of a file from [`encode_words`], without its checksum.
pub(crate) fn decode_words(file: &[u8]) -> Vec<i64> {
    let words = file.as_chunks().0.iter().copied();
    words.map(i64::from_le_bytes).collect()
}

/// Returns an unused path under which a file can be kept.
pub(super) fn aside(disk: &dyn Disk, path: &Path) -> io::Result<PathBuf> {
    let mut number = 1;
    loop {
        let kept = whole_file::suffixed(path, &format!(".kept-{number}"));
        if read(disk, &kept)?.is_none() {
            return Ok(kept);
        }
        number += 1;
    }
}

/// Replaces a damaged file with its `original`, or else moves it aside so that it counts as lost.
/// The damaged bytes are kept. After a crash, the file is either still damaged or dealt with.
pub(super) fn resolve(disk: &mut dyn Disk, path: &Path, original: Option<&[u8]>) -> io::Result<()> {
    let kept = aside(disk, path)?;
    let outcome = if let Some(original) = original {
        let damaged = read(disk, path)?.unwrap_or_default();
        disk.create(&kept, &damaged, damaged.len() as u64)?;
        whole_file::replace_at(disk, path, original)?;
        "it has been repaired"
    } else {
        disk.rename(path, &kept)?;
        "the node continues as if it had lost the file"
    };
    let kept = kept.display();
    report(path, &format!("{outcome}. The old file is kept as {kept}"));
    Ok(())
}
