//! Term cleaning, which zeroes consumed space for reuse (02 §3.6, 03 §2.9).
//!
//! Either the driver cleans behind the consumers, or the log's only publisher cleans just ahead of
//! its own position. Cleaning in the driver moves each cache line through memory twice and through
//! one more core. A Taranis driver therefore offers the work to the publisher of an exclusive
//! publication, through a field in the log's metadata. Aeron's clients ignore that field, and
//! Aeron's drivers never set it.

use std::hint::black_box;

use taranis_runtime::mem::Word32;

use super::{
    bulk::Needed,
    frame::{FRAME_ALIGNMENT, HEADER_LENGTH},
    term::Terms,
};

/// What Linux maps with the one fault of a load, as far as it is there.
const FAULT_AROUND: i32 = 64 << 10;

/// What the word of the metadata says, if not that the driver cleans. Nothing is passed along with it, and while both clean no harm is done.
const OFFERED: i32 = i32::from_le_bytes(*b"cln?");
const TAKEN: i32 = i32::from_le_bytes(*b"cln!");

/// A publisher zeroes up to a multiple of so many bytes: the offer that does it is longer by no more than a look into memory takes.
const STEP: i64 = 2048;

/// The driver's handle for making used room fit for new frames: whoever appends or inserts relies on zeros there.
///
/// The caller says how far, from consumer positions it loaded with Acquire, and only afterwards lets publishers or senders go
/// on, with a Release of the limit or status message.
#[derive(Debug)]
pub struct Cleaner {
    terms: Terms,
    position: i64,
    who_cleans: Word32,
    offer: Offer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Offer {
    None,
    Made,
    Taken,
}

impl Cleaner {
    pub(super) fn new(terms: Terms, position: i64, who_cleans: Word32) -> Self {
        Self {
            terms,
            position,
            who_cleans,
            offer: Offer::None,
        }
    }

    /// Offers its work to the [`Appender`](super::Appender) of an exclusive publication, before the log is announced.
    pub fn offer_to_publisher(&mut self) {
        self.who_cleans.store_relaxed(OFFERED);
        self.offer = Offer::Made;
    }

    /// Whether the publisher has taken that on: then it has nothing to do, and no limit waits for it.
    #[inline]
    pub fn is_relieved(&mut self) -> bool {
        if self.offer == Offer::Made && self.who_cleans.load_relaxed() == TAKEN {
            self.offer = Offer::Taken;
        }
        self.offer == Offer::Taken
    }

    pub(crate) fn term_length(&self) -> i32 {
        self.terms.shape().term_length()
    }

    /// Everything before is zeroed, or was taken over since.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// One step towards `position`, to the end of the current term at most. Returns the number of bytes zeroed.
    ///
    /// `position` must lie behind every consumer of these bytes: the lowest consumer position (IPC), or that less a term
    /// (network publications, which may still retransmit). Images need none of it, see [`Inserter`](super::Inserter).
    pub fn clean(&mut self, position: i64) -> i32 {
        let shape = self.terms.shape();
        let left = shape.left_in_term(self.position);
        let length = position
            .saturating_sub(self.position)
            .clamp(0, i64::from(left)) as i32
            & !(FRAME_ALIGNMENT - 1);
        let place = shape.place(self.position);
        let term = self.terms.term(place.partition);
        // In the first pass over a log only its clients have these pages mapped. A store would fault for each of them.
        let first = (place.offset + FAULT_AROUND - 1) & !(FAULT_AROUND - 1);
        for offset in (first..place.offset + length).step_by(FAULT_AROUND as usize) {
            black_box(term.frame_word(offset));
        }
        // SAFETY: the consumers have left these bytes (caller, see the module's page), and no producer may claim them before
        // they are zero.
        unsafe { term.zero(place.offset, length, Needed::NextRound) };
        self.position += i64::from(length);
        length
    }
}

/// How far the room ahead of a log's one publisher is zero. The header behind its last frame always is, so that readers stop there.
#[derive(Debug)]
pub(super) struct Ahead {
    /// `i64::MAX` where the driver sees to it.
    zero_to: i64,
}

impl Ahead {
    /// Takes the cleaning on if it is offered, from the publisher's `position` on.
    pub(super) fn new(who_cleans: &Word32, position: i64) -> Self {
        let is_offered = [OFFERED, TAKEN].contains(&who_cleans.load_relaxed());
        if !is_offered {
            return Self { zero_to: i64::MAX };
        }
        who_cleans.store_relaxed(TAKEN);
        Self { zero_to: position }
    }

    /// Frames may end here or before.
    #[inline]
    pub(super) fn free_to(&self) -> i64 {
        self.zero_to - i64::from(HEADER_LENGTH)
    }

    /// What lies before `position` has been written over, whatever it was.
    pub(super) fn pass(&mut self, position: i64) {
        self.zero_to = self.zero_to.max(position);
    }

    /// Sees to it that frames may end at `end`.
    ///
    /// # Safety
    /// The caller is the log's only producer, its tail is below its limit, and `end` lies in the tail's term: so the consumers left these
    /// bytes more than half a term ago.
    pub(super) unsafe fn clean(&mut self, terms: &Terms, end: i64) {
        if end <= self.free_to() {
            return;
        }
        let zero_to = (end + STEP) & !(STEP - 1);
        // No term follows the stream's last one.
        let last = terms.shape().max_position();
        // SAFETY: behind the tail, where nothing is committed, and left by the consumers (caller).
        unsafe { terms.zero_ahead(self.zero_to, zero_to.min(last)) };
        self.zero_to = zero_to;
    }
}
