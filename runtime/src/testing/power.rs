//! Simulates a power failure on one mounted file system, by making it discard everything that it
//! has not yet written.

use std::{fs::OpenOptions, io, os::fd::AsRawFd, path::Path};

/// `FS_IOC_SHUTDOWN`: read, type `X`, number 125, 4 bytes.
const FS_IOC_SHUTDOWN: u32 = 0x8004_587D;
/// Not even the journal's last entries are written.
const NO_LOG_FLUSH: u32 = 2;

/// Has a file system write nothing more: what it had not written is lost when it is mounted again. Ext4, XFS and F2FS can do that, and
/// their own tests of recovery are made with it.
///
/// # Errors
/// As the system reports it: `EPERM` without the right to, `ENOTTY` where the file system can't.
pub fn cut(mounted_at: &Path) -> io::Result<()> {
    let directory = OpenOptions::new().read(true).open(mounted_at)?;
    let flags = NO_LOG_FLUSH;
    // SAFETY: an open descriptor, and a number that the kernel reads.
    let done = unsafe {
        libc::ioctl(
            directory.as_raw_fd(),
            FS_IOC_SHUTDOWN as _,
            &raw const flags,
        )
    };
    match done {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
