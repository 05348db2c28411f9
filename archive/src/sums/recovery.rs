//! What checksums show about the end of a recording after a crash, and the completion of the
//! entries that the crash has left ahead of or behind their data.

use std::{collections::BTreeMap, io, ops::Range, path::Path};

use taranis_runtime::io::Disk;

use super::{
    CHUNK, Entry, RecentCrcs, SECTOR, Unstored,
    notes::{COMPUTED, UNVERIFIED},
    offset_of, path_of,
    scan::{Sector, scan, words},
    sectors, segment_of,
};
use crate::{
    catalog::{Catalog, Recording},
    frame::HEADER,
    io_failure::unless_full,
    segment::{SegmentFiles, SegmentName},
};

/// Deletes the checksum files that are void or have outlived their segments. A segment file that
/// has checksums but is missing is replaced by an empty one.
pub(crate) fn tidy(disk: &mut dyn Disk, directory: &Path, catalog: &Catalog) -> io::Result<()> {
    let entries = disk.list(directory)?;
    let Ok(files) = SegmentFiles::among(&entries) else {
        return Ok(());
    };
    let mut void = Vec::new();
    for segment in entries.iter().filter_map(|entry| segment_of(&entry.name)) {
        let (id, base) = (segment.recording_id, segment.base);
        let recording = catalog.get(id).filter(|it| {
            let stop = it.stop.map_or(i64::MAX, |stop| stop.position);
            it.start_position < stop && (it.segment_base(it.start_position)..stop).contains(&base)
        });
        match (files.file_length(id, base), recording) {
            _ if catalog.state(id).is_some() && !catalog.has_sums(id) => void.push(segment),
            // The catalog may be an older one, and the segment may return with the current one.
            (None, None) if id >= catalog.next_recording_id() => {}
            (None, None) => void.push(segment),
            (None, Some(_)) => unless_full(disk.create(&segment.path_in(directory), &[], 0))?,
            (Some(_), _) => {}
        }
    }
    let Some(last) = void.pop() else {
        return Ok(());
    };
    for segment in void {
        disk.remove(&path_of(directory, segment))?;
    }
    // The rename syncs the directory, so that a power failure brings no file back.
    let spent = directory.join("void.sum");
    disk.rename(&path_of(directory, last), &spent)?;
    disk.remove(&spent)
}

/// Fills the short segment files that have checksums with zeros, so that they can be repaired. Call this
/// after the ends and the entries are stored, or else the next recovery may take the zeros for data.
pub(crate) fn fill_short_segments(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &Catalog,
) -> io::Result<()> {
    let entries = disk.list(directory)?;
    let Ok(files) = SegmentFiles::among(&entries) else {
        return Ok(());
    };
    for segment in entries.iter().filter_map(|entry| segment_of(&entry.name)) {
        let (id, base) = (segment.recording_id, segment.base);
        let recording = catalog
            .get(id)
            .filter(|it| it.segment_base(it.start_position) <= base);
        let length = recording.map_or(0, |it| {
            u64::from(it.geometry.segment_length().unsigned_abs())
        });
        if files
            .file_length(id, base)
            .is_some_and(|found| found < length)
        {
            unless_full(disk.write_at(&segment.path_in(directory), length - 1, &[0]))?;
        }
    }
    Ok(())
}

/// Returns the last position in a range at which an entry shows a frame to end, or else the range's
/// start. The writes of all data before it had completed.
pub(crate) fn written_end(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: &Range<i64>,
) -> io::Result<i64> {
    let mut end = range.end;
    while end > range.start {
        let segment = recording.segment_of(end - 1);
        let part = segment.base.max(range.start)..end;
        let words = words(disk, directory, segment, &part)?.unwrap_or_default();
        end = part.start;
        let ends = sectors(part)
            .zip(words)
            .filter_map(|((at, _), word)| frame_end(Entry::decode(word, at)?, at));
        if let Some(last) = ends
            .filter(|it| (range.start..=range.end).contains(it))
            .last()
        {
            return Ok(last);
        }
    }
    Ok(range.start)
}

fn frame_end(entry: Entry, position: i64) -> Option<i64> {
    (entry.frame_end > 0).then(|| position + i64::from(entry.frame_end))
}

/// What a power failure has left of unsynced data.
pub(crate) struct Survivors {
    /// A frame boundary before which no write was lost. Any mismatch before it is damage.
    pub(crate) certain_end: i64,
    /// The last byte of the first sector that has none of its data. A frame that ends before it may be
    /// intact, and end in zeros.
    pub(crate) first_lost: Option<i64>,
}

/// Compares a range that may be unsynced with its entries.
pub(crate) fn survivors(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> io::Result<Survivors> {
    let (mut certain_end, mut first_lost, mut is_certain) = (range.start, None, true);
    scan(disk, directory, recording, range.clone(), |sector| {
        let entry = confirming_entry(sector);
        if let Some(entry) = sector.entry()
            && is_behind_entry(sector)
            && sector.bytes.is_some_and(is_zero)
        {
            first_lost.get_or_insert_with(|| sector.position + i64::from(entry.length) - 1);
        }
        let end = entry.and_then(|it| frame_end(it, sector.position));
        certain_end = end
            .filter(|it| is_certain && *it <= range.end)
            .unwrap_or(certain_end);
        is_certain &= entry.is_some_and(|it| i64::from(it.length) == SECTOR);
    })?;
    Ok(Survivors {
        certain_end,
        first_lost,
    })
}

/// Returns the position up to which the entries show that a range has lost no write. It may lie within a
/// frame, because most entries that a recovery has computed show no frame boundary.
pub(crate) fn confirmed_end(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> io::Result<i64> {
    let (mut end, mut is_certain) = (range.start, true);
    while is_certain && end < range.end {
        let chunk = end..range.end.min((end & -CHUNK) + CHUNK);
        scan(disk, directory, recording, chunk, |sector| {
            let entry = confirming_entry(sector).filter(|_| is_certain);
            let length = entry.map(|it| i64::from(it.length));
            end = length.map_or(end, |it| range.end.min(sector.position + it));
            is_certain = length == Some(SECTOR);
        })?;
    }
    Ok(end)
}

/// Returns whether a recovery has computed the last entry of a range from data that may be torn.
pub(crate) fn is_end_adopted(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
) -> io::Result<bool> {
    let (mut is_adopted, last) = (false, range.start.max(range.end - 1)..range.end);
    scan(disk, directory, recording, last, |sector| {
        is_adopted = sector.entry().is_some_and(|it| it.is_adopted);
    })?;
    Ok(is_adopted)
}

/// Returns a sector's entry, if that shows that the sector's write was not lost.
fn confirming_entry(sector: &Sector<'_>) -> Option<Entry> {
    let entry = sector.entry();
    entry.filter(|it| !it.is_adopted && !is_behind_entry(sector))
}

/// Returns whether a sector may be an earlier version of what its entry covers. Sectors are only
/// appended to, so such a version ends in zeros.
fn is_behind_entry(sector: &Sector<'_>) -> bool {
    let both = sector.entry().zip(sector.bytes);
    both.is_some_and(|(entry, bytes)| {
        let length = usize::from(entry.length);
        is_zero(&bytes[length.saturating_sub(HEADER)..length]) && !entry.matches(bytes)
    })
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// What is known about the entries that a crash has lost.
#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(crate) struct Crash<'a> {
    /// Their summary. If the data does not match it, they mark each sector as damaged that `recent`
    /// does not confirm.
    pub(crate) unstored: Option<Unstored>,
    pub(crate) recent: &'a RecentCrcs,
    /// The position before which all data has reached the disk.
    pub(crate) synced: i64,
    /// The ranges in which frames were written, but cannot be followed.
    pub(crate) gaps: &'a [Range<i64>],
    /// Whether the data may be torn.
    pub(crate) is_adopted: bool,
    /// Whether the sectors before them may never have had entries.
    pub(crate) has_unchecked_part: bool,
    /// Whether the data is noted as [`UNVERIFIED`].
    pub(crate) is_unverified: bool,
    /// Whether each start computes them, so that they can stay missing until the data matches the summary.
    pub(crate) is_repeated: bool,
}

/// Makes the entries of a range cover it exactly. The recording stops at the range's end. The entries
/// that a crash has lost are computed from the data. Returns the position from which that has left
/// the recording unverified.
pub(crate) fn complete(
    disk: &mut dyn Disk,
    directory: &Path,
    recording: &Recording,
    range: Range<i64>,
    crash: Crash<'_>,
) -> io::Result<Option<i64>> {
    let (mut changes, mut crc_sum) = (BTreeMap::<_, Vec<_>>::new(), 0_u32);
    let mut sum_before_changes = 0;
    scan(disk, directory, recording, range.clone(), |sector| {
        let mut new = completed(sector, &crash);
        // A frame ends where the recording does, even if that is the end of a sector.
        if let Some(last) = new
            .as_mut()
            .filter(|_| sector.position + SECTOR == range.end)
        {
            last.frame_end = last.length;
        }
        crc_sum = crc_sum.wrapping_add(new.or_else(|| sector.entry()).map_or(0, |it| it.crc));
        if let Some(new) = new {
            changes
                .entry(recording.segment_of(sector.position))
                .or_default()
                .push((sector.position, new));
        } else if changes.is_empty() {
            sum_before_changes = crc_sum;
        }
    })?;
    let Some(first) = changes.values().next().map(|entries| entries[0].0) else {
        return Ok(None);
    };
    if crash.is_unverified {
        unless_full(UNVERIFIED.create(disk, directory, recording, [first]))?;
    }
    let has_damage = crash.unstored.is_some_and(|it| it.crc_sum != crc_sum);
    if has_damage && crash.is_repeated {
        return Ok(None);
    }
    if !has_damage && !follows_an_entry(disk, directory, recording, first)? {
        let sum = crc_sum.wrapping_sub(sum_before_changes);
        let numbers = [first, sum.into(), crash.is_adopted.into()];
        unless_full(COMPUTED.create(disk, directory, recording, numbers))?;
    }
    for (segment, entries) in changes {
        let (path, whole) = (
            path_of(directory, segment),
            segment.base..recording.geometry.next_base(segment.base),
        );
        let stored = words(disk, directory, segment, &whole)?;
        let is_new = stored.is_none();
        let unchecked = |(at, _)| {
            if crash.has_unchecked_part && at < entries[0].0 {
                Entry::default().encode(at)
            } else {
                0
            }
        };
        let mut words = stored.unwrap_or_else(|| sectors(whole).map(unchecked).collect());
        for &(at, entry) in &entries {
            let crc = match crash.recent.saved(at) {
                _ if !has_damage || crash.recent.confirms(at, entry.crc) => entry.crc,
                // The right segment file may return, and its bytes then match again.
                Some(saved) => saved,
                None => entry.crc ^ 1,
            };
            words[((at - segment.base) / SECTOR) as usize] = Entry {
                crc,
                is_adopted: crash.is_adopted,
                ..entry
            }
            .encode(at);
        }
        let image: Vec<u8> = words.into_iter().flat_map(u64::to_le_bytes).collect();
        unless_full(if is_new {
            let new = path.with_extension("sum.new");
            disk.remove(&new)?;
            disk.create(&new, &image, image.len() as u64)
                .and_then(|()| disk.rename(&new, &path))
        } else {
            // Whole pages can be written even where the disk cannot read.
            let [first, last] =
                [0, entries.len() - 1].map(|it| offset_of(segment, entries[it].0).cast_signed());
            let pages = super::widen(&(first..last + 1), super::PAGE);
            let bytes = &image[pages.start as usize..image.len().min(pages.end as usize)];
            disk.write_at(&path, pages.start.cast_unsigned(), bytes)
                .and_then(|()| disk.sync(&path))
        })?;
    }
    Ok(crash.is_unverified.then_some(first))
}

/// Returns whether the checksum file has an entry for the sector before `position`, and is thus the file that
/// the recorder has written.
fn follows_an_entry(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    position: i64,
) -> io::Result<bool> {
    let segment = recording.segment_of(position);
    let before = segment.base.max(position - SECTOR)..position;
    let words = words(disk, directory, segment, &before)?;
    Ok(words.is_some_and(|words| words.iter().any(|word| *word != 0)))
}

/// Computes again the entries that an earlier recovery has written to a checksum file which has been replaced
/// since. They count only if they have the sum that it has noted.
pub(crate) fn complete_again(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &Catalog,
) -> io::Result<()> {
    for (recording, [from, crc_sum, is_adopted]) in COMPUTED.collect(disk, directory, catalog)? {
        let start = recording.start_position;
        let Some(stop) = recording.stop.filter(|it| from.max(start) < it.position) else {
            continue;
        };
        let range = from.max(start)..stop.position;
        // An operator may have set a file aside, to use its segment unverified.
        let mut has_files = true;
        for segment @ SegmentName { base, .. } in recording.segments(range.start, range.end) {
            has_files &= words(disk, directory, segment, &(base..base + 1))?.is_some();
        }
        let crc_sum = crc_sum as u32;
        let crash = Crash {
            unstored: Some(Unstored { from, crc_sum }),
            recent: &RecentCrcs::default(),
            synced: from,
            gaps: &[],
            is_adopted: is_adopted == 1,
            has_unchecked_part: false,
            is_unverified: false,
            is_repeated: true,
        };
        if has_files {
            complete(disk, directory, recording, range, crash)?;
        }
    }
    Ok(())
}

/// Returns the entry that a sector needs instead of its present one, if any.
fn completed(sector: &Sector<'_>, crash: &Crash<'_>) -> Option<Entry> {
    let bytes = sector.bytes?;
    // A saved sum shows whether the missing bytes were zeros.
    let is_lost = sector.is_short && crash.unstored.is_none();
    // Synced data that reads as zeros is more likely damaged than an earlier version of the sector.
    let may_be_unwritten = !is_lost && (sector.position >= crash.synced || !is_zero(bytes));
    let is_sound = match sector.entry() {
        Some(entry) if [0, sector.length].contains(&entry.length.into()) => return None,
        Some(entry) => {
            let is_earlier = sector.length < entry.length.into() && is_behind_entry(sector);
            entry.matches(bytes) || is_earlier && may_be_unwritten
        }
        None if sector.word.is_some_and(|word| word != 0) => return None,
        None => may_be_unwritten,
    };
    let is_in_gap = crash.gaps.iter().any(|gap| {
        gap.start & -SECTOR == sector.position || gap.contains(&sector.position) && is_zero(bytes)
    });
    let entry = if is_sound && !is_in_gap {
        Entry::of
    } else {
        Entry::of_damaged
    };
    Some(entry(&bytes[..sector.length]))
}

/// Returns whether the entry of a recording's last sector covers bytes after its stop position.
pub(crate) fn is_entry_ahead(
    disk: &dyn Disk,
    directory: &Path,
    recording: &Recording,
    stop: i64,
) -> io::Result<bool> {
    let words = words(
        disk,
        directory,
        recording.segment_of(stop),
        &(stop..stop + 1),
    )?;
    let entry = words.and_then(|words| Entry::decode(words[0], stop & -SECTOR));
    Ok(entry.is_some_and(|it| i64::from(it.length) > stop % SECTOR))
}
