//! Scans the frames of a segment file to find where they end and whether the last one may be torn
//! (07 §9).

use std::{io, ops::Range, path::Path};

use taranis_runtime::io::Disk;
use taranis_transport::log::{
    Place,
    frame::{HEADER_LENGTH, aligned},
};

use super::{losses::UnwrittenRanges, mapped_note, recording::Recording};
use crate::{
    checksum::Checksum,
    frame::{FrameHeader, HEADER},
    io_failure::is_damage,
    segment::{Geometry, SegmentPlace},
    sums::scan,
};

/// The page size of the page cache. An interrupted write may leave only some of its pages.
pub(crate) const PAGE_LENGTH: u64 = 4096;
/// The unit that a disk writes atomically.
const SECTOR_LENGTH: u64 = 512;
/// The number of bytes that are read at once.
const CHUNK: usize = 256 * 1024;

/// The result of scanning the frames of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// The last frame is intact.
    Whole {
        /// The file offset after the last frame.
        end: u64,
    },
    /// The last frame may be torn.
    Doubtful {
        /// The file offset of the last frame.
        begin: u64,
        /// The file offset after the last frame.
        end: u64,
    },
}

/// Scans a segment file from `from` to the end of its frames.
///
/// The scan ends at a frame that reaches into an unwritten extent of a fully allocated file, or
/// that is torn and follows a frame with a correct checksum. A frame with a correct checksum is
/// always kept.
///
/// Unless the file system shows that it was written, the last frame is doubtful if it straddles a
/// page boundary and has only zeros in one of its later pages. A padding frame is never doubtful,
/// because only its header is written, and that lies in one page.
///
/// # Errors
/// Any I/O error.
pub fn walk(
    disk: &dyn Disk,
    path: &Path,
    geometry: &Geometry,
    from: SegmentPlace,
    checksum: Option<Checksum>,
) -> io::Result<Tail> {
    let marks = FrameExpectations {
        checksum,
        ..FrameExpectations::default()
    };
    walk_marked(disk, path, geometry, from, marks)
}

/// What a scan expects in the session id field of a recording's frames. The field holds the frame's
/// checksum if it was recorded with one, and otherwise the publication's session id.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub(super) struct FrameExpectations {
    /// The checksum algorithm of the archive's last run. Earlier runs may have had another.
    checksum: Option<Checksum>,
    /// The session id of the publication that was recorded last.
    session_id: Option<i32>,
    /// Whether a last frame that may be torn would be cut off. If so, a match with either checksum
    /// algorithm keeps the frame. Aeron's recovery accepts only the configured algorithm.
    pub(super) cuts_torn_tail: bool,
    /// Whether a page that the file system reports as written may hold only the zeros that it had
    /// before its data arrived. That is so for a mapped or zeroed recording after a power failure.
    pub(super) has_pages_written_ahead: bool,
    /// Whether the archive has recorded that all these frames have checksums. Nothing is guessed then.
    pub(super) has_checksums: bool,
    /// Whether the first frame of a scan may be torn, like one that follows a correct checksum.
    may_begin_torn: bool,
    /// A stream position that no intact frame passes.
    pub(super) limit: Option<i64>,
    /// Whether an unreadable page counts as zeros instead of failing the scan.
    pub(super) tolerates_damage: bool,
}

impl FrameExpectations {
    pub(super) fn of(recording: &Recording, checksum: Option<Checksum>) -> Self {
        Self {
            checksum,
            session_id: Some(recording.session_id),
            ..Self::default()
        }
    }

    /// Adapts the expectations to a directory whose unsynced data may have been lost.
    pub(super) fn after_power_failure(self, disk: &dyn Disk, directory: &Path) -> Self {
        Self {
            has_pages_written_ahead: mapped_note::exists(disk, directory),
            may_begin_torn: self.checksum.is_some(),
            ..self
        }
    }
}

/// Scans a segment file to the end of its frames, as [`walk`] does. `marks` gives the checksum and
/// the session id that the frames should carry.
pub(super) fn walk_marked(
    disk: &dyn Disk,
    path: &Path,
    geometry: &Geometry,
    from: SegmentPlace,
    marks: FrameExpectations,
) -> io::Result<Tail> {
    let limit = u64::from(geometry.segment_length().unsigned_abs());
    let unwritten = UnwrittenRanges::of(disk, path, limit)?;
    let mut file = Window::new(disk, path);
    file.tolerates_damage = marks.tolerates_damage;
    let found = file.frames(geometry, from, limit, &unwritten, marks)?;
    let Frames { end, last, .. } = found;
    if let Some(begin) = found.doubtful {
        return Ok(Tail::Doubtful { begin, end });
    }
    let doubtful =
        last.filter(|frame| frame.may_be_torn() && !unwritten.proves_written(&frame.bytes()));
    match doubtful {
        Some(frame) if !file.is_whole(&frame, marks)? => Ok(Tail::Doubtful {
            begin: frame.begin,
            end,
        }),
        _ => Ok(Tail::Whole { end }),
    }
}

/// Damage at which a scan has ended. No interrupted write leaves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The disk cannot read the next frame.
    Unreadable,
    /// The next frame is invalid, although none of its sectors is empty.
    Malformed,
}

/// Returns the damage, if any, that has ended a scan at `place`.
pub(super) fn obstacle_at(
    disk: &dyn Disk,
    path: &Path,
    geometry: &Geometry,
    place: SegmentPlace,
) -> io::Result<Option<Obstacle>> {
    let mut file = Window::new(disk, path);
    file.tolerates_damage = true;
    let position = place.base.saturating_add_unsigned(place.offset);
    let frame = file.frame(place.offset, position, geometry)?;
    let bytes = frame.map_or(place.offset..place.offset + HEADER as u64, |it| it.bytes());
    let found = file.get(bytes.start, (bytes.end - bytes.start) as usize)?;
    let is_empty = found.iter().all(|byte| *byte == 0);
    if file.is_unreadable(&bytes) {
        return Ok(Some(Obstacle::Unreadable));
    }
    let is_unwritten = match frame {
        Some(frame) => file.has_empty_part(&frame, SECTOR_LENGTH)?,
        None => is_empty,
    };
    Ok((!is_unwritten).then_some(Obstacle::Malformed))
}

/// Returns the position of the first frame header from `from` on that matches its place.
pub(super) fn next_frame(
    disk: &dyn Disk,
    path: &Path,
    geometry: &Geometry,
    from: SegmentPlace,
) -> io::Result<Option<i64>> {
    let mut file = Window::new(disk, path);
    file.tolerates_damage = true;
    let length = u64::from(geometry.segment_length().unsigned_abs());
    let end = UnwrittenRanges::of(disk, path, length)?.written_end(length);
    for offset in (from.offset.next_multiple_of(HEADER as u64)..end).step_by(HEADER) {
        // Past the end of a short file, each step would read again.
        if file.get(offset, HEADER)?.len() < HEADER {
            break;
        }
        let position = from.base.saturating_add_unsigned(offset);
        if file.frame(offset, position, geometry)?.is_some() {
            return Ok(Some(position));
        }
    }
    Ok(None)
}

/// Returns the stream positions of each frame from `from` up to the position `end` that lacks its checksum.
pub(super) fn wrong_frames(
    disk: &dyn Disk,
    path: &Path,
    geometry: &Geometry,
    from: SegmentPlace,
    end: i64,
) -> io::Result<Vec<Range<i64>>> {
    let (mut file, mut offset, mut wrong) = (Window::new(disk, path), from.offset, Vec::new());
    file.tolerates_damage = true;
    let position = |offset| from.base.saturating_add_unsigned(offset);
    while position(offset) < end.min(geometry.next_base(from.base))
        && let Some(frame) = file.frame(offset, position(offset), geometry)?
    {
        let is_right = frame.is_padding || file.has_any_checksum(&frame)?;
        if !is_right && !file.is_unreadable(&(offset + HEADER as u64..frame.end())) {
            wrong.push(position(offset)..position(frame.end()));
        }
        offset = frame.end();
    }
    Ok(wrong)
}

/// A contiguous sequence of frames in a segment file.
pub(super) struct Frames {
    /// The file offset after the last frame.
    pub(super) end: u64,
    /// The file offset of the last frame, if one of its pages may hold only the zeros that its
    /// recording wrote ahead.
    pub(super) doubtful: Option<u64>,
    last: Option<FrameAt>,
}

/// Returns whether the frames are contiguous from `from` on, and one of them ends exactly at the
/// file offset `end`.
///
/// # Errors
/// Any I/O error.
pub(crate) fn has_frames_up_to(
    disk: &dyn Disk,
    path: &Path,
    geometry: &Geometry,
    from: SegmentPlace,
    end: u64,
) -> io::Result<bool> {
    let (unwritten, marks) = (UnwrittenRanges::default(), FrameExpectations::default());
    let found = Window::new(disk, path).frames(geometry, from, end, &unwritten, marks)?;
    Ok(found.end == end)
}

/// The location and header fields of a frame in a segment file.
#[derive(Clone, Copy, Debug)]
struct FrameAt {
    begin: u64,
    frame_length: u32,
    is_padding: bool,
    /// The session id field, which holds the checksum if the frame was recorded with one.
    session_id: i32,
}

impl FrameAt {
    fn end(&self) -> u64 {
        self.begin + u64::from(self.frame_length.next_multiple_of(32))
    }

    fn bytes(&self) -> Range<u64> {
        self.begin..self.begin + u64::from(self.frame_length)
    }

    fn may_be_torn(&self) -> bool {
        let last_byte = self.bytes().end - 1;
        !self.is_padding && self.begin / PAGE_LENGTH != last_byte / PAGE_LENGTH
    }

    /// Splits the frame at multiples of `block`, and returns the offset and length of each part
    /// except the first.
    fn later_parts(&self, block: u64) -> impl Iterator<Item = (u64, usize)> {
        let (first, end) = ((self.begin / block + 1) * block, self.bytes().end);
        (first..end)
            .step_by(block as usize)
            .map(move |at| (at, (end - at).min(block) as usize))
    }
}

/// A read buffer that caches one range of a file.
pub(crate) struct Window<'a> {
    disk: &'a dyn Disk,
    path: &'a Path,
    at: u64,
    bytes: Vec<u8>,
    /// The offset beyond which nothing is read ahead.
    end: u64,
    tolerates_damage: bool,
    /// The parts of `bytes` that could not be read, and hold zeros.
    gaps: Vec<Range<usize>>,
}

impl<'a> Window<'a> {
    pub(crate) fn new(disk: &'a dyn Disk, path: &'a Path) -> Self {
        Self {
            disk,
            path,
            at: 0,
            bytes: Vec::new(),
            end: u64::MAX,
            tolerates_damage: false,
            gaps: Vec::new(),
        }
    }

    /// Makes the window read ahead only up to the offset `end`.
    pub(crate) fn ending_at(self, end: u64) -> Self {
        Self { end, ..self }
    }

    /// Returns `length` bytes at offset `at`, or fewer at the end of the file.
    pub(crate) fn get(&mut self, at: u64, length: usize) -> io::Result<&[u8]> {
        let end = at + length as u64;
        if at < self.at || end > self.at + self.bytes.len() as u64 {
            self.at = at;
            let ahead = self.end.saturating_sub(at).min(CHUNK as u64) as usize;
            self.bytes.resize(ahead.max(length), 0);
            self.gaps.clear();
            match self.disk.read_at(self.path, at, &mut self.bytes) {
                Err(error) if self.tolerates_damage && is_damage(&error) => {
                    let gaps = scan::read(self.disk, self.path, at, &mut self.bytes)?;
                    self.gaps = gaps.ok_or(error)?.unreadable;
                }
                count => self.bytes.truncate(count?),
            }
        }
        let from = (at - self.at) as usize;
        let to = (from + length).min(self.bytes.len());
        Ok(self.bytes.get(from..to).unwrap_or_default())
    }

    /// Returns whether the disk could not read some of the bytes that were last requested.
    fn is_unreadable(&self, bytes: &Range<u64>) -> bool {
        let [from, to] = [bytes.start, bytes.end].map(|it| (it - self.at) as usize);
        self.gaps.iter().any(|it| it.start < to && from < it.end)
    }

    /// Scans the contiguous frames that start before `limit`, and returns the last one and its end.
    pub(super) fn frames(
        &mut self,
        geometry: &Geometry,
        from: SegmentPlace,
        limit: u64,
        unwritten: &UnwrittenRanges,
        marks: FrameExpectations,
    ) -> io::Result<Frames> {
        let (mut end, mut last) = (from.offset, None);
        // The previous data frame's checksum, if it was correct. Only then is a mismatch suspect,
        // because some frames may have been recorded before checksums were enabled.
        let mut last_checksum = marks.session_id.filter(|_| marks.may_begin_torn);
        while end < limit {
            let position = from.base.saturating_add_unsigned(end);
            let Some(frame) = self.frame(end, position, geometry)? else {
                break;
            };
            if marks
                .limit
                .is_some_and(|it| from.base.saturating_add_unsigned(frame.end()) > it)
            {
                break;
            }
            if !frame.is_padding {
                let is_right = match marks.checksum {
                    Some(checksum) => self.has_checksum(&frame, checksum)?,
                    None => false,
                };
                if unwritten.proves_lost(&frame.bytes()) && !self.has_any_checksum(&frame)? {
                    break;
                }
                let may_have_checksum = marks.has_checksums
                    || last_checksum.is_some() && marks.session_id != Some(frame.session_id);
                let may_be_plain = !marks.has_checksums && last_checksum != Some(frame.session_id);
                if !is_right
                    && may_have_checksum
                    && self.is_torn(&frame, may_be_plain, from.base, geometry)?
                {
                    break;
                }
                last_checksum = is_right.then_some(frame.session_id);
            }
            end = frame.end();
            last = Some(frame);
        }
        let mut doubtful = None;
        if let Some(frame) = last
            && marks.has_pages_written_ahead
            && self.ends_in_empty_page(&frame)?
        {
            doubtful = Some(frame.begin);
        }
        Ok(Frames {
            end,
            doubtful,
            last,
        })
    }

    /// Returns whether the last frame of a scan may have lost one of its later pages.
    fn ends_in_empty_page(&mut self, frame: &FrameAt) -> io::Result<bool> {
        Ok(frame.may_be_torn()
            && self.has_empty_part(frame, PAGE_LENGTH)?
            && !self.has_any_checksum(frame)?)
    }

    /// Reads the frame at file offset `begin`. Returns `None` if the header has no valid length or
    /// does not match the stream position.
    fn frame(
        &mut self,
        begin: u64,
        position: i64,
        geometry: &Geometry,
    ) -> io::Result<Option<FrameAt>> {
        let Some(header) = FrameHeader::read(self.get(begin, HEADER)?) else {
            return Ok(None);
        };
        let place = Place::of(geometry.shape(), position);
        let fits = header.length >= HEADER_LENGTH
            && header.length <= geometry.shape().left_in_term(position)
            && aligned(header.length) > 0;
        if !fits || header.term_offset != place.offset || header.term_id != place.term_id {
            return Ok(None);
        }
        Ok(Some(FrameAt {
            begin,
            frame_length: header.length.unsigned_abs(),
            is_padding: header.is_padding,
            session_id: header.session_id,
        }))
    }

    fn has_checksum(&mut self, frame: &FrameAt, checksum: Checksum) -> io::Result<bool> {
        let payload = frame.begin + HEADER as u64;
        let length = (frame.end() - payload) as usize;
        let bytes = self.get(payload, length)?;
        Ok(bytes.len() == length && checksum.of(bytes) == frame.session_id)
    }

    fn is_whole(&mut self, frame: &FrameAt, marks: FrameExpectations) -> io::Result<bool> {
        let has_checksum = match marks.checksum {
            _ if marks.cuts_torn_tail => self.has_any_checksum(frame)?,
            Some(checksum) => self.has_checksum(frame, checksum)?,
            None => false,
        };
        Ok(has_checksum || !self.has_empty_part(frame, PAGE_LENGTH)?)
    }

    /// Returns whether a frame that lacks the expected checksum is torn.
    ///
    /// The mismatch has two other possible causes: bit rot, or if `may_be_plain`, an extension that was
    /// recorded with another checksum setting. Neither justifies discarding later frames.
    fn is_torn(
        &mut self,
        frame: &FrameAt,
        may_be_plain: bool,
        base: i64,
        geometry: &Geometry,
    ) -> io::Result<bool> {
        if self.has_any_checksum(frame)? {
            return Ok(false);
        }
        let behind = base.saturating_add_unsigned(frame.end());
        match self.frame(frame.end(), behind, geometry)? {
            None if behind < geometry.next_base(base) => Ok(true),
            Some(next) if may_be_plain && self.share_a_session(frame, &next)? => Ok(false),
            _ => self.has_empty_part(frame, SECTOR_LENGTH),
        }
    }

    /// Returns whether the session id fields of two frames hold the same session id. The fields are
    /// also equal if they hold the checksums of identical messages, which does not count.
    fn share_a_session(&mut self, frame: &FrameAt, next: &FrameAt) -> io::Result<bool> {
        Ok(next.session_id == frame.session_id
            && (next.is_padding || !self.has_any_checksum(next)?))
    }

    fn has_any_checksum(&mut self, frame: &FrameAt) -> io::Result<bool> {
        Ok(self.has_checksum(frame, Checksum::Crc32)?
            || self.has_checksum(frame, Checksum::Crc32c)?)
    }

    /// Splits the frame at file offsets that are multiples of `block`, and returns whether any part
    /// after the first is all zeros.
    fn has_empty_part(&mut self, frame: &FrameAt, block: u64) -> io::Result<bool> {
        for (at, length) in frame.later_parts(block) {
            if self.get(at, length)?.iter().all(|byte| *byte == 0) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
