//! Advisory locks on single bytes of a file, with which the processes that use the file agree on who
//! owns what. The kernel releases them when their process ends, and they leave nothing behind.

use std::{
    fs::OpenOptions,
    io,
    os::fd::{AsRawFd, OwnedFd},
    path::Path,
};

/// Whether others may hold the same lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Others may hold it too, but not exclusively.
    Shared,
    /// No other holder is allowed.
    Exclusive,
}

/// A holder of locks on one file. Two holders conflict even if they are in the same process.
/// Dropping a holder releases its locks.
#[derive(Debug)]
pub struct ByteLocks(OwnedFd);

impl ByteLocks {
    /// Opens an existing file, without locking anything.
    ///
    /// # Errors
    /// Fails if the file cannot be opened for reading and writing.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(Self(file.into()))
    }

    /// Locks the byte at `offset`, which may lie beyond the end of the file. Returns `false` if
    /// another holder's lock conflicts.
    ///
    /// # Errors
    /// Fails if the file system does not support locks.
    pub fn try_lock(&self, offset: i64, sharing: Sharing) -> io::Result<bool> {
        match self.control(libc::F_OFD_SETLK, offset, sharing) {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EACCES)) => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns whether another holder has locked the byte at `offset`.
    ///
    /// # Errors
    /// Fails if the file system does not support locks.
    pub fn is_locked(&self, offset: i64) -> io::Result<bool> {
        let found = self.control(libc::F_OFD_GETLK, offset, Sharing::Exclusive)?;
        Ok(libc::c_int::from(found.l_type) != libc::F_UNLCK)
    }

    fn control(
        &self,
        command: libc::c_int,
        offset: i64,
        sharing: Sharing,
    ) -> io::Result<libc::flock> {
        // SAFETY: `flock` consists of integers, for which zero is valid.
        let mut lock: libc::flock = unsafe { std::mem::zeroed() };
        lock.l_type = match sharing {
            Sharing::Shared => libc::F_RDLCK,
            Sharing::Exclusive => libc::F_WRLCK,
        } as libc::c_short;
        (lock.l_start, lock.l_len) = (offset, 1);
        // SAFETY: the descriptor is open, and the pointer is valid for one `flock`.
        match unsafe { libc::fcntl(self.0.as_raw_fd(), command, &raw mut lock) } {
            0 => Ok(lock),
            _ => Err(io::Error::last_os_error()),
        }
    }
}
