//! The appender of a concurrent publication, which supports any number of producers in any number
//! of processes (02 §4.3, §4.5).

use super::{Producer, Reservation, ReservedValueSupplier, frame_room, tail::Tails, total_length};
use crate::log::{
    claim::{Claim, Refused},
    metadata::Constants,
    shape::{Partition, RawTail, Shape},
    status::Status,
    term::Terms,
};

/// One of possibly many producers of a log. Clones and references may be used from any thread.
///
/// Each call takes the position limit, which is the value of the publisher limit counter. It must
/// be loaded with Acquire *before* the call, because it guarantees that the space ahead has been
/// zeroed.
#[derive(Clone, Debug)]
pub struct ConcurrentAppender {
    producer: Producer,
}

impl ConcurrentAppender {
    pub(crate) fn new(terms: Terms, tails: Tails, constants: &Constants, status: Status) -> Self {
        Self {
            producer: Producer::new(terms, tails, constants, status),
        }
    }

    /// Appends a message, fragmenting it if it is longer than a frame. Returns the position after
    /// it.
    ///
    /// # Errors
    /// [`Refused`] if the publication is at `limit` or at the maximum position, the term has to
    /// rotate first, or the message is too long. An oversized message is reported as too long only
    /// while the publication is below its limit (05 §3.2).
    #[inline]
    pub fn offer(&self, message: &[u8], limit: i64) -> Result<i64, Refused> {
        let length = message.len();
        if length > self.producer.max_payload() {
            return self.offer_long(message, limit);
        }
        let room = self.reserve(length, Ok(frame_room(length)), limit)?;
        // SAFETY: the get-and-add on the tail in `reserve` assigned this single-frame space
        // exclusively to this call.
        Ok(unsafe { self.producer.write_one(room, message) })
    }

    /// Like [`ConcurrentAppender::offer`], but `supplier` provides the reserved value of each
    /// frame.
    ///
    /// # Errors
    /// As [`ConcurrentAppender::offer`].
    #[inline]
    pub(crate) fn offer_with(
        &self,
        message: &[u8],
        limit: i64,
        supplier: ReservedValueSupplier<'_>,
    ) -> Result<i64, Refused> {
        self.append(&[message], message.len(), limit, Some(supplier))
    }

    /// Appends several parts as one message (02 §4.9).
    ///
    /// # Errors
    /// As [`ConcurrentAppender::offer`], except that an oversized message is always reported as too
    /// long.
    #[inline]
    pub fn offer_parts(
        &self,
        parts: &[&[u8]],
        limit: i64,
        supplier: Option<ReservedValueSupplier<'_>>,
    ) -> Result<i64, Refused> {
        let length = total_length(parts, self.max_message_length())?;
        if supplier.is_none() && length <= self.producer.max_payload() {
            let room = self.reserve(length, Ok(frame_room(length)), limit)?;
            // SAFETY: the get-and-add on the tail in `reserve` assigned this single-frame space
            // exclusively to this call, and `length` is the total length of the parts.
            return Ok(unsafe { self.producer.write_parts(room, parts, length) });
        }
        self.append(parts, length, limit, supplier)
    }

    /// Claims space for a frame with a payload of `length` bytes, to be written in place.
    ///
    /// # Errors
    /// As [`ConcurrentAppender::offer`], except that a claim that does not fit in one frame is
    /// always reported as too long.
    #[inline]
    pub fn try_claim(&self, length: usize, limit: i64) -> Result<Claim<'_>, Refused> {
        let room = self.producer.claim_room(length)?;
        let room = self.reserve(length, Ok(room), limit)?;
        // SAFETY: the get-and-add on the tail in `reserve` assigned the space exclusively to this
        // call.
        Ok(unsafe { self.producer.claim(room, length) })
    }

    /// Returns the position after everything claimed so far.
    #[inline]
    pub fn position(&self) -> i64 {
        self.producer.tails.producer_position()
    }

    /// Returns the maximum payload length of one frame, in bytes.
    #[inline]
    pub fn max_payload_length(&self) -> usize {
        self.producer.max_payload()
    }

    /// Returns the maximum message length, in bytes.
    #[inline]
    pub(crate) fn max_message_length(&self) -> usize {
        self.producer.shape().max_message_length()
    }

    #[inline(never)]
    fn offer_long(&self, message: &[u8], limit: i64) -> Result<i64, Refused> {
        self.append(&[message], message.len(), limit, None)
    }

    #[inline]
    fn append(
        &self,
        parts: &[&[u8]],
        length: usize,
        limit: i64,
        supplier: Option<ReservedValueSupplier<'_>>,
    ) -> Result<i64, Refused> {
        let room = self.reserve(length, self.producer.message_room(length), limit)?;
        // SAFETY: the get-and-add on the tail in `reserve` assigned the space exclusively to this
        // call.
        Ok(unsafe { self.producer.write(room, parts, length, supplier) })
    }

    /// Claims space with a get-and-add on the tail. Other producers may claim between the limit
    /// check and the addition, so the limit can be overshot by one message per thread. The limit
    /// stays far enough from unconsumed data to allow for that.
    #[inline]
    fn reserve(
        &self,
        length: usize,
        room: Result<i32, Refused>,
        limit: i64,
    ) -> Result<Reservation, Refused> {
        let tails = &self.producer.tails;
        let term_count = tails.active_term_count();
        let partition = Partition::of(term_count);
        let seen = tails.raw(partition);
        if self.shape().term_count(seen.term_id()) != term_count {
            // Another producer is rotating the term. It updates the next tail and the active term
            // count in two separate steps, so the two can disagree (02 §3.5).
            return Err(Refused::AdminAction);
        }
        let position = self.position_of(seen);
        if position >= limit.min(self.shape().max_position()) {
            return Err(self.producer.at_limit(position, length));
        }
        let room = room?;
        let before = tails.claim(partition, room);
        let offset = before.offset(self.shape());
        if offset + room > self.shape().term_length() {
            return Err(self.trip(partition, before, room));
        }
        Ok(Reservation {
            partition,
            term_id: before.term_id(),
            offset,
            length: room,
            end_position: self.position_of(before) + i64::from(room),
        })
    }

    /// Handles a claim that overran the term (02 §4.5). The producer whose claim started inside the
    /// term writes the padding, and every producer that overran tries to rotate.
    #[cold]
    fn trip(&self, partition: Partition, before: RawTail, room: i32) -> Refused {
        let term_id = before.term_id();
        self.producer
            .pad_to_end(partition, term_id, before.offset(self.shape()));
        if self.position_of(before) + i64::from(room) >= self.shape().max_position() {
            return Refused::MaxPositionExceeded;
        }
        let term_count = self.shape().term_count(term_id);
        self.producer.tails.rotate(term_count, term_id);
        Refused::AdminAction
    }

    #[inline]
    fn position_of(&self, raw: RawTail) -> i64 {
        self.shape()
            .position(raw.term_id(), raw.offset(self.shape()))
    }

    #[inline]
    fn shape(&self) -> &Shape {
        self.producer.shape()
    }
}
