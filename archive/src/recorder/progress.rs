//! The progress file, which holds the written position of each active recording in shared memory
//! that outlives the process. Crash recovery reads it.
//!
//! ```text
//!   0        64                               69,632
//!   ├────────┼──────┬──────┬─────────────────┬┼──────┬──────┬──────────────┐
//!   │ header │ slot │ slot │ … 1,024 of them ││ ring │ ring │ … 16 of them │
//!   └────────┴──────┴──────┴─────────────────┴┴──────┴──────┴──────────────┘
//!   header   0 version   8 page cache id, low half   16 page cache id, high half
//!   slot     0 recording id + 1, or 0 if the slot is free   8 run tag   16 position
//!            24 summary of the checksums that are not stored yet   32 hash of it and the position
//!   ring     the CRCs of the latest 1,024 sectors of the slot with the same index
//! ```
//!
//! The run tag identifies the start or the extension of the recording that the position belongs to.
//! The page cache id (`boot_id` in the code) changes whenever unsynced data may have been lost.
//! Earlier releases stored the kernel's boot id there.
//!
//! | Field | Single writer | Ordering | Reader |
//! |---|---|---|---|
//! | position | The recorder, after each completed write and *before* it updates the `rec-pos` counter | Release | The next startup |
//! | run tag, id | The recorder: position and tag first, then the id. The id is reset to 0 at the end. | Release | The next startup |
//!
//! The file is memory-mapped and never synced. When the process is killed, all of its stores remain
//! in the page cache, as do all of its completed writes. The saved position is then at least the
//! acknowledged position, and every byte before it has been written. Neither guarantee holds after
//! a power failure, which recovery detects by the page cache id.
//!
//! On file systems where a store to a mapping could need space on a full disk
//! ([`RegionSource::open_own`]), the file holds no positions, only the id. Those file systems
//! report which ranges of a segment file were written, so recovery can still judge the last frame
//! reliably.

use std::{collections::BTreeMap, io, path::Path};

use taranis_runtime::mem::{OutOfRegion, Region, RegionSource, Word64};

use super::Recorded;
use crate::{
    io_failure::is_absent,
    sums::{CrcRing, RecentCrcs, SumWriter, Unstored},
};

/// The name of the progress file in the archive directory.
pub const FILE_NAME: &str = "archive-recorded.dat";
/// The number of slots. A recording that gets no slot is recovered as in Aeron, by scanning its
/// frames.
pub(crate) const SLOTS: usize = 1024;

const VERSION: i64 = 1;
const HEADER_LENGTH: usize = 64;
const BOOT_ID_AT: usize = 8;
/// Each slot has its own cache line, because recorders on several threads may write to slots.
const SLOT_LENGTH: usize = 64;
const TAG_AT: usize = 8;
const POSITION_AT: usize = 16;
const UNSTORED_AT: usize = 24;
/// The end of the slots, and of the files of earlier releases.
const SLOTS_END: usize = HEADER_LENGTH + SLOTS * SLOT_LENGTH;
/// The number of slots that have a ring. Slots are claimed in order, so a cluster's log gets one.
const RINGS: usize = 16;
const RINGS_AT: usize = SLOTS_END.next_multiple_of(CrcRing::LENGTH);
const LENGTH: usize = RINGS_AT + RINGS * CrcRing::LENGTH;

/// The progress file, which has a slot for each active recording.
///
/// # Threading
/// One agent claims and frees slots. A claimed slot belongs to the recorder of its recording.
#[derive(Debug)]
pub struct Progress {
    slots: Vec<SlotFields>,
}

/// One recording's slot in the progress file. Release it with `Progress::free`.
#[derive(Debug)]
pub struct ProgressSlot {
    index: usize,
    position: Word64,
    unstored: [Word64; 2],
    ring: Option<CrcRing>,
}

#[derive(Debug)]
struct SlotFields {
    id: Word64,
    tag: Word64,
    position: Word64,
    unstored: [Word64; 2],
    ring: Option<Region>,
    taken: bool,
}

impl Progress {
    /// Creates a new progress file in place of the one that recovery has read. On a full disk, the
    /// old file is cleared and reused. Without a page cache id (`boot_id`), recovery will ignore
    /// the file.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn create(
        names: &dyn RegionSource,
        path: &Path,
        boot_id: Option<u128>,
    ) -> io::Result<Self> {
        let region = match names.create_own(path, LENGTH) {
            Ok(region) => region,
            Err(refused) => emptied(names, path).ok_or(refused)?,
        };
        let progress = Self::over(&region, boot_id).map_err(io::Error::other)?;
        // If this write fails on a full disk, old slots stay in the file. That is harmless, because
        // the recordings or extensions that they describe have ended.
        let _ = region.write_out();
        Ok(progress)
    }

    fn over(region: &Region, boot_id: Option<u128>) -> Result<Self, OutOfRegion> {
        let slots = (0..SLOTS).map(|index| SlotFields::of(region, index));
        let slots = slots.collect::<Result<_, _>>()?;
        if let Some(boot_id) = boot_id {
            let (low, high) = halves(boot_id);
            region.word64(BOOT_ID_AT)?.store_relaxed(low);
            region.word64(BOOT_ID_AT + 8)?.store_relaxed(high);
            region.word64(0)?.store_release(VERSION);
        }
        Ok(Self { slots })
    }

    /// Claims a slot for a recording that is being started or extended, and is already written up
    /// to `position`. `tag` identifies this start or extension. Returns `None` if all slots are in
    /// use.
    pub fn claim(&mut self, recording_id: i64, tag: i64, position: i64) -> Option<ProgressSlot> {
        let index = self.slots.iter().position(|words| !words.taken)?;
        let words = &mut self.slots[index];
        words.taken = true;
        words.unstored[1].store_relaxed(0);
        words.position.store_relaxed(position);
        words.tag.store_relaxed(tag);
        words.id.store_release(recording_id.wrapping_add(1));
        Some(ProgressSlot {
            index,
            position: words.position.clone(),
            unstored: words.unstored.clone(),
            ring: words.ring.as_ref().map(CrcRing::over),
        })
    }

    /// Frees a slot. Call this only once the recording's stop position is in the catalog file.
    pub(crate) fn free(&mut self, slot: &ProgressSlot) {
        let words = &mut self.slots[slot.index];
        words.id.store_release(0);
        words.taken = false;
    }
}

/// Opens and zeroes the previous archive's file, whose blocks are already allocated.
fn emptied(names: &dyn RegionSource, path: &Path) -> Option<Region> {
    let region = names.open_own(path).ok()?;
    if ![SLOTS_END, LENGTH].contains(&region.len()) {
        return None;
    }
    region.zero(0, region.len()).ok()?;
    Some(region)
}

impl ProgressSlot {
    /// Saves the recorded position. Call this before updating the `rec-pos` counter.
    #[inline]
    pub fn advance(&self, recorded: Recorded) {
        self.position.store_release(recorded.position());
    }

    /// Saves the checksums up to the recorded position that are only in memory. Those before `from`
    /// are saved already.
    #[inline]
    pub(super) fn save_sums(&self, sums: &SumWriter, from: i64, recorded: Recorded) {
        if let Some(ring) = &self.ring {
            sums.visit_crcs(from, |position, crc| ring.store(position, crc));
        }
        let summary = sums.unstored().encode(recorded.position());
        for (word, value) in self.unstored.iter().zip(summary) {
            word.store_release(value);
        }
    }
}

impl SlotFields {
    fn of(region: &Region, index: usize) -> Result<Self, OutOfRegion> {
        let at = HEADER_LENGTH + index * SLOT_LENGTH;
        let ring_at = RINGS_AT + index * CrcRing::LENGTH;
        Ok(Self {
            id: region.word64(at)?,
            tag: region.word64(at + TAG_AT)?,
            position: region.word64(at + POSITION_AT)?,
            unstored: [
                region.word64(at + UNSTORED_AT)?,
                region.word64(at + UNSTORED_AT + 8)?,
            ],
            ring: region.part(ring_at, CrcRing::LENGTH).ok(),
            taken: false,
        })
    }
}

/// The recorded positions that a previous archive saved in the progress file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    recorded: BTreeMap<(i64, i64), (i64, Option<Unstored>, RecentCrcs)>,
    is_of_this_boot: bool,
}

impl Evidence {
    /// Reads the progress file at startup, before [`Progress::create`] replaces it. The result is
    /// empty if the file is missing, has another version, or was written before a reboot.
    ///
    /// # Errors
    /// Any other I/O error.
    pub fn read(names: &dyn RegionSource, path: &Path, boot_id: Option<u128>) -> io::Result<Self> {
        match names.open(path) {
            Ok(region) => Ok(Self::of(&region, boot_id).unwrap_or_default()),
            Err(error) if is_absent(error.kind()) => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }

    /// Like `read`, but accepts a file that stores either `page_cache_id` or `boot_id`. Earlier
    /// releases stored the boot id.
    pub(crate) fn read_either(
        names: &dyn RegionSource,
        path: &Path,
        page_cache_id: Option<u128>,
        boot_id: Option<u128>,
    ) -> io::Result<Self> {
        let evidence = Self::read(names, path, page_cache_id)?;
        if evidence.is_of_this_boot {
            return Ok(evidence);
        }
        Self::read(names, path, boot_id)
    }

    fn of(region: &Region, boot_id: Option<u128>) -> Option<Self> {
        let word = |at| Some(region.word64(at).ok()?.load_acquire());
        let boot = (word(BOOT_ID_AT)?, word(BOOT_ID_AT + 8)?);
        if word(0)? != VERSION || boot != halves(boot_id?) {
            return None;
        }
        let mut recorded = BTreeMap::new();
        for index in 0..SLOTS {
            let slot = SlotFields::of(region, index).ok()?;
            let id = slot.id.load_acquire();
            if id != 0 {
                let run = (id.wrapping_sub(1), slot.tag.load_acquire());
                let position = slot.position.load_acquire();
                let words = slot.unstored.map(|word| word.load_acquire());
                let recent = slot
                    .ring
                    .map(|it| CrcRing::over(&it).read())
                    .unwrap_or_default();
                recorded.insert(run, (position, Unstored::decode(words, position), recent));
            }
        }
        Some(Self {
            recorded,
            is_of_this_boot: true,
        })
    }

    /// Returns whether the page cache has survived since the file was written, so that no completed
    /// write can have been lost.
    pub(crate) fn is_of_this_boot(&self) -> bool {
        self.is_of_this_boot
    }

    /// Returns the position that was saved for the recording's start or extension that `tag`
    /// identifies.
    pub fn recorded(&self, recording_id: i64, tag: i64) -> Option<i64> {
        Some(self.recorded.get(&(recording_id, tag))?.0)
    }

    /// Like [`Self::recorded`], if an intact summary of the last checksums goes with the position.
    pub(crate) fn unstored(
        &self,
        recording_id: i64,
        tag: i64,
    ) -> Option<(i64, Unstored, &RecentCrcs)> {
        let (position, unstored, recent) = self.recorded.get(&(recording_id, tag))?;
        Some((*position, (*unstored)?, recent))
    }
}

fn halves(boot_id: u128) -> (i64, i64) {
    (boot_id as i64, (boot_id >> 64) as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A saved position is valid only until the next reboot, and only for the recording's start or
    /// extension that saved it (a deviation from 07 §9).
    #[test]
    fn a_saved_position_is_valid_only_in_the_same_boot_and_for_the_same_start_or_extension() {
        let region = Region::heap(LENGTH);
        let boot = Some(7 << 64 | 9);
        let mut progress = Progress::over(&region, boot).unwrap();
        let first = progress.claim(0, 11, 64).unwrap();
        let second = progress.claim(5, 12, 0).unwrap();
        first.advance(Recorded::completed(4096));
        second.advance(Recorded::completed(96));
        progress.free(&second);

        let evidence = Evidence::of(&region, boot).unwrap();
        assert_eq!(evidence.recorded(0, 11), Some(4096));
        assert_eq!(evidence.recorded(0, 12), None, "another run");
        assert_eq!(evidence.recorded(5, 12), None, "freed");
        assert_eq!(Evidence::of(&region, Some(9)), None, "another boot");
        assert_eq!(Evidence::of(&region, None), None);
        assert_eq!(Evidence::of(&Region::heap(LENGTH), Some(0)), None);
        assert_eq!(Evidence::of(&Region::heap(64), boot), None);
        let third = progress.claim(6, 13, 32).unwrap();
        assert_eq!(third.index, 1, "a freed slot is used again");
    }

    #[test]
    fn a_file_of_an_earlier_release_has_slots_without_rings() {
        let region = Region::heap(SLOTS_END);
        let slot = Progress::over(&region, Some(1))
            .unwrap()
            .claim(3, 4, 96)
            .unwrap();
        assert!(slot.ring.is_none());
        assert_eq!(
            Evidence::of(&region, Some(1)).unwrap().recorded(3, 4),
            Some(96)
        );
    }

    #[test]
    fn slots_are_bounded() {
        let mut progress = Progress::over(&Region::heap(LENGTH), Some(1)).unwrap();
        for id in 0..SLOTS as i64 {
            assert!(progress.claim(id, 0, 0).is_some());
        }
        assert!(progress.claim(-5, 0, 0).is_none());
    }
}
