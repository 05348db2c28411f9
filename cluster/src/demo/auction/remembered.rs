//! The most recent bids, which are kept to detect bids that are sent again.
//!
//! They are stored in pages that never change once they are full. A snapshot shares those pages
//! instead of copying the state, so it neither pauses the service nor needs memory for a copy.

use std::{collections::VecDeque, iter, sync::Arc};

use taranis_runtime::idmap::IdMap;

/// The number of bids that are remembered. All members evict the same oldest bids.
const BIDS_MAX: usize = 1 << 20;
const PAGE_BIDS: usize = 1_000;

/// A bid's key and its sequence number. The number is negated if the bid was not accepted.
pub(super) type Entry = [i64; 2];

#[derive(Default)]
pub(super) struct RecentBids {
    numbers: IdMap<i64>,
    /// The pages of entries, oldest first.
    pages: VecDeque<Arc<Vec<Entry>>>,
    /// The number of entries that have been evicted from the first page.
    forgotten: usize,
}

impl RecentBids {
    /// Returns a remembered bid's sequence number, and whether the bid was accepted.
    pub(super) fn get(&self, name: i64) -> Option<(i64, bool)> {
        let number = *self.numbers.get(name)?;
        Some((number.abs(), number > 0))
    }

    pub(super) fn push(&mut self, entry @ [name, number]: Entry) {
        if self.numbers.len() >= BIDS_MAX {
            self.forget_oldest();
        }
        self.numbers.insert(name, number);
        if self.pages.back().is_none_or(|page| page.len() == PAGE_BIDS) {
            let page = Vec::with_capacity(PAGE_BIDS);
            self.pages.push_back(Arc::new(page));
        }
        if let Some(page) = self.pages.back_mut() {
            // This copies the last page if a snapshot shares it.
            Arc::make_mut(page).push(entry);
        }
    }

    fn forget_oldest(&mut self) {
        let [name, _] = self.pages[0][self.forgotten];
        self.numbers.remove(name);
        self.forgotten += 1;
        if self.forgotten == PAGE_BIDS {
            self.pages.pop_front();
            self.forgotten = 0;
        }
    }

    /// Returns the current pages, oldest first, each with the index of its first entry that has not
    /// been evicted.
    pub(super) fn shared(&self) -> impl Iterator<Item = (Arc<Vec<Entry>>, usize)> + Send + use<> {
        let begins = iter::once(self.forgotten).chain(iter::repeat(0));
        self.pages.clone().into_iter().zip(begins)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(pages: impl Iterator<Item = (Arc<Vec<Entry>>, usize)>) -> Vec<Entry> {
        let entries = pages.flat_map(|(page, begin)| page[begin..].to_vec());
        entries.collect()
    }

    #[test]
    fn a_snapshot_has_the_last_bids_of_its_moment_and_copies_none() {
        let (most, end) = (BIDS_MAX as i64, BIDS_MAX as i64 + 1_500);
        let mut remembered = RecentBids::default();
        (1..=end).for_each(|name| remembered.push([name, -name]));
        assert_eq!(remembered.get(end - most), None);
        assert_eq!(remembered.get(end - most + 1), Some((1_501, false)));
        let snapshot = remembered.shared();
        assert!(
            remembered
                .pages
                .iter()
                .all(|page| Arc::strong_count(page) == 2)
        );
        (end + 1..end + 3_000).for_each(|name| remembered.push([name, name]));
        let expected: Vec<Entry> = (end - most + 1..=end).map(|name| [name, -name]).collect();
        assert!(entries(snapshot) == expected);
        assert_eq!(entries(remembered.shared()).len(), BIDS_MAX);
        assert_eq!(remembered.get(end + 1), Some((end + 1, true)));
    }
}
