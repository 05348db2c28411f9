//! What only `statx` tells about a file. It is called directly, because the `libc` crate does
//! not declare it for musl.

use std::{
    ffi::{CStr, CString},
    os::{
        fd::{AsRawFd, RawFd},
        unix::ffi::OsStrExt as _,
    },
    path::Path,
};

const STATX_BTIME: u32 = 0x800;
const STATX_DIOALIGN: u32 = 0x2000;
const STATX_MNT_ID_UNIQUE: u32 = 0x4000;

/// The parts of the kernel's `struct statx` that are needed here.
#[repr(C)]
#[derive(Default)]
struct Status {
    mask: u32,
    before: [u32; 19],
    birth_seconds: i64,
    birth_ns: u32,
    between: [u32; 13],
    mount_id: u64,
    direct_memory_alignment: u32,
    direct_offset_alignment: u32,
    after: [u64; 12],
}

/// Returns the id of a file's mount that is never reused (Linux 6.8 and later).
pub(super) fn unique_mount_id(file: &impl AsRawFd) -> Option<u64> {
    status(file, STATX_MNT_ID_UNIQUE).map(|it| it.mount_id)
}

/// Returns the alignments that direct I/O on a file needs for memory, and for offsets and lengths.
/// They are 0 if the kernel (before Linux 6.1) or the file system does not tell.
pub(crate) fn direct_alignments(file: &impl AsRawFd) -> (u32, u32) {
    status(file, STATX_DIOALIGN).map_or((0, 0), |it| {
        (it.direct_memory_alignment, it.direct_offset_alignment)
    })
}

/// Returns whether the file system says that it does no direct I/O on a file. It may still accept `O_DIRECT`, and
/// use the page cache, as ext4 does with `data=journal`.
pub(super) fn denies_direct_io(file: &impl AsRawFd) -> bool {
    status(file, STATX_DIOALIGN).is_some_and(|it| it.direct_offset_alignment == 0)
}

/// Returns when a file was created, if its file system tells. The file need not be readable.
pub fn creation_time_ns(path: &Path) -> Option<i64> {
    let path = CString::new(path.as_os_str().as_bytes()).ok()?;
    let status = status_at(libc::AT_FDCWD, &path, STATX_BTIME)?;
    let whole_ns = status.birth_seconds.checked_mul(1_000_000_000)?;
    whole_ns.checked_add(status.birth_ns.into())
}

fn status(file: &impl AsRawFd, field: u32) -> Option<Status> {
    status_at(file.as_raw_fd(), c"", field)
}

fn status_at(start: RawFd, path: &CStr, field: u32) -> Option<Status> {
    const { assert!(size_of::<Status>() == 256) };
    let mut status = Status::default();
    // SAFETY: the path ends with a zero byte, and the buffer has the size
    // and alignment of `struct statx`.
    let result = unsafe {
        libc::syscall(
            libc::SYS_statx,
            start,
            path.as_ptr(),
            libc::AT_EMPTY_PATH,
            field,
            &raw mut status,
        )
    };
    (result == 0 && status.mask & field != 0).then_some(status)
}
