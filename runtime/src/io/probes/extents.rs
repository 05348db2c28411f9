//! Finds the ranges of a file that have never been written, by asking the file system (`FIEMAP`).
//!
//! A read cannot distinguish missing data from written zeros, but the file system can. It marks an
//! allocated block as unwritten until the first write to it has reached the disk, so a power
//! failure cannot leave such a block partly written.
//!
//! A hole has no blocks at all and proves nothing, because a sparse copy turns written zeros into
//! holes.

use std::{io, ops::Range, os::fd::AsRawFd};

/// `FS_IOC_FIEMAP`: read and write, type `f`, number 11, 32 bytes.
const FS_IOC_FIEMAP: u32 = 0xC020_660B;
/// The flag that flushes the file first, so that data in the page cache counts as written.
const FLAG_SYNC: u32 = 1;
/// The flag of an extent whose blocks are allocated but have never been written.
const UNWRITTEN: u32 = 0x800;
const EXTENTS: usize = 32;

/// `struct fiemap`, with room for some extents.
#[repr(C)]
#[derive(Default)]
struct Fiemap {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
    extents: [Extent; EXTENTS],
}

/// `struct fiemap_extent`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Extent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved64: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

/// Returns the first range between `at` and `len` that has never been written.
///
/// # Errors
/// [`io::ErrorKind::Unsupported`] if the file system does not report extents, or else the operating
/// system's error.
pub(crate) fn next_unwritten(
    file: &impl AsRawFd,
    at: u64,
    len: u64,
) -> io::Result<Option<Range<u64>>> {
    next_without(file, at..len, FLAG_SYNC, UNWRITTEN)
}

/// Returns the first hole (a range without blocks) between `at` and `len`. Unlike `next_unwritten`,
/// this does not flush the file first.
///
/// # Errors
/// As [`next_unwritten`].
pub(crate) fn next_hole(file: &impl AsRawFd, at: u64, len: u64) -> io::Result<Option<Range<u64>>> {
    next_without(file, at..len, 0, 0)
}

/// Returns the first part of `range` that has no extent, or an extent with an `excluded` flag.
fn next_without(
    file: &impl AsRawFd,
    range: Range<u64>,
    flags: u32,
    excluded: u32,
) -> io::Result<Option<Range<u64>>> {
    let (mut from, len) = (range.start, range.end);
    while from < len {
        let written = extents_from(file, from, len, flags)?;
        let extents = &written.extents[..written.mapped_extents as usize];
        if extents.is_empty() {
            return Ok(Some(from..len));
        }
        for extent in extents {
            if from < extent.logical {
                return Ok(Some(from..extent.logical.min(len)));
            }
            let end = extent.logical.saturating_add(extent.length);
            if extent.flags & excluded != 0 && from < end.min(len) {
                return Ok(Some(from..end.min(len)));
            }
            from = from.max(end);
        }
    }
    Ok(None)
}

fn extents_from(file: &impl AsRawFd, from: u64, to: u64, flags: u32) -> io::Result<Fiemap> {
    let mut map = Fiemap {
        start: from,
        length: to - from,
        flags,
        extent_count: EXTENTS as u32,
        ..Fiemap::default()
    };
    // SAFETY: the descriptor is open, and `map` has room for the `extent_count` extents that the
    // kernel may fill in.
    let done = unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, &raw mut map) };
    if done == 0 {
        return Ok(map);
    }
    let error = io::Error::last_os_error();
    Err(match error.raw_os_error() {
        Some(libc::EOPNOTSUPP | libc::ENOTTY | libc::EBADR | libc::EINVAL) => {
            io::ErrorKind::Unsupported.into()
        }
        _ => error,
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::{
        mem::space::allocate,
        testing::{dir::FreshDir, skip::left_out},
    };

    /// Written zeros must be distinguished from unwritten blocks, even if the file was read before
    /// or has more extents than one `FIEMAP` call returns.
    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn written_zeros_are_distinguished_from_unwritten_blocks() {
        let directory = FreshDir::on_disk("extents");
        let path = directory.join("file");
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .open(path)
            .unwrap();
        let len = 200 * 4096;
        allocate(&file, len).unwrap();
        file.read_exact_at(&mut vec![0; len as usize], 0).unwrap();
        let next = |at| next_unwritten(&file, at, len);
        match next(0) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                return left_out("this file system does not tell what was written");
            }
            first => assert_eq!(first.unwrap(), Some(0..len)),
        }
        for page in (0..100).step_by(2).chain(100..200) {
            file.write_all_at(&[0; 4096], page * 4096).unwrap();
        }
        assert_eq!(next(0).unwrap(), Some(4096..8192));
        assert_eq!(next(5000).unwrap(), Some(5000..8192));
        assert_eq!(next(98 * 4096).unwrap(), Some(99 * 4096..100 * 4096));
        assert_eq!(next(100 * 4096).unwrap(), None);
    }
}
