//! Finds the ranges of a file that may hold data (`SEEK_DATA`), so that the rest need not be read.

use std::{
    fs::OpenOptions,
    io,
    ops::Range,
    os::{fd::AsRawFd, unix::fs::FileExt},
    path::Path,
};

/// Returns whether a short look shows that a file holds only zeros from offset `at` on. It reads only
/// the written ranges, and none if they exceed [`CHUNK_BYTES`], as they do in a file that `cp` has made.
pub(in crate::io) fn is_zero_from(path: &Path, at: u64) -> io::Result<bool> {
    let file = OpenOptions::new().read(true).open(path)?;
    let (chunks, mut buffer) = (chunks_with_data(&file, at)?, Vec::new());
    if chunks.iter().map(|it| it.end - it.start).sum::<u64>() > CHUNK_BYTES as u64 {
        return Ok(false);
    }
    for chunk in chunks {
        let mut pages = read_range(&file, &chunk, &mut buffer)?.chunks(ZERO_BYTES);
        if !pages.all(is_zero) {
            return Ok(false);
        }
    }
    Ok(true)
}

pub(in crate::io) fn read_range<'b>(
    file: &impl FileExt,
    range: &Range<u64>,
    buffer: &'b mut Vec<u8>,
) -> io::Result<&'b [u8]> {
    buffer.resize((range.end - range.start) as usize, 0);
    file.read_exact_at(buffer, range.start)?;
    Ok(buffer)
}

pub(in crate::io) fn is_zero(page: &[u8]) -> bool {
    *page == [0; ZERO_BYTES][..page.len()]
}

/// Returns the ranges from offset `from` on that may hold data, in chunks of at most
/// [`CHUNK_BYTES`]. The rest of the file, which may be large, reads as zeros.
///
/// All ranges are found before any is read, and read-ahead is disabled. `SEEK_DATA` reports any
/// cached page of an allocated block as data, so alternating reads and seeks would end up reading
/// the whole file.
pub(in crate::io) fn chunks_with_data(
    file: &impl AsRawFd,
    from: u64,
) -> io::Result<Vec<Range<u64>>> {
    // SAFETY: a system call on an open descriptor, without pointers. A failure does not affect the
    // result.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_RANDOM) };
    // Another program may have read the unused part into the page cache. Dirty pages stay.
    let start = libc::off_t::try_from(from).unwrap_or(libc::off_t::MAX);
    // SAFETY: as above.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), start, 0, libc::POSIX_FADV_DONTNEED) };
    ranges_with_data(file, from)
}

/// Like [`chunks_with_data`], but leaves the page cache as it is.
pub(crate) fn ranges_with_data(file: &impl AsRawFd, mut from: u64) -> io::Result<Vec<Range<u64>>> {
    let mut ranges = Vec::new();
    while let Some(data) = seek(file, from, libc::SEEK_DATA)?
        && let Some(hole) = seek(file, data, libc::SEEK_HOLE)?
    {
        let starts = (data..hole).step_by(CHUNK_BYTES);
        ranges.extend(starts.map(|at| at..hole.min(at + CHUNK_BYTES as u64)));
        from = hole;
    }
    Ok(ranges)
}

/// Returns the offset of the next data or the next hole, or `None` if there is none before the end
/// of the file.
pub(in crate::io) fn seek(
    file: &impl AsRawFd,
    from: u64,
    what: libc::c_int,
) -> io::Result<Option<u64>> {
    let from = libc::off_t::try_from(from).map_err(|_| io::ErrorKind::FileTooLarge)?;
    // SAFETY: a system call on an open descriptor, without pointers.
    let at = unsafe { libc::lseek(file.as_raw_fd(), from, what) };
    match u64::try_from(at).map_err(|_| io::Error::last_os_error()) {
        Err(error) if error.raw_os_error() == Some(libc::ENXIO) => Ok(None),
        found => found.map(Some),
    }
}

/// The number of bytes zeroed per write.
pub(in crate::io) const ZERO_BYTES: usize = 4096;
/// The number of bytes per read in a search for data.
const CHUNK_BYTES: usize = 1 << 20;
