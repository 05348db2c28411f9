//! The code that writes frames into claimed space, shared by concurrent and exclusive publications
//! (02 §4.3–§4.5).

mod batch;
pub mod concurrent;
pub mod exclusive;
pub(crate) mod notice;
pub mod tail;
pub(crate) mod waker;

use super::{
    claim::{Claim, Refused},
    frame::{
        self, FLAG_BEGIN, FLAG_END, HEADER_LENGTH, HeaderWords, PendingFrame, Source, TYPE_DATA,
        TYPE_PAD, aligned, framed_length,
    },
    metadata::Constants,
    shape::{Partition, Shape},
    status::Status,
    term::{Term, Terms},
};
use tail::Tails;

/// A callback that returns a frame's reserved value. It is called for every frame once its payload
/// is in place.
pub type ReservedValueSupplier<'a> = &'a mut dyn FnMut(PendingFrame<'_>) -> i64;

/// The producer's view of a publication's log buffer.
#[derive(Clone, Debug)]
pub(crate) struct Producer {
    pub(super) terms: Terms,
    pub(super) tails: Tails,
    pub(super) status: Status,
    source: Source,
    max_payload: usize,
}

/// The space claimed for one message: `length` bytes of whole frames within one term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reservation {
    pub(super) partition: Partition,
    pub(super) term_id: i32,
    pub(super) offset: i32,
    pub(super) length: i32,
    pub(super) end_position: i64,
}

impl Producer {
    pub(super) fn new(terms: Terms, tails: Tails, constants: &Constants, status: Status) -> Self {
        Self {
            terms,
            tails,
            status,
            source: constants.source(),
            max_payload: constants.max_payload_length(),
        }
    }

    #[inline]
    pub(super) fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    #[inline]
    pub(super) fn source(&self) -> Source {
        self.source
    }

    #[inline]
    pub(super) fn max_payload(&self) -> usize {
        self.max_payload
    }

    /// Returns the term space that a message of the maximum length occupies.
    pub(super) fn max_framed(&self) -> usize {
        framed_length(self.shape().max_message_length(), self.max_payload)
    }

    /// Returns the term space for a message of `length` bytes, fragmented if necessary.
    #[inline]
    pub(super) fn message_room(&self, length: usize) -> Result<i32, Refused> {
        if length <= self.max_payload {
            return Ok(frame_room(length));
        }
        let max = self.shape().max_message_length();
        if length > max {
            return Err(Refused::MessageTooLong { length, max });
        }
        Ok(framed_length(length, self.max_payload) as i32)
    }

    /// Returns the term space for a `try_claim` of `length` payload bytes, or an error if they do
    /// not fit in one frame.
    #[inline]
    pub(super) fn claim_room(&self, length: usize) -> Result<i32, Refused> {
        self.one_frame_room(length, self.max_payload)
    }

    /// Returns the term space for one frame, or an error if its payload exceeds `max` bytes.
    #[inline]
    pub(super) fn one_frame_room(&self, length: usize, max: usize) -> Result<i32, Refused> {
        if length > max {
            return Err(Refused::MessageTooLong { length, max });
        }
        Ok(frame_room(length))
    }

    /// Returns the error for an offer of `length` bytes by a producer that has reached the
    /// publisher limit: the maximum position is exceeded, or else it is back pressured or not
    /// connected (02 §4.6).
    #[cold]
    pub(super) fn at_limit(&self, position: i64, length: usize) -> Refused {
        let room = (length as i64).saturating_add(2 * i64::from(HEADER_LENGTH) - 1)
            & !i64::from(HEADER_LENGTH - 1);
        if position.saturating_add(room) >= self.shape().max_position() {
            Refused::MaxPositionExceeded
        } else if self.status.is_connected() {
            Refused::BackPressured
        } else {
            Refused::NotConnected
        }
    }

    /// Pads a term from `offset` to its end. Does nothing if the last frame fitted exactly.
    pub(super) fn pad_to_end(&self, partition: Partition, term_id: i32, offset: i32) {
        let left = self.shape().term_length() - offset;
        if left > 0 {
            self.pad(partition, term_id, offset, left);
        }
    }

    /// Writes and commits one padding frame over claimed space.
    pub(super) fn pad(&self, partition: Partition, term_id: i32, offset: i32, frame_length: i32) {
        let term = self.terms.term(partition);
        let words = HeaderWords::new(TYPE_PAD, offset, term_id, self.source);
        term.begin(offset, frame_length, words);
        term.publish(offset, frame_length);
    }

    /// Writes and commits a filler frame over claimed space.
    pub(super) fn fill(&self, partition: Partition, term_id: i32, offset: i32, frame_length: i32) {
        self.terms
            .term(partition)
            .set_reserved(offset, super::network::filler::FILLER);
        self.pad(partition, term_id, offset, frame_length);
    }

    /// Writes the header of a single frame and returns a `Claim` for its payload.
    ///
    /// # Safety
    /// The caller must have exclusive access to `room`.
    #[inline]
    pub(super) unsafe fn claim(&self, room: Reservation, length: usize) -> Claim<'_> {
        let term = self.terms.term(room.partition);
        let frame_length = HEADER_LENGTH + length as i32;
        let words = HeaderWords::new(TYPE_DATA, room.offset, room.term_id, self.source);
        term.begin(room.offset, frame_length, words);
        // SAFETY: the caller has exclusive access to the frame.
        unsafe { Claim::new(term, room.offset, frame_length, room.end_position) }
    }

    /// Writes a single-frame message and returns the position after it. This is the fast path,
    /// which cannot fail and runs no callback.
    ///
    /// # Safety
    /// The caller must have exclusive access to `room`, which must be sized for this message's
    /// frame.
    #[inline]
    pub(super) unsafe fn write_one(&self, room: Reservation, message: &[u8]) -> i64 {
        // SAFETY: the caller meets the requirements of `write_parts`, and the only part is the
        // whole message.
        unsafe { self.write_parts(room, &[message], message.len()) }
    }

    /// Writes a single-frame message of `length` bytes that is given in parts.
    ///
    /// # Safety
    /// As [`Producer::write_one`], and the lengths of the parts must add up to `length`.
    #[inline(always)]
    pub(super) unsafe fn write_parts(
        &self,
        room: Reservation,
        parts: &[&[u8]],
        length: usize,
    ) -> i64 {
        let term = self.terms.term(room.partition);
        let frame_length = HEADER_LENGTH + length as i32;
        let words = HeaderWords::new(TYPE_DATA, room.offset, room.term_id, self.source);
        term.begin(room.offset, frame_length, words);
        let mut at = 0;
        for part in parts {
            // SAFETY: the caller guarantees that the frame is claimed, uncommitted and not
            // borrowed. Claimed space always lies within its term.
            unsafe { term.fill(room.offset, at, part) };
            at += part.len();
        }
        term.publish(room.offset, frame_length);
        room.end_position
    }

    /// Writes the concatenated parts, `length` bytes in total, as one message. Each frame is
    /// committed as soon as it is complete. Returns the position after the message.
    ///
    /// # Safety
    /// The caller must have exclusive access to `room`.
    #[inline]
    pub(super) unsafe fn write(
        &self,
        room: Reservation,
        parts: &[&[u8]],
        length: usize,
        mut supplier: Option<ReservedValueSupplier<'_>>,
    ) -> i64 {
        let mut message = Gather::new(parts);
        let mut rest = UnwrittenGuard::new(self, room);
        let mut left = length;
        let mut flags = FLAG_BEGIN;
        loop {
            let payload = left.min(self.max_payload);
            left -= payload;
            if left == 0 {
                flags |= FLAG_END;
            }
            // SAFETY: the frame lies in `room`, to which the caller has exclusive access, and is
            // committed only at the end of this call.
            unsafe { self.write_frame(&rest, flags, payload, &mut message, &mut supplier) };
            rest.offset += frame_room(payload);
            if left == 0 {
                return room.end_position;
            }
            flags = 0;
        }
    }

    /// Writes and commits the next fragment of a message.
    ///
    /// # Safety
    /// The caller must have exclusive access to the unwritten space that `at` covers.
    #[inline]
    unsafe fn write_frame(
        &self,
        at: &UnwrittenGuard<'_>,
        flags: u8,
        length: usize,
        message: &mut Gather<'_>,
        supplier: &mut Option<ReservedValueSupplier<'_>>,
    ) {
        let (term, offset) = (at.term, at.offset);
        let frame_length = HEADER_LENGTH + length as i32;
        let words = HeaderWords {
            kind: frame::kind(flags, TYPE_DATA),
            ..HeaderWords::new(TYPE_DATA, offset, at.room.term_id, self.source)
        };
        term.begin(offset, frame_length, words);
        // SAFETY: the caller guarantees that the frame is claimed, uncommitted and not otherwise
        // borrowed.
        let payload = unsafe { term.payload_mut(offset, frame_length) };
        message.fill(payload);
        if let Some(supplier) = supplier {
            let frame = PendingFrame {
                term_id: at.room.term_id,
                term_offset: offset,
                flags,
                payload,
            };
            term.set_reserved(offset, supplier(frame));
        }
        term.publish(offset, frame_length);
    }
}

/// The part of a message's reserved space that has not been written yet. If a reserved value
/// supplier panics, dropping this guard pads that part so that readers can skip it.
struct UnwrittenGuard<'a> {
    producer: &'a Producer,
    term: Term<'a>,
    room: Reservation,
    offset: i32,
}

impl<'a> UnwrittenGuard<'a> {
    #[inline]
    fn new(producer: &'a Producer, room: Reservation) -> Self {
        Self {
            producer,
            term: producer.terms.term(room.partition),
            room,
            offset: room.offset,
        }
    }
}

impl Drop for UnwrittenGuard<'_> {
    #[inline]
    fn drop(&mut self) {
        let left = self.room.offset + self.room.length - self.offset;
        if left > 0 {
            self.producer
                .pad(self.room.partition, self.room.term_id, self.offset, left);
        }
    }
}

/// Returns the aligned length of a frame with a payload of `length` bytes.
#[inline]
pub(super) fn frame_room(length: usize) -> i32 {
    aligned(HEADER_LENGTH + length as i32)
}

/// A cursor that reads the parts of a message in sequence.
struct Gather<'a> {
    parts: &'a [&'a [u8]],
    current: &'a [u8],
}

impl<'a> Gather<'a> {
    #[inline]
    fn new(parts: &'a [&'a [u8]]) -> Self {
        Self {
            parts,
            current: &[],
        }
    }

    /// Copies the next bytes into `into`, which must not be longer than the remaining parts.
    #[inline]
    fn fill(&mut self, mut into: &mut [u8]) {
        while !into.is_empty() {
            if self.current.is_empty() {
                let Some((first, rest)) = self.parts.split_first() else {
                    debug_assert!(false, "the parts add up to the message length");
                    return;
                };
                (self.current, self.parts) = (first, rest);
            }
            let count = into.len().min(self.current.len());
            let (now, later) = into.split_at_mut(count);
            now.copy_from_slice(&self.current[..count]);
            self.current = &self.current[count..];
            into = later;
        }
    }
}

/// Returns the total length of the parts, or an error if it exceeds `max`.
#[inline]
pub(super) fn total_length(parts: &[&[u8]], max: usize) -> Result<usize, Refused> {
    let length = parts
        .iter()
        .fold(0_usize, |sum, part| sum.saturating_add(part.len()));
    if length > max {
        return Err(Refused::MessageTooLong { length, max });
    }
    Ok(length)
}
