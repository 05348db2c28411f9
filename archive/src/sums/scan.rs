//! Reads segments together with their checksums, for code that may block.

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::{Disk, OsDisk};

use super::{CHUNK, ENTRY, Entry, PAGE, SECTOR, Verdict, offset_of, path_of, sectors, widen};
use crate::{
    catalog::{Catalog, Recording},
    io_failure::is_damage,
    segment::SegmentName,
};

/// One sector of a recording.
pub(crate) struct Sector<'a> {
    pub(crate) position: i64,
    /// The number of its bytes that lie before the end of the scan.
    pub(crate) length: usize,
    /// The whole sector, if it could be read.
    pub(crate) bytes: Option<&'a [u8]>,
    /// Whether the file ends before `length`. Zeros then stand for the missing bytes.
    pub(crate) is_short: bool,
    /// The encoded entry, if the segment has a checksum file.
    pub(crate) word: Option<u64>,
}

impl Sector<'_> {
    pub(crate) fn entry(&self) -> Option<Entry> {
        Entry::decode(self.word?, self.position)
    }

    fn verdict(&self) -> Verdict {
        match (self.bytes.filter(|_| !self.is_short), self.word) {
            (None, _) => Verdict::Damaged,
            (Some(_), None) => Verdict::Unchecked,
            (Some(bytes), Some(word)) => Verdict::of(word, self.position, bytes, self.length),
        }
    }
}

/// Visits the sectors of a range in order.
pub(crate) fn scan(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
    mut visit: impl FnMut(&Sector<'_>),
) -> io::Result<()> {
    let (mut from, mut data) = (range.start, Vec::new());
    while from < range.end {
        let segment = recording.segment_of(from);
        let limit = recording
            .geometry
            .next_base(segment.base)
            .min((from & -CHUNK) + CHUNK);
        let part = from..range.end.min(limit);
        let (words, whole) = (
            words(disk, directory, segment, &part)?,
            widen(&part, SECTOR),
        );
        data.resize((whole.end - whole.start) as usize, 0);
        let at = (whole.start - segment.base).cast_unsigned();
        let gaps = read(disk, &segment.path_in(directory), at, &mut data)?;
        from = part.end;
        for (index, (position, length)) in sectors(part).enumerate() {
            let at = index * SECTOR as usize;
            let last = at + length - 1;
            let is_read = |gaps: &Gaps| !gaps.unreadable.iter().any(|it| it.contains(&last));
            visit(&Sector {
                position,
                length,
                bytes: gaps
                    .as_ref()
                    .is_some_and(is_read)
                    .then(|| &data[at..][..SECTOR as usize]),
                is_short: gaps.as_ref().is_some_and(|it| it.file_end <= last),
                word: words.as_ref().map(|words| words[index]),
            });
        }
    }
    Ok(())
}

/// Returns the damaged parts of a range. None of them spans two segments.
pub(crate) fn damage(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> io::Result<Vec<Range<i64>>> {
    let mut found: Vec<Range<i64>> = Vec::new();
    scan(disk, directory, recording, range, |sector| {
        let (at, end) = (sector.position, sector.position + sector.length as i64);
        match (sector.verdict(), found.last_mut()) {
            (Verdict::Sound | Verdict::Unchecked, _) => {}
            (_, Some(last)) if last.end == at && at != recording.segment_base(at) => last.end = end,
            _ => found.push(at..end),
        }
    })?;
    Ok(found)
}

/// Returns whether each sector of a range has a checksum, and matches it.
pub(crate) fn confirms(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> bool {
    let mut is_sound = true;
    let scanned = scan(disk, directory, recording, range, |sector| {
        is_sound &= matches!(sector.verdict(), Verdict::Sound);
    });
    scanned.is_ok() && is_sound
}

/// Returns the first sector of a range that contradicts its entry. `bytes` is the whole segment. A sector without a
/// valid entry passes, because that may not be stored yet.
pub(crate) fn first_mismatch(
    disk: &dyn Disk,
    directory: &Path,
    segment: SegmentName,
    bytes: &[u8],
    range: Range<i64>,
) -> Option<i64> {
    let words = words(disk, directory, segment, &range).ok()??;
    let (all, _) = bytes.as_chunks::<{ SECTOR as usize }>();
    sectors(range).zip(words).find_map(|((at, _), word)| {
        let sector = all.get(((at - segment.base) / SECTOR) as usize)?;
        let entry = Entry::decode(word, at).filter(|it| it.length > 0)?;
        (!entry.matches(sector)).then_some(at)
    })
}

/// Returns the encoded entries for a range of a segment, if it has a checksum file. An entry that
/// cannot be read is 0.
pub(crate) fn words(
    disk: &dyn Disk,
    directory: &Path,
    segment: SegmentName,
    range: &Range<i64>,
) -> io::Result<Option<Vec<u64>>> {
    let whole = widen(range, SECTOR);
    let [at, end] = [whole.start, whole.end].map(|it| offset_of(segment, it));
    let mut bytes = vec![0; (end - at) as usize];
    let gaps = read(disk, &path_of(directory, segment), at, &mut bytes)?;
    let (words, _) = bytes.as_chunks::<{ ENTRY as usize }>();
    Ok(gaps.map(|_| words.iter().copied().map(u64::from_le_bytes).collect()))
}

/// The parts of a buffer for which a file has supplied nothing, and which are zeroed.
pub(crate) struct Gaps {
    pub(crate) unreadable: Vec<Range<usize>>,
    /// The offset at which the file ends, or else the buffer's length.
    file_end: usize,
}

/// Fills a buffer from a file, if it exists.
pub(crate) fn read(
    disk: &dyn Disk,
    path: &Path,
    at: u64,
    into: &mut [u8],
) -> io::Result<Option<Gaps>> {
    let (mut unreadable, mut done, mut has_failed) = (Vec::new(), 0, false);
    while done < into.len() {
        let page_end = ((at + done as u64 + 1).next_multiple_of(PAGE as u64) - at) as usize;
        let end = into
            .len()
            .min(if has_failed { page_end } else { usize::MAX });
        match disk.read_at(path, at + done as u64, &mut into[done..end]) {
            Ok(count) if done + count < end => {
                done += count;
                break;
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if !is_damage(&error) => {
                return Err(io::Error::new(
                    error.kind(),
                    format!("{}: {error}", path.display()),
                ));
            }
            Err(_) if std::mem::replace(&mut has_failed, true) => {
                into[done..end].fill(0);
                unreadable.push(done..end);
            }
            Err(_) => continue,
        }
        done = end;
    }
    into[done..].fill(0);
    Ok(Some(Gaps {
        unreadable,
        file_end: done,
    }))
}

/// Returns the first part of a range of a recording that does not match its sector checksums.
///
/// # Errors
/// Any I/O error that is not damage.
pub fn first_damage(
    catalog: &Catalog,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> io::Result<Option<Range<i64>>> {
    if !catalog.has_sums(recording.id) {
        return Ok(None);
    }
    if recording.stop.is_some() {
        return Ok(damage(&OsDisk, directory, recording, range)?
            .into_iter()
            .next());
    }
    // The newest sectors of an active recording may have no entry yet, or a short one.
    let mut found = None;
    scan(&OsDisk, directory, recording, range, |sector| {
        let both = sector.entry().zip(sector.bytes);
        if found.is_none() && both.is_some_and(|(entry, bytes)| !entry.matches(bytes)) {
            found = Some(sector.position..sector.position + sector.length as i64);
        }
    })?;
    Ok(found)
}
