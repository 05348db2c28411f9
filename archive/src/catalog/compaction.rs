//! Removes the entries of purged recordings from the catalog of a running archive.
//!
//! A new file replaces the old one atomically. Its header keeps the next recording id, so no id is
//! reused. Entries that a tool has marked invalid stay, because an operator may want them back.

use super::{Catalog, Changes, Room, index::EntryContent};
use crate::codecs::RecordingState;

/// The minimum number of removable entries that justifies rewriting the file.
const MIN_REMOVED: usize = 32;

/// A plan to compact the catalog. It is valid until the catalog changes.
#[derive(Debug)]
pub(crate) struct Compaction {
    /// The ids of the entries to remove, in ascending order.
    ids: Vec<i64>,
    capacity: u64,
}

impl Compaction {
    /// Returns the disk space that must be reserved before the compaction.
    pub(crate) fn room(&self) -> Room {
        Room::NewFile {
            length: self.capacity,
        }
    }

    /// Plans a compaction if it would remove at least half of the entries.
    ///
    /// An entry stays if `has_files` returns true for its recording id, because it tells the next
    /// start to delete those files. A file that has grown shrinks again, but not below
    /// `min_capacity`.
    pub(crate) fn plan(
        catalog: &Catalog,
        min_capacity: u64,
        has_files: impl Fn(i64) -> bool,
    ) -> Option<Self> {
        let enough = MIN_REMOVED.max(catalog.entries.len() / 2);
        if catalog.entries.len() - catalog.valid < enough {
            return None;
        }
        let (mut ids, mut end) = (Vec::new(), catalog.end);
        for (&id, slot) in &catalog.entries {
            if matches!(slot.entry, EntryContent::Other(RecordingState::Deleted, _))
                && !has_files(id)
            {
                ids.push(id);
                end -= slot.frame_length as u64;
            }
        }
        let capacity = min_capacity.max(2 * end).min(catalog.capacity);
        (ids.len() >= enough).then_some(Self { ids, capacity })
    }

    /// Applies the plan, and returns the rewrite of the file.
    pub(crate) fn apply(&self, catalog: &mut Catalog) -> Changes {
        catalog.retain(|id, _| self.ids.binary_search(&id).is_err());
        catalog.capacity = self.capacity;
        Changes::rewrite(catalog.image())
    }
}
