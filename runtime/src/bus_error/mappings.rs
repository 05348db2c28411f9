//! Mappings of durable files, in which a truncated file, a full disk or a failed read is an error
//! instead of a signal.

use std::{
    fs::OpenOptions,
    io,
    path::Path,
    ptr,
    sync::atomic::{Ordering, fence},
};

use memmap2::Mmap;

use super::guard::Guard;
use crate::mem::{Region, Span};

/// The number of leading bytes that [`WriteMapping::store`] stores last.
const COMMIT_LENGTH: usize = size_of::<u32>();

/// A read-only mapping of a whole file. Pages that cannot be read appear as zeros, and
/// [`Self::has_faulted`] then returns `true`.
#[derive(Debug)]
pub struct ReadMapping {
    /// Declared before `map`, so that it is dropped first.
    guard: Guard,
    map: Mmap,
}

impl ReadMapping {
    /// Opens and maps a file. This blocks.
    ///
    /// # Errors
    /// Any I/O error from the operating system.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = OpenOptions::new().read(true).open(path)?;
        // SAFETY: see `bytes`.
        let map = unsafe { Mmap::map(&file)? };
        // SAFETY: the guard is dropped before the mapping, and `bytes` allows for zeros.
        let guard = unsafe { Guard::new(map.as_ptr(), map.len())? };
        Ok(Self { guard, map })
    }

    /// Returns the file's bytes, up to the length that it had when it was opened.
    ///
    /// As with a log buffer, a protocol must keep writers away from the bytes that are read. A
    /// process that breaks it can change them, so copy a length or an offset before checking it.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.map
    }

    /// Reads one byte, so that [`Self::has_faulted`] covers its page.
    ///
    /// # Panics
    /// Panics if `at` is beyond the mapping.
    #[inline]
    pub fn probe(&self, at: usize) {
        // SAFETY: the pointer comes from a reference.
        unsafe { ptr::read_volatile(&raw const self.bytes()[at]) };
    }

    /// Returns whether a page could not be read.
    #[inline]
    pub fn has_faulted(&self) -> bool {
        self.guard.has_faulted()
    }
}

/// A writable mapping of a whole file. Other threads may touch the region's pages while this value
/// exists, and their faults count as its own.
#[derive(Debug)]
pub struct WriteMapping {
    /// Declared before `region`, so that it is dropped first.
    guard: Guard,
    region: Region,
}

impl WriteMapping {
    /// Guards a region that maps a file.
    ///
    /// # Errors
    /// Fails if the signal handler cannot be installed.
    pub fn new(region: Region) -> io::Result<Self> {
        // SAFETY: the guard is dropped before the region. A region is shared memory, whose users
        // must expect any content.
        let guard = unsafe { Guard::new(region.as_ptr(), region.len())? };
        Ok(Self { guard, region })
    }

    /// Returns the mapped memory.
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// Ends the protection, and returns the memory so that another thread can unmap it.
    pub fn into_region(self) -> Region {
        self.region
    }

    /// Copies `bytes` to offset `at`, and returns whether they are in the file's page cache. After
    /// one failure, all later calls fail too.
    ///
    /// The first four bytes are stored last. If they are a frame's length, a process that is killed
    /// during the copy leaves no partial frame.
    ///
    /// # Panics
    /// Panics unless the bytes fit, `at` is a multiple of four, and there are at least four.
    #[must_use]
    #[inline]
    pub fn store(&mut self, at: usize, bytes: &Span) -> bool {
        let room = self.region.len().saturating_sub(at);
        assert!((COMMIT_LENGTH..=room).contains(&bytes.len()) && at.is_multiple_of(COMMIT_LENGTH));
        let (from, to) = (bytes.as_ptr(), self.region.as_ptr().wrapping_add(at));
        let rest = bytes.len() - COMMIT_LENGTH;
        // SAFETY: both ranges are in bounds. As for a write by the kernel, the caller keeps the
        // span unchanged, and is the only writer of this part of the file.
        unsafe { ptr::copy(from.add(COMMIT_LENGTH), to.add(COMMIT_LENGTH), rest) };
        if self.guard.has_faulted() {
            return false;
        }
        fence(Ordering::Release);
        // SAFETY: as above. The target is aligned, because the region and `at` are.
        unsafe { ptr::write_volatile(to.cast(), from.cast::<u32>().read_unaligned()) };
        !self.guard.has_faulted()
    }
}

#[cfg(test)]
#[cfg(not(miri))]
mod tests {
    use std::fs;

    use super::*;
    use crate::{
        mem::{FileRegions, RegionSource as _},
        testing::FreshDir,
    };

    /// A multiple of every page size.
    const PART: usize = 64 << 10;

    fn truncate(path: &Path) {
        let file = OpenOptions::new().write(true).open(path).unwrap();
        file.set_len(PART as u64).unwrap();
    }

    #[test]
    fn a_read_beyond_a_truncated_file_marks_only_its_own_mapping() {
        let directory = FreshDir::on_disk("read-mapping");
        let path = directory.join("file");
        fs::write(&path, vec![7; 3 * PART]).unwrap();
        let [first, second] = [(); 2].map(|()| ReadMapping::open(&path).unwrap());
        truncate(&path);
        first.probe(PART - 1);
        assert!(!first.has_faulted());
        first.probe(2 * PART);
        assert!(first.has_faulted() && !second.has_faulted());
        assert_eq!([0, PART].map(|at| first.bytes()[at]), [7, 0]);
        drop(first);
        assert!(!ReadMapping::open(&path).unwrap().has_faulted());
    }

    #[test]
    fn a_store_that_faults_fails_and_commits_nothing() {
        let directory = FreshDir::on_disk("write-mapping");
        let path = directory.join("file");
        fs::write(&path, vec![0; 3 * PART]).unwrap();
        let mut mapping = WriteMapping::new(FileRegions.open(&path).unwrap()).unwrap();
        let bytes = Region::heap(64).span(0, 64).unwrap();
        bytes.write(&[9; 64]);
        assert!(mapping.store(32, &bytes));
        truncate(&path);
        assert!(!mapping.store(PART - 32, &bytes));
        let file = fs::read(&path).unwrap();
        assert_eq!(file[32..96], [9; 64]);
        assert_eq!(file[PART - 32..][..COMMIT_LENGTH], [0; COMMIT_LENGTH]);
    }

    #[test]
    fn a_fault_in_a_touch_fails_later_stores() {
        let directory = FreshDir::on_disk("touched-mapping");
        let path = directory.join("file");
        fs::write(&path, vec![0; 3 * PART]).unwrap();
        let mut mapping = WriteMapping::new(FileRegions.open(&path).unwrap()).unwrap();
        truncate(&path);
        mapping.region().touch();
        assert!(!mapping.store(2 * PART, &Region::heap(64).span(0, 64).unwrap()));
    }
}
