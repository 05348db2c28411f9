//! Stores Aeron's checksums in the frames of a segment, and keeps its sector checksums in force (07 §10.1).
//!
//! The sector checksums are changed before the frames. After an interruption, each sector therefore matches either
//! as it is or as it will be, and a second run can tell that from damage.

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::Disk;

use crate::{
    frame::put_session_id,
    segment::SegmentName,
    sums::{self, CHUNK, Entry, SECTOR, Verdict},
};

/// The checksums that the frames of one segment are to get.
pub(super) struct FrameChecksums<'a> {
    pub(super) directory: &'a Path,
    pub(super) segment: SegmentName,
    /// The recorded positions in the segment.
    pub(super) range: Range<i64>,
    /// Each frame's offset in the file and its checksum, in order.
    pub(super) frames: Vec<(u64, i32)>,
}

/// Whole sectors, before and after the change.
struct Chunk {
    range: Range<i64>,
    offset: u64,
    old: Vec<u8>,
    new: Vec<u8>,
}

impl FrameChecksums<'_> {
    /// Returns whether each sector matches its checksum, before or after the change.
    pub(super) fn is_sound(&self, disk: &dyn Disk) -> io::Result<bool> {
        for range in self.ranges() {
            let chunk = self.read(disk, range)?;
            let words = sums::scan::words(disk, self.directory, self.segment, &chunk.range)?;
            if words.is_some_and(|it| chunk.entries(&it).is_none()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes the checksum file match the changed frames, if the segment has one.
    pub(super) fn store_sector_checksums(&self, disk: &mut dyn Disk) -> io::Result<()> {
        let (path, mut has_written) = (sums::path_of(self.directory, self.segment), false);
        for range in self.ranges() {
            let chunk = self.read(disk, range)?;
            let words = sums::scan::words(disk, self.directory, self.segment, &chunk.range)?;
            if let Some(words) = words.filter(|_| chunk.old != chunk.new) {
                let entries = chunk.entries(&words).ok_or(io::ErrorKind::InvalidData)?;
                let at = sums::offset_of(self.segment, chunk.range.start);
                disk.write_at(&path, at, entries.as_flattened())?;
                has_written = true;
            }
        }
        if has_written {
            disk.sync(&path)
        } else {
            Ok(())
        }
    }

    pub(super) fn store(&self, disk: &mut dyn Disk) -> io::Result<()> {
        let path = self.segment.path_in(self.directory);
        for range in self.ranges() {
            let chunk = self.read(disk, range)?;
            if chunk.old != chunk.new {
                disk.write_at(&path, chunk.offset, &chunk.new)?;
            }
        }
        disk.sync(&path)
    }

    fn ranges(&self) -> impl Iterator<Item = Range<i64>> + use<> {
        let Range { start, end } = self.range;
        let begins = (start & -CHUNK..end).step_by(CHUNK as usize);
        begins.map(move |it| it.max(start)..(it + CHUNK).min(end))
    }

    fn read(&self, disk: &dyn Disk, range: Range<i64>) -> io::Result<Chunk> {
        let whole = sums::widen(&range, SECTOR);
        let [offset, end] = [whole.start, whole.end].map(|it| (it - self.segment.base) as u64);
        let mut old = vec![0; (end - offset) as usize];
        disk.read_at(&self.segment.path_in(self.directory), offset, &mut old)?;
        let mut new = old.clone();
        let first = self.frames.partition_point(|it| it.0 < offset);
        for (at, checksum) in self.frames[first..].iter().take_while(|it| it.0 < end) {
            put_session_id(&mut new[(at - offset) as usize..], *checksum);
        }
        Ok(Chunk {
            range,
            offset,
            old,
            new,
        })
    }
}

impl Chunk {
    /// Returns the entries for the new bytes in place of `words`, unless a sector is damaged.
    fn entries(&self, words: &[u64]) -> Option<Vec<[u8; 8]>> {
        let [old, new] = [&self.old, &self.new].map(|it| it.chunks(SECTOR as usize));
        let sectors = sums::sectors(self.range.clone()).zip(old.zip(new));
        let entries = sectors
            .zip(words)
            .map(|(((at, length), (old, new)), &word)| {
                let word = match Verdict::of(word, at, old, length) {
                    Verdict::Sound | Verdict::EntryDamaged => {
                        let entry =
                            Entry::decode(word, at).unwrap_or_else(|| Entry::of(&old[..length]));
                        let crc = Entry::of(&new[..entry.length.into()]).crc;
                        Entry { crc, ..entry }.encode(at)
                    }
                    Verdict::Unchecked => word,
                    Verdict::Damaged => {
                        (Verdict::of(word, at, new, length) == Verdict::Sound).then_some(word)?
                    }
                };
                Some(word.to_le_bytes())
            });
        entries.collect()
    }
}
