//! The inserter, which copies received frames into an image's log buffer and pads gaps that will
//! not be retransmitted (02 §5.4, 03 §4.6, §4.8).

use super::gap::Gap;
use crate::log::{
    Place,
    frame::{FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, Source, TYPE_PAD, frame_length},
    shape::{PARTITIONS, Shape},
    term::Terms,
};

/// The receiver's handle for writing frames into an image's terms.
///
/// An image needs no separate cleaning. Beyond the furthest data received, the terms may hold stale
/// data from the previous rotation. The inserter zeroes the frame header just after the furthest
/// data, so that readers stop there, and zeroes any skipped range before it is reported as missing.
/// Memory is thus written once, shortly before it is read, and not also zeroed a term earlier.
///
/// The caller must check for flow control overruns and underruns. It must not insert before the
/// data that subscribers may be reading, nor over data from the previous rotation that they may
/// still read. The inserter itself enforces only memory bounds.
#[derive(Debug)]
pub struct Inserter {
    terms: Terms,
    source: Source,
    /// The end of the furthest data that has arrived or is known to be missing. Before it the terms
    /// hold only received data or zeros, and the header at it is zero. `None` in a new log, which
    /// is all zeros.
    frontier: Option<i64>,
}

/// The result of inserting a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inserted {
    /// The packet was copied into the log and is visible to readers.
    Copied,
    /// A frame already starts at the packet's position.
    Duplicate,
    /// The packet does not consist of whole frames, or extends beyond its term.
    DoesNotFit,
}

impl Inserter {
    pub(crate) fn new(terms: Terms, source: Source) -> Self {
        Self {
            terms,
            source,
            frontier: None,
        }
    }

    /// Returns the log's term length and initial term id, with the position arithmetic based on
    /// them.
    pub(crate) fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Copies a datagram's frames to `position`, unless a frame is already there. They all become
    /// visible together when the first frame's length is stored. A trailing padding frame may
    /// consist of its header alone.
    pub fn insert(&mut self, position: i64, packet: &[u8]) -> Inserted {
        self.insert_frames(position, packet, room_of(packet))
    }

    /// Like [`Self::insert`], for a caller that has already parsed the frames. `room` is the term
    /// space that they occupy, including padding that is not transmitted.
    pub(crate) fn insert_frames(&mut self, position: i64, packet: &[u8], room: i32) -> Inserted {
        let place = Place::of(self.shape(), position);
        let left = self.shape().left_in_term(position);
        let fits = !packet.is_empty()
            && packet.len() <= left as usize
            && packet.len().is_multiple_of(FRAME_ALIGNMENT as usize)
            && frame_length(packet) >= HEADER_LENGTH
            && self.shape().is_frame_position(position);
        if !fits {
            return Inserted::DoesNotFit;
        }
        if !self.is_untouched(position) {
            let term = self.terms.term(place.partition);
            if term.frame_word(place.offset) != 0 {
                // The packet may end with frames that are not in the log yet. Zero their space, so
                // that it reads as a gap.
                self.reach(position.saturating_add(room.min(left).into()));
                return Inserted::Duplicate;
            }
        }
        self.reach(position);
        let copied = position.saturating_add(packet.len() as i64);
        let end = copied.max(position.saturating_add(room.min(left).into()));
        self.extend(copied, end);
        let term = self.terms.term(place.partition);
        // SAFETY: this is the image's only inserter, and nothing is committed at this position. A
        // faulty sender's overlapping frames can garble a payload, but stay within bounds (see the
        // `log` module).
        unsafe { term.insert(place.offset, packet) };
        Inserted::Copied
    }

    /// Returns whether nothing at or after `position` has arrived or is known to be missing.
    pub(crate) fn is_untouched(&self, position: i64) -> bool {
        self.frontier.is_none_or(|frontier| position >= frontier)
    }

    /// Returns the position up to which the terms hold no stale data from the previous rotation.
    /// The frame length field at that position is zero. The high-water mark must never pass this
    /// position.
    pub(crate) fn frontier(&self) -> Option<i64> {
        self.frontier
    }

    /// Records that the stream extends to `position`, and zeroes the range up to it that has not
    /// arrived so that it reads as a gap. Call this before publishing `position` to other agents.
    pub(crate) fn reach(&mut self, position: i64) {
        self.extend(self.frontier.unwrap_or(position), position);
    }

    /// Advances the frontier to `end` if it is not there yet, zeroing the new range from `copied`
    /// on. The caller writes the bytes before `copied`.
    fn extend(&mut self, copied: i64, end: i64) {
        let Some(frontier) = self.frontier else {
            self.frontier = Some(end);
            return;
        };
        if end <= frontier {
            return;
        }
        // Also zero the header at `end`, so that readers stop there.
        let behind = end.saturating_add(HEADER_LENGTH.into());
        // A jump of more than the log's length would zero the same memory twice, so cap the range.
        let log_length = PARTITIONS as i64 * i64::from(self.shape().term_length());
        let from = frontier.max(copied).max(behind.saturating_sub(log_length));
        // SAFETY: nothing has arrived in this range, and the caller guarantees that readers have
        // left its data from the previous rotation.
        unsafe { self.terms.zero_ahead(from, behind) };
        self.frontier = Some(end);
    }

    /// Fills a gap in an unreliable stream with one padding frame, unless data has arrived in the
    /// gap since it was found. Returns whether the gap was filled.
    pub fn fill_gap(&mut self, gap: Gap) -> bool {
        let end = gap.term_offset.saturating_add(gap.length);
        let Some(position) = self
            .shape()
            .checked_position(gap.term_id, gap.term_offset)
            .filter(|_| gap.length >= FRAME_ALIGNMENT && gap.length % FRAME_ALIGNMENT == 0)
            .filter(|_| end <= self.shape().term_length())
        else {
            return false;
        };
        let place = Place::of(self.shape(), position);
        let term = self.terms.term(place.partition);
        if !term.is_unwritten(place.offset, end) {
            return false;
        }
        let words = HeaderWords::new(TYPE_PAD, place.offset, place.term_id, self.source);
        term.publish_header(place.offset, gap.length, words);
        true
    }
}

/// Returns the term space that a packet's frames occupy according to their headers, which is at
/// least the packet's length.
fn room_of(packet: &[u8]) -> i32 {
    let mut room = 0_usize;
    while let Some(frame) = packet.get(room..).filter(|rest| !rest.is_empty()) {
        // An invalid length counts as one header. The bytes are copied unchanged.
        let length = frame_length(frame).max(HEADER_LENGTH);
        room += (length as usize).next_multiple_of(FRAME_ALIGNMENT as usize);
    }
    i32::try_from(room).unwrap_or(i32::MAX)
}
