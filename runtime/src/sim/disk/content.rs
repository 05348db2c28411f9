//! The contents of a simulated file, stored as sparse copy-on-write pages.

use std::{collections::BTreeMap, ops::Range, rc::Rc};

/// The size of a page, in bytes.
pub(in crate::sim) const PAGE_BYTES: usize = 4096;
/// The size of a sector, which a device writes atomically.
pub(in crate::sim) const SECTOR_BYTES: usize = 512;

pub(super) type Page = [u8; PAGE_BYTES];

/// The bytes of a file. Pages are copy-on-write, so the synced content needs no second copy.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    pages: BTreeMap<u64, Rc<Page>>,
    pub(super) len: u64,
}

impl Content {
    /// Writes bytes, and makes the content longer if they reach beyond its end.
    pub(super) fn write(&mut self, at: u64, bytes: &[u8]) {
        for (page, within, part) in parts(at, bytes.len()) {
            let there = self.page_mut(page);
            let source = &bytes[part];
            there[within..within + source.len()].copy_from_slice(source);
        }
        self.len = self.len.max(at + bytes.len() as u64);
    }

    /// Reads from offset `at` up to the end of the file, and returns the number of bytes read.
    pub(super) fn read(&self, at: u64, into: &mut [u8]) -> usize {
        let there = self.len.saturating_sub(at).min(into.len() as u64) as usize;
        for (page, within, part) in parts(at, there) {
            let target = &mut into[part];
            match self.pages.get(&page) {
                Some(bytes) => target.copy_from_slice(&bytes[within..within + target.len()]),
                None => target.fill(0),
            }
        }
        there
    }

    pub(super) fn page(&self, page: u64) -> Option<&Rc<Page>> {
        self.pages.get(&page)
    }

    /// Replaces a page's bytes. `None` turns the page into a hole.
    pub(super) fn set_page(&mut self, page: u64, bytes: Option<Rc<Page>>) {
        match bytes {
            Some(bytes) => self.pages.insert(page, bytes),
            None => self.pages.remove(&page),
        };
    }

    /// Returns the indices of all written pages from `page` on.
    pub(super) fn pages_from(&self, page: u64) -> Vec<u64> {
        self.pages.range(page..).map(|(page, _)| *page).collect()
    }

    /// Returns the next hole between offset `at` and the end of the file.
    pub(super) fn unwritten(&self, at: u64) -> Option<Range<u64>> {
        let mut first = at / PAGE_BYTES as u64;
        while self.pages.contains_key(&first) {
            first += 1;
        }
        let next = self.pages.range(first..).next();
        let end = next.map_or(self.len, |(page, _)| page * PAGE_BYTES as u64);
        let begin = at.max(first * PAGE_BYTES as u64);
        (begin < end.min(self.len)).then_some(begin..end.min(self.len))
    }

    /// Truncates the content to `len`. The discarded bytes read as zeros if it grows again.
    pub(super) fn truncate(&mut self, len: u64) {
        self.len = len;
        let within = (len % PAGE_BYTES as u64) as usize;
        let last = len / PAGE_BYTES as u64;
        self.pages.split_off(&(last + u64::from(within > 0)));
        if let Some(page) = self.pages.get_mut(&last) {
            Rc::make_mut(page)[within..].fill(0);
        }
    }

    /// Returns a page for writing, allocating or copying it if necessary.
    pub(super) fn page_mut(&mut self, page: u64) -> &mut Page {
        let there = self.pages.entry(page);
        Rc::make_mut(there.or_insert_with(|| Rc::new([0; PAGE_BYTES])))
    }
}

/// Splits a file range by page. Yields each page index, the offset within that page, and the
/// corresponding range of the caller's buffer.
pub(super) fn parts(at: u64, len: usize) -> impl Iterator<Item = (u64, usize, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        if done == len {
            return None;
        }
        let here = at + done as u64;
        let within = (here % PAGE_BYTES as u64) as usize;
        let part = done..len.min(done + PAGE_BYTES - within);
        done = part.end;
        Some((here / PAGE_BYTES as u64, within, part))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_was_written_across_pages_and_zeros_elsewhere() {
        let mut content = Content::default();
        let bytes: Vec<u8> = (0..10_000).map(|at| (at % 251) as u8 + 1).collect();
        content.write(5_000, &bytes);
        assert_eq!(content.len, 15_000);
        let mut all = vec![9; 20_000];
        assert_eq!(content.read(0, &mut all), 15_000);
        assert!(all[..5_000].iter().all(|byte| *byte == 0));
        assert_eq!(all[5_000..15_000], bytes);
        assert_eq!(content.read(14_999, &mut all), 1);
        assert_eq!(content.read(15_000, &mut all), 0);
    }

    #[test]
    fn unwritten_ranges_are_reported() {
        let mut content = Content::default();
        content.write(5_000, &[1]);
        content.write(20_000, &[1]);
        content.len = 30_000;
        assert_eq!(content.unwritten(100), Some(100..4_096));
        assert_eq!(content.unwritten(4_096), Some(8_192..16_384));
        assert_eq!(content.unwritten(16_384), Some(20_480..30_000));
        assert_eq!(content.unwritten(30_000), None);
        content.truncate(5_000);
        assert_eq!(content.unwritten(4_096), None);
        content.len = 9_000;
        let mut byte = [9];
        assert_eq!((content.read(5_000, &mut byte), byte), (1, [0]));
    }
}
