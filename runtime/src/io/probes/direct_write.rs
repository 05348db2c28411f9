//! Finds out whether a file system takes direct writes, by making one.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::Path,
};

use super::statx::{denies_direct_io, direct_alignments};
use crate::io::{files::FileAccess, permissions::file_refusals::explaining};

/// The error is [`io::ErrorKind::Unsupported`] if the file system in `directory` refuses direct writes.
pub(crate) fn try_in(directory: &Path) -> io::Result<()> {
    let path = directory.join(format!(".taranis-direct-{:016x}", fastrand::u64(..)));
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let opened = options.custom_flags(libc::O_DIRECT).open(&path);
    // A file system without direct I/O reports that only after it has created the file.
    let _ = fs::remove_file(&path);
    let file = opened.map_err(refusal).map_err(explaining(directory))?;
    if denies_direct_io(&file) {
        let text = "direct I/O is not supported, as on ext4 with data=journal";
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }
    let (page, (memory, offset)) = (FileAccess::Direct.alignment(), direct_alignments(&file));
    if memory.max(offset) > page {
        let text = format!(
            "direct I/O must be aligned to {} bytes, and not to {page}",
            memory.max(offset)
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }
    let page = page as usize;
    let zeros = vec![0_u8; 2 * page];
    let aligned = &zeros[zeros.as_ptr().align_offset(page)..][..page];
    file.write_all_at(aligned, 0).map_err(refusal)
}

fn refusal(error: io::Error) -> io::Error {
    match error.raw_os_error() {
        Some(libc::EINVAL | libc::EOPNOTSUPP) => {
            io::Error::new(io::ErrorKind::Unsupported, "direct I/O is not supported")
        }
        _ => error,
    }
}
