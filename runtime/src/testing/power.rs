//! Simulates a power failure on one mounted file system, by making it discard everything that it
//! has not yet written.

use std::{fs::OpenOptions, io, os::fd::AsRawFd, path::Path};

/// `FS_IOC_SHUTDOWN`: read, type `X`, number 125, 4 bytes.
const FS_IOC_SHUTDOWN: u32 = 0x8004_587D;
/// The flag that shuts the file system down without flushing even its journal.
const NO_LOG_FLUSH: u32 = 2;

/// Shuts a file system down, so that unwritten data is lost when it is next mounted. Ext4, XFS and
/// F2FS support this and use it for their own recovery tests.
///
/// # Errors
/// `EPERM` without the privilege, `ENOTTY` if the file system does not support it, or any other I/O
/// error.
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
