//! Appending several messages at once to an exclusive publication.
//!
//! A batch moves the tail once, becomes visible with one store, and overwrites stale data instead
//! of zeroing it first. A subscriber that has caught up therefore does not take each cache line
//! away from the publisher while that is still writing it.

use super::{exclusive::Appender, frame_room};
use crate::log::{
    claim::Refused,
    frame::{HEADER_LENGTH, HeaderWords, TYPE_DATA},
};

/// How far ahead of the frame that is being written the cache lines are fetched, in bytes.
const PREFETCH_DISTANCE: i32 = 2_048;

/// The frames that have been written after the tail. The first of them has no length yet, so
/// readers see none of them. Dropping the batch commits it, also during a panic.
struct Batch<'a> {
    appender: &'a mut Appender,
    start: i32,
    end: i32,
    first_length: i32,
}

impl Appender {
    /// Appends the first messages of `messages`, and returns their number. It stops at the limit,
    /// at the end of the term, and at a message that needs several frames.
    ///
    /// If the first message cannot be part of a batch, it is appended as [`Appender::offer`] does.
    ///
    /// # Errors
    /// As [`Appender::offer`] for the first message.
    #[inline]
    pub fn offer_batch(
        &mut self,
        messages: &[impl AsRef<[u8]>],
        limit: i64,
    ) -> Result<usize, Refused> {
        let Some(first) = messages.first() else {
            return Ok(0);
        };
        let count = if self.pads_datagrams() {
            0
        } else {
            self.write_batch(messages, limit)
        };
        match count {
            0 => self.offer(first.as_ref(), limit).map(|_| 1),
            count => Ok(count),
        }
    }

    #[inline]
    fn write_batch(&mut self, messages: &[impl AsRef<[u8]>], limit: i64) -> usize {
        let (start, max_payload) = (self.term_offset(), self.max_payload_length());
        let (source, term_id) = (self.source(), self.term_id());
        let start_limit = limit.saturating_sub(self.position() - i64::from(start));
        let mut batch = Batch {
            appender: self,
            start,
            end: start,
            first_length: 0,
        };
        let term = batch.appender.term();
        let mut count = 0;
        for message in messages {
            let (message, offset) = (message.as_ref(), batch.end);
            if message.len() > max_payload || i64::from(offset) >= start_limit {
                break;
            }
            let room = frame_room(message.len());
            if room > term.length - offset {
                break;
            }
            let frame_length = HEADER_LENGTH + message.len() as i32;
            term.prefetch_for_write((offset + PREFETCH_DISTANCE) & (term.length - 1));
            term.store_words(offset, HeaderWords::new(TYPE_DATA, offset, term_id, source));
            term.set_reserved(offset, 0);
            // SAFETY: the frame lies within the term and beyond the tail, where only this producer
            // writes. It starts below the limit, so the consumers have left the space.
            unsafe {
                term.zero_alignment(offset, frame_length);
                term.fill(offset, 0, message);
            }
            if count == 0 {
                batch.first_length = frame_length;
            } else {
                term.publish(offset, frame_length);
            }
            batch.end = offset + room;
            count += 1;
        }
        count
    }
}

impl Drop for Batch<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.end > self.start {
            self.appender.end_data_at(self.end);
            self.appender.publish_written(self.first_length, self.end);
        }
    }
}
