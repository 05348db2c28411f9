//! What a power cut leaves of a file that was not forced: its sectors come to the disk in any order.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use super::layout::{self, ALIGNMENT, BadRecordingLog, FILE_NAME};

/// Ends the file before the first entry that shows that an earlier write is lost. What is left is what the power cut may have left as well, so this is for a node
/// that does not rely on its files anyway (09 §19.4 D). Other damage stays, and is refused by who opens the file.
pub(crate) fn cut_torn(disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    let file = match disk.read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let Some(at) = torn_at(&file) else {
        return Ok(());
    };
    let name = path.display();
    tracing::warn!("{name} lacks writes that never came to the disk: it ends at byte {at} now");
    disk.write_at(&path, at as u64, &vec![0; file.len() - at])?;
    disk.sync(&path)
}

fn torn_at(file: &[u8]) -> Option<usize> {
    layout::decode(file).err()?;
    let mut entries = file.chunks(ALIGNMENT);
    let hole = entries.position(|entry| entry.iter().all(|byte| *byte == 0));
    let hole = hole.map(|index| index * ALIGNMENT);
    match layout::decode(file.get(..hole.unwrap_or(file.len()))?) {
        Ok(_) => hole,
        // The first one was marked as invalid.
        Err(BadRecordingLog::DuplicateTerm { at, .. }) => Some(at),
        Err(_) => None,
    }
}
