//! What the progress file holds about the entries that are only in memory. With it, the end of a
//! recording can be verified after a kill, without a system call for each message.

use taranis_runtime::mem::{Region, Word32};

use super::{SECTOR, entry::hash};

/// The number of sectors in a ring. That is twice the data after which entries are stored.
const RING_SECTORS: usize = 1024;

/// A summary of the entries that are only in memory. It shows whether any of their sectors is
/// damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unstored {
    /// The position of the first such sector.
    pub(crate) from: i64,
    /// The wrapping sum of the CRCs from there to the recorded position.
    pub(crate) crc_sum: u32,
}

impl Unstored {
    /// Encodes the summary, and a hash that ties it to the recorded position.
    #[inline]
    pub(crate) fn encode(self, recorded: i64) -> [i64; 2] {
        let word = (recorded - self.from) << 32 | i64::from(self.crc_sum);
        [word, hash(recorded, word.cast_unsigned()).cast_signed()]
    }

    pub(crate) fn decode(words: [i64; 2], recorded: i64) -> Option<Self> {
        let from = recorded.checked_sub(words[0] >> 32)?;
        let crc_sum = words[0] as u32;
        Some(Self { from, crc_sum }).filter(|it| it.encode(recorded) == words)
    }
}

/// The ring that holds the CRCs of a recording's latest sectors. If the summary shows damage, the ring
/// tells which sectors are sound nevertheless.
///
/// A CRC is stored XORed with its sector's number, so an outdated or damaged word confirms nothing.
#[derive(Debug)]
pub(crate) struct CrcRing(Vec<Word32>);

/// A copy of a [`CrcRing`]. It is empty if the recording had none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentCrcs(Vec<i32>);

impl CrcRing {
    /// The length in bytes.
    pub(crate) const LENGTH: usize = RING_SECTORS * size_of::<i32>();

    pub(crate) fn over(region: &Region) -> Self {
        let word = |index| region.word32(index * size_of::<i32>());
        let words: Result<_, _> = (0..RING_SECTORS).map(word).collect();
        Self(words.expect("the region has a ring's length"))
    }

    /// Stores the CRC of the sector at `position`.
    #[inline]
    pub(crate) fn store(&self, position: i64, crc: u32) {
        let (index, word) = word_of(position, crc);
        self.0[index].store_relaxed(word);
    }

    pub(crate) fn read(&self) -> RecentCrcs {
        RecentCrcs(self.0.iter().map(Word32::load_relaxed).collect())
    }
}

impl RecentCrcs {
    /// Returns whether the sector at `position` was recorded with this CRC.
    pub(super) fn confirms(&self, position: i64, crc: u32) -> bool {
        self.saved(position) == Some(crc)
    }

    /// Returns the CRC with which the sector at `position` was recorded. That of an outdated word matches nothing.
    pub(super) fn saved(&self, position: i64) -> Option<u32> {
        let (index, number) = word_of(position, 0);
        Some((self.0.get(index)? ^ number).cast_unsigned())
    }
}

/// Returns the index and the value of a sector's word in a ring.
#[inline]
const fn word_of(position: i64, crc: u32) -> (usize, i32) {
    let number = position.cast_unsigned() / SECTOR.cast_unsigned();
    (
        number as usize % RING_SECTORS,
        (crc ^ number as u32).cast_signed(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ring_confirms_only_the_crc_that_was_last_stored_for_a_sector() {
        let (ring, lap) = (CrcRing::over(&Region::heap(CrcRing::LENGTH)), 1024 * SECTOR);
        for position in [SECTOR, 2 * SECTOR, lap + SECTOR] {
            ring.store(position, 77);
        }
        let recent = ring.read();
        assert!(recent.confirms(2 * SECTOR, 77) && recent.confirms(lap + SECTOR, 77));
        assert!(!recent.confirms(2 * SECTOR, 78), "other data");
        assert!(!recent.confirms(SECTOR, 77), "overwritten");
        assert!(!recent.confirms(lap + 2 * SECTOR, 77), "outdated");
        assert!(!RecentCrcs::default().confirms(0, 0));
    }
}
