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
    bulk::NextUse,
    frame::{FRAME_ALIGNMENT, HEADER_LENGTH},
    term::Terms,
};
use crate::log::Place;

/// The range that Linux maps on a single read fault (fault-around), provided the pages are
/// resident.
const FAULT_AROUND: i32 = 64 << 10;

/// The values of the metadata's cleaning mode field: the driver has offered the cleaning to the
/// publisher, or the publisher has taken it over. Any other value means that the driver cleans.
/// Relaxed accesses suffice, because the field guards no other data and it is harmless if both
/// sides clean for a while.
const OFFERED: i32 = i32::from_le_bytes(*b"cln?");
const TAKEN: i32 = i32::from_le_bytes(*b"cln!");

/// A publisher that cleans zeroes the space ahead of it up to the next multiple of this many bytes.
/// The step is small enough to delay an offer by no more than one memory access.
const STEP: i64 = 2048;

/// The driver's handle for zeroing consumed space. Appenders and inserters rely on finding zeros
/// there.
///
/// The caller derives the position to clean to from consumer positions that it loaded with Acquire.
/// Only after cleaning does it let publishers or senders advance, with a Release store of the limit
/// or status message.
#[derive(Debug)]
pub struct Cleaner {
    terms: Terms,
    position: i64,
    cleaning_mode: Word32,
    offer: Offer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Offer {
    None,
    Made,
    Taken,
}

impl Cleaner {
    pub(super) fn new(terms: Terms, position: i64, cleaning_mode: Word32) -> Self {
        Self {
            terms,
            position,
            cleaning_mode,
            offer: Offer::None,
        }
    }

    /// Offers to delegate cleaning to the [`Appender`](super::Appender) of an exclusive
    /// publication. Call this before the driver tells the client about the log.
    pub fn offer_to_publisher(&mut self) {
        self.cleaning_mode.store_relaxed(OFFERED);
        self.offer = Offer::Made;
    }

    /// Returns whether the publisher has taken over cleaning. If so, the cleaner has no work and
    /// the publisher limit need not wait for it.
    #[inline]
    pub fn is_relieved(&mut self) -> bool {
        if self.offer == Offer::Made && self.cleaning_mode.load_relaxed() == TAKEN {
            self.offer = Offer::Taken;
        }
        self.offer == Offer::Taken
    }

    /// Returns the position up to which the log has been cleaned. Cleaned space may have been
    /// reused since.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// Cleans towards `position`, at most to the end of the current term. Returns the number of
    /// bytes zeroed.
    ///
    /// Every consumer must have passed `position`. For IPC it is the lowest consumer position. For
    /// a network publication, which may still retransmit, it is one term less. An image needs no
    /// cleaner, because its [`Inserter`](super::Inserter) zeroes stale data itself.
    pub fn clean(&mut self, position: i64) -> i32 {
        let shape = self.terms.shape();
        let left = shape.left_in_term(self.position);
        let length = position
            .saturating_sub(self.position)
            .clamp(0, i64::from(left)) as i32
            & !(FRAME_ALIGNMENT - 1);
        let place = Place::of(shape, self.position);
        let term = self.terms.term(place.partition);
        // On the first pass over a log, only the clients have these pages mapped. Read one word per
        // fault-around range first: a read fault maps the whole range, whereas the stores below
        // would fault on every page.
        let first = (place.offset + FAULT_AROUND - 1) & !(FAULT_AROUND - 1);
        for offset in (first..place.offset + length).step_by(FAULT_AROUND as usize) {
            black_box(term.frame_word(offset));
        }
        // SAFETY: the caller guarantees that the consumers have passed these bytes (see the `log`
        // module), and no producer may claim them before they are zero.
        unsafe { term.zero(place.offset, length, NextUse::NextRound) };
        self.position += i64::from(length);
        length
    }
}

/// Tracks how far the space ahead of an exclusive publisher is zeroed. The header after the last
/// frame is always zero, so that readers stop there.
#[derive(Debug)]
pub(crate) struct CleanAhead {
    /// The position up to which the space is zero, or `i64::MAX` if the driver cleans.
    zero_to: i64,
}

impl CleanAhead {
    /// Takes over cleaning from the publisher's `position`, if the driver offers to delegate it.
    pub(super) fn new(cleaning_mode: &Word32, position: i64) -> Self {
        let is_offered = [OFFERED, TAKEN].contains(&cleaning_mode.load_relaxed());
        if !is_offered {
            return Self { zero_to: i64::MAX };
        }
        cleaning_mode.store_relaxed(TAKEN);
        Self { zero_to: position }
    }

    /// Returns the highest position at which a frame may end without further cleaning.
    #[inline]
    pub(super) fn free_to(&self) -> i64 {
        self.zero_to - i64::from(HEADER_LENGTH)
    }

    /// Records that everything before `position` has been overwritten and needs no cleaning.
    pub(super) fn pass(&mut self, position: i64) {
        self.zero_to = self.zero_to.max(position);
    }

    /// Records that frames have been written up to `end`, and zeroes only the header after them.
    ///
    /// # Safety
    /// As [`Self::clean`].
    #[inline]
    pub(super) unsafe fn end_data_at(&mut self, terms: &Terms, end: i64) {
        if end <= self.free_to() {
            return;
        }
        self.zero_to = end + i64::from(HEADER_LENGTH);
        // SAFETY: as in `clean`.
        unsafe { terms.zero_ahead(end, self.zero_to.min(terms.shape().max_position())) };
    }

    /// Zeroes enough space for frames to end at `end`.
    ///
    /// # Safety
    /// The caller must be the log's only producer, its tail must be below the publisher limit, and
    /// `end` must lie in the tail's term. The consumers have then moved more than half a term past
    /// the old data in these bytes.
    pub(super) unsafe fn clean(&mut self, terms: &Terms, end: i64) {
        if end <= self.free_to() {
            return;
        }
        let zero_to = (end + STEP) & !(STEP - 1);
        // Do not zero beyond the stream's maximum position, because no term follows the last one.
        let last = terms.shape().max_position();
        // SAFETY: these bytes lie beyond the tail, where nothing is committed, and the caller
        // guarantees that the consumers have left them.
        unsafe { terms.zero_ahead(self.zero_to, zero_to.min(last)) };
        self.zero_to = zero_to;
    }
}
