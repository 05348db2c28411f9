//! The log reader, which polls fragments, or inspects blocks before it advances its position past
//! them (02 §5.1, §5.2; 05 §4.3).
//!
//! No read delivers a frame whose header names another term or offset than the place where it lies.
//! A reader meets one if the driver has stopped waiting for it, and its term has been reused. A read
//! ends before such a frame, so that the position covers exactly what was delivered. The read that
//! begins at it closes the reader.

use std::sync::{
    Arc,
    atomic::{Ordering, fence},
};

use taranis_runtime::{mem::Word64, wakers::RemoteWaker};

use super::{
    block::Block,
    bulk::FrameCopy,
    frame::{self, FRAME_ALIGNMENT, Fragment, Header, HeaderWords, TYPE_PAD, aligned, halves},
    latch::Latch,
    position::SubscriberPosition,
    shape::Shape,
    strides::{self, Strides},
    term::{Term, Terms},
};
use crate::log::Place;

/// The action that a controlled poll's handler returns for a fragment. Spec 02 §5.2 gives the
/// numeric values in Aeron's C client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Stop polling, and deliver this fragment again in the next poll.
    Abort,
    /// Stop polling after consuming this fragment.
    Break,
    /// Store the position, including this fragment, and continue.
    Commit,
    /// Continue. The position is stored when the poll ends.
    Continue,
}

/// One consumer of a log, such as a subscriber's image, a recorder or a spy.
///
/// The reader is the only writer of its position counter, which tells the driver what it may reuse.
/// Bytes stay unchanged until the position moves past them. Reading ([`Reader::frames`],
/// [`Reader::block`]) therefore borrows the reader, and advancing ([`Reader::commit`]) borrows it
/// mutably, so a slice cannot outlive its data. The borrow checker does not cover a `Span` passed
/// to the kernel, so the caller must commit only after the I/O has completed.
///
/// A single call never reads past the end of a term. The next call continues in the next term.
#[derive(Debug)]
pub struct Reader {
    terms: Terms,
    counter: Word64,
    closed: Latch,
    /// The end of the contiguous blocks that `block` has returned so far. The publisher is known to
    /// have committed all frames before it, and also those before the reader's position, which may
    /// be higher.
    seen: Word64,
    strides: Strides,
    /// The driver's counter, if `counter` is private to this client.
    reported: Option<SubscriberPosition>,
}

impl Reader {
    pub(super) fn new(terms: Terms, counter: Word64, closed: Latch) -> Self {
        Self {
            terms,
            counter,
            closed,
            seen: Word64::alone(0),
            strides: Strides::silent(),
            reported: None,
        }
    }

    /// Makes the reader copy its position to the driver's counter. It closes itself as soon as the
    /// driver has taken that counter back.
    pub(crate) fn reporting_to(mut self, counter: SubscriberPosition) -> Self {
        self.reported = Some(counter);
        self
    }

    /// Makes the reader wake a parked driver each time it has consumed a fixed number of bytes, so
    /// that the driver moves the window in time.
    #[must_use]
    pub(crate) fn with_remote_waker(
        mut self,
        is_ipc: bool,
        remote_waker: Arc<RemoteWaker>,
    ) -> Self {
        let stride = strides::stride(is_ipc, self.shape().term_length());
        self.strides = Strides::new(stride, remote_waker);
        self
    }

    /// Returns the position up to which the log is consumed.
    #[inline]
    pub fn position(&self) -> i64 {
        // Relaxed: this reader is the counter's only writer.
        self.counter.load_relaxed()
    }

    /// Returns the log's term length and initial term id, with the position arithmetic based on
    /// them.
    #[inline]
    pub(crate) fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Returns whether the reader is closed. A closed reader returns no data and does not store its
    /// position.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed.is_closed()
    }

    /// Returns whether a frame, which may be padding, is committed at the reader's position.
    #[inline]
    pub(crate) fn has_frame(&self) -> bool {
        let frames = Frames::new(&self.terms, &self.closed, self.position(), i64::MAX);
        frames.committed(frames.term, frames.offset).is_some()
    }

    /// Passes at most `limit` fragments to the handler and returns their number.
    ///
    /// The position is stored once, at the end. If the handler panics, the position is still stored
    /// and its fragment counts as consumed.
    #[inline]
    pub fn poll(&mut self, limit: usize, handler: impl FnMut(Fragment<'_>)) -> usize {
        self.poll_until(i64::MAX, limit, handler)
    }

    /// Like [`Reader::poll`], but reads only fragments that start before `limit_position`. The last
    /// one may end after it.
    #[inline]
    pub fn bounded_poll(
        &mut self,
        limit_position: i64,
        limit: usize,
        handler: impl FnMut(Fragment<'_>),
    ) -> usize {
        self.poll_until(limit_position, limit, handler)
    }

    /// Like [`Reader::poll`], but the handler returns an `Action` that controls the poll.
    #[inline]
    pub fn controlled_poll(
        &mut self,
        limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.bounded_controlled_poll(i64::MAX, limit, handler)
    }

    /// Like [`Reader::controlled_poll`], with the position limit of [`Reader::bounded_poll`].
    #[inline]
    pub fn bounded_controlled_poll(
        &mut self,
        limit_position: i64,
        limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        let mut progress = Progress::new(self, limit_position);
        while progress.count < limit
            && let Some(fragment) = progress.frames.next()
            && progress.deliver(fragment, &mut handler)
        {}
        progress.count
    }

    /// Like [`Reader::bounded_controlled_poll`], but lends the handler copies, which it makes in batches. The
    /// poll ends before a batch that may have been overwritten while it was copied.
    #[inline]
    pub(crate) fn poll_copies(
        &mut self,
        copy: &mut FrameCopy,
        limit_position: i64,
        limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        let mut progress = Progress::new(self, limit_position);
        while progress.count < limit
            && let Some(mut copied) = progress.copy_frames(copy, limit)
        {
            while let Some(fragment) = progress.frames.next_of(&mut copied) {
                if !progress.deliver(fragment, &mut handler) || progress.count == limit {
                    return progress.count;
                }
            }
        }
        progress.count
    }

    /// Passes one block of complete frames, at most `limit` bytes or one frame long, to the handler
    /// (see [`Reader::block`]). Advances past the block even if the handler panics, and returns its
    /// length.
    #[inline]
    pub fn block_poll(&mut self, limit: usize, handler: impl FnOnce(&Block<'_>)) -> usize {
        let mut progress = Progress::new(self, i64::MAX);
        let position = progress.begin;
        let Frames { term, offset, .. } = progress.frames;
        let first = term.committed(offset).filter(|_| limit > 0);
        let limit = first.map_or(0, |length| limit.max(aligned(length) as usize));
        let Some(block) = Block::scan(&self.terms, &self.closed, position, position, limit) else {
            return 0;
        };
        progress.frames.offset += block.len() as i32;
        handler(&block);
        block.len()
    }

    /// Returns an iterator over the fragments from the current position to the end of the term,
    /// without consuming them. Padding is skipped.
    #[inline]
    pub fn frames(&self) -> Frames<'_> {
        Frames::new(&self.terms, &self.closed, self.checked_position(), i64::MAX)
    }

    /// Returns a block of complete frames from `position`, at most `limit` bytes within one term.
    /// Nothing is consumed, so several consecutive blocks can be in flight. A block never mixes
    /// data and padding (02 §5.4).
    ///
    /// Returns `None` if nothing is committed at `position`, the first frame is longer than
    /// `limit`, or `position` is behind the reader or beyond the term after the reader's.
    #[inline]
    pub fn block(&self, position: i64, limit: usize) -> Option<Block<'_>> {
        let own = self.checked_position();
        if position < own || !self.holds(position) {
            return None;
        }
        let block = Block::scan(&self.terms, &self.closed, own, position, limit)?;
        // Extend the known committed range only from its end, where a frame is known to start.
        if position == self.seen() {
            self.seen.store_relaxed(block.next_position());
        }
        Some(block)
    }

    /// Advances the reader to `position`, after which earlier data may be overwritten. Does nothing
    /// if the reader is closed, or if `position` is behind it, beyond the committed frames or
    /// beyond the next term.
    ///
    /// Advancing past consecutive blocks that `block` has returned needs no further scan. Any other
    /// range is scanned now.
    #[inline]
    pub fn commit(&mut self, position: i64) {
        let last = position.saturating_sub(i64::from(FRAME_ALIGNMENT));
        if self.holds(last) && self.is_committed(position) {
            self.advance(self.position(), position);
        }
    }

    /// Returns the length of the data frames at a position after the reader's, up to `limit` bytes. The
    /// call keeps the scan out of a poll's code.
    #[inline(never)]
    fn data_at(&self, position: i64, limit: usize) -> i32 {
        let block = Block::scan(&self.terms, &self.closed, self.position(), position, limit);
        (block.filter(|it| !it.is_padding())).map_or(0, |it| it.len() as i32)
    }

    /// Returns the position from which to read. If the driver no longer waits for this reader, the data
    /// there may have been overwritten, so this closes the reader.
    #[inline]
    fn checked_position(&self) -> i64 {
        let position = self.position();
        if (self.reported.as_ref()).is_some_and(|it| !it.is_awaited(position)) {
            self.closed.close();
        }
        position
    }

    /// Stores the position, unless the reader is closed. Inlined, it would make the drop of [`Progress`] too
    /// long to inline, so that a poll could not keep its state in registers.
    #[inline(never)]
    fn advance(&self, from: i64, to: i64) {
        if self.closed.is_closed() {
            return;
        }
        // SYNC position-consumed: pairs with the driver's Acquire load of this counter before it zeroes
        // consumed space.
        self.counter.store_release(to);
        if (self.reported.as_ref()).is_some_and(|it| !it.advance(from, to)) {
            self.closed.close();
        }
        self.strides.moved(from, to);
    }

    /// Returns the position up to which the publisher is known to have committed all frames. A
    /// Relaxed load suffices, because an outdated value is still true. Only `Reader::commit` needs
    /// the latest value, and it has an exclusive borrow.
    #[inline]
    fn seen(&self) -> i64 {
        self.seen.load_relaxed().max(self.position())
    }

    /// Returns whether all frames before `position` are committed. Advancing past an uncommitted
    /// frame would let the driver clean space that is being written.
    #[inline]
    fn is_committed(&self, position: i64) -> bool {
        let seen = self.seen();
        position <= seen || self.finds_committed(seen, position)
    }

    #[cold]
    fn finds_committed(&self, mut from: i64, position: i64) -> bool {
        while from < position {
            let left = usize::try_from(position - from).unwrap_or(usize::MAX);
            let Some(block) = Block::scan(&self.terms, &self.closed, self.position(), from, left)
            else {
                return false;
            };
            from = block.next_position();
        }
        from == position
    }

    /// Returns whether `position` is frame-aligned and in the range that cannot be overwritten
    /// until this reader has passed it.
    #[inline]
    fn holds(&self, position: i64) -> bool {
        let shape = self.shape();
        let own = self.position();
        // The term after the next shares its partition with the previous term, which may be cleaned
        // at any time.
        let ahead = shape
            .term_begin(position)
            .checked_sub(shape.term_begin(own));
        position >= own
            && shape.is_frame_position(position)
            && ahead.is_some_and(|ahead| ahead <= i64::from(shape.term_length()))
    }

    #[inline]
    fn poll_until(
        &mut self,
        limit_position: i64,
        limit: usize,
        mut handler: impl FnMut(Fragment<'_>),
    ) -> usize {
        let mut progress = Progress::new(self, limit_position);
        let mut count = 0;
        while count < limit {
            let Some(fragment) = progress.frames.next() else {
                break;
            };
            count += 1;
            handler(fragment);
        }
        count
    }
}

/// A guard for a poll in progress. It stores the position reached when the poll ends, even by a
/// panic.
struct Progress<'a> {
    reader: &'a Reader,
    begin: i64,
    frames: Frames<'a>,
    /// The number of fragments that [`Self::deliver`] has consumed.
    count: usize,
}

impl<'a> Progress<'a> {
    #[inline]
    fn new(reader: &'a Reader, limit_position: i64) -> Self {
        let begin = reader.checked_position();
        Self {
            reader,
            begin,
            frames: Frames::new(&reader.terms, &reader.closed, begin, limit_position),
            count: 0,
        }
    }

    /// Passes the fragment that `frames` has just returned to the handler. Returns whether the poll goes on.
    #[inline]
    fn deliver(
        &mut self,
        fragment: Fragment<'_>,
        handler: &mut impl FnMut(Fragment<'_>) -> Action,
    ) -> bool {
        let begin = fragment.header.term_offset;
        self.count += 1;
        match handler(fragment) {
            Action::Continue => {}
            Action::Commit => self.store(),
            Action::Break => return false,
            Action::Abort => {
                self.frames.offset = begin;
                self.count -= 1;
                return false;
            }
        }
        true
    }

    /// Copies the next data frames for a poll of `limit` fragments, and consumes only the padding before them.
    /// Returns `None` if there are none, or if they may have been overwritten meanwhile.
    #[inline(always)]
    fn copy_frames<'c>(&mut self, copy: &'c mut FrameCopy, limit: usize) -> Option<&'c [u8]> {
        let (reader, frames) = (self.reader, &mut self.frames);
        let first = frames.next()?.header;
        let (term, offset, mut end) = (frames.term, first.term_offset, frames.offset);
        frames.offset = offset;
        // A poll's first fragment is copied alone, so that it does not wait for the cache lines of others.
        if self.count > 0 {
            let wanted = (limit - self.count - 1).saturating_mul((end - offset) as usize);
            let room = FrameCopy::BATCH.min(frames.end - offset) - (end - offset);
            end += reader.data_at(first.position, wanted.min(room.max(0) as usize));
        }
        // SAFETY: `next` and the scan have found these frames committed.
        let copied = unsafe { copy.take(term, offset, end) };
        // This length is clamped, so every copy yields a fragment.
        *copied.first_chunk_mut()? = first.frame_length.to_le_bytes();
        // The loads below must follow those of the copy.
        fence(Ordering::Acquire);
        // The driver frees the counter before it cleans. An untethered reader keeps its counter, and
        // only the first header shows that it has been overtaken.
        let is_intact = (reader.reported.as_ref()).is_none_or(|it| it.is_awaited(first.position))
            && term.frame_word(offset) > 0
            && term.term_id(offset) == first.term_id;
        is_intact.then_some(copied)
    }

    /// Stores the position if it has advanced. The handler's slices are no longer alive at this
    /// point.
    #[inline]
    fn store(&mut self) {
        let position = self.frames.position();
        if position > self.begin {
            self.reader.advance(self.begin, position);
            self.begin = position;
        }
    }
}

impl Drop for Progress<'_> {
    #[inline]
    fn drop(&mut self) {
        self.store();
    }
}

/// An iterator over the committed fragments of one term, which skips padding.
#[derive(Debug)]
pub struct Frames<'a> {
    term: Term<'a>,
    closed: &'a Latch,
    term_begin: i64,
    term_id: i32,
    /// The offset at which the read began.
    first: i32,
    offset: i32,
    end: i32,
}

impl<'a> Frames<'a> {
    #[inline]
    fn new(terms: &'a Terms, closed: &'a Latch, position: i64, limit_position: i64) -> Self {
        let shape = terms.shape();
        let place = Place::of(shape, position);
        let term_begin = shape.term_begin(position);
        let end = limit_position
            .saturating_sub(term_begin)
            .clamp(0, i64::from(shape.term_length())) as i32;
        Self {
            term: terms.term(place.partition),
            closed,
            term_begin,
            term_id: place.term_id,
            first: place.offset,
            offset: place.offset,
            end,
        }
    }

    /// Returns the position after the last fragment returned and any padding skipped.
    #[inline]
    pub fn position(&self) -> i64 {
        self.term_begin.wrapping_add(i64::from(self.offset))
    }

    /// Returns the length of the committed frame at the current term and offset. The closed flag is checked
    /// for every frame, because the driver does not wait for a closed reader.
    #[inline]
    fn committed(&self, term: Term<'_>, offset: i32) -> Option<i32> {
        if offset >= self.end || self.closed.is_closed() {
            return None;
        }
        term.committed(offset)
    }

    /// Takes the next fragment from `copied`, a copy of the data frames from the current offset on. It
    /// ends before a frame with an invalid length.
    #[inline]
    fn next_of<'c>(&mut self, copied: &mut &'c [u8]) -> Option<Fragment<'c>> {
        let header = copied.first_chunk().filter(|_| !self.closed.is_closed())?;
        let frame_length = frame::frame_length(header);
        let payload = copied.get(header.len()..frame_length as usize)?;
        *copied = copied.get(aligned(frame_length) as usize..)?;
        let (words, reserved_value) = (HeaderWords::of(header), frame::reserved_value(header));
        let header = self.pass(frame_length, words, reserved_value);
        Some(Fragment { header, payload })
    }

    /// Moves past the frame at the current offset, and returns its header.
    #[inline]
    fn pass(&mut self, frame_length: i32, words: HeaderWords, reserved_value: i64) -> Header {
        let term_offset = self.offset;
        self.offset += aligned(frame_length);
        Header {
            frame_length,
            flags: frame::flags_of(words.kind),
            frame_type: frame::type_of(words.kind),
            term_offset,
            session_id: halves(words.offset_session).1,
            stream_id: halves(words.stream_term).0,
            term_id: self.term_id,
            reserved_value,
            position: Self::position(self),
        }
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Fragment<'a>;

    #[inline]
    fn next(&mut self) -> Option<Fragment<'a>> {
        loop {
            // The compiler would read these fields again after the atomic loads.
            let (term, offset) = (self.term, self.offset);
            let frame_length = self.committed(term, offset)?;
            let words = term.words(offset);
            if !words.is_at(self.term_id, offset) {
                if offset == self.first {
                    self.closed.close();
                }
                return None;
            }
            let header = self.pass(frame_length, words, term.reserved(offset));
            if header.frame_type != TYPE_PAD {
                // SAFETY: `committed` has just returned this length for the frame at `offset`, and `'a`
                // borrows the reader, so its position cannot move past the frame yet.
                let payload = unsafe { term.payload(offset, frame_length) };
                return Some(Fragment { header, payload });
            }
        }
    }
}
