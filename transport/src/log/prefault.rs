//! The pages of a log that should be faulted in before the stream reaches them.
//!
//! Each mapping of a log takes its own page faults. The driver decides how far ahead to go, and
//! publishes that in the metadata, so that its clients can do the same in their mappings.

use taranis_runtime::mem::{Region, Word64};

use super::{
    LogBuffer,
    layout::{METADATA_LENGTH, PAGE_SIZE_MIN, PREFAULT},
    shape::PARTITIONS,
};

/// The unit of an [`Extent`], in bytes.
pub(crate) const PAGE: usize = PAGE_SIZE_MIN as usize;

/// The metadata field has the first page and the number of pages in this many bits each, and then
/// the flag for huge pages. The longest log has 786,432 pages.
const BITS: u32 = 24;

/// A range of the terms, in bytes. After the last term it continues in the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) start: usize,
    pub(crate) len: usize,
    /// Whether the terms should get transparent huge pages.
    pub(crate) is_huge: bool,
}

/// The progress of pre-faulting in one mapping of a log.
#[derive(Debug)]
pub(crate) struct Prefault {
    terms: Region,
    field: Word64,
    /// The number of bytes of the extent that [`Self::next_piece`] has handed out.
    done: usize,
}

impl Prefault {
    /// Returns `None` for a log that is not in a mapped file, and so takes no such faults.
    pub(crate) fn of(log: &LogBuffer) -> Option<Self> {
        let region = Some(log.region()).filter(|region| region.is_mapped())?;
        let term_length = log.shape().term_length() as usize;
        Some(Self {
            terms: region.part(0, PARTITIONS * term_length).ok()?,
            field: region
                .word64(region.len() - METADATA_LENGTH + PREFAULT)
                .ok()?,
            done: 0,
        })
    }

    pub(crate) fn terms(&self) -> &Region {
        &self.terms
    }

    pub(crate) fn publish(&self, extent: Extent) {
        let (start, len) = ((extent.start / PAGE) as i64, (extent.len / PAGE) as i64);
        self.field
            .store_relaxed(start | len << BITS | i64::from(extent.is_huge) << (2 * BITS));
    }

    /// Returns the extent that the driver has published. Any client can write to the field, so the
    /// result is clamped to the terms.
    pub(crate) fn published(&self) -> Extent {
        let (field, pages) = (self.field.load_relaxed(), self.terms.len() / PAGE);
        let part = |index: u32| (field >> (index * BITS) & ((1 << BITS) - 1)) as usize;
        Extent {
            start: part(0) % pages * PAGE,
            len: part(1).min(pages) * PAGE,
            is_huge: part(2) != 0,
        }
    }

    /// Returns the number of bytes that have been handed out.
    pub(crate) fn done(&self) -> usize {
        self.done
    }

    /// Returns the next piece of `extent` to fault in, of at most `most` bytes.
    pub(crate) fn next_piece(&mut self, extent: Extent, most: usize) -> Option<Region> {
        let at = (extent.start + self.done) % self.terms.len();
        let len = extent
            .len
            .checked_sub(self.done)?
            .min(most)
            .min(self.terms.len() - at);
        // An empty piece is an error.
        let piece = self.terms.part(at, len).ok()?;
        self.done += len;
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefault() -> Prefault {
        Prefault {
            terms: Region::heap(48 * PAGE),
            field: Word64::alone(0),
            done: 0,
        }
    }

    fn pieces(prefault: &mut Prefault) -> Vec<usize> {
        let pieces = std::iter::from_fn(|| prefault.next_piece(prefault.published(), 16 * PAGE));
        pieces.map(|piece| piece.len() / PAGE).collect()
    }

    #[test]
    fn pieces_follow_the_published_extent_around_the_end_of_the_terms() {
        let mut prefault = prefault();
        assert_eq!(pieces(&mut prefault), []);
        for (len, expected) in [(4, &[4][..]), (48, &[4, 16, 16, 8])] {
            let extent = Extent {
                start: 40 * PAGE,
                len: len * PAGE,
                is_huge: true,
            };
            prefault.publish(extent);
            assert_eq!(prefault.published(), extent);
            assert_eq!(pieces(&mut prefault), expected);
        }
    }

    #[test]
    fn an_overwritten_field_stays_within_the_terms() {
        let mut prefault = prefault();
        prefault.field.store_relaxed(-1);
        assert_eq!(pieces(&mut prefault).iter().sum::<usize>(), 48);
        prefault.field.store_relaxed(0);
        assert_eq!(pieces(&mut prefault), []);
    }
}
