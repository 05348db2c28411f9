//! Bulk operations on a term: copying received data in, and zeroing consumed data. See `term` for
//! the access rules.
//!
//! Both operations overwrite frame words (the 32 bits at every multiple of 32 bytes, where a frame
//! length can be) that other threads may be reading. Where the processor allows it, they behave
//! like a sequence of atomic word stores. Elsewhere, and under Miri, they work in stripes: an
//! atomic store for the frame word, then plain writes up to the next one.

#![expect(
    clippy::disallowed_types,
    reason = "a term's words lie at computed offsets; see `term`"
)]

use std::{
    ptr, slice,
    sync::atomic::{AtomicI32, Ordering},
};

use taranis_runtime::mem::bulk;

use super::{
    frame::{FRAME_ALIGNMENT, HeaderWords, frame_length, reserved_value},
    term::{Term, Terms},
};

const STRIPE: usize = FRAME_ALIGNMENT as usize;
const WORD: usize = size_of::<AtomicI32>();
/// A log of three such terms, and another one at the far end, are more than the caches of most processors hold.
const LONG_TERM: i32 = 4 << 20;
/// Fewer bytes are not worth a way past the caches.
const LONG_STRETCH: usize = 4096;

/// When room that is zeroed will be written to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Needed {
    /// In a moment, by the same thread.
    Next,
    /// When the log has come round.
    NextRound,
}

impl Terms {
    /// Zeroes the room between two positions, of however many terms, for who is about to write there.
    ///
    /// # Safety
    /// As [`Term::zero`].
    pub(super) unsafe fn zero_ahead(&self, mut from: i64, to: i64) {
        while from < to {
            let place = self.shape().place(from);
            let length = (to - from).min(self.shape().left_in_term(from).into()) as i32;
            // SAFETY: the caller's promise.
            unsafe {
                self.term(place.partition)
                    .zero(place.offset, length, Needed::Next)
            };
            from += i64::from(length);
        }
    }
}

impl<'a> Term<'a> {
    /// The frame at `offset` is about to be looked at.
    #[inline]
    pub(super) fn prefetch(self, offset: i32) {
        bulk::prefetch(self.word(offset));
    }

    /// Copies whole frames to `offset`: everything behind the first header, then that header backwards, its length last
    /// with Release. What lies beyond the term's end, or behind the last whole 32 bytes, is left out.
    ///
    /// # Safety
    /// The caller is the only writer of these bytes, and no slice of them is alive.
    pub(super) unsafe fn insert(self, offset: i32, frames: &[u8]) {
        let offset = self.masked(offset);
        let room = (self.length - offset) as usize;
        let length = frames.len().min(room) & !(STRIPE - 1);
        let Some((header, rest)) = frames[..length].split_at_checked(STRIPE) else {
            return;
        };
        let Some(words) = HeaderWords::read(header) else {
            return;
        };
        if !rest.is_empty() {
            // SAFETY: as the caller says; they end inside the term, as `frames` does. The first frame's word publishes them.
            unsafe { self.copy_frames(offset + FRAME_ALIGNMENT, rest) };
        }
        self.set_reserved(offset, reserved_value(header));
        self.store_words(offset, words);
        self.publish(offset, frame_length(header));
    }

    /// Zeroes `length` bytes (whole 32s) from `offset` on, cut at the term's end; the first frame word last, with Release.
    ///
    /// # Safety
    /// No slice of these bytes is alive, and nobody else writes them.
    pub(super) unsafe fn zero(self, offset: i32, length: i32, needed: Needed) {
        let offset = self.masked(offset);
        let length = length.clamp(0, self.length - offset) as usize & !(STRIPE - 1);
        if length == 0 {
            return;
        }
        // SAFETY: as the caller says, and inside the term. The first word, stored last, publishes them.
        unsafe { self.clear_behind_word(offset, length, needed) };
        self.publish(offset, 0);
    }

    /// Copies whole 32s.
    ///
    /// # Safety
    /// As [`Self::insert`]; they end inside the term.
    unsafe fn copy_frames(self, offset: i32, bytes: &[u8]) {
        if bulk::IS_WIDE {
            // SAFETY: no slice of these bytes is alive (caller).
            bulk::store_onward(unsafe { self.all_words(offset, bytes.len()) }, bytes);
            return;
        }
        for (at, stripe) in (offset..).step_by(STRIPE).zip(bytes.chunks_exact(STRIPE)) {
            let (word, rest) = stripe.split_at(WORD);
            // Relaxed: published later; gap scans may look at any time, so it is an atomic.
            self.word(at).store(frame_length(word), Ordering::Relaxed);
            // SAFETY: `at` is a frame inside the term, so 28 bytes follow its word; only frame words are looked at by others
            // before the commit, and these bytes are none.
            unsafe {
                ptr::copy_nonoverlapping(rest.as_ptr(), self.frame(at).add(WORD), STRIPE - WORD);
            }
        }
    }

    /// Zeroes whole 32s, but for their first word.
    ///
    /// # Safety
    /// As [`Self::zero`]; they end inside the term.
    unsafe fn clear_behind_word(self, offset: i32, length: usize, needed: Needed) {
        if bulk::IS_WIDE {
            // SAFETY: no slice of these bytes is alive (caller).
            let words = unsafe { &self.all_words(offset, length)[1..] };
            match needed {
                Needed::Next => bulk::clear_onward(words),
                // The log comes round only when it has gone out of the caches.
                Needed::NextRound if self.length >= LONG_TERM && length >= LONG_STRETCH => {
                    bulk::clear_for_later(words);
                }
                Needed::NextRound => bulk::clear(words),
            }
            return;
        }
        for at in (offset..offset + length as i32).step_by(STRIPE) {
            if at > offset {
                // Relaxed, as in `copy_frames`.
                self.word(at).store(0, Ordering::Relaxed);
            }
            // SAFETY: `at` is a frame inside the term, so 28 bytes follow its word.
            unsafe { ptr::write_bytes(self.frame(at).add(WORD), 0, STRIPE - WORD) };
        }
    }

    /// All words of `length` bytes (whole 32s) from `offset` on, cut at the term's end, not only those where frames begin.
    ///
    /// # Safety
    /// While they are used, no slice of these bytes is alive, and nobody accesses those that are no frame words.
    unsafe fn all_words(self, offset: i32, length: usize) -> &'a [AtomicI32] {
        let offset = self.masked(offset);
        let length = length.min((self.length - offset) as usize);
        // SAFETY: inside the term by the line above, aligned to 32 from an 8-byte boundary. Frame words are only ever accessed as
        // these atomics; the others by nobody but the caller meanwhile.
        unsafe { slice::from_raw_parts(self.frame(offset).cast::<AtomicI32>(), length / WORD) }
    }
}
