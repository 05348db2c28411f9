//! Exclusive ownership of a directory, enforced by a kernel lock on a file in it.
//!
//! The kernel releases the lock when its process ends for any reason, so a new process can take
//! over the directory immediately. Aeron's processes do not use this lock. For them, the timestamps
//! in mark files and in the `CnC` file decide whether a directory is in use.

use std::{
    fs::{self, OpenOptions, TryLockError},
    io, iter,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt},
    },
    path::{Path, PathBuf},
};

use memmap2::MmapOptions;

use super::space::{allocate, copies_on_write, huge_page_size, keep_in_place};
use crate::io::permissions::file_owner::open_or_create;

/// The name of the lock file in its directory. The file remains when the lock is released. Code
/// that empties the directory must delete it last, while still holding the lock.
pub const LOCK_FILE_NAME: &str = "taranis.lock";
/// The name of the lock file if [`LOCK_FILE_NAME`] is a directory, which releases before 0.3.0 refuse.
pub(crate) const NESTED_NAME: &str = "owners";

/// The fixed length of a line in the lock file. The first line names the holder and is overwritten
/// in place, so a reader never sees a partial line.
const LINE_LEN: usize = 64;
/// The maximum number of lines, and thus of owners, in the lock file.
const LINES: usize = 8;
/// The maximum number of attempts to lock a file that other processes keep replacing.
const MAX_TRIES: usize = 8;

/// The space preallocated for the lock file, which is enough for all lines.
const BLOCK: u64 = 4096;

/// A process that owns, or owned, a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The process id.
    pub pid: u32,
    /// When the process took ownership, in milliseconds since the epoch. This distinguishes
    /// processes with the same id; in containers, all may have id 1.
    pub start_ms: i64,
}

/// The previous holders of a directory's lock, most recent first. Each has died or released the
/// lock, so files in the directory that name one of them can be taken over.
///
/// There can be several, because a process may die after acquiring the lock but before taking over
/// the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Predecessors {
    owners: [Option<Owner>; LINES],
}

impl Predecessors {
    /// Iterates over the previous holders, most recent first.
    pub fn iter(&self) -> impl Iterator<Item = Owner> {
        self.owners.into_iter().flatten()
    }
}

impl FromIterator<Owner> for Predecessors {
    /// Keeps only the first seven owners, and the last one, whose files may have outlasted all later
    /// starts. Files left by any others are taken over once their timestamps are stale.
    fn from_iter<T: IntoIterator<Item = Owner>>(owners: T) -> Self {
        let mut owners = owners.into_iter();
        let mut kept: [_; LINES] = std::array::from_fn(|_| owners.next());
        kept[LINES - 1] = owners.last().or(kept[LINES - 1]);
        Self { owners: kept }
    }
}

/// A directory's lock, held until dropped, or until the process ends.
#[derive(Debug)]
pub struct DirectoryLock {
    #[expect(clippy::disallowed_types, reason = "start-up code opens real files")]
    file: fs::File,
    path: PathBuf,
    previous: Predecessors,
    /// The size of a page, if the file is on hugetlbfs.
    huge_page: Option<u64>,
}

impl DirectoryLock {
    /// Locks an existing directory for `owner`, using the lock file [`LOCK_FILE_NAME`].
    ///
    /// # Errors
    /// The same as [`Self::acquire_named`].
    pub fn acquire(directory: &Path, owner: Owner) -> Result<Self, LockError> {
        Self::acquire_named(directory, LOCK_FILE_NAME, owner)
    }

    /// Acquires the lock file `name` in an existing directory. Different names let parts of one
    /// directory have different owners.
    ///
    /// This may block like any file operation, so call it only at start-up.
    ///
    /// # Errors
    /// [`LockError::Held`] if a running process holds the lock, [`LockError::Unsupported`] if the
    /// file system does not support locks, or [`LockError::Io`] for any other I/O error.
    pub fn acquire_named(directory: &Path, name: &str, owner: Owner) -> Result<Self, LockError> {
        let mut path = directory.join(name);
        if path.is_dir() {
            path.push(NESTED_NAME);
        }
        Self::acquire_file(path, owner, huge_page_size(directory))
    }

    fn acquire_file(
        path: PathBuf,
        owner: Owner,
        huge_page: Option<u64>,
    ) -> Result<Self, LockError> {
        let failed = |source| LockError::Io {
            path: path.clone(),
            source,
        };
        for _ in 0..MAX_TRIES {
            let mut options = OpenOptions::new();
            options.read(true).write(true);
            let file = open_or_create(&options, &path).map_err(failed)?;
            if let Err(error) = file.try_lock() {
                let holder = read(&file).map_err(failed)?.iter().next();
                return Err(refusal(path, error, holder));
            }
            // The previous holder may have deleted the file between our open and lock, in which
            // case the path no longer refers to the locked file.
            let locked = file.metadata().map_err(failed)?;
            let is_named = fs::metadata(&path)
                .is_ok_and(|named| named.ino() == locked.ino() && named.dev() == locked.dev());
            if !is_named {
                continue;
            }
            let previous = read(&file).map_err(failed)?;
            let all: Predecessors = iter::once(owner).chain(previous.iter()).collect();
            let lines: Vec<u8> = all.iter().flat_map(print).collect();
            if locked.len() == 0 && copies_on_write(&path).map_err(failed)? {
                // Preallocate, so that the next owner can write its line even if the disk is full.
                keep_in_place(&file);
                allocate(&file, BLOCK).map_err(failed)?;
            }
            let written = match huge_page {
                Some(page) => file
                    .set_len(page)
                    .and_then(|()| store(&file, 0, &lines))
                    .map_err(|error| explain_huge_page(error, page)),
                None => file.write_all_at(&lines, 0),
            };
            written.map_err(failed)?;
            return Ok(Self {
                previous,
                file,
                path,
                huge_page,
            });
        }
        let source = io::Error::other("the file was replaced repeatedly while being locked");
        Err(LockError::Io { path, source })
    }

    /// Returns the previous holders of the lock, back to the last one that finished taking over the
    /// directory's files (see `settle`).
    pub fn previous(&self) -> Predecessors {
        self.previous
    }

    /// Records that the owner has taken over the directory's files, so it will be the next owner's
    /// only predecessor.
    pub fn settle(&self) {
        if self.huge_page.is_some() {
            // On hugetlbfs the file cannot be truncated below a page, so zero the previous owners'
            // lines instead. If this fails, those lines stay.
            let _ = store(&self.file, LINE_LEN, &[0; (LINES - 1) * LINE_LEN]);
            return;
        }
        // If this fails, the previous owners' lines stay in the file.
        let _ = self.file.set_len(LINE_LEN as u64);
    }

    /// The lock file.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DirectoryLock {
    /// Unlocks explicitly. Closing is not enough, because a child process that another thread is
    /// spawning has a copy of the descriptor.
    fn drop(&mut self) {
        // If this fails, the lock is released when the last copy of the descriptor is closed.
        let _ = self.file.unlock();
    }
}

fn refusal(path: PathBuf, error: TryLockError, holder: Option<Owner>) -> LockError {
    let TryLockError::Error(source) = error else {
        return LockError::Held { path, holder };
    };
    match source.raw_os_error() {
        Some(libc::ENOLCK | libc::EOPNOTSUPP | libc::ENOSYS | libc::EINVAL) => {
            LockError::Unsupported { path, source }
        }
        _ => LockError::Io { path, source },
    }
}

fn read(file: &impl FileExt) -> io::Result<Predecessors> {
    let mut lines = [0; LINES * LINE_LEN];
    file.read_at(&mut lines, 0)?;
    Ok(lines.chunks(LINE_LEN).map_while(parse).collect())
}

/// Writes into a locked file through a mapping, because hugetlbfs does not support `write`.
fn store(file: &impl AsRawFd, at: usize, bytes: &[u8]) -> io::Result<()> {
    // SAFETY: only the holder of the lock changes or resizes the file, and the mapping does not
    // outlive this function.
    let mut map = unsafe { MmapOptions::new().map_mut(file.as_raw_fd()) }?;
    let place = map.get_mut(at..at + bytes.len());
    place
        .ok_or(io::ErrorKind::UnexpectedEof)?
        .copy_from_slice(bytes);
    Ok(())
}

/// Adds advice to an out-of-memory error. The lock file is the first file created in its directory,
/// so it is the first to find the huge page pool empty.
fn explain_huge_page(error: io::Error, page: u64) -> io::Error {
    if error.kind() != io::ErrorKind::OutOfMemory {
        return error;
    }
    let text = format!(
        "no huge page of {page} bytes is free; check vm.nr_hugepages and the size of the mount"
    );
    io::Error::new(error.kind(), text)
}

fn print(owner: Owner) -> [u8; LINE_LEN] {
    let mut line = [b' '; LINE_LEN];
    let text = format!("pid={} start_ms={}", owner.pid, owner.start_ms);
    line[..text.len()].copy_from_slice(text.as_bytes());
    line[LINE_LEN - 1] = b'\n';
    line
}

fn parse(line: &[u8]) -> Option<Owner> {
    let text = std::str::from_utf8(line).ok()?;
    let (pid, start_ms) = text
        .trim_end()
        .strip_prefix("pid=")?
        .split_once(" start_ms=")?;
    Some(Owner {
        pid: pid.parse().ok()?,
        start_ms: start_ms.parse().ok()?,
    })
}

/// An error from locking a directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// A running process owns the directory.
    #[error("{} is locked by {}", .path.display(), named(.holder))]
    Held {
        /// The lock file.
        path: PathBuf,
        /// The holder, if the lock file names one.
        holder: Option<Owner>,
    },
    /// The file system does not support locks, so only timestamps show whether an owner is alive.
    #[error("{}: the file system has no locks: {source}", .path.display())]
    Unsupported {
        /// The lock file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The lock file can't be used.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The lock file.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

fn named(holder: &Option<Owner>) -> String {
    holder.map_or_else(
        || "a process that has not yet written its id".to_owned(),
        |holder| format!("pid {}", holder.pid),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "locks files")]
    fn a_copy_of_its_descriptor_does_not_keep_a_lock_that_is_dropped() {
        let directory = crate::testing::FreshDir::in_shm("lock-copy");
        let owner = Owner {
            pid: 1,
            start_ms: 1,
        };
        let lock = DirectoryLock::acquire(directory.path(), owner).unwrap();
        let _copy = lock.file.try_clone().unwrap();
        drop(lock);
        DirectoryLock::acquire(directory.path(), owner).unwrap();
    }

    /// A seccomp filter makes `pwrite` fail, as it does on hugetlbfs.
    #[test]
    #[cfg_attr(miri, ignore = "locks files")]
    fn on_hugetlbfs_the_owners_are_stored_without_write_in_a_whole_page() {
        const PAGE: u64 = 2 << 20;
        let directory = crate::testing::FreshDir::in_shm("lock-huge");
        let path = directory.join(LOCK_FILE_NAME);
        let acquire = |pid| {
            let owner = Owner { pid, start_ms: 1 };
            DirectoryLock::acquire_file(path.clone(), owner, Some(PAGE))
        };
        let previous = |lock: &DirectoryLock| -> Vec<_> {
            lock.previous().iter().map(|owner| owner.pid).collect()
        };
        crate::testing::refuse::refusing(libc::SYS_pwrite64, libc::EINVAL, || {
            drop(acquire(1).unwrap());
            drop(acquire(2).unwrap());
            let third = acquire(3).unwrap();
            assert_eq!(previous(&third), [2, 1]);
            third.settle();
            assert_eq!(fs::metadata(&path).unwrap().len(), PAGE);
            let refusal = acquire(4).unwrap_err().to_string();
            assert!(refusal.ends_with("is locked by pid 3"), "{refusal}");
            drop(third);
            assert_eq!(previous(&acquire(4).unwrap()), [3]);
        });
    }
}
