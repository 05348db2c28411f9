//! Zeroing behind the consumers (02 §3.6, 03 §2.9).

use std::hint::black_box;

use super::{frame::FRAME_ALIGNMENT, term::Terms};

/// What Linux maps with the one fault of a load, as far as it is there.
const FAULT_AROUND: i32 = 64 << 10;

/// The driver's handle for making used room fit for new frames: whoever appends or inserts relies on zeros there.
///
/// The caller says how far, from consumer positions it loaded with Acquire, and only afterwards lets publishers or senders go
/// on, with a Release of the limit or status message.
#[derive(Debug)]
pub struct Cleaner {
    terms: Terms,
    position: i64,
}

impl Cleaner {
    pub(super) fn new(terms: Terms, position: i64) -> Self {
        Self { terms, position }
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
        unsafe { term.zero(place.offset, length) };
        self.position += i64::from(length);
        length
    }
}
