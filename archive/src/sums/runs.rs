//! Verifies a run of whole sectors with one CRC, which is several times as fast as one for each sector.
//!
//! A CRC is linear, so that of a run follows from those of its sectors. Damage within one sector changes
//! both alike. Damage to several sectors cancels out with a probability of 2⁻³².

use std::{array, sync::LazyLock};

use crc32fast::Hasher;

use super::{ENTRY, Entry, SECTOR};

/// What each byte of a CRC contributes to the CRC of the same data with another sector after it.
static SHIFT: LazyLock<[[u32; 256]; 4]> = LazyLock::new(|| {
    let shifted = |crc| {
        let mut hasher = Hasher::new_with_initial(crc);
        hasher.update(&[0; SECTOR as usize]);
        hasher.finalize()
    };
    let of_zeros = shifted(0);
    array::from_fn(|index| array::from_fn(|byte| shifted((byte as u32) << (8 * index)) ^ of_zeros))
});

/// Returns whether the sectors from `position` on match their entries. `words` holds the encoded entries.
/// The result is also false if one of those is invalid, or covers only a part of its sector.
pub(super) fn is_sound(position: i64, words: &[u8], sectors: &[u8]) -> bool {
    let (shift, (words, _)) = (&*SHIFT, words.as_chunks::<{ ENTRY as usize }>());
    let positions = (position..).step_by(SECTOR as usize);
    let expected = words
        .iter()
        .zip(positions)
        .try_fold(0, |crc: u32, (word, at)| {
            let entry = Entry::decode(u64::from_le_bytes(*word), at)?;
            let parts = crc.to_le_bytes().into_iter().zip(shift);
            let crc = parts.fold(entry.crc, |crc, (byte, table)| {
                crc ^ table[usize::from(byte)]
            });
            (i64::from(entry.length) == SECTOR).then_some(crc)
        });
    expected == Some(crc32fast::hash(sectors))
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: i64 = 7 * SECTOR;

    fn words_of(sectors: &[u8], length: usize) -> Vec<u8> {
        let each = sectors.chunks(SECTOR as usize).zip(0..);
        each.flat_map(|(it, index)| {
            Entry::of(&it[..length])
                .encode(AT + index * SECTOR)
                .to_le_bytes()
        })
        .collect()
    }

    #[test]
    fn a_run_is_sound_only_if_no_bit_of_its_sectors_or_entries_has_changed() {
        let mut rng = fastrand::Rng::with_seed(1);
        let sectors: Vec<_> = (0..5 * SECTOR).map(|_| rng.u8(..)).collect();
        let words = words_of(&sectors, 512);
        assert!(is_sound(AT, &words, &sectors));
        assert!(!is_sound(AT + SECTOR, &words, &sectors));
        assert!(!is_sound(AT, &words_of(&sectors, 480), &sectors));
        let flipped = |bytes: &[u8], bit: usize| {
            let mut bytes = bytes.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        };
        assert!((0..8 * sectors.len()).all(|bit| !is_sound(AT, &words, &flipped(&sectors, bit))));
        assert!((0..8 * words.len()).all(|bit| !is_sound(AT, &flipped(&words, bit), &sectors)));
        let mut swapped = sectors.clone();
        swapped[..1024].rotate_left(512);
        assert!(!is_sound(AT, &words, &swapped));
    }
}
