//! The appender of an exclusive publication, whose single producer tracks the tail locally
//! (02 §4.8).

use std::sync::atomic::{Ordering, compiler_fence};

use taranis_runtime::mem::{Word32, Word64};

use super::{Producer, Reservation, ReservedValueSupplier, frame_room, tail::Tails, total_length};
use crate::log::{
    claim::{Claim, Refused},
    clean::CleanAhead,
    frame::{
        FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, Source, TYPE_DATA, frame_length, type_of,
    },
    metadata::{Constants, LogError},
    network::filler::Filler,
    shape::{Partition, RawTail, Shape},
    status::Status,
    term::{Term, Terms},
};

/// The only producer of an exclusive publication's log.
///
/// Each call takes the position limit, which is the value of the publisher limit counter. It must
/// be loaded with Acquire *before* the call, because it guarantees that the space ahead has been
/// zeroed. If the driver has left the zeroing of consumed space ([cleaning](crate::log::clean)) to this
/// producer, the limit instead guarantees that the consumers have left that space.
#[derive(Debug)]
pub struct Appender {
    producer: Producer,
    partition: Partition,
    term_id: i32,
    term_count: i32,
    term_begin: i64,
    offset: i32,
    ahead: CleanAhead,
    /// The highest offset at which a frame can end within this term and within zeroed space, and
    /// without need for a filler frame.
    free_to: i32,
    filler: Option<Filler>,
}

impl Appender {
    /// Creates an appender that continues from the current tail.
    pub(crate) fn new(
        terms: Terms,
        tails: Tails,
        constants: &Constants,
        status: Status,
        cleaning_mode: &Word32,
    ) -> Result<Self, LogError> {
        let shape = *terms.shape();
        let term_count = tails.active_term_count();
        let partition = Partition::of(term_count);
        let raw = tails.raw(partition);
        let term_id = shape.term_id(term_count);
        let offset = raw.offset(&shape);
        if term_count < 0 || raw != RawTail::pack(term_id, offset) {
            return Err(LogError::Tail {
                raw_tail: raw.0,
                active_term_count: term_count,
                term_id,
            });
        }
        Ok(Self {
            producer: Producer::new(terms, tails, constants, status),
            partition,
            term_id,
            term_count,
            term_begin: shape.position(term_id, 0),
            offset,
            ahead: CleanAhead::new(cleaning_mode, shape.position(term_id, offset)),
            free_to: 0,
            filler: None,
        })
    }

    /// Appends a message, fragmenting it if it is longer than a frame. Returns the position after
    /// it.
    ///
    /// # Errors
    /// [`Refused`] if the publication is at `limit` or at the maximum position, the term has to
    /// rotate first, or the message is too long. An oversized message is reported as too long only
    /// while the publication is below its limit (05 §3.2).
    #[inline(always)]
    pub fn offer(&mut self, message: &[u8], limit: i64) -> Result<i64, Refused> {
        match self.offer_at_once(message, limit) {
            Some(position) => Ok(position),
            None => self.offer_slowly(message, limit),
        }
    }

    /// Appends a message if it fits into one frame of the space that is known to be free.
    #[inline(always)]
    pub(crate) fn offer_at_once(&mut self, message: &[u8], limit: i64) -> Option<i64> {
        let room = self.reserve_one(message.len(), limit)?;
        // SAFETY: the only producer has just moved its tail past this single-frame space.
        Some(unsafe { self.producer.write_one(room, message) })
    }

    /// Like [`Appender::offer`], but `supplier` provides the reserved value of each frame.
    ///
    /// # Errors
    /// As [`Appender::offer`].
    #[inline]
    pub fn offer_with(
        &mut self,
        message: &[u8],
        limit: i64,
        supplier: ReservedValueSupplier<'_>,
    ) -> Result<i64, Refused> {
        self.append(&[message], message.len(), limit, Some(supplier))
    }

    /// Appends several parts as one message (02 §4.9).
    ///
    /// # Errors
    /// As [`Appender::offer`], except that an oversized message is always reported as too long.
    #[inline]
    pub fn offer_parts(
        &mut self,
        parts: &[&[u8]],
        limit: i64,
        supplier: Option<ReservedValueSupplier<'_>>,
    ) -> Result<i64, Refused> {
        let length = total_length(parts, self.max_message_length())?;
        if supplier.is_none()
            && let Some(room) = self.reserve_one(length, limit)
        {
            // SAFETY: the only producer has just moved its tail past this single-frame space, and
            // `length` is the total length of the parts.
            return Ok(unsafe { self.producer.write_parts(room, parts, length) });
        }
        self.append(parts, length, limit, supplier)
    }

    /// Claims space for a frame with a payload of `length` bytes, to be written in place.
    ///
    /// # Errors
    /// As [`Appender::offer`], except that a claim that does not fit in one frame is always
    /// reported as too long.
    #[inline]
    pub fn try_claim(&mut self, length: usize, limit: i64) -> Result<Claim<'_>, Refused> {
        let room = match self.reserve_one(length, limit) {
            Some(room) => room,
            None => self.claim_slowly(length, limit)?,
        };
        // SAFETY: the only producer has just moved its tail past this space.
        Ok(unsafe { self.producer.claim(room, length) })
    }

    /// Appends a padding frame with `length` bytes after its header. Readers skip padding.
    ///
    /// # Errors
    /// As [`Appender::offer`], except that padding longer than the longest framed message is always
    /// reported as too long.
    pub fn append_padding(&mut self, length: usize, limit: i64) -> Result<i64, Refused> {
        let room = self
            .producer
            .one_frame_room(length, self.producer.max_framed())?;
        let room = self.reserve(length, Ok(room), limit)?;
        self.producer.pad(
            room.partition,
            room.term_id,
            room.offset,
            HEADER_LENGTH + length as i32,
        );
        Ok(room.end_position)
    }

    /// Appends a block of complete frames, whose headers must already match this stream and its
    /// current position. Only the first header is checked. Rotates to the next term first if the
    /// current one is full.
    ///
    /// # Errors
    /// [`Refused`] if the publication is at `limit` or at the maximum position. In particular,
    /// [`Refused::BlockLength`] if the block is empty, unaligned or longer than the rest of the
    /// term, and [`Refused::ImproperBlock`] if its first header does not match.
    pub fn offer_block(&mut self, block: &[u8], limit: i64) -> Result<i64, Refused> {
        let length = block.len();
        self.ensure_block_fits(length, limit)?;
        if !self.belongs_here(block) {
            return Err(Refused::ImproperBlock);
        }
        let begin = self.offset;
        self.clean_for(begin + length as i32);
        self.advance(begin + length as i32);
        // SAFETY: the only producer has just moved its tail past these bytes, and the block fits in
        // the term.
        unsafe { self.term().insert(begin, block) };
        Ok(self.position())
    }

    /// Checks that a block of `length` bytes can be appended next. Rotates to the next term first
    /// if the current one is full.
    pub(crate) fn ensure_block_fits(&mut self, length: usize, limit: i64) -> Result<(), Refused> {
        if self.offset >= self.shape().term_length() {
            self.rotate()?;
        }
        let position = self.position();
        if position >= limit.min(self.shape().max_position()) {
            return Err(self.producer.at_limit(position, length));
        }
        let left = (self.shape().term_length() - self.offset) as usize;
        if length == 0 || length > left || !length.is_multiple_of(FRAME_ALIGNMENT as usize) {
            return Err(Refused::BlockLength { length, left });
        }
        Ok(())
    }

    /// Zeroes the space needed for frames to end at offset `end` of this term, unless the driver
    /// does the zeroing. The tail must be below the publisher limit.
    #[inline(never)]
    pub(crate) fn clean_for(&mut self, end: i32) {
        let end = self.term_begin + i64::from(end);
        // SAFETY: this is the only producer, its tail is below its limit, and `end` is in its term.
        unsafe { self.ahead.clean(&self.producer.terms, end) };
        let free_to = self.ahead.free_to() - self.term_begin;
        self.free_to = free_to.min(self.shape().term_length().into()) as i32;
        if let Some(filler) = &self.filler {
            self.free_to = self
                .free_to
                .min(filler.datagram_end((end - self.term_begin) as i32));
        }
    }

    /// Records that frames have been written up to offset `end` of this term, and makes readers
    /// stop there. The tail must be below the publisher limit.
    #[inline]
    pub(crate) fn end_data_at(&mut self, end: i32) {
        let end = self.term_begin + i64::from(end);
        // SAFETY: this is the only producer, its tail is below its limit, and `end` is in its term.
        unsafe { self.ahead.end_data_at(&self.producer.terms, end) };
    }

    /// Starts to append filler frames while the sender's position is behind, or stops with `None`.
    pub fn pad_datagrams(&mut self, sender_position: Option<Word64>) {
        let mtu = HEADER_LENGTH + self.max_payload_length() as i32;
        self.filler = sender_position.map(|position| Filler::new(mtu, position));
        self.free_to = 0;
    }

    pub(super) fn pads_datagrams(&self) -> bool {
        self.filler.is_some()
    }

    /// Appends a filler frame if one should precede `room` bytes of frames.
    fn fill_datagram(&mut self, room: i32) {
        let Some(filler) = &self.filler else { return };
        let offset = self.offset;
        let length = filler.length_before(room, offset, self.position());
        if length > 0 && length + room <= self.shape().term_length() - offset {
            self.clean_for(offset + length);
            self.advance(offset + length);
            self.producer
                .fill(self.partition, self.term_id, offset, length);
        }
    }

    /// Records that this term has been written or zeroed up to offset `end`.
    pub(crate) fn has_filled(&mut self, end: i32) {
        self.ahead.pass(self.term_begin + i64::from(end));
    }

    /// Moves the shared tail and the local write offset to offset `end` of this term.
    pub(super) fn advance(&mut self, end: i32) {
        self.move_tail(end);
        self.offset = end;
    }

    /// Publishes the frames that have been written from the tail up to offset `end`. The first of
    /// them is complete except for its length.
    #[inline]
    pub(crate) fn publish_written(&mut self, first_length: i32, end: i32) {
        let start = self.offset;
        // If the publisher dies after it has moved the tail, the driver pads exactly this frame.
        // Without a length, it would take the payload for the next header.
        self.term().publish(start, -first_length);
        self.advance(end);
        self.term().publish(start, first_length);
    }

    pub(crate) fn terms(&self) -> &Terms {
        &self.producer.terms
    }

    /// Returns the active term.
    pub(crate) fn term(&self) -> Term<'_> {
        self.producer.terms.term(self.partition)
    }

    pub(crate) fn source(&self) -> Source {
        self.producer.source()
    }

    /// Returns the position after everything appended so far.
    #[inline]
    pub fn position(&self) -> i64 {
        self.term_begin + i64::from(self.offset)
    }

    /// Returns the id of the active term.
    #[inline]
    pub fn term_id(&self) -> i32 {
        self.term_id
    }

    /// Returns the write offset in the active term, which equals the term length when the term is
    /// full.
    #[inline]
    pub fn term_offset(&self) -> i32 {
        self.offset
    }

    /// Returns the maximum payload length of one frame, in bytes.
    #[inline]
    pub(crate) fn max_payload_length(&self) -> usize {
        self.producer.max_payload()
    }

    /// Returns the maximum message length, in bytes.
    #[inline]
    pub(crate) fn max_message_length(&self) -> usize {
        self.shape().max_message_length()
    }

    /// Reserves space for a single-frame message on the fast path. On `None` the caller takes the
    /// slow path, which fragments the message, zeroes space, rotates the term or returns an error.
    #[inline]
    fn reserve_one(&mut self, length: usize, limit: i64) -> Option<Reservation> {
        if length > self.producer.max_payload() {
            return None;
        }
        let (offset, position) = (self.offset, self.position());
        if position >= limit {
            return None;
        }
        // The fence keeps the two conditions apart. Merged into one, they take more instructions.
        compiler_fence(Ordering::Acquire);
        let room = frame_room(length);
        let end = offset + room;
        // A frame that ends within a term cannot exceed the maximum position, so that needs no
        // check.
        if end > self.free_to {
            return None;
        }
        self.move_tail(end);
        self.offset = end;
        Some(Reservation {
            partition: self.partition,
            term_id: self.term_id,
            offset,
            length: room,
            end_position: position + i64::from(room),
        })
    }

    #[inline(never)]
    pub(crate) fn offer_slowly(&mut self, message: &[u8], limit: i64) -> Result<i64, Refused> {
        self.append(&[message], message.len(), limit, None)
    }

    #[inline(never)]
    fn claim_slowly(&mut self, length: usize, limit: i64) -> Result<Reservation, Refused> {
        let room = self.producer.claim_room(length)?;
        self.reserve(length, Ok(room), limit)
    }

    #[inline]
    fn append(
        &mut self,
        parts: &[&[u8]],
        length: usize,
        limit: i64,
        supplier: Option<ReservedValueSupplier<'_>>,
    ) -> Result<i64, Refused> {
        let room = self.reserve(length, self.producer.message_room(length), limit)?;
        // SAFETY: the only producer has just moved its tail past this space.
        Ok(unsafe { self.producer.write(room, parts, length, supplier) })
    }

    #[inline]
    fn reserve(
        &mut self,
        length: usize,
        room: Result<i32, Refused>,
        limit: i64,
    ) -> Result<Reservation, Refused> {
        let position = self.position();
        if position >= limit.min(self.shape().max_position()) {
            return Err(self.producer.at_limit(position, length));
        }
        let room = room?;
        self.fill_datagram(room);
        let (offset, position) = (self.offset, self.position());
        let end = offset + room;
        if end > self.free_to {
            self.clean_for(end.min(self.shape().term_length()));
        }
        // Move the tail before writing the frame, even if the frame does not fit. The driver clamps
        // the tail to the term length.
        self.move_tail(end);
        if end > self.shape().term_length() {
            return Err(self.trip());
        }
        self.offset = end;
        Ok(Reservation {
            partition: self.partition,
            term_id: self.term_id,
            offset,
            length: room,
            end_position: position + i64::from(room),
        })
    }

    #[cold]
    fn trip(&mut self) -> Refused {
        self.producer
            .pad_to_end(self.partition, self.term_id, self.offset);
        self.offset = self.shape().term_length();
        match self.rotate() {
            Ok(()) => Refused::AdminAction,
            Err(refused) => refused,
        }
    }

    /// Rotates to the next term. Fails if the current term is the stream's last.
    fn rotate(&mut self) -> Result<(), Refused> {
        let next_begin = self.term_begin + i64::from(self.shape().term_length());
        if next_begin >= self.shape().max_position() {
            return Err(Refused::MaxPositionExceeded);
        }
        self.term_begin = next_begin;
        self.term_count += 1;
        self.term_id = self.term_id.wrapping_add(1);
        self.partition = self.partition.next();
        self.offset = 0;
        self.free_to = 0;
        self.producer
            .tails
            .rotate_exclusive(self.term_count, self.term_id);
        Ok(())
    }

    #[inline]
    fn move_tail(&self, end: i32) {
        self.producer
            .tails
            .advance_exclusive(self.partition, RawTail::pack(self.term_id, end));
    }

    /// Returns whether a block starts with a data frame whose header matches this stream and
    /// position. The frame must also have a valid length, or it would block the stream. Version and
    /// flags are not checked.
    fn belongs_here(&self, block: &[u8]) -> bool {
        let source = self.producer.source();
        let expected = HeaderWords::new(TYPE_DATA, self.offset, self.term_id, source);
        let Some(found) = HeaderWords::read(block) else {
            return false;
        };
        frame_length(block) >= HEADER_LENGTH
            && type_of(found.kind) == TYPE_DATA
            && HeaderWords {
                kind: expected.kind,
                ..found
            } == expected
    }

    #[inline]
    fn shape(&self) -> &Shape {
        self.producer.shape()
    }
}
