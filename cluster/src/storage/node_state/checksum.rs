//! The checksum and the second copy of the entries in `node-state.dat` (08 §2.8).
//!
//! Both lie in the same sector as the entries, so a vote remains one atomic write. The copy in
//! another file cannot replace a lost sector, because Aeron or an older release may have voted since.

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::Disk;

use super::{
    CACHE_AT, CANDIDATE_AT, FILE_NAME, FOOTER_AT, Format, HEADER_LENGTH, ID_LENGTH, LENGTH, decode,
    i32_at, i64_at,
};
use crate::storage::{damage, record};

pub(super) const SECTOR: usize = 512;
const VERSION: Range<usize> = 0..4;
const CANDIDATE: Range<usize> = CANDIDATE_AT..FOOTER_AT;
const ENTRIES: Range<usize> = 0..CACHE_AT + HEADER_LENGTH + ID_LENGTH;
/// Padding in the Taranis entry. Older releases zero it, which shows that the copy is stale.
const MARKER: Range<usize> = 84..88;
const COPY: Range<usize> = 256..256 + ENTRIES.end;
const CHECKSUM: Range<usize> = COPY.end..COPY.end + 4;
/// A term that has risen by more than this since the copy was made is not taken for a vote.
const RISE_MAX: i64 = 1 << 24;

/// The result of checking the file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Intact,
    /// Aeron or an older release has written the file last.
    OtherWriter,
    /// The file is damaged, and this is its correct first sector.
    Repairable(Vec<u8>),
    /// The votes are unknown.
    Lost,
}

/// Returns the first sector of `file`, with `bytes` at offset `at` and a new copy and checksum.
pub(super) fn sector_with(file: &[u8], at: usize, bytes: &[u8]) -> Vec<u8> {
    let mut sector = file[..file.len().min(SECTOR)].to_vec();
    sector.resize(SECTOR, 0);
    sector[at..at + bytes.len()].copy_from_slice(bytes);
    sector[MARKER].copy_from_slice(b"copy");
    sector.copy_within(ENTRIES, COPY.start);
    let checksum = crc32fast::hash(&sector[ENTRIES]);
    sector[CHECKSUM].copy_from_slice(&checksum.to_le_bytes());
    sector
}

/// Checks the bytes of the file in a cluster directory.
pub(super) fn check(disk: &dyn Disk, directory: &Path, file: &[u8]) -> Finding {
    let Some(sector) = file.get(..SECTOR) else {
        return Finding::Lost;
    };
    if sector[MARKER] == [0; 4] {
        // An unknown version is no damage. Opening the file refuses it.
        return decode(&[&[0; 4], &file[VERSION.end..]].concat())
            .map_or(Finding::Lost, |_| Finding::OtherWriter);
    }
    let (entries, mut copy) = (&sector[ENTRIES], sector[COPY].to_vec());
    let matches = |bytes| sector[CHECKSUM] == crc32fast::hash(bytes).to_le_bytes();
    let repaired = |entries: &[u8]| Finding::Repairable(sector_with(sector, 0, entries));
    match (matches(entries), matches(&copy)) {
        (true, true) => return Finding::Intact,
        (true, false) => return repaired(entries),
        (false, false) if entries == copy && decode(entries).is_ok() => return repaired(entries),
        (false, false) => return Finding::Lost,
        (false, true) => {}
    }
    // A vote by Aeron changes the term and its timestamp, so more than one byte.
    if CANDIDATE.filter(|at| entries[*at] != copy[*at]).count() > 1 {
        let [now, before] = [entries, &copy].map(|it| i64_at(it, CANDIDATE_AT).unwrap_or(-1));
        if !(1..=RISE_MAX).contains(&now.saturating_sub(before)) {
            return Finding::Lost;
        }
        copy[CANDIDATE].copy_from_slice(&entries[CANDIDATE]);
    }
    // The tools of an older release change only the version when they add or remove a roster.
    let format = match record::read_in(disk, directory).map(|it| it.roster) {
        Ok(None) => Format::Static,
        _ => Format::Roster,
    };
    if i32_at(entries, 0) == Some(format.version()) {
        copy[VERSION].copy_from_slice(&entries[VERSION]);
    }
    if entries == copy {
        Finding::OtherWriter
    } else {
        repaired(&copy)
    }
}

/// Reads the file, or at least its first sector. Also returns whether the rest is missing or unreadable.
pub(super) fn read_sector(disk: &dyn Disk, path: &Path) -> io::Result<Option<(Vec<u8>, bool)>> {
    let Some(mut file) = damage::read(disk, path)? else {
        return Ok(None);
    };
    let is_incomplete = file.len() < LENGTH;
    if file.is_empty() {
        // An unreadable sector is most likely one of the unused ones.
        file.resize(SECTOR, 0);
        let length = disk.read_at(path, 0, &mut file).unwrap_or(0);
        file.truncate(length);
    }
    Ok(Some((file, is_incomplete)))
}

/// Repairs a damaged file, or moves it aside if its votes are unknown. Returns whether Aeron or an
/// older release has written it last. This function blocks.
pub fn repair(disk: &mut dyn Disk, directory: &Path) -> io::Result<bool> {
    let path = directory.join(FILE_NAME);
    let Some((file, is_incomplete)) = read_sector(disk, &path)? else {
        return Ok(false);
    };
    let finding = check(disk, directory, &file);
    let has_other_writer = finding == Finding::OtherWriter;
    let mut original = match finding {
        Finding::Lost => None,
        Finding::Repairable(sector) => Some(sector),
        _ if is_incomplete => Some(file),
        _ => return Ok(has_other_writer),
    };
    if let Some(original) = &mut original {
        original.resize(LENGTH, 0);
    }
    damage::resolve(disk, &path, original.as_deref())?;
    Ok(has_other_writer)
}
