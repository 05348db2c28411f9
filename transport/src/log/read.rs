//! The log reader, which polls fragments, or inspects blocks before it advances its position past
//! them (02 §5.1, §5.2; 05 §4.3).

use std::sync::Arc;

use taranis_runtime::{mem::Word64, wakers::RemoteWaker};

use super::{
    block::Block,
    frame::{self, FRAME_ALIGNMENT, Fragment, Header, HeaderWords, TYPE_PAD, aligned, halves},
    latch::Latch,
    shape::Shape,
    strides::{self, Strides},
    term::{Term, Terms},
};

/// What a controlled handler wants done after a fragment (values in C: 02 §5.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Stop, and give this fragment again next time.
    Abort,
    /// Stop; this fragment is consumed.
    Break,
    /// Store the position now, this fragment included, and go on.
    Commit,
    /// Go on; the position is stored when the poll ends.
    Continue,
}

/// One consumer of a log: a subscriber's image, a recorder, a spy.
///
/// It owns the stored value of its position counter, through which the driver knows what it may reuse: bytes stay as they
/// are until the position is moved past them. That is why looking ([`Reader::frames`], [`Reader::block`]) borrows the
/// reader, and moving the position ([`Reader::commit`]) needs it exclusively: a slice can't outlive its window. (What is
/// lent to the kernel by name, a `Span`, is the caller's to account for: commit after the completion.)
///
/// One call never reads past a term's end; the next goes on in the next term.
#[derive(Debug)]
pub struct Reader {
    terms: Terms,
    counter: Word64,
    closed: Latch,
    /// Where the blocks end that were looked at, each from where the one before ended: all before is committed. Where the
    /// position is further, that counts.
    seen: Word64,
    strides: Strides,
}

impl Reader {
    pub(super) fn new(terms: Terms, counter: Word64, closed: Latch) -> Self {
        Self {
            terms,
            counter,
            closed,
            seen: Word64::alone(0),
            strides: Strides::silent(),
        }
    }

    /// From now on a driver that waits hears of it when the reader has got on.
    #[must_use]
    pub fn with_remote_waker(mut self, is_ipc: bool, remote_waker: Arc<RemoteWaker>) -> Self {
        let stride = strides::stride(is_ipc, self.shape().term_length());
        self.strides = Strides::new(stride, remote_waker);
        self
    }

    /// Everything before this position is consumed.
    #[inline]
    pub fn position(&self) -> i64 {
        // Relaxed: this reader is the counter's only writer.
        self.counter.load_relaxed()
    }

    /// The log's arithmetic.
    #[inline]
    pub fn shape(&self) -> &Shape {
        self.terms.shape()
    }

    /// Whether the reader was closed: it finds nothing more and stores no position.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.closed.is_closed()
    }

    /// Gives at most `limit` fragments to the handler. Returns how many.
    ///
    /// The position is stored once, at the end; also when the handler panics: the fragment it failed on counts as consumed.
    #[inline]
    pub fn poll(&mut self, limit: usize, handler: impl FnMut(Fragment<'_>)) -> usize {
        self.poll_until(i64::MAX, limit, handler)
    }

    /// As [`Reader::poll`], but only fragments that begin before `limit_position`; the last may end behind it.
    #[inline]
    pub fn bounded_poll(
        &mut self,
        limit_position: i64,
        limit: usize,
        handler: impl FnMut(Fragment<'_>),
    ) -> usize {
        self.poll_until(limit_position, limit, handler)
    }

    /// As [`Reader::poll`]; the handler says how to go on.
    #[inline]
    pub fn controlled_poll(
        &mut self,
        limit: usize,
        handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        self.bounded_controlled_poll(i64::MAX, limit, handler)
    }

    /// As [`Reader::controlled_poll`] and [`Reader::bounded_poll`] together.
    #[inline]
    pub fn bounded_controlled_poll(
        &mut self,
        limit_position: i64,
        limit: usize,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        let mut progress = Progress::new(self, limit_position);
        let mut count = 0;
        while count < limit {
            let Some(fragment) = progress.frames.next() else {
                break;
            };
            let begin = fragment.header.term_offset;
            count += 1;
            match handler(fragment) {
                Action::Continue => {}
                Action::Commit => progress.store(),
                Action::Break => break,
                Action::Abort => {
                    progress.frames.offset = begin;
                    count -= 1;
                    break;
                }
            }
        }
        count
    }

    /// Gives one block of whole frames, at most `limit` bytes, to the handler (see [`Reader::block`]), then moves past it,
    /// also when the handler panics. Returns its length.
    #[inline]
    pub fn block_poll(&mut self, limit: usize, handler: impl FnOnce(&Block<'_>)) -> usize {
        let mut progress = Progress::new(self, i64::MAX);
        let position = progress.begin;
        let Some(block) = Block::scan(&self.terms, &self.closed, position, limit) else {
            return 0;
        };
        progress.frames.offset += block.len() as i32;
        handler(&block);
        block.len()
    }

    /// The fragments from the position on, up to the term's end; nothing is consumed. Padding is passed over.
    #[inline]
    pub fn frames(&self) -> Frames<'_> {
        Frames::new(&self.terms, &self.closed, self.position(), i64::MAX)
    }

    /// A block of whole frames from `position` on, at most `limit` bytes of one term; nothing is consumed, so several blocks
    /// can be in flight, each from where the one before ended. Data and padding are never in one block (02 §5.4).
    ///
    /// `None` when nothing is committed there, the first frame is longer than `limit`, or `position` is not one this reader
    /// holds: before its own, or too far ahead of it.
    #[inline]
    pub fn block(&self, position: i64, limit: usize) -> Option<Block<'_>> {
        if !self.holds(position) {
            return None;
        }
        let block = Block::scan(&self.terms, &self.closed, position, limit)?;
        // Only there is a frame known to begin.
        if position == self.seen() {
            self.seen.store_relaxed(block.next_position());
        }
        Some(block)
    }

    /// Moves the position up to `position`: what lies before may be overwritten from now on. Moving back, further than frames
    /// are committed or blocks of this reader go, or when closed, does nothing.
    ///
    /// What blocks were looked at up to there, one after the other, costs nothing more; what was not is looked at now.
    #[inline]
    pub fn commit(&mut self, position: i64) {
        let last = position.saturating_sub(i64::from(FRAME_ALIGNMENT));
        if self.holds(last) && self.is_committed(position) && !self.closed.is_closed() {
            let before = self.position();
            // SYNC position-consumed: pairs with the Acquire of the counter by whoever cleans.
            self.counter.store_release(position);
            self.strides.moved(before, position);
        }
    }

    /// Relaxed: any value that was ever stored is right, and only the exclusive borrow of `commit` relies on the last.
    #[inline]
    fn seen(&self) -> i64 {
        self.seen.load_relaxed().max(self.position())
    }

    /// Whether everything before `position` is committed: if not, the driver would clean what somebody is writing.
    #[inline]
    fn is_committed(&self, position: i64) -> bool {
        let seen = self.seen();
        position <= seen || self.finds_committed(seen, position)
    }

    #[cold]
    fn finds_committed(&self, mut from: i64, position: i64) -> bool {
        while from < position {
            let left = usize::try_from(position - from).unwrap_or(usize::MAX);
            let Some(block) = Block::scan(&self.terms, &self.closed, from, left) else {
                return false;
            };
            from = block.next_position();
        }
        from == position
    }

    /// Whether a frame may begin at `position` that nobody writes to before this reader has passed it.
    #[inline]
    fn holds(&self, position: i64) -> bool {
        let shape = self.shape();
        let own = self.position();
        // The term after the next shares a partition with the one before, which may be cleaned at any time.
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

/// A poll under way: stores the position it came to when it ends, however it ends.
struct Progress<'a> {
    counter: &'a Word64,
    strides: &'a Strides,
    begin: i64,
    frames: Frames<'a>,
}

impl<'a> Progress<'a> {
    #[inline]
    fn new(reader: &'a Reader, limit_position: i64) -> Self {
        let begin = reader.position();
        Self {
            counter: &reader.counter,
            strides: &reader.strides,
            begin,
            frames: Frames::new(&reader.terms, &reader.closed, begin, limit_position),
        }
    }

    /// Stores the position if it moved; the handler has given its slices back.
    #[inline]
    fn store(&mut self) {
        let position = self.frames.position();
        // Right before the store: a closed reader's counter may belong to somebody else.
        if position > self.begin && !self.frames.closed.is_closed() {
            // SYNC position-consumed: pairs with the Acquire of the counter by whoever cleans.
            self.counter.store_release(position);
            self.strides.moved(self.begin, position);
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

/// The committed fragments of one term, in order, without padding.
#[derive(Debug)]
pub struct Frames<'a> {
    term: Term<'a>,
    closed: &'a Latch,
    term_begin: i64,
    term_id: i32,
    offset: i32,
    end: i32,
}

impl<'a> Frames<'a> {
    #[inline]
    fn new(terms: &'a Terms, closed: &'a Latch, position: i64, limit_position: i64) -> Self {
        let shape = terms.shape();
        let place = shape.place(position);
        let term_begin = shape.term_begin(position);
        let end = limit_position
            .saturating_sub(term_begin)
            .clamp(0, i64::from(shape.term_length())) as i32;
        Self {
            term: terms.term(place.partition),
            closed,
            term_begin,
            term_id: place.term_id,
            offset: place.offset,
            end,
        }
    }

    /// Position behind the last fragment given out, and the padding passed over.
    #[inline]
    pub fn position(&self) -> i64 {
        self.term_begin.wrapping_add(i64::from(self.offset))
    }

    /// Length of the frame at the offset. Closing counts from one frame to the next: the driver waits no longer then.
    #[inline]
    fn committed(&self) -> Option<i32> {
        if self.offset >= self.end || self.closed.is_closed() {
            return None;
        }
        self.term.committed(self.offset)
    }

    /// # Safety
    /// `frame_length` is what [`Self::committed`] gave for the frame at `offset`.
    #[inline]
    unsafe fn fragment(&self, offset: i32, frame_length: i32, words: HeaderWords) -> Fragment<'a> {
        let (_, session_id) = halves(words.offset_session);
        let (stream_id, _) = halves(words.stream_term);
        let end = offset + aligned(frame_length);
        Fragment {
            header: Header {
                frame_length,
                flags: frame::flags_of(words.kind),
                frame_type: frame::type_of(words.kind),
                term_offset: offset,
                session_id,
                stream_id,
                term_id: self.term_id,
                reserved_value: self.term.reserved(offset),
                position: self.term_begin.wrapping_add(i64::from(end)),
            },
            // SAFETY: seen as committed, with this length (caller), and `'a` borrows the reader, whose position moves past the
            // frame only later.
            payload: unsafe { self.term.payload(offset, frame_length) },
        }
    }
}

impl<'a> Iterator for Frames<'a> {
    type Item = Fragment<'a>;

    #[inline]
    fn next(&mut self) -> Option<Fragment<'a>> {
        loop {
            let frame_length = self.committed()?;
            let offset = self.offset;
            self.offset += aligned(frame_length);
            let words = self.term.words(offset);
            if frame::type_of(words.kind) != TYPE_PAD {
                // SAFETY: it stood there a moment ago, and nobody moves on before the reader does.
                return Some(unsafe { self.fragment(offset, frame_length, words) });
            }
        }
    }
}
