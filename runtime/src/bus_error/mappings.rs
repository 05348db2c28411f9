//! Mappings of durable files, in which a truncated file, a full disk or a failed read is an error
//! instead of a signal.

use std::{
    fs::OpenOptions,
    io,
    ops::Range,
    path::Path,
    ptr,
    sync::atomic::{Ordering, fence},
};

use memmap2::Mmap;

use super::guard::{Guard, is_guarded};
use crate::mem::{Region, Span};

/// The number of leading bytes that [`WriteMapping::store`] stores last.
const COMMIT_LENGTH: usize = size_of::<u32>();
/// The number of bytes that [`WriteMapping::store`] copies at once, if they are not whole words.
const CHUNK_LENGTH: usize = 512;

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
        let file = OpenOptions::new().read(true).open(path);
        let file = file.map_err(|error| crate::io::permissions::explain(path, error))?;
        // SAFETY: see `bytes`.
        let map = unsafe { Mmap::map(&file)? };
        // SAFETY: the guard is dropped before the mapping, and `bytes` allows for zeros.
        let guard = unsafe { Guard::new(map.as_ptr(), map.len())? };
        Ok(Self { guard, map })
    }

    /// Returns the file's bytes, up to the length that it had when it was opened.
    ///
    /// # Soundness
    /// This is an ordinary slice of memory that other threads and processes can write to. It exists
    /// only for the archive's reader, which follows these rules:
    ///
    /// - *Only finished bytes are read.* The reader stays below a recorded position or a stop
    ///   position. The recorder publishes that position after it has written the bytes before it,
    ///   and does not write them again.
    /// - *Bounds never depend on another party.* The slice's length is fixed, and a length or an
    ///   offset from the file is copied before it is checked.
    ///
    /// The type system cannot enforce the first rule, and Rust's memory model does not cover a file
    /// that is changed regardless. After a truncation, a read error or a foreign write, the slice
    /// stays mapped but may hold zeros or garbage, and two reads of the same byte may differ.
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
        // After a fault, its pages are no longer the file's.
        crate::mem::mappings::withdraw(&region);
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
    /// Both sides are accessed atomically, so a concurrent writer can tear the copy but causes no
    /// data race.
    ///
    /// # Panics
    /// Panics unless the bytes fit, `at` is a multiple of four, and there are at least four.
    #[must_use]
    #[inline]
    pub fn store(&mut self, at: usize, bytes: &Span) -> bool {
        let room = self.region.len().saturating_sub(at);
        assert!((COMMIT_LENGTH..=room).contains(&bytes.len()) && at.is_multiple_of(COMMIT_LENGTH));
        self.copy(at, bytes, COMMIT_LENGTH..bytes.len());
        if self.guard.has_faulted() {
            return false;
        }
        fence(Ordering::Release);
        self.copy(at, bytes, 0..COMMIT_LENGTH);
        !self.guard.has_faulted()
    }

    /// Copies a part of `bytes`, whose beginning belongs at `at`.
    #[inline]
    fn copy(&self, at: usize, bytes: &Span, part: Range<usize>) {
        let (from, to) = (bytes.offset() + part.start, at + part.start);
        if !(from | part.len()).is_multiple_of(size_of::<u32>()) {
            return self.copy_unaligned(at, bytes, part);
        }
        let count = part.len() / size_of::<u32>();
        self.region.copy_words(to, bytes.region(), from, count);
    }

    /// Like `copy`, for bytes that are not whole words. Frames always are.
    #[cold]
    fn copy_unaligned(&self, at: usize, bytes: &Span, part: Range<usize>) {
        let mut chunk = [0; CHUNK_LENGTH];
        for offset in part.clone().step_by(CHUNK_LENGTH) {
            let buffer = &mut chunk[..CHUNK_LENGTH.min(part.end - offset)];
            let read = bytes.region().read(bytes.offset() + offset, buffer);
            read.expect("a span lies inside its region");
            let written = self.region.write(at + offset, buffer);
            written.expect("the caller has checked that the bytes fit");
        }
    }
}

/// Runs `access` if the region is part of a [`WriteMapping`], and returns whether it did. The
/// protection lasts for the whole call, even if the mapping's owner drops it meanwhile.
pub(crate) fn if_guarded(region: &Region, access: impl FnOnce()) -> bool {
    if !is_guarded(region.as_ptr().addr()) {
        return false;
    }
    // SAFETY: the borrowed region outlives the guard. The users of its pages tolerate zeros, because
    // another guard covers them already.
    let guard = unsafe { Guard::new(region.as_ptr(), region.len()) };
    guard.map(|_guard| access()).is_ok()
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
    fn a_store_of_several_chunks_copies_exactly_its_bytes() {
        let directory = FreshDir::on_disk("chunked-mapping");
        let path = directory.join("file");
        for (from, more) in [(64, 32), (68, 32), (65, 32), (64, 33)] {
            let mut expected = vec![0; PART];
            fs::write(&path, &expected).unwrap();
            let mut mapping = WriteMapping::new(FileRegions.open(&path).unwrap()).unwrap();
            let content: Vec<u8> = (1..=251).cycle().take(2 * CHUNK_LENGTH + more).collect();
            let bytes = Region::heap(PART).span(from, content.len()).unwrap();
            bytes.write(&content);
            assert!(mapping.store(32, &bytes));
            expected[32..][..content.len()].copy_from_slice(&content);
            assert!(fs::read(&path).unwrap() == expected, "{from} {more}");
        }
    }

    #[test]
    fn a_touch_stays_guarded_after_its_mapping_is_dropped() {
        let directory = FreshDir::on_disk("dropped-mapping");
        let path = directory.join("file");
        fs::write(&path, vec![0; 3 * PART]).unwrap();
        let region = FileRegions.open(&path).unwrap();
        assert!(!if_guarded(&region, || ()));
        let mapping = WriteMapping::new(region.clone()).unwrap();
        truncate(&path);
        assert!(if_guarded(&region, || {
            drop(mapping);
            region.touch();
        }));
    }

    #[test]
    fn a_fault_in_a_touch_fails_later_stores() {
        let directory = FreshDir::on_disk("touched-mapping");
        let path = directory.join("file");
        fs::write(&path, vec![0; 3 * PART]).unwrap();
        let mut mapping = WriteMapping::new(FileRegions.open(&path).unwrap()).unwrap();
        truncate(&path);
        mapping.region().part(PART, PART).unwrap().prefault();
        assert!(!mapping.store(PART, &Region::heap(64).span(0, 64).unwrap()));
    }
}
