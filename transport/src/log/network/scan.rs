//! The term scanner, which finds the committed frames that the sender can put into its next
//! datagram (02 §5.4, 03 §2.5).

use taranis_runtime::mem::Span;

use super::filler::FILLER;
use crate::log::{
    Place,
    frame::{self, HEADER_LENGTH, TYPE_PAD, aligned},
    shape::Shape,
    term::Terms,
};

/// Scans a publication's log for committed frames that are ready to send.
#[derive(Clone, Debug)]
pub struct Scanner {
    terms: Terms,
}

/// The result of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Available {
    /// No frame is committed at the position.
    Nothing,
    /// Complete frames from one term are available.
    Bytes {
        /// The number of bytes to send. A padding frame, which can only be last, contributes just
        /// its header.
        length: i32,
        /// The number of padding bytes that follow. They advance the position but are not sent.
        padding: i32,
    },
    /// The first frame is longer than the limit.
    TooLong {
        /// The number of bytes that the frame needs.
        length: i32,
    },
}

impl Scanner {
    pub(crate) fn new(terms: Terms) -> Self {
        Self { terms }
    }

    /// Returns the log's term length and initial term id, with the position arithmetic based on
    /// them.
    pub(crate) fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Measures the complete frames from `position`, up to `limit` bytes (the smaller of the MTU
    /// and the window) or the end of the term.
    #[inline]
    pub fn scan(&self, position: i64, limit: i32) -> Available {
        self.scan_datagram(position, limit).0
    }

    /// Like [`Self::scan`], and also returns whether the frames end with a filler frame. Such a
    /// frame is sent in full if it fits, and ends its datagram.
    #[inline]
    pub(crate) fn scan_datagram(&self, position: i64, limit: i32) -> (Available, bool) {
        let place = Place::of(self.shape(), position);
        let term = self.terms.term(place.partition);
        let limit = limit.min(self.shape().term_length() - place.offset);
        let mut length = 0;
        while length == 0 || length < limit {
            let offset = place.offset + length;
            let Some(frame_length) = term.committed(offset) else {
                break;
            };
            let is_padding = frame::type_of(term.kind(offset)) == TYPE_PAD;
            let room = aligned(frame_length);
            if is_padding && length + room <= limit && term.reserved(offset) == FILLER {
                let length = length + room;
                return (Available::Bytes { length, padding: 0 }, true);
            }
            let to_send = if is_padding { HEADER_LENGTH } else { room };
            if length + to_send > limit {
                if length == 0 {
                    return (Available::TooLong { length: to_send }, false);
                }
                break;
            }
            length += to_send;
            // A padding frame that is only a header is sent in full, so the scan continues past it.
            if room > to_send {
                let padding = room - to_send;
                return (Available::Bytes { length, padding }, false);
            }
            let end = place.offset + limit;
            length = term.skip_equal_frames(offset + room, frame_length, None, end) - place.offset;
        }
        if length == 0 {
            (Available::Nothing, false)
        } else {
            (Available::Bytes { length, padding: 0 }, false)
        }
    }

    /// Prefetches the cache line at `position`, so that a later scan does not wait for it to come
    /// from another core's cache or from memory.
    #[inline]
    pub(crate) fn prefetch(&self, position: i64) {
        let place = Place::of(self.shape(), position);
        self.terms.term(place.partition).prefetch(place.offset);
    }

    /// Returns the bytes to send as a `Span`, a range of memory that can be passed to the kernel.
    /// It is clamped to the end of the term.
    pub fn span(&self, position: i64, length: i32) -> Span {
        self.terms
            .span(position, length)
            .expect("the span is clamped to its term")
    }
}
