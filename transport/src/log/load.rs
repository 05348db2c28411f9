//! Zero-copy loading of frames from a file. The caller reads them directly into their place in a
//! term and then publishes them.
//!
//! The first frame's header is withheld until then. Readers find no committed frame at their next
//! position, so they cannot see the frames early.

use taranis_runtime::mem::Span;

use super::{
    bulk::Needed,
    claim::Refused,
    exclusive::Appender,
    frame::{
        FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, TYPE_DATA, TYPE_PAD, aligned, frame_length,
        halves, reserved_value, type_of,
    },
    term::Term,
};

/// The header that is kept back.
pub type FirstHeader = [u8; HEADER_LENGTH as usize];

/// What of the frames that were loaded has been published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// Bytes of whole data frames, from the first one on.
    pub length: usize,
    /// What lies behind them; it was taken out of the term again.
    pub next: Next,
}

/// What lies behind the frames that were published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Nothing that was loaded, or wanted.
    Unread,
    /// A data frame that takes this many bytes, not all of which were loaded.
    Cut(usize),
    /// A padding frame that takes this many bytes.
    Padding(usize),
}

/// There is no frame of this place in the stream, that many bytes behind the first one's begin. Nothing was published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoFrame(pub usize);

impl Appender {
    /// Where `length` bytes of frames belong that come next in this stream, but for the first header. Begins the next term when this
    /// one is full. Nothing else may be appended before they are published.
    ///
    /// # Errors
    /// As [`Appender::offer_block`].
    pub fn room_to_load(&mut self, length: usize, limit: i64) -> Result<Span, Refused> {
        self.ensure_block_fits(length, limit)?;
        let behind_header = self.position() + i64::from(HEADER_LENGTH);
        let span = self
            .terms()
            .span(behind_header, length as i32 - HEADER_LENGTH);
        let left = 0;
        span.ok_or(Refused::BlockLength { length, left })
    }

    /// Publishes the whole data frames among the first `filled` bytes of that room, as this stream's own: those that begin
    /// before `wanted` bytes. The others are taken out of the term again.
    ///
    /// # Errors
    /// [`NoFrame`]: nothing was published.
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
            // SAFETY: behind the tail, where nobody but the only producer writes, and nobody has slices.
            unsafe {
                self.term()
                    .zero(offset + length, filled - length, Needed::Next)
            };
        }
        self.has_filled(offset + filled);
        let (length, next) = adopted?;
        if length > 0 {
            self.clean_for(offset + length);
            self.advance(offset + length);
            let term = self.term();
            term.set_reserved(offset, reserved_value(first));
            term.store_words(offset, self.own_words(HeaderWords::of(first), offset));
            term.publish(offset, frame_length(first));
        }
        let length = length as usize;
        Ok(Loaded { length, next })
    }

    /// Gives all frames but the first this stream's ids. Returns how many bytes the whole ones take.
    fn adopt(&self, first: &FirstHeader, filled: i32, wanted: i64) -> Result<(i32, Next), NoFrame> {
        let (term, offset) = (self.term(), self.term_offset());
        let mut at = 0;
        while at < filled && i64::from(at) < wanted {
            let (length, words) = if at == 0 {
                (frame_length(first), HeaderWords::of(first))
            } else {
                header_at(term, offset + at)
            };
            let no_frame = NoFrame(at as usize);
            if length < HEADER_LENGTH || length > self.term().length {
                return Err(no_frame);
            }
            let room = aligned(length);
            if type_of(words.kind) == TYPE_PAD {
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

    /// The words of a frame of another session or stream, for this one.
    fn own_words(&self, words: HeaderWords, offset: i32) -> HeaderWords {
        HeaderWords {
            kind: words.kind,
            ..HeaderWords::new(TYPE_DATA, offset, self.term_id(), self.source())
        }
    }

    /// Whether the header says that its frame belongs there.
    fn is_of_place(&self, words: HeaderWords, offset: i32) -> bool {
        let (term_offset, _) = halves(words.offset_session);
        let (_, term_id) = halves(words.stream_term);
        type_of(words.kind) == TYPE_DATA && term_offset == offset && term_id == self.term_id()
    }
}

/// A header that was loaded into the term.
fn header_at(term: Term<'_>, offset: i32) -> (i32, HeaderWords) {
    (term.frame_word(offset), term.words(offset))
}
