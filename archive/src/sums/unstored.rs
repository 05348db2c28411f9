//! What the progress file holds about the entries that are only in memory. With it, the end of a
//! recording can be verified after a kill, without a system call for each message.

use taranis_runtime::mem::Region;

use super::{SECTOR, entry::hash};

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

/// A copy of the ring that holds the CRCs of a recording's latest sectors. If the summary shows
/// damage, the ring tells which sectors are sound nevertheless. It may be empty.
///
/// A CRC is stored XORed with its sector's number, so an outdated or damaged word confirms nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentCrcs(Vec<u8>);

impl RecentCrcs {
    /// The length of a ring in bytes. It covers twice the data after which entries are stored.
    pub(crate) const RING_LENGTH: usize = 4096;

    /// Stores the CRC of the sector at `position` in a ring.
    #[inline]
    pub(crate) fn store(ring: &Region, position: i64, crc: u32) {
        let (at, word) = Self::word(position, crc);
        ring.write(at, &word).expect("the word lies in the ring");
    }

    pub(crate) fn read(ring: &Region) -> Self {
        let mut bytes = vec![0; ring.len()];
        ring.read(0, &mut bytes).expect("the lengths are equal");
        Self(bytes)
    }

    /// Returns whether the sector at `position` was recorded with this CRC.
    pub(super) fn confirms(&self, position: i64, crc: u32) -> bool {
        let (at, word) = Self::word(position, crc);
        self.0.get(at..at + word.len()) == Some(&word)
    }

    #[inline]
    const fn word(position: i64, crc: u32) -> (usize, [u8; 4]) {
        let number = position.cast_unsigned() / SECTOR.cast_unsigned();
        let at = number as usize * size_of::<u32>() % Self::RING_LENGTH;
        (at, (crc ^ number as u32).to_le_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ring_confirms_only_the_crc_that_was_last_stored_for_a_sector() {
        let (ring, lap) = (Region::heap(RecentCrcs::RING_LENGTH), 1024 * SECTOR);
        for position in [SECTOR, 2 * SECTOR, lap + SECTOR] {
            RecentCrcs::store(&ring, position, 77);
        }
        let recent = RecentCrcs::read(&ring);
        assert!(recent.confirms(2 * SECTOR, 77) && recent.confirms(lap + SECTOR, 77));
        assert!(!recent.confirms(2 * SECTOR, 78), "other data");
        assert!(!recent.confirms(SECTOR, 77), "overwritten");
        assert!(!recent.confirms(lap + 2 * SECTOR, 77), "outdated");
        assert!(!RecentCrcs::default().confirms(0, 0));
    }
}
