//! Zero-copy loading of frames from a file. The caller reads them directly into their place in a
//! term and then publishes them.
//!
//! The first frame's header is withheld until then. Readers find no committed frame at their next
//! position, so they cannot see the frames early.

use taranis_runtime::mem::Span;

use super::{
    append::exclusive::Appender,
    bulk::NextUse,
    claim::Refused,
    frame::{
        FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, TYPE_DATA, TYPE_PAD, aligned, frame_length,
        reserved_value, type_of,
    },
    network::filler::FILLER,
};

/// The header of the first loaded frame, which is withheld until the frames are published.
pub type FirstHeader = [u8; HEADER_LENGTH as usize];

/// The result of publishing loaded frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The number of bytes published, all of them complete data or filler frames.
    pub length: usize,
    /// What follows the published frames. Those bytes have been cleared from the term.
    pub next: Next,
}

/// What follows the published frames in the loaded data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// No further frame was loaded, or the caller did not ask for it to be published.
    Unread,
    /// A partly loaded data frame, which occupies this many bytes in total.
    Cut(usize),
    /// A padding frame, which occupies this many bytes.
    Padding(usize),
}

/// The error for loaded data that contains an invalid frame, or one that belongs at another stream
/// position. It holds that frame's byte offset from the first frame. Nothing was published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoFrame(pub usize);

/// Returns whether `frame` begins with the header of a filler frame. Unlike other padding, such a
/// frame is published together with the data around it.
pub fn is_filler(frame: &[u8]) -> bool {
    HeaderWords::read(frame).is_some_and(|words| type_of(words.kind) == TYPE_PAD)
        && reserved_value(frame) == FILLER
}

impl Appender {
    /// Returns the term space for the next `length` bytes of frames, excluding the first frame's
    /// header. Rotates to the next term first if the current one is full. Nothing else may be
    /// appended until the frames are published.
    ///
    /// # Errors
    /// Fails if the publication is at `limit` or at the maximum position, or if `length` is 0, not
    /// a multiple of 32 or longer than the rest of the term.
    pub fn room_to_load(&mut self, length: usize, limit: i64) -> Result<Span, Refused> {
        self.ensure_block_fits(length, limit)?;
        let behind_header = self.position() + i64::from(HEADER_LENGTH);
        let span = self
            .terms()
            .span(behind_header, length as i32 - HEADER_LENGTH);
        let left = 0;
        span.ok_or(Refused::BlockLength { length, left })
    }

    /// Publishes the loaded data frames that lie entirely within the first `filled` bytes and start
    /// within the first `wanted` bytes. They receive this log's session and stream ids. The
    /// remaining bytes are cleared.
    ///
    /// # Errors
    /// [`NoFrame`] if a header is invalid. Nothing is published in that case.
    pub fn publish_loaded(
        &mut self,
        first: &FirstHeader,
        filled: usize,
        wanted: i64,
    ) -> Result<Loaded, NoFrame> {
        let offset = self.term_offset();
        let room = self.term().length - offset;
        let filled = (filled.min(room as usize) as i32) & !(FRAME_ALIGNMENT - 1);
        let adopted = self.adopt(first, filled, wanted);
        let length = adopted.map_or(0, |(length, _)| length);
        if length < filled {
            // SAFETY: these bytes lie beyond the tail, where only this producer writes and no
            // slices exist.
            unsafe {
                self.term()
                    .zero(offset + length, filled - length, NextUse::Next)
            };
        }
        self.has_filled(offset + filled);
        let (length, next) = adopted?;
        if length > 0 {
            self.clean_for(offset + length);
            let term = self.term();
            term.set_reserved(offset, reserved_value(first));
            term.store_words(offset, self.own_words(HeaderWords::of(first), offset));
            self.publish_written(frame_length(first), offset + length);
        }
        let length = length as usize;
        Ok(Loaded { length, next })
    }

    /// Validates the loaded frames and writes this log's session and stream ids into all but the
    /// first. Returns the total length of the complete frames, and what follows them.
    fn adopt(&self, first: &FirstHeader, filled: i32, wanted: i64) -> Result<(i32, Next), NoFrame> {
        let (term, offset) = (self.term(), self.term_offset());
        let mut at = 0;
        while at < filled && i64::from(at) < wanted {
            let (length, words) = if at == 0 {
                (frame_length(first), HeaderWords::of(first))
            } else {
                (term.frame_word(offset + at), term.words(offset + at))
            };
            let no_frame = NoFrame(at as usize);
            if length < HEADER_LENGTH || length > self.term().length {
                return Err(no_frame);
            }
            let room = aligned(length);
            // A padded stream has a filler frame in each datagram, so these must not end a read.
            let reserved = if at == 0 {
                reserved_value(first)
            } else {
                term.reserved(offset + at)
            };
            if type_of(words.kind) == TYPE_PAD && (reserved != FILLER || room > filled - at) {
                return Ok((at, Next::Padding(room as usize)));
            }
            if room > filled - at {
                return Ok((at, Next::Cut(room as usize)));
            }
            if !self.is_of_place(words, offset + at) {
                return Err(no_frame);
            }
            if at > 0 {
                term.store_words(offset + at, self.own_words(words, offset + at));
            }
            at += room;
        }
        Ok((at, Next::Unread))
    }

    /// Returns `words` with this log's session and stream ids.
    fn own_words(&self, words: HeaderWords, offset: i32) -> HeaderWords {
        HeaderWords {
            kind: words.kind,
            ..HeaderWords::new(TYPE_DATA, offset, self.term_id(), self.source())
        }
    }

    /// Returns whether the header is that of a data frame for this term and `offset`.
    fn is_of_place(&self, words: HeaderWords, offset: i32) -> bool {
        [TYPE_DATA, TYPE_PAD].contains(&type_of(words.kind)) && words.is_at(self.term_id(), offset)
    }
}
