//! The entry that a checksum file has for one sector. It is a little-endian 64-bit word:
//!
//! ```text
//!   bit 0 CRC-32   32 length / 32   37 frame end / 32   42 adopted   43 hash
//! ```
//!
//! The hash covers the other bits and the position. It tells a damaged or misplaced entry from
//! damaged data. The CRC is stored XORed with the sector's number, so that each half of the word
//! is valid only in its place.

use super::SECTOR;

/// The unit of an entry's lengths, which is the alignment of frames.
const UNIT: usize = 32;
const FIELD_BITS: u32 = 43;

/// The checksum of the first bytes of a sector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) crc: u32,
    /// The number of bytes covered. A sector that was recorded without checksums has 0.
    pub(crate) length: u16,
    /// An offset in the sector at which a frame ends, or 0 if none is known. Recovery scans the
    /// frames from there, so that it does not take a damaged header for the recording's end.
    pub(crate) frame_end: u16,
    /// Whether recovery has computed the entry from data that a power failure may have torn.
    pub(crate) is_adopted: bool,
}

/// What the comparison of a sector with its entry shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Sound,
    /// The entry is damaged, but what remains of it proves that the data is sound.
    EntryDamaged,
    /// The sector was recorded without checksums.
    Unchecked,
    Damaged,
}

impl Entry {
    /// Returns the entry for the recorded bytes of a sector.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let mut entry = Self::default();
        entry.append(bytes);
        entry.frame_end = entry.length % SECTOR as u16;
        entry
    }

    /// Returns an entry that these bytes do not match, whatever is appended to both.
    pub(crate) fn of_damaged(bytes: &[u8]) -> Self {
        let entry = Self::of(bytes);
        let crc = !entry.crc;
        Self { crc, ..entry }
    }

    #[inline]
    pub(crate) fn append(&mut self, bytes: &[u8]) {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.crc);
        hasher.update(bytes);
        self.crc = hasher.finalize();
        self.length += bytes.len() as u16;
    }

    /// Encodes the entry of the sector at `position`. The word is never 0.
    #[inline]
    pub(crate) fn encode(self, position: i64) -> u64 {
        let units = |bytes| u64::from(bytes) / UNIT as u64;
        let fields = u64::from(self.crc ^ (position / SECTOR) as u32)
            | units(self.length) << 32
            | units(self.frame_end) << 37
            | u64::from(self.is_adopted) << 42;
        fields | (hash(position, fields) >> FIELD_BITS).max(1) << FIELD_BITS
    }

    /// Returns the entry of the sector at `position`, unless the word is 0 or damaged.
    #[inline]
    pub(crate) fn decode(word: u64, position: i64) -> Option<Self> {
        Some(Self::fields(word, position)).filter(|it| {
            it.encode(position) == word && it.frame_end <= it.length && it.length <= SECTOR as u16
        })
    }

    #[inline]
    fn fields(word: u64, position: i64) -> Self {
        let bytes = |shift: u32| (word >> shift & 31) as u16 * UNIT as u16;
        Self {
            crc: word as u32 ^ (position / SECTOR) as u32,
            length: bytes(32),
            frame_end: bytes(37),
            is_adopted: word >> 42 & 1 == 1,
        }
    }

    /// Returns whether the covered bytes of a whole sector have this checksum.
    #[inline]
    pub(crate) fn matches(self, sector: &[u8]) -> bool {
        crc32fast::hash(&sector[..self.length.into()]) == self.crc
    }
}

impl Verdict {
    /// Judges the first `length` bytes of the whole sector at `position` by its entry.
    #[inline]
    pub(crate) fn of(word: u64, position: i64, sector: &[u8], length: usize) -> Self {
        match Entry::decode(word, position) {
            Some(entry) if entry.length == 0 => Self::Unchecked,
            Some(entry) if length <= entry.length.into() && entry.matches(sector) => Self::Sound,
            None if word != 0 && half_matches(word, position, sector, length) => Self::EntryDamaged,
            _ => Self::Damaged,
        }
    }
}

/// Returns whether either half of a damaged word is what the sector's entry would have.
#[cold]
fn half_matches(word: u64, position: i64, sector: &[u8], length: usize) -> bool {
    let mut lengths = (length.next_multiple_of(UNIT)..=sector.len()).step_by(UNIT);
    lengths.any(|length| {
        let Entry { crc, length, .. } = Entry::of(&sector[..length]);
        let difference = Entry {
            crc,
            length,
            ..Entry::fields(word, position)
        }
        .encode(position)
            ^ word;
        difference as u32 == 0 || difference >> 32 == 0
    })
}

/// Hashes a word together with its position. The high bits depend on all bits of both.
#[inline]
pub(super) fn hash(position: i64, word: u64) -> u64 {
    const ODD: u64 = 0x9E37_79B9_7F4A_7C15;
    let mixed = ((!position).cast_unsigned().wrapping_mul(ODD) ^ word).wrapping_mul(ODD);
    (mixed ^ mixed >> 32).wrapping_mul(ODD)
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: i64 = 7 * SECTOR;

    fn sector() -> Vec<u8> {
        (0..SECTOR).map(|at| (at * 7) as u8).collect()
    }

    #[test]
    fn every_flipped_bit_of_the_covered_bytes_is_damage() {
        let word = Entry::of(&sector()[..96]).encode(AT);
        for bit in 0..8 * SECTOR as usize {
            let mut bytes = sector();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let expected = if bit < 8 * 96 {
                Verdict::Damaged
            } else {
                Verdict::Sound
            };
            assert_eq!(Verdict::of(word, AT, &bytes, 96), expected, "bit {bit}");
        }
    }

    #[test]
    fn an_entry_with_a_flipped_bit_still_tells_sound_data_from_damaged_data() {
        let (word, mut damaged) = (Entry::of(&sector()).encode(AT), sector());
        damaged[100] ^= 4;
        for word in (0..64).map(|bit| word ^ 1 << bit) {
            assert_eq!(Verdict::of(word, AT, &sector(), 64), Verdict::EntryDamaged);
            assert_eq!(Verdict::of(word, AT, &damaged, 64), Verdict::Damaged);
        }
    }

    #[test]
    fn a_sector_that_is_misplaced_together_with_its_entry_is_damaged() {
        let word = Entry::of(&sector()).encode(AT);
        for position in (9..40).map(|bit| AT + (1 << bit)) {
            assert_eq!(
                Verdict::of(word, position, &sector(), 512),
                Verdict::Damaged
            );
        }
    }

    #[test]
    fn a_missing_or_outdated_entry_verifies_nothing() {
        let short = Entry::of(&sector()[..96]).encode(AT);
        let misplaced = Entry::default().encode(AT + SECTOR);
        for word in [0, short, misplaced] {
            assert_eq!(Verdict::of(word, AT, &sector(), 128), Verdict::Damaged);
        }
    }
}
