//! A simulated durable file. It tracks both the contents that processes see and the contents that
//! would survive a power failure.

use std::{collections::BTreeMap, fmt, ops::Range, sync::Arc};

use fastrand::Rng;

use super::{
    content::{Content, PAGE_BYTES, Page, SECTOR_BYTES, parts},
    faults::Moment,
};
use crate::{
    io::files::pages_outside,
    sim::{one_thread::OneThread, random::happens},
};

/// A file, whatever its name: held by names, tokens, open files and operations under way.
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

/// The bytes of a file, twice: as processes see them (page cache), and as the device has them for certain.
#[derive(Debug, Default)]
pub(in crate::sim) struct Inode {
    seen: Content,
    synced: Content,
    /// Pages in which the two may differ, and since when.
    dirty: BTreeMap<u64, u64>,
    /// When the file last became longer.
    grown_ns: u64,
}

impl Inode {
    /// A file of `len` zeros whose blocks and length are on the device.
    pub(in crate::sim) fn allocated(len: u64) -> Self {
        let mut inode = Self::default();
        inode.seen.len = len;
        inode.synced.len = len;
        inode
    }

    pub(in crate::sim) fn len(&self) -> u64 {
        self.seen.len
    }

    /// Reads what there is from `at`; returns how much.
    pub(in crate::sim) fn read(&self, at: u64, into: &mut [u8]) -> usize {
        self.seen.read(at, into)
    }

    /// The next bytes from `at` on that were never written.
    pub(in crate::sim) fn unwritten(&self, at: u64) -> Option<Range<u64>> {
        self.seen.unwritten(at)
    }

    /// A write that a power cut may undo or tear until it is synced.
    pub(in crate::sim) fn write(&mut self, at: u64, bytes: &[u8], moment: Moment) {
        for (page, _, _) in parts(at, bytes.len()) {
            self.soil(page, moment);
        }
        if at + bytes.len() as u64 > self.seen.len {
            self.grown_ns = moment.now_ns;
        }
        self.seen.write(at, bytes);
    }

    /// A write that survives a power cut, with all of its pages.
    pub(in crate::sim) fn write_through(&mut self, at: u64, bytes: &[u8]) {
        self.seen.write(at, bytes);
        for (page, _, _) in parts(at, bytes.len()) {
            self.settle(page);
        }
        self.synced.len = self.synced.len.max(at + bytes.len() as u64);
    }

    /// Makes everything from `at` on zero, and whole pages such that were never written.
    pub(in crate::sim) fn zero_from(&mut self, at: u64, moment: Moment) {
        let next = at.next_multiple_of(PAGE_BYTES as u64).min(self.seen.len);
        if at < next && self.seen.page(at / PAGE_BYTES as u64).is_some() {
            self.write(at, &vec![0; (next - at) as usize], moment);
        }
        for page in self.seen.pages_from(at.div_ceil(PAGE_BYTES as u64)) {
            self.soil(page, moment);
            self.seen.set_page(page, None);
        }
    }

    /// Discards the pages outside `keep`. The file still counts with its full length as disk use.
    pub(in crate::sim) fn trim(&mut self, keep: &Range<u64>) {
        for part in pages_outside(keep, self.len()) {
            let (first, end) = (part.start / PAGE_BYTES as u64, part.end / PAGE_BYTES as u64);
            let written = self.seen.pages_from(first).into_iter();
            for page in written.take_while(|page| *page < end) {
                self.seen.set_page(page, None);
                self.settle(page);
            }
        }
    }

    /// The pages that a sync which begins now makes safe.
    pub(in crate::sim) fn dirty(&self) -> Vec<u64> {
        self.dirty.keys().copied().collect()
    }

    /// A sync that began when `pages` were dirty, and the length was `len`, took place.
    pub(in crate::sim) fn synced(&mut self, pages: &[u64], len: u64) {
        for page in pages {
            self.settle(*page);
        }
        self.synced.len = self.synced.len.max(len);
    }

    /// A sync of these pages has failed: they are taken for clean, and the device does not have them.
    pub(in crate::sim) fn forget(&mut self, pages: &[u64]) {
        for page in pages {
            self.dirty.remove(page);
        }
    }

    /// The pages of a range.
    pub(in crate::sim) fn pages_of(at: u64, len: usize) -> Vec<u64> {
        parts(at, len).map(|(page, _, _)| page).collect()
    }

    /// The power fails. What was written for long, and not synced, is there; of the rest each page is the old or the new one, or torn
    /// by sector, by seed. One that the device never had is there whole or not at all: a file system says that it has a block
    /// once that is written. The length is the old or the new one.
    pub(in crate::sim) fn lose_power(&mut self, rng: &mut Rng, moment: Moment, torn_ppm: u32) {
        for (page, since_ns) in std::mem::take(&mut self.dirty) {
            let new = self.seen.page(page).cloned();
            let is_torn = self.synced.page(page).is_some() && happens(rng, torn_ppm);
            match new {
                _ if moment.has_written(since_ns) => self.settle(page),
                Some(new) if is_torn => tear(self.synced.page_mut(page), &new, rng),
                _ if rng.bool() => self.settle(page),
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

    /// A page is about to change. What it was for long the device has.
    fn soil(&mut self, page: u64, moment: Moment) {
        let since_ns = self.dirty.get(&page);
        if since_ns.is_some_and(|since_ns| moment.has_written(*since_ns)) {
            self.settle(page);
        }
        self.dirty.entry(page).or_insert(moment.now_ns);
    }

    /// The device has the page as it is.
    fn settle(&mut self, page: u64) {
        self.synced.set_page(page, self.seen.page(page).cloned());
        self.dirty.remove(&page);
    }
}

/// Some sectors are new.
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

    /// A page in the middle may be the one that is missing, and for certain only for as long as the system keeps it.
    #[test]
    fn a_new_page_is_there_or_a_hole_until_the_system_has_written_it() {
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
    fn a_sync_that_fails_is_followed_by_one_that_lies() {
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
    fn a_tail_of_zeros_is_one_that_was_never_written() {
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
