//! Synchronous system calls on durable files, shared by the plain and `io_uring` backends. Each
//! read or write uses a `Span`, a byte range that keeps its memory alive.

use std::{
    io,
    ops::Range,
    os::fd::{AsRawFd, OwnedFd, RawFd},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use super::{
    completions::Outcome,
    files::{Durability, FileAccess, FileAction, FileToken, Route, pages_outside},
    socket::IoFailure,
};
use crate::mem::{Span, region::REGION_ALIGNMENT, space::allocate_range};

/// An open file. It is shared, so that a call pending on another thread keeps it open.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) fd: OwnedFd,
    pub(crate) access: FileAccess,
    pub(crate) is_patient: bool,
    /// Whether the last synced write that was made as a call has moved all of its bytes. Such calls
    /// pass through one queue, which orders the accesses.
    is_whole: AtomicBool,
}

/// One system call on an open file.
#[derive(Debug)]
pub(crate) struct FileCall {
    pub(crate) file: Arc<OpenFile>,
    pub(crate) act: FileAction,
}

impl OpenFile {
    pub(crate) fn of(token: FileToken) -> Arc<Self> {
        Arc::new(Self {
            fd: token.source.into_os(),
            access: token.access,
            is_patient: token.is_patient,
            is_whole: AtomicBool::new(false),
        })
    }

    /// Checks the alignment rule of [`FileAccess::Direct`], because file systems differ in what
    /// they accept. It also rejects an offset that does not fit an `i64`, which the kernel could
    /// take to mean the current file position.
    pub(crate) fn check(&self, span: &Span, at: u64) -> io::Result<()> {
        offset(at)?;
        let block = REGION_ALIGNMENT;
        let aligned = self.access == FileAccess::Buffered
            || span.as_ptr().addr().is_multiple_of(block)
                && span.len().is_multiple_of(block)
                && at.is_multiple_of(block as u64);
        if aligned {
            return Ok(());
        }
        Err(io::Error::from_raw_os_error(libc::EINVAL))
    }

    fn write(
        &self,
        span: &Span,
        at: u64,
        durability: Durability,
        route: Route,
    ) -> io::Result<Outcome> {
        if route == Route::Behind && !self.is_whole.load(Relaxed) {
            return Err(io::Error::from_raw_os_error(libc::EAGAIN));
        }
        let checked = self.check(span, at);
        let written = checked.and_then(|()| write(self.fd.as_raw_fd(), span, at, durability));
        if durability == Durability::OnDisk {
            let is_whole = matches!(written, Ok(Outcome::Moved(count)) if count == span.len());
            self.is_whole.store(is_whole, Relaxed);
        }
        written
    }
}

impl FileCall {
    /// Returns whether the call is known to wait for the disk, which can take long. A buffered read
    /// also waits on a cache miss: see [`Self::perform_at_once`]. A buffered write occasionally
    /// waits, but that cannot be predicted.
    pub(crate) fn waits_for_disk(&self) -> bool {
        match &self.act {
            // An invalid read fails without waiting.
            FileAction::Read { span, at } => {
                self.file.access == FileAccess::Direct && self.file.check(span, *at).is_ok()
            }
            FileAction::Close => false,
            FileAction::Write {
                durability, route, ..
            } => {
                *route != Route::Any
                    || *durability == Durability::OnDisk
                    || self.file.access == FileAccess::Direct
                    || self.file.is_patient
            }
            FileAction::Sync { .. }
            | FileAction::Allocate(_)
            | FileAction::WriteBack(_)
            | FileAction::Evict(_) => true,
        }
    }

    /// Makes the call on this thread, unless it would wait for a disk.
    pub(crate) fn perform_at_once(&self) -> Option<Outcome> {
        if self.waits_for_disk() {
            return None;
        }
        let FileAction::Read { span, at } = &self.act else {
            return Some(self.perform());
        };
        match read_cached(self.file.fd.as_raw_fd(), span, *at) {
            Ok(moved) => Some(Outcome::Moved(moved)),
            Err(error) if error.raw_os_error() == Some(libc::EAGAIN) => None,
            // Either the file system lacks `RWF_NOWAIT`, or the read fails anyway and the retry
            // reports the cause.
            Err(_) => Some(self.perform()),
        }
    }

    /// Makes the call, on this thread.
    pub(crate) fn perform(&self) -> Outcome {
        let fd = self.file.fd.as_raw_fd();
        let result = match &self.act {
            FileAction::Read { span, at } => self
                .file
                .check(span, *at)
                .and_then(|()| read(fd, span, *at)),
            FileAction::Write {
                span,
                at,
                durability,
                route,
            } => self.file.write(span, *at, *durability, *route),
            FileAction::Sync { keep } => sync(fd).inspect(|_| {
                if let Some(keep) = keep {
                    trim(fd, keep);
                }
            }),
            FileAction::Allocate(range) => {
                allocate_range(&self.file.fd, range).map(|()| Outcome::Done)
            }
            FileAction::WriteBack(range) => write_back(fd, range),
            FileAction::Evict(range) => evict(fd, range),
            FileAction::Close => Ok(Outcome::Done),
        };
        result.unwrap_or_else(|error| Outcome::Failed(IoFailure::from(error)))
    }
}

fn read(fd: RawFd, span: &Span, at: u64) -> io::Result<Outcome> {
    let at = offset(at)?;
    // SAFETY: the span's bytes are valid for its length, and the span outlives the call.
    let count = unsafe { libc::pread(fd, span.as_ptr().cast(), span.len(), at) };
    moved(count)
}

/// Reads from the page cache, up to the end of the span or of the file. Fails with `EAGAIN` if any
/// of that data is not cached.
fn read_cached(fd: RawFd, span: &Span, at: u64) -> io::Result<usize> {
    let mut moved = 0;
    while moved < span.len() {
        let at = offset(at + moved as u64)?;
        let rest = libc::iovec {
            iov_base: span.as_ptr().wrapping_add(moved).cast(),
            iov_len: span.len() - moved,
        };
        // SAFETY: the single `iovec` covers the rest of the span, which outlives the call.
        let count = unsafe { libc::preadv2(fd, &raw const rest, 1, at, libc::RWF_NOWAIT) };
        match usize::try_from(count) {
            // Linux 5.9 and 5.10 may also return 0 for a page that is not in the cache.
            Ok(0) if at.unsigned_abs() < length(fd)? => {
                return Err(io::Error::from_raw_os_error(libc::EAGAIN));
            }
            Ok(0) => break,
            Ok(count) => moved += count,
            Err(_) => return Err(io::Error::last_os_error()),
        }
    }
    Ok(moved)
}

fn write(fd: RawFd, span: &Span, at: u64, durability: Durability) -> io::Result<Outcome> {
    let at = offset(at)?;
    let part = libc::iovec {
        iov_base: span.as_ptr().cast(),
        iov_len: span.len(),
    };
    let flags = write_flags(durability);
    // SAFETY: the single `iovec` covers the span, which outlives the call.
    let count = unsafe { libc::pwritev2(fd, &raw const part, 1, at, flags) };
    moved(count)
}

pub(super) fn write_flags(durability: Durability) -> libc::c_int {
    match durability {
        Durability::Taken => 0,
        Durability::OnDisk => libc::RWF_DSYNC,
    }
}

fn sync(fd: RawFd) -> io::Result<Outcome> {
    // SAFETY: a system call on an open descriptor, without pointers.
    match unsafe { libc::fdatasync(fd) } {
        0 => Ok(Outcome::Done),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Starts the write-back of a range. It must not wait for the result, because that would consume an
/// error which the next fsync has to report.
fn write_back(fd: RawFd, range: &Range<u64>) -> io::Result<Outcome> {
    let (start, end) = (offset(range.start)?, offset(range.end)?);
    // SAFETY: a system call on an open descriptor, without pointers.
    match unsafe { libc::sync_file_range(fd, start, end - start, libc::SYNC_FILE_RANGE_WRITE) } {
        0 => Ok(Outcome::Done),
        _ => Err(io::Error::last_os_error()),
    }
}

fn evict(fd: RawFd, range: &Range<u64>) -> io::Result<Outcome> {
    let (start, end) = (offset(range.start)?, offset(range.end)?);
    // SAFETY: a system call on an open descriptor, without pointers.
    match unsafe { libc::posix_fadvise(fd, start, end - start, libc::POSIX_FADV_DONTNEED) } {
        0 => Ok(Outcome::Done),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

/// Deallocates the pages outside `keep`. A failure only leaves them allocated, so it is ignored.
fn trim(fd: RawFd, keep: &Range<u64>) {
    const MODE: libc::c_int = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE;
    for part in pages_outside(keep, length(fd).unwrap_or(0)) {
        if let (Ok(start), Ok(end)) = (offset(part.start), offset(part.end)) {
            // SAFETY: a system call on an open descriptor, without pointers.
            unsafe { libc::fallocate(fd, MODE, start, end - start) };
        }
    }
}

/// Returns the length of a file. It moves the file offset, which no positional call uses.
fn length(fd: RawFd) -> io::Result<u64> {
    // SAFETY: a system call on an open descriptor, without pointers.
    let end = unsafe { libc::lseek(fd, 0, libc::SEEK_END) };
    u64::try_from(end).map_err(|_| io::Error::last_os_error())
}

fn offset(at: u64) -> io::Result<libc::off_t> {
    libc::off_t::try_from(at).map_err(|_| io::Error::from_raw_os_error(libc::EOVERFLOW))
}

fn moved(count: isize) -> io::Result<Outcome> {
    usize::try_from(count)
        .map(Outcome::Moved)
        .map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt as _, path::Path};

    use super::*;
    use crate::{
        io::{Disk as _, OsDisk},
        mem::Region,
        testing::{dir::FreshDir, refuse::refusing, skip::left_out},
    };

    fn call(path: &Path, act: FileAction) -> FileCall {
        let opened = fs::OpenOptions::new().read(true).write(true).open(path);
        let file = Arc::new(OpenFile {
            fd: opened.unwrap().into(),
            access: FileAccess::Buffered,
            is_patient: false,
            is_whole: AtomicBool::new(false),
        });
        FileCall { file, act }
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_write_behind_is_made_only_after_a_whole_synced_one() {
        let directory = FreshDir::on_disk("behind");
        let path = directory.join("file");
        fs::write(&path, []).unwrap();
        let (file, span) = (
            call(&path, FileAction::Close).file,
            Region::heap(64).span(0, 64).unwrap(),
        );
        let write = |at, durability, route| file.write(&span, at, durability, route).is_ok();
        let behind = || write(64, Durability::OnDisk, Route::Behind);
        assert!(write(0, Durability::OnDisk, Route::Helper));
        assert!(!write(u64::MAX, Durability::OnDisk, Route::Helper));
        // An unsynced write, such as one of zeros, makes up for no failure.
        assert!(write(0, Durability::Taken, Route::Helper) && !behind());
        assert_eq!(fs::metadata(&path).unwrap().len(), 64);
        assert!(write(0, Durability::OnDisk, Route::Helper) && behind());
        assert_eq!(fs::metadata(&path).unwrap().len(), 128);
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn a_cached_read_of_no_bytes_counts_only_at_the_end_of_the_file() {
        let directory = FreshDir::on_disk("nowait");
        let path = directory.join("file");
        fs::write(&path, [7; 100]).unwrap();
        // With error number 0, the seccomp filter makes `preadv2` return 0 instead of failing.
        refusing(libc::SYS_preadv2, 0, || {
            let read = |at| {
                let span = Region::heap(64).span(0, 64).unwrap();
                call(&path, FileAction::Read { span, at })
            };
            assert!(read(99).perform_at_once().is_none());
            assert!(matches!(read(99).perform(), Outcome::Moved(1)));
            let at_end = read(100).perform_at_once();
            assert!(matches!(at_end, Some(Outcome::Moved(0))));
        });
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn trimming_frees_only_whole_pages_outside_the_kept_range() {
        const LENGTH: usize = 1 << 20;
        let directory = FreshDir::on_disk("trim");
        let path = directory.join("file");
        OsDisk.create(&path, &vec![7; LENGTH], 0).unwrap();
        let keep = Some(5_000..9_000);
        let trim = || call(&path, FileAction::Sync { keep: keep.clone() }).perform();
        refusing(libc::SYS_fallocate, libc::EOPNOTSUPP, || {
            assert!(matches!(trim(), Outcome::Done));
        });
        refusing(libc::SYS_fdatasync, libc::EIO, || {
            assert!(matches!(trim(), Outcome::Failed(_)));
        });
        assert!(fs::read(&path).unwrap() == vec![7; LENGTH]);
        assert!(matches!(trim(), Outcome::Done));
        if OsDisk.is_sparse(&path).is_err() {
            return left_out("this file system does not report holes");
        }
        let mut expected = vec![0; LENGTH];
        expected[4_096..12_288].fill(7);
        assert!(fs::read(&path).unwrap() == expected);
        assert!(fs::metadata(&path).unwrap().blocks() * 512 < 65_536);
    }
}
