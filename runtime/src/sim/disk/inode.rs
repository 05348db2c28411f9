//! A simulated durable file. It tracks both the contents that processes see and the contents that
//! would survive a power failure.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
    sync::Arc,
};

use fastrand::Rng;

use super::{
    content::{Content, PAGE_BYTES, Page, SECTOR_BYTES, parts},
    faults::Moment,
};
use crate::{
    io::IoFailure,
    io::files::pages_outside,
    sim::{one_thread::OneThread, random::happens},
};

/// A shared handle to a simulated file, held by directory entries, the results of open operations,
/// open files and in-flight operations.
#[derive(Clone)]
pub(crate) struct SimFile {
    inode: Arc<OneThread<Inode>>,
}

impl SimFile {
    pub(in crate::sim) fn new(inode: Inode) -> Self {
        Self {
            inode: Arc::new(OneThread::new(inode)),
        }
    }

    pub(in crate::sim) fn with<R>(&self, use_it: impl FnOnce(&mut Inode) -> R) -> R {
        self.inode.with(use_it)
    }

    pub(in crate::sim) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inode, &other.inode)
    }
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimFile")
    }
}

/// The two versions of a file's bytes: those that processes see (the page cache), and those that
/// are certain to be on the device.
#[derive(Debug, Default)]
pub(in crate::sim) struct Inode {
    seen: Content,
    synced: Content,
    /// The dirty pages, each with the time at which it became dirty.
    dirty: BTreeMap<u64, u64>,
    /// When the file last became longer.
    grown_ns: u64,
    /// The pages that the device cannot read until they are written whole.
    unreadable: BTreeSet<u64>,
    /// Whether all writes fail.
    pub(in crate::sim) fails_writes: bool,
}

impl Inode {
    /// A file of `len` zeros whose blocks and length are on the device.
    pub(in crate::sim) fn allocated(len: u64) -> Self {
        let mut inode = Self::default();
        inode.allocate(len);
        inode
    }

    /// Extends the file with zeros to at least `len` bytes.
    pub(in crate::sim) fn allocate(&mut self, len: u64) {
        self.seen.len = self.seen.len.max(len);
        self.synced.len = self.synced.len.max(len);
    }

    pub(in crate::sim) fn len(&self) -> u64 {
        self.seen.len
    }

    /// Reads from offset `at` up to the end of the file, and returns the number of bytes read.
    pub(in crate::sim) fn read(&self, at: u64, into: &mut [u8]) -> usize {
        self.seen.read(at, into)
    }

    /// Returns all bytes, as processes see them.
    pub(in crate::sim) fn bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(self.len()).unwrap_or(usize::MAX)];
        self.read(0, &mut bytes);
        bytes
    }

    /// Makes the page that contains offset `at` unreadable.
    pub(in crate::sim) fn make_unreadable(&mut self, at: u64) {
        self.unreadable.insert(at / PAGE_BYTES as u64);
    }

    /// Fails like a read of these bytes if one of their pages is unreadable.
    pub(in crate::sim) fn check_read(&self, at: u64, len: usize) -> Result<(), IoFailure> {
        let is_readable = self.unreadable.is_empty()
            || parts(at, len).all(|(page, ..)| !self.unreadable.contains(&page));
        is_readable
            .then_some(())
            .ok_or(IoFailure { errno: libc::EIO })
    }

    /// Makes the pages readable that a write covers whole. It fails if it must read any other.
    pub(in crate::sim) fn prepare_write(&mut self, at: u64, len: usize) -> Result<(), IoFailure> {
        if self.fails_writes {
            return Err(IoFailure { errno: libc::EIO });
        }
        let (size, end) = (PAGE_BYTES as u64, self.seen.len);
        self.unreadable
            .retain(|page| page * size < at || end.min((page + 1) * size) > at + len as u64);
        self.check_read(at, len)
    }

    /// The next bytes from `at` on that were never written.
    pub(in crate::sim) fn unwritten(&self, at: u64) -> Option<Range<u64>> {
        self.seen.unwritten(at)
    }

    /// Performs a buffered write, which a power failure may undo or tear until it is synced.
    pub(in crate::sim) fn write(&mut self, at: u64, bytes: &[u8], moment: Moment) {
        for (page, _, _) in parts(at, bytes.len()) {
            self.mark_dirty(page, moment);
        }
        if at + bytes.len() as u64 > self.seen.len {
            self.grown_ns = moment.now_ns;
        }
        self.seen.write(at, bytes);
    }

    /// Performs a durable write. Every page that it touches survives a power failure.
    pub(in crate::sim) fn write_through(&mut self, at: u64, bytes: &[u8]) {
        self.seen.write(at, bytes);
        for (page, _, _) in parts(at, bytes.len()) {
            self.write_back(page);
        }
        self.synced.len = self.synced.len.max(at + bytes.len() as u64);
    }

    /// Zeroes the file from offset `at` on, turning whole pages into holes.
    pub(in crate::sim) fn zero_from(&mut self, at: u64, moment: Moment) {
        self.unreadable.split_off(&at.div_ceil(PAGE_BYTES as u64));
        let next = at.next_multiple_of(PAGE_BYTES as u64).min(self.seen.len);
        if at < next && self.seen.page(at / PAGE_BYTES as u64).is_some() {
            self.write(at, &vec![0; (next - at) as usize], moment);
        }
        for page in self.seen.pages_from(at.div_ceil(PAGE_BYTES as u64)) {
            self.mark_dirty(page, moment);
            self.seen.set_page(page, None);
        }
    }

    /// Discards the pages outside `keep`. The file's full length still counts towards the disk's
    /// used space.
    pub(in crate::sim) fn trim(&mut self, keep: &Range<u64>) {
        for part in pages_outside(keep, self.len()) {
            let (first, end) = (part.start / PAGE_BYTES as u64, part.end / PAGE_BYTES as u64);
            let written = self.seen.pages_from(first).into_iter();
            for page in written.take_while(|page| *page < end) {
                self.seen.set_page(page, None);
                self.write_back(page);
            }
        }
    }

    /// Returns the dirty pages, which an fsync that starts now makes durable.
    pub(in crate::sim) fn dirty(&self) -> Vec<u64> {
        self.dirty.keys().copied().collect()
    }

    /// Completes an fsync that started when `pages` were dirty and the length was `len`.
    pub(in crate::sim) fn synced(&mut self, pages: &[u64], len: u64) {
        for page in pages {
            self.write_back(*page);
        }
        self.synced.len = self.synced.len.max(len);
    }

    /// Makes all pages and the length durable at once.
    pub(in crate::sim) fn sync(&mut self) {
        self.synced(&self.dirty(), self.len());
    }

    /// Models a failed fsync by marking `pages` clean without writing them to the device.
    pub(in crate::sim) fn forget(&mut self, pages: &[u64]) {
        for page in pages {
            self.dirty.remove(page);
        }
    }

    /// Returns the indices of the pages that a byte range touches.
    pub(in crate::sim) fn pages_of(at: u64, len: usize) -> Vec<u64> {
        parts(at, len).map(|(page, _, _)| page).collect()
    }

    /// Applies a power failure. Pages that were dirty for longer than the writeback delay survive.
    /// The seed decides whether each other dirty page is old, new, or torn by sector.
    ///
    /// A newly allocated page is never torn, because a file system records a block only after
    /// writing it. The length is either the old or the new one.
    pub(in crate::sim) fn lose_power(&mut self, rng: &mut Rng, moment: Moment, torn_ppm: u32) {
        for (page, since_ns) in std::mem::take(&mut self.dirty) {
            let new = self.seen.page(page).cloned();
            let is_torn = self.synced.page(page).is_some() && happens(rng, torn_ppm);
            match new {
                _ if moment.has_written(since_ns) => self.write_back(page),
                Some(new) if is_torn => tear(self.synced.page_mut(page), &new, rng),
                _ if rng.bool() => self.write_back(page),
                _ => {}
            }
        }
        if self.seen.len != self.synced.len && (moment.has_written(self.grown_ns) || rng.bool()) {
            self.synced.len = self.seen.len;
        }
        let len = self.synced.len;
        self.synced.truncate(len);
        self.seen = self.synced.clone();
    }

    /// Marks a page dirty before it changes. If it was already due for writeback, its current
    /// content reaches the device first.
    fn mark_dirty(&mut self, page: u64, moment: Moment) {
        let since_ns = self.dirty.get(&page);
        if since_ns.is_some_and(|since_ns| moment.has_written(*since_ns)) {
            self.write_back(page);
        }
        self.dirty.entry(page).or_insert(moment.now_ns);
    }

    /// Writes a page to the device and marks it clean.
    fn write_back(&mut self, page: u64) {
        self.synced.set_page(page, self.seen.page(page).cloned());
        self.dirty.remove(&page);
    }
}

/// Copies a random subset of the new page's sectors over the old page.
fn tear(old: &mut Page, new: &Page, rng: &mut Rng) {
    for at in (0..PAGE_BYTES).step_by(SECTOR_BYTES) {
        if rng.bool() {
            old[at..at + SECTOR_BYTES].copy_from_slice(&new[at..at + SECTOR_BYTES]);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::sim::{disk::DiskFaults, random::MILLION};

    const START: Moment = Moment::at(0);

    fn bytes_of(inode: &Inode) -> Vec<u8> {
        let mut bytes = vec![0; inode.len() as usize];
        assert_eq!(inode.read(0, &mut bytes), bytes.len());
        bytes
    }

    #[test]
    fn a_power_cut_keeps_what_was_synced_and_tears_the_rest_by_sector() {
        let (mut kept, mut lost) = (0, 0);
        for seed in 0..50 {
            let mut inode = Inode::allocated(3 * 4096);
            inode.write(0, &[1; 2 * 4096], START);
            let pages = inode.dirty();
            inode.synced(&pages, inode.len());
            inode.write(4096, &[2; 4096], START);
            inode.write_through(8192, &[3; 4096]);
            inode.lose_power(&mut Rng::with_seed(seed), START, MILLION);
            let bytes = bytes_of(&inode);
            assert_eq!(bytes[..4096], [1; 4096]);
            assert_eq!(bytes[8192..], [3; 4096]);
            for sector in bytes[4096..8192].chunks(512) {
                assert!(sector.iter().all(|byte| *byte == sector[0]));
                match sector[0] {
                    2 => kept += 1,
                    1 => lost += 1,
                    other => panic!("a byte {other} that nobody wrote"),
                }
            }
        }
        assert!(kept > 100 && lost > 100, "{kept} kept, {lost} lost");
    }

    /// After a power failure, any newly written page may be a hole, even one in the middle of the
    /// file, unless the kernel had already written it back.
    #[test]
    fn a_power_cut_may_leave_a_hole_for_a_new_page_until_it_is_written_back() {
        let faults = DiskFaults {
            writeback_ns: 30,
            ..DiskFaults::default()
        };
        let at = |now_ns| Moment::of(now_ns, &faults);
        let mut seen = BTreeSet::new();
        for seed in 0..40 {
            let mut inode = Inode::allocated(4 * 4096);
            inode.write(0, &[1; 4096], at(0));
            inode.write(4096, &[1; 3 * 4096], at(10));
            inode.write(0, &[2; 10], at(35));
            inode.lose_power(&mut Rng::with_seed(seed), at(39), MILLION);
            let bytes = bytes_of(&inode);
            assert_eq!(bytes[512..4096], [1; 3584], "what it was for long");
            assert!([1, 2].contains(&bytes[0]));
            let pages = bytes.chunks(4096).skip(1);
            seen.insert(pages.map(|page| page[0]).collect::<Vec<_>>());
            assert!(bytes.chunks(4096).skip(1).all(|page| page[0] == page[4095]));
            let hole = bytes.chunks(4096).position(|page| page[4095] == 0);
            let unwritten = inode.unwritten(0).map(|range| range.start as usize / 4096);
            assert_eq!(unwritten, hole);
        }
        assert_eq!(seen.len(), 8, "{seen:?}");
    }

    #[test]
    fn a_sync_after_a_failed_sync_succeeds_without_writing_the_lost_pages() {
        let mut inode = Inode::allocated(4096);
        inode.write_through(0, &[1; 512]);
        inode.write(0, &[2; 512], START);
        let pages = inode.dirty();
        inode.forget(&pages);
        inode.synced(&inode.dirty(), 4096);
        assert_eq!(bytes_of(&inode)[0], 2);
        inode.lose_power(&mut Rng::with_seed(1), START, 0);
        assert_eq!(bytes_of(&inode)[0], 1);
    }

    #[test]
    fn a_zeroed_tail_counts_as_unwritten() {
        let mut inode = Inode::allocated(3 * 4096);
        inode.write_through(0, &[1; 3 * 4096]);
        inode.zero_from(100, START);
        assert_eq!(inode.unwritten(0), Some(4096..3 * 4096));
        assert!(bytes_of(&inode)[100..].iter().all(|byte| *byte == 0));
        inode.synced(&inode.dirty(), 0);
        inode.lose_power(&mut Rng::with_seed(1), START, 0);
        assert!(bytes_of(&inode)[100..].iter().all(|byte| *byte == 0));
    }

    #[test]
    fn a_sync_covers_what_was_written_before_it_began() {
        let mut inode = Inode::default();
        inode.write(0, &[1; 512], START);
        let (pages, len) = (inode.dirty(), inode.len());
        inode.write(4096, &[2; 512], START);
        inode.synced(&pages, len);
        assert_eq!(inode.dirty(), [1]);
    }

    #[test]
    fn the_length_is_old_or_new_after_a_power_cut() {
        let mut lengths = BTreeSet::new();
        for seed in 0..20 {
            let mut inode = Inode::default();
            inode.write(0, &[1; 100], START);
            inode.lose_power(&mut Rng::with_seed(seed), START, 0);
            lengths.insert(inode.len());
        }
        assert_eq!(lengths, BTreeSet::from([0, 100]));
    }
}
