//! The block scanner, which finds contiguous runs of whole frames (02 §5.4).

use taranis_runtime::mem::Span;

use super::{
    frame::{self, Fragment, HEADER_LENGTH, Header, HeaderWords, TYPE_PAD, aligned, halves},
    latch::Latch,
    shape::Place,
    term::Terms,
};

/// A contiguous run of committed frames in one term: either data frames or a single padding frame.
#[derive(Debug)]
pub struct Block<'a> {
    terms: &'a Terms,
    closed: &'a Latch,
    position: i64,
    length: i32,
    session_id: i32,
    is_padding: bool,
}

impl<'a> Block<'a> {
    /// Returns the block that starts at `position` and has at most `limit` bytes, though a padding
    /// frame may exceed the limit. Returns `None` if no committed frame fits or the reader is
    /// closed. `reader_position` is the only position at which a frame of another term closes it.
    #[inline]
    pub(super) fn scan(
        terms: &'a Terms,
        closed: &'a Latch,
        reader_position: i64,
        position: i64,
        limit: usize,
    ) -> Option<Self> {
        if closed.is_closed() {
            return None;
        }
        let shape = terms.shape();
        let place = Place::of(shape, position);
        let term = terms.term(place.partition);
        let left = shape.term_length() - place.offset;
        let end = place.offset + i32::try_from(limit).unwrap_or(i32::MAX).min(left);
        let mut offset = place.offset;
        let mut is_padding = false;
        while offset < end {
            let Some(frame_length) = term.committed(offset) else {
                break;
            };
            let next = offset + aligned(frame_length);
            let words = term.words(offset);
            if !words.is_at(place.term_id, offset) {
                if offset == place.offset && position == reader_position {
                    closed.close();
                }
                break;
            }
            if frame::type_of(words.kind) == TYPE_PAD {
                if offset == place.offset {
                    is_padding = true;
                    offset = next;
                }
                break;
            }
            if next > end {
                break;
            }
            offset = term.skip_equal_frames(next, frame_length, Some(place.term_id), end);
        }
        let (_, session_id) = halves(term.words(place.offset).offset_session);
        (offset > place.offset).then_some(Self {
            terms,
            closed,
            position: position & !i64::from(frame::FRAME_ALIGNMENT - 1),
            length: offset - place.offset,
            session_id,
            is_padding,
        })
    }

    /// Returns the position of the first frame.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// Returns the position after the last frame.
    pub fn next_position(&self) -> i64 {
        self.position.saturating_add(i64::from(self.length))
    }

    /// Returns the number of stream bytes that the block covers.
    pub fn len(&self) -> usize {
        self.length as usize
    }

    /// Always returns `false`, because a block has at least one frame.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// Returns whether the block is a padding frame, of which only the header is meaningful.
    pub fn is_padding(&self) -> bool {
        self.is_padding
    }

    /// Returns the id of the block's term.
    pub fn term_id(&self) -> i32 {
        Place::of(self.terms.shape(), self.position).term_id
    }

    /// Returns the offset of the first frame in its term.
    pub fn term_offset(&self) -> i32 {
        Place::of(self.terms.shape(), self.position).offset
    }

    /// Returns the session id of the first frame.
    pub fn session_id(&self) -> i32 {
        self.session_id
    }

    /// Returns the frames including their headers. For a padding frame it returns only the header.
    #[inline]
    pub fn bytes(&self) -> &'a [u8] {
        let place = Place::of(self.terms.shape(), self.position);
        let term = self.terms.term(place.partition);
        // SAFETY: `scan` saw these frames as committed. `'a` borrows the `Reader` that returned
        // this block, so its position cannot move past them yet and they cannot be cleaned.
        unsafe { term.bytes(place.offset, self.meaningful()) }
    }

    /// Returns the block's fragments, of which padding has none. A message longer than one frame is
    /// not reassembled.
    ///
    /// This is the fastest way to read many short messages, because the block is known to be
    /// complete, and no fragment needs synchronisation of its own.
    ///
    /// If the rest of the block is overwritten meanwhile, because the driver no longer waits for the
    /// reader, the iterator ends early and closes the reader. The block then does not count as read.
    #[inline]
    pub fn fragments(&self) -> impl Iterator<Item = Fragment<'a>> + use<'a> {
        let (terms, mut position, closed) = (self.terms, self.position, self.closed);
        let Place {
            term_id,
            partition,
            mut offset,
            ..
        } = Place::of(terms.shape(), position);
        let length = if self.is_padding { 0 } else { self.length };
        let end = (offset + length).min(terms.shape().term_length());
        // The iterator holds no slice of the block, because the compiler could then assume that it never changes.
        std::iter::from_fn(move || {
            if offset >= end {
                return None;
            }
            // A captured `Term` would keep the iterator from being `Send`.
            let term = terms.term(partition);
            // SAFETY: as in `bytes`.
            let header = unsafe { term.header(offset) };
            // Another process may have changed the length since the scan.
            let frame_length = frame::frame_length(header);
            let words = HeaderWords::of(header);
            let fits = (HEADER_LENGTH..=end - offset).contains(&frame_length);
            if !fits || !words.is_at(term_id, offset) {
                closed.close();
                return None;
            }
            // SAFETY: as in `bytes`, and the frame ends within the block, and therefore within the term.
            let payload = unsafe { term.payload(offset, frame_length) };
            position = position.wrapping_add(aligned(frame_length).into());
            offset += aligned(frame_length);
            let (term_offset, session_id) = halves(words.offset_session);
            let (stream_id, _) = halves(words.stream_term);
            let header = Header {
                frame_length,
                flags: frame::flags_of(words.kind),
                frame_type: frame::type_of(words.kind),
                term_offset,
                session_id,
                stream_id,
                term_id,
                reserved_value: frame::reserved_value(header),
                position,
            };
            Some(Fragment { header, payload })
        })
    }

    #[inline]
    fn meaningful(&self) -> i32 {
        if self.is_padding {
            HEADER_LENGTH
        } else {
            self.length
        }
    }
}

/// Returns the bytes of [`Block::bytes`] as a `Span`, a range of memory that can be passed to
/// the kernel for I/O.
///
/// The caller must not advance the reader's position past them (`Reader::commit`) until the I/O
/// has completed.
pub fn span_of(block: &Block<'_>) -> Span {
    block
        .terms
        .span(block.position, block.meaningful())
        .expect("a block lies inside its term")
}
