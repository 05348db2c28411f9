//! Computes a page cache id, which shows whether the page cache has kept everything that was
//! written to a directory.
//!
//! Unsynced data is lost when the machine restarts, when the file system is remounted after a
//! failure, and when write-back fails. The id changes with each of these events.
//!
//! Device numbers and the mount ids of `/proc/self/mountinfo` are useless here, because the kernel
//! reuses them at once.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::{fd::AsRawFd, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use super::statx::unique_mount_id;
use crate::io::permissions::file_owner::open_or_create;

/// The file in which write-back errors are kept, because the kernel reports each only once.
const ERROR_LOG: &str = "write-back-errors.log";
/// File systems that have a directory in `/sys/fs`, named after the device, while they are mounted.
const IN_SYSFS: [&str; 3] = ["ext4", "xfs", "f2fs"];
/// The counters in which ext4 remembers failed writes after it has evicted the file's inode.
const ERROR_COUNTERS: [&str; 2] = ["errors_count", "warning_count"];
/// The 128-bit prime of the FNV hash. Page cache ids are stored in files, so the hash must never
/// change.
const PRIME: u128 = 0x0100_0000_0000_0000_0000_013b;

/// The mounted file system that holds a directory.
#[derive(Debug, PartialEq, Eq)]
enum Instance {
    /// A tmpfs, which keeps either all of its files or none.
    Memory,
    /// The superblock, which all bind mounts and containers share. The kernel gives its sysfs
    /// directory a new inode number whenever it reads the file system from the device again.
    Superblock { inode: u64, errors: u64 },
    /// One mount, identified by a mount id that is never reused (Linux 6.8 and later). A restarted
    /// container has a new mount id.
    Mount(u64),
}

/// Returns the page cache id of a directory: a hash of the boot id, the mounted file system and the
/// write-back errors so far. It implements [`Disk::page_cache_id`](crate::io::Disk::page_cache_id) for
/// the operating system.
pub(crate) fn id(boot_id: Option<u128>, directory: &Path) -> io::Result<u128> {
    let boot_id =
        boot_id.ok_or_else(|| unknown("/proc/sys/kernel/random/boot_id cannot be read"))?;
    let errors = record_write_back_errors(directory)?;
    let words = match instance(directory)? {
        Instance::Memory => [1, 0, 0],
        Instance::Superblock { inode, errors } => [2, inode, errors],
        Instance::Mount(id) => [3, id, 0],
    };
    let mix = |id: u128, word: u64| (id ^ u128::from(word)).wrapping_mul(PRIME).rotate_left(64);
    Ok(words.into_iter().chain([errors]).fold(boot_id, mix))
}

fn unknown(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, why)
}

fn instance(directory: &Path) -> io::Result<Instance> {
    let opened = OpenOptions::new().read(true).open(directory)?;
    if is_tmpfs(&opened) {
        return Ok(Instance::Memory);
    }
    superblock(opened.metadata()?.dev())
        .or_else(|| unique_mount_id(&opened).map(Instance::Mount))
        .ok_or_else(|| {
            unknown(
                "the file system is not listed in /sys/fs, and the kernel has no unique mount ids",
            )
        })
}

fn is_tmpfs(directory: &impl AsRawFd) -> bool {
    // SAFETY: `statfs` consists of integers, for which zero is valid.
    let mut status: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the descriptor is open, and the pointer is valid for one `statfs`.
    let result = unsafe { libc::fstatfs(directory.as_raw_fd(), &raw mut status) };
    // Widen both values, because their integer types differ between C libraries.
    result == 0 && i128::from(status.f_type) == i128::from(libc::TMPFS_MAGIC)
}

fn superblock(device: u64) -> Option<Instance> {
    let (major, minor) = (libc::major(device), libc::minor(device));
    let device = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let name = device.file_name()?;
    IN_SYSFS.iter().find_map(|kind| {
        let directory = Path::new("/sys/fs").join(kind).join(name);
        let inode = fs::metadata(&directory).ok()?.ino();
        let counts = ERROR_COUNTERS.iter().filter_map(|counter| {
            let text = fs::read_to_string(directory.join(counter)).ok()?;
            text.trim().parse::<u64>().ok()
        });
        let errors = counts.fold(0, u64::wrapping_add);
        Some(Instance::Superblock { inode, errors })
    })
}

/// Appends the write-back errors of the directory's files to its error log, and returns the length
/// of that log.
fn record_write_back_errors(directory: &Path) -> io::Result<u64> {
    let log = directory.join(ERROR_LOG);
    for (path, error) in write_back_errors(directory)? {
        let line = format!("{}: write-back has failed: {error}", path.display());
        tracing::warn!("{line}");
        let mut file = open_or_create(OpenOptions::new().append(true), &log)?;
        writeln!(file, "{line}")?;
        file.sync_all()?;
    }
    match fs::metadata(&log) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        metadata => Ok(metadata?.len()),
    }
}

/// Collects the errors that the kernel has not reported to any process yet. Unlike `fsync`, this
/// starts no write, so a restart does not wait for all dirty pages.
fn write_back_errors(directory: &Path) -> io::Result<Vec<(PathBuf, io::Error)>> {
    let mut errors = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if !path.is_file() {
            continue;
        }
        let file = match OpenOptions::new().read(true).open(&path) {
            Ok(file) => file,
            // The file was deleted meanwhile, or it belongs to another user.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EACCES)) => {
                continue;
            }
            Err(error) => return Err(error),
        };
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE;
        // SAFETY: a system call on an open descriptor, without pointers.
        if unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } != 0 {
            let error = io::Error::last_os_error();
            match error.raw_os_error() {
                Some(libc::ENOSYS | libc::EPERM) => {
                    return Err(unknown("the system call sync_file_range is refused"));
                }
                _ => errors.push((path, error)),
            }
        }
    }
    Ok(errors)
}

#[cfg(all(test, not(miri)))]
mod tests {
    use super::*;
    use crate::testing::{dir::FreshDir, refuse::refusing};

    #[test]
    fn the_id_stays_while_files_change_and_differs_after_a_reboot() {
        let directory = FreshDir::in_shm("page-cache-boot");
        let before = id(Some(1), directory.path()).unwrap();
        fs::write(directory.join("segment"), b"frames").unwrap();
        assert_eq!(id(Some(1), directory.path()).unwrap(), before);
        assert_ne!(id(Some(2), directory.path()).unwrap(), before);
        let hidden = id(None, directory.path()).unwrap_err();
        assert!(hidden.to_string().contains("boot_id"), "{hidden}");
    }

    #[test]
    fn a_write_back_error_that_is_reported_once_changes_the_id_for_good() {
        let directory = FreshDir::in_shm("page-cache-error");
        fs::write(directory.join("segment"), b"frames").unwrap();
        let look = || id(Some(1), directory.path());
        let before = look().unwrap();
        let failed = refusing(libc::SYS_sync_file_range, libc::EIO, look).unwrap();
        assert_ne!(failed, before);
        assert_eq!(look().unwrap(), failed);
        assert!(refusing(libc::SYS_sync_file_range, libc::EPERM, look).is_err());
    }

    #[test]
    fn different_mounts_have_different_unique_ids() {
        let of = |path| unique_mount_id(&OpenOptions::new().read(true).open(path).unwrap());
        let (root, proc) = (of("/"), of("/proc"));
        assert_eq!(root, of("/"));
        assert!(root.is_none() || root != proc, "{root:?}");
    }
}
