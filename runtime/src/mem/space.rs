//! File system space: queries for free space and file system properties, and preallocation of
//! files.

use std::{
    ffi::CString,
    io,
    mem::MaybeUninit,
    ops::Range,
    os::{fd::AsRawFd, unix::ffi::OsStrExt as _},
    path::Path,
    sync::Once,
};

/// Bytes that are free, for users without privileges, on the file system that `path` is on.
///
/// The result is `u64::MAX` for a file system without a size, such as a hugetlbfs that was mounted
/// without the option `size`.
///
/// # Errors
/// Any I/O error from the operating system.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    bytes_of(path, |system| system.f_bavail)
}

/// The size in bytes of the file system that `path` is on, or `u64::MAX` if it has no size.
///
/// # Errors
/// Any I/O error from the operating system.
pub fn total_bytes(path: &Path) -> io::Result<u64> {
    bytes_of(path, |system| system.f_blocks)
}

fn bytes_of(path: &Path, blocks: fn(&libc::statvfs) -> u64) -> io::Result<u64> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let mut system = MaybeUninit::<libc::statvfs>::zeroed();
    // SAFETY: the path is NUL-terminated, the kernel fills the structure, and all zeros is a valid
    // value for it.
    let system = unsafe {
        if libc::statvfs(path.as_ptr(), system.as_mut_ptr()) != 0 {
            return Err(io::Error::last_os_error());
        }
        system.assume_init()
    };
    if system.f_blocks == 0 {
        return Ok(u64::MAX);
    }
    Ok(blocks(&system).saturating_mul(system.f_frsize))
}

/// Returns the size of a huge page if `path` is on hugetlbfs. The length of each file there must be
/// a multiple of that size, and a file can be written only through a mapping.
pub(crate) fn huge_page_size(path: &Path) -> Option<u64> {
    const HUGETLBFS: u32 = 0x9584_58F6;
    let system = file_system(path).ok()?;
    (system.f_type as u32 == HUGETLBFS).then_some(system.f_bsize as u64)
}

fn file_system(path: &Path) -> io::Result<libc::statfs> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let mut system = MaybeUninit::<libc::statfs>::zeroed();
    // SAFETY: the path is NUL-terminated, the kernel fills the structure, and all zeros is a valid
    // value for it.
    unsafe {
        if libc::statfs(path.as_ptr(), system.as_mut_ptr()) != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(system.assume_init())
    }
}

pub(crate) fn is_ext4_or_xfs(path: &Path) -> bool {
    const EXT4: u64 = 0xEF53;
    const XFS: u64 = 0x5846_5342;
    file_system(path).is_ok_and(|system| [EXT4, XFS].contains(&(system.f_type as u64)))
}

/// Returns whether `path` is on a copy-on-write file system. There, a store to a mapped file may
/// need new space even if the file is fully allocated, and raises SIGBUS if the disk is full.
pub(crate) fn copies_on_write(path: &Path) -> io::Result<bool> {
    const BTRFS: u64 = 0x9123_683E;
    const BCACHEFS: u64 = 0xCA45_1A4E;
    const OVERLAY: u64 = 0x794C_7630;
    let system = file_system(path)?;
    Ok(match system.f_type as u64 {
        BTRFS | BCACHEFS => true,
        // An overlay, as in a container, reports the underlying file system's statistics. Btrfs has
        // no fixed inode table, so an inode count of 0 is taken to mean copy-on-write.
        OVERLAY => system.f_files == 0,
        _ => false,
    })
}

/// Disables copy-on-write for an empty file, so that its blocks can be overwritten on a full disk
/// unless a snapshot shares them. Does nothing if the file system does not support this.
pub(crate) fn keep_in_place(file: &impl AsRawFd) {
    /// `FS_IOC_SETFLAGS`: write, type `f`, number 2, a `long`.
    const FS_IOC_SETFLAGS: u32 = 0x4008_6602;
    /// `FS_NOCOW_FL`, as `chattr +C` sets it.
    const NO_COPY_ON_WRITE: libc::c_int = 0x0080_0000;
    let flags = NO_COPY_ON_WRITE;
    // SAFETY: the descriptor is open, and `flags` has the size that the kernel reads.
    unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_SETFLAGS as _, &raw const flags) };
}

/// Preallocates `len` bytes of a file, so that a full disk is detected now instead of at a later
/// write. If the file system does not support this, as with some network file systems, only the
/// length is set, and a warning is logged once.
pub(crate) fn allocate(file: &impl AsRawFd, len: u64) -> io::Result<()> {
    allocate_range(file, &(0..len))
}

/// Like [`allocate`], for a range that ends at or after the end of the file.
pub(crate) fn allocate_range(file: &impl AsRawFd, range: &Range<u64>) -> io::Result<()> {
    static WARNED: Once = Once::new();
    if range.is_empty() {
        return Ok(());
    }
    let offset =
        |at| libc::off_t::try_from(at).map_err(|_| io::Error::from_raw_os_error(libc::EFBIG));
    let (start, end) = (offset(range.start)?, offset(range.end)?);
    // SAFETY: a system call on an open descriptor, without pointers.
    if unsafe { libc::fallocate(file.as_raw_fd(), 0, start, end - start) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    if !matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::ENOSYS)) {
        return Err(error);
    }
    WARNED.call_once(|| {
        tracing::warn!("fallocate: {error}; files are not preallocated, so a full disk is detected only when they are written");
    });
    // SAFETY: a system call on an open descriptor, without pointers.
    match unsafe { libc::ftruncate(file.as_raw_fd(), end) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::{dir::FreshDir, refuse::refusing};

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_file_gets_its_length_where_its_blocks_cant_be_allocated() {
        let directory = FreshDir::on_disk("space");
        let path = directory.join("file");
        let file = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(path)
            .unwrap();
        let sparse = |errno| refusing(libc::SYS_fallocate, errno, || allocate(&file, 1 << 20));
        let full = sparse(libc::ENOSPC).unwrap_err();
        assert_eq!(full.raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(file.metadata().unwrap().len(), 0);
        sparse(libc::EOPNOTSUPP).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 1 << 20);
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn free_bytes_are_positive_and_a_missing_path_is_an_error() {
        assert!(free_bytes(&std::env::temp_dir()).unwrap() > 0);
        let absent = free_bytes(Path::new("/no/such/place")).unwrap_err();
        assert_eq!(absent.kind(), io::ErrorKind::NotFound);
    }

    /// Like a hugetlbfs without the option `size`, procfs reports that it has no blocks.
    #[test]
    #[cfg_attr(miri, ignore = "asks the kernel")]
    fn a_file_system_without_a_size_is_not_full() {
        assert_eq!(free_bytes(Path::new("/proc")).unwrap(), u64::MAX);
    }
}
