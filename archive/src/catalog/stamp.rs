//! Stamps: hashes in catalog entries which say that a recording's checksum files are current.
//!
//! A stamp covers the entry's numbers and Aeron's checksum field. Aeron and earlier releases change
//! one of those whenever they change the recorded bytes, and thereby void the stamp. It also finds
//! and corrects a damaged byte among them.

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::Disk;

use super::{
    Recording,
    edit::recording_of,
    layout::{self, ENTRY_BLOCK_LENGTH, ENTRY_HEADER_LENGTH, ENTRY_STAMP, FILE_NAME, RawEntry},
};

/// The parts of an entry that its stamp covers.
const COVERED: [Range<usize>; 2] = [
    8..12,
    ENTRY_HEADER_LENGTH..ENTRY_HEADER_LENGTH + ENTRY_BLOCK_LENGTH,
];

/// Computes the stamp of an entry, which is two different CRCs.
pub(super) fn of(entry: &[u8]) -> [[u8; 4]; 2] {
    let bytes = COVERED.map(|it| entry.get(it).unwrap_or_default()).concat();
    [crc32fast::hash(&bytes), crc32c::crc32c(&bytes)].map(u32::to_le_bytes)
}

/// Returns how many of the two CRCs in an entry are right.
fn matches(entry: &[u8]) -> usize {
    let stored = entry[ENTRY_STAMP].chunks(4);
    stored
        .zip(of(entry))
        .filter(|(stored, computed)| stored == computed)
        .count()
}

/// Returns whether an entry has a valid stamp. One CRC is enough, because the other may be damaged.
pub(super) fn is_valid(entry: &[u8]) -> bool {
    matches(entry) > 0
}

/// Corrects the entries of a catalog file that differ from their stamps in one byte, in `file` and
/// on disk.
pub(super) fn correct(disk: &mut dyn Disk, directory: &Path, file: &mut [u8]) -> io::Result<()> {
    let Ok((_, alignment)) = layout::decode_header(file) else {
        return Ok(());
    };
    let (path, mut next) = (directory.join(FILE_NAME), layout::HEADER_LENGTH);
    while let Ok(Some(RawEntry { frame, .. })) = RawEntry::decode(file, next, alignment) {
        let at = next;
        next += frame.len() as u64;
        if frame[ENTRY_STAMP] == [0; 8] || is_valid(frame) {
            continue;
        }
        let original = original(frame).filter(|original| {
            match (recording_of(original), recording_of(frame)) {
                (Ok(before), Ok(after)) => !is_deliberate(disk, directory, &before, &after),
                (before, _) => before.is_ok(),
            }
        });
        let name = path.display();
        if let Some(original) = original {
            tracing::warn!(
                "{name} had a damaged byte in the entry at offset {at}, which is repaired"
            );
            file[at as usize..next as usize].copy_from_slice(&original);
        } else if recording_of(frame).is_err() {
            continue;
        } else {
            tracing::warn!(
                "{name}: another program has changed the entry at offset {at}, or it is damaged. \
                 The data that its recording has so far is no longer verified"
            );
            file[at as usize..][ENTRY_STAMP].fill(0);
        }
        disk.write_at(&path, at, &file[at as usize..next as usize])?;
        disk.sync(&path)?;
    }
    Ok(())
}

/// Returns the entry that has this one's stamp and differs from it in one byte.
fn original(entry: &[u8]) -> Option<Vec<u8>> {
    let mut candidate = entry.to_vec();
    for at in COVERED.into_iter().flatten().filter(|at| *at < entry.len()) {
        for value in 0..=u8::MAX {
            candidate[at] = value;
            if matches(&candidate) == 2 {
                return Some(candidate);
            }
        }
        candidate[at] = entry[at];
    }
    None
}

/// Returns whether the segment files agree with a changed start or stop position. A truncation, a
/// purge or a migration by another program can change as little as one byte.
fn is_deliberate(disk: &dyn Disk, directory: &Path, before: &Recording, after: &Recording) -> bool {
    let has_data = |recording: &Recording, position: i64| {
        let (segment, mut bytes) = (recording.segment_of(position), vec![0; 64 << 10]);
        let at = (position - segment.base).cast_unsigned();
        disk.read_at(&segment.path_in(directory), at, &mut bytes)
            .is_ok()
            && bytes.iter().any(|byte| *byte != 0)
    };
    let (old, new) = (before.start_position, after.start_position);
    if old < new {
        return new == before.segment_base(new);
    }
    if new < old {
        return old == before.segment_base(old) && has_data(after, new);
    }
    let stops = before
        .stop
        .zip(after.stop)
        .map(|(old, new)| (old.position, new.position));
    stops.is_some_and(|(old, new)| old != new && has_data(before, old.min(new)) == (old < new))
}
