//! The arrival journal, a ring in shared memory in which the driver's receiver notes each image
//! that has new data. A client with many images reads the journal instead of polling them all.
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | entries: correlation ids of images | receiver | Release | clients, Acquire |
//! | count of entries ever written | receiver, after the data and the entry | Release | clients, Acquire |

use std::sync::Arc;

use taranis_runtime::mem::{OutOfRegion, Region, Word64};

const ENTRIES: usize = 256;
const ENTRIES_AT: usize = 64;

/// A handle to the journal.
#[derive(Clone, Debug)]
pub(crate) struct ArrivalJournal {
    count: Word64,
    entries: Arc<[Word64]>,
}

/// A client's position in the journal.
#[derive(Debug)]
pub(crate) struct ArrivalReader {
    journal: ArrivalJournal,
    next: i64,
}

/// The error of a reader that has missed entries. Any image may have new data.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Lapped;

impl ArrivalJournal {
    pub(super) const LENGTH: usize = ENTRIES_AT + 8 * ENTRIES;

    pub(super) fn at(region: &Region, offset: usize) -> Result<Self, OutOfRegion> {
        let entries = (0..ENTRIES).map(|at| region.word64(offset + ENTRIES_AT + 8 * at));
        Ok(Self {
            count: region.word64(offset)?,
            entries: entries.collect::<Result<_, _>>()?,
        })
    }

    /// Notes that an image has new data. Only the receiver calls this.
    #[inline]
    pub(crate) fn note(&self, correlation_id: i64) {
        let count = self.count.load_relaxed();
        self.entry(count).store_release(correlation_id);
        // SYNC arrival: pairs with `ArrivalReader::read`.
        self.count.store_release(count.wrapping_add(1));
    }

    /// Returns a reader of the entries that are written from now on.
    pub(crate) fn reader(&self) -> ArrivalReader {
        ArrivalReader {
            next: self.count.load_acquire(),
            journal: self.clone(),
        }
    }

    fn entry(&self, number: i64) -> &Word64 {
        &self.entries[number as usize % ENTRIES]
    }
}

impl ArrivalReader {
    /// Passes the correlation id of each new entry to `on_arrival`.
    #[inline]
    pub(crate) fn read(&mut self, mut on_arrival: impl FnMut(i64)) -> Result<(), Lapped> {
        // SYNC arrival: pairs with `ArrivalJournal::note`, so the image's data is visible.
        let end = self.journal.count.load_acquire();
        let start = std::mem::replace(&mut self.next, end);
        if start == end {
            return Ok(());
        }
        // The writer stores an entry before it counts it, so a full ring may have lost its oldest.
        let is_intact = |count: i64| (0..ENTRIES as i64).contains(&count.wrapping_sub(start));
        if !is_intact(end) {
            return Err(Lapped);
        }
        for step in 0..end.wrapping_sub(start) {
            on_arrival(self.journal.entry(start.wrapping_add(step)).load_acquire());
        }
        is_intact(self.journal.count.load_acquire())
            .then_some(())
            .ok_or(Lapped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal() -> ArrivalJournal {
        ArrivalJournal::at(&Region::heap(ArrivalJournal::LENGTH), 0).unwrap()
    }

    #[test]
    fn a_reader_gets_every_entry_or_learns_that_it_missed_some() {
        let journal = journal();
        let mut reader = journal.reader();
        for count in [0, 1, 255, 256, 3, 1_000, 255] {
            (0..count).for_each(|id| journal.note(id));
            let mut ids = Vec::new();
            match reader.read(|id| ids.push(id)) {
                Ok(()) => assert_eq!(ids, (0..count).collect::<Vec<_>>()),
                Err(Lapped) => assert!(count >= 256),
            }
        }
    }

    #[test]
    fn entries_that_are_overwritten_during_a_read_count_as_missed() {
        let journal = journal();
        let mut reader = journal.reader();
        (0..200).for_each(|id| journal.note(id));
        assert_eq!(reader.read(|id| journal.note(id)), Err(Lapped));
    }
}
