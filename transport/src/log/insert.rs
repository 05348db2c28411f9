//! The inserter, which copies received frames into an image's log buffer and pads gaps that will
//! not be retransmitted (02 §5.4, 03 §4.6, §4.8).

use super::{
    frame::{FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, Source, TYPE_PAD, frame_length},
    gap::Gap,
    shape::{PARTITIONS, Shape},
    term::Terms,
};

/// The receiver's handle: the only writer of an image's terms, but for cleaning.
///
/// It needs no cleaning either. Behind the furthest that has arrived, the terms may hold what was there a round ago; the frame word
/// right behind it is zero, so that readers stop there, and what is skipped becomes zero before anybody hears that it is missing.
/// So memory is written once, shortly before it is read, and not once more for zeros a term earlier.
///
/// Over-run and under-run are the caller's to test: it must not insert before what subscribers may be reading, nor over what they
/// may still read from a round ago. Memory bounds are kept here.
#[derive(Debug)]
pub struct Inserter {
    terms: Terms,
    source: Source,
    /// Everything before is what arrived there, or zero; here a frame's header of zeros stands. `None` in a new log, which is all
    /// zero.
    frontier: Option<i64>,
}

/// What became of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inserted {
    /// It is in the log, and visible.
    Copied,
    /// A frame begins there already.
    Duplicate,
    /// It is not made of whole frames, or reaches beyond its term.
    DoesNotFit,
}

impl Inserter {
    pub(super) fn new(terms: Terms, source: Source) -> Self {
        Self {
            terms,
            source,
            frontier: None,
        }
    }

    /// The log's arithmetic.
    pub fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Copies a datagram's frames to `position`, unless a frame is there already. All become visible at once, with the first
    /// one's length. Padding at the end may be its header alone.
    pub fn insert(&mut self, position: i64, packet: &[u8]) -> Inserted {
        self.insert_frames(position, packet, room_of(packet))
    }

    /// As [`Self::insert`], for a caller that has walked the frames: they take `room` bytes of the term, with the padding that does
    /// not travel.
    pub(crate) fn insert_frames(&mut self, position: i64, packet: &[u8], room: i32) -> Inserted {
        let place = self.shape().place(position);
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
                // The packet may end with frames that have not arrived. They are missing now.
                self.reach(position.saturating_add(room.min(left).into()));
                return Inserted::Duplicate;
            }
        }
        self.reach(position);
        let copied = position.saturating_add(packet.len() as i64);
        let end = copied.max(position.saturating_add(room.min(left).into()));
        self.extend(copied, end);
        let term = self.terms.term(place.partition);
        // SAFETY: the only inserter of this image, and nothing was committed there; see the module's page for a sender whose
        // frames overlap.
        unsafe { term.insert(place.offset, packet) };
        Inserted::Copied
    }

    /// Whether nothing has arrived, nor is known to be missing, at `position` or behind it.
    pub(crate) fn is_untouched(&self, position: i64) -> bool {
        self.frontier.is_none_or(|frontier| position >= frontier)
    }

    /// Returns the position up to which the terms hold nothing of an earlier round. The frame word
    /// at that position is zero. The high-water mark must never pass it.
    pub(crate) fn frontier(&self) -> Option<i64> {
        self.frontier
    }

    /// The stream is known to come as far as `position`, which may be said to others afterwards: what has not arrived before it is
    /// missing, and looks like it.
    pub(crate) fn reach(&mut self, position: i64) {
        self.extend(self.frontier.unwrap_or(position), position);
    }

    /// Moves the frontier to `end`, unless it is there already. What lies before `copied` is taken care of.
    fn extend(&mut self, copied: i64, end: i64) {
        let Some(frontier) = self.frontier else {
            self.frontier = Some(end);
            return;
        };
        if end <= frontier {
            return;
        }
        // The next header with them.
        let behind = end.saturating_add(HEADER_LENGTH.into());
        // Whoever leaps further than the log is long comes by the same memory again.
        let log_length = PARTITIONS as i64 * i64::from(self.shape().term_length());
        let from = frontier.max(copied).max(behind.saturating_sub(log_length));
        // SAFETY: nothing has arrived there, and what stood there a round ago was left by its readers (caller).
        unsafe { self.terms.zero_ahead(from, behind) };
        self.frontier = Some(end);
    }

    /// Makes one padding frame of a gap in a stream that does not ask for losses again, unless something has arrived there
    /// since. Returns whether it did.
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
        let place = self.shape().place(position);
        let term = self.terms.term(place.partition);
        let mut offset = end - FRAME_ALIGNMENT;
        while offset >= place.offset {
            if term.frame_word(offset) != 0 {
                return false;
            }
            offset -= FRAME_ALIGNMENT;
        }
        let words = HeaderWords::new(TYPE_PAD, place.offset, place.term_id, self.source);
        term.publish_header(place.offset, gap.length, words);
        true
    }
}

/// Room that a packet's frames take in their term, by what they say; at least the packet's length.
fn room_of(packet: &[u8]) -> i32 {
    let mut room = 0_usize;
    while let Some(frame) = packet.get(room..).filter(|rest| !rest.is_empty()) {
        // What is no frame is copied as it is.
        let length = frame_length(frame).max(HEADER_LENGTH);
        room += (length as usize).next_multiple_of(FRAME_ALIGNMENT as usize);
    }
    i32::try_from(room).unwrap_or(i32::MAX)
}
