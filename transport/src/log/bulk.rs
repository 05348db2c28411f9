//! Bulk operations on a term: copying received data in, copying frames out, and zeroing consumed
//! data. See `term` for the access rules.
//!
//! Copying in and zeroing overwrite frame words (the 32 bits at every multiple of 32 bytes, where a frame
//! length can be) that other threads may be reading. Where the processor allows it, they behave
//! like a sequence of atomic word stores. Elsewhere, and under Miri, they work in stripes: an
//! atomic store for the frame word, then plain writes up to the next one.

#![expect(
    clippy::disallowed_types,
    reason = "a term's words lie at computed offsets; see `term`"
)]

use std::{
    fmt, ptr, slice,
    sync::atomic::{AtomicI32, Ordering},
};

use taranis_runtime::mem::bulk;

use super::{
    frame::{FRAME_ALIGNMENT, HeaderWords, frame_length, reserved_value},
    term::{Term, Terms},
};
use crate::log::Place;

const STRIPE: usize = FRAME_ALIGNMENT as usize;
const WORD: usize = size_of::<AtomicI32>();
/// The minimum term length for which zeroing bypasses the caches. At this length, the three terms
/// of a sending log and those of the receiving log no longer fit in the caches of most processors.
const LONG_TERM: i32 = 4 << 20;
/// The minimum number of bytes for which zeroing should bypass the caches.
const LONG_STRETCH: usize = 4096;

/// When zeroed space will next be written, which decides whether it should stay in the cache.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NextUse {
    /// The same thread writes it immediately.
    Next,
    /// Only after the log has rotated back to this term's partition.
    NextRound,
}

impl Terms {
    /// Zeroes the space between two positions, which may span terms, for a caller that is about to
    /// write there.
    ///
    /// # Safety
    /// No slice of these bytes may be alive, and no other thread may write them.
    pub(super) unsafe fn zero_ahead(&self, mut from: i64, to: i64) {
        while from < to {
            let place = Place::of(self.shape(), from);
            let length = (to - from).min(self.shape().left_in_term(from).into()) as i32;
            // SAFETY: the caller meets the requirements of `Term::zero`.
            unsafe {
                self.term(place.partition)
                    .zero(place.offset, length, NextUse::Next)
            };
            from += i64::from(length);
        }
    }
}

impl<'a> Term<'a> {
    /// Prefetches the header of the frame at `offset`.
    #[inline]
    pub(super) fn prefetch(self, offset: i32) {
        bulk::prefetch(self.word(offset));
    }

    /// Prefetches the cache line at `offset`, which this thread is about to write.
    #[inline]
    pub(super) fn prefetch_for_write(self, offset: i32) {
        bulk::prefetch_for_write(self.word(offset));
    }

    /// Zeroes the last 32 bytes of the frame at `offset`, if its payload does not fill them.
    ///
    /// # Safety
    /// As [`Term::payload_mut`]. The payload must not have been written yet.
    #[inline]
    pub(super) unsafe fn zero_alignment(self, offset: i32, frame_length: i32) {
        if frame_length % FRAME_ALIGNMENT != 0 {
            let last = self.frame(offset + (frame_length & !(FRAME_ALIGNMENT - 1)));
            // SAFETY: these bytes lie within the term, and belong to the caller's frame.
            unsafe { last.write_bytes(0, STRIPE) };
        }
    }

    /// Copies whole frames to `offset`. It writes everything after the first header, then that
    /// header, and finally the first frame's length with Release ordering. Bytes beyond the term's
    /// end or after the last multiple of 32 are not copied.
    ///
    /// # Safety
    /// The caller must be the only writer of these bytes, and no slice of them may be alive.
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
            // SAFETY: the caller has exclusive access, and `length` was clamped to the term. The
            // store of the first frame word publishes these bytes.
            unsafe { self.copy_frames(offset + FRAME_ALIGNMENT, rest) };
        }
        self.set_reserved(offset, reserved_value(header));
        self.store_words(offset, words);
        self.publish(offset, frame_length(header));
    }

    /// Zeroes `length` bytes from `offset`, rounded down to a multiple of 32 and clamped to the
    /// term's end. The first frame word is stored last, with Release ordering.
    ///
    /// # Safety
    /// No slice of these bytes may be alive, and no other thread may write them.
    pub(super) unsafe fn zero(self, offset: i32, length: i32, next_use: NextUse) {
        let offset = self.masked(offset);
        let length = length.clamp(0, self.length - offset) as usize & !(STRIPE - 1);
        if length == 0 {
            return;
        }
        // SAFETY: the caller has exclusive access, and `length` was clamped to the term. The store
        // of the first frame word publishes these bytes.
        unsafe { self.clear_behind_word(offset, length, next_use) };
        self.publish(offset, 0);
    }

    /// Copies `bytes`, whose length is a multiple of 32, to `offset`.
    ///
    /// # Safety
    /// As [`Self::insert`], and the bytes must end within the term.
    unsafe fn copy_frames(self, offset: i32, bytes: &[u8]) {
        if bulk::IS_WIDE {
            // SAFETY: the caller guarantees that no slice of these bytes is alive.
            bulk::store_onward(unsafe { self.all_words(offset, bytes.len()) }, bytes);
            return;
        }
        for (at, stripe) in (offset..).step_by(STRIPE).zip(bytes.chunks_exact(STRIPE)) {
            let (word, rest) = stripe.split_at(WORD);
            // The store is atomic because a gap scan may read the word at any time. It is Relaxed
            // because `insert` publishes it later, with the first frame's length.
            self.word(at).store(frame_length(word), Ordering::Relaxed);
            // SAFETY: `at` is a frame offset within the term, so 28 bytes follow its frame word.
            // Before the commit, other threads read only frame words, and these bytes contain none.
            unsafe {
                ptr::copy_nonoverlapping(rest.as_ptr(), self.frame(at).add(WORD), STRIPE - WORD);
            }
        }
    }

    /// Zeroes `length` bytes, a multiple of 32, except for the first frame word.
    ///
    /// # Safety
    /// As [`Self::zero`], and the bytes must end within the term.
    unsafe fn clear_behind_word(self, offset: i32, length: usize, next_use: NextUse) {
        if bulk::IS_WIDE {
            // SAFETY: the caller guarantees that no slice of these bytes is alive.
            let words = unsafe { &self.all_words(offset, length)[1..] };
            match next_use {
                NextUse::Next => bulk::clear_onward(words),
                // Bypass the caches, because these lines would be evicted before the log reuses
                // them.
                NextUse::NextRound if self.length >= LONG_TERM && length >= LONG_STRETCH => {
                    bulk::clear_for_later(words);
                }
                NextUse::NextRound => bulk::clear(words),
            }
            return;
        }
        for at in (offset..offset + length as i32).step_by(STRIPE) {
            if at > offset {
                // The store is Relaxed because `zero` publishes it later, with the first frame
                // word.
                self.word(at).store(0, Ordering::Relaxed);
            }
            // SAFETY: `at` is a frame offset within the term, so 28 bytes follow its frame word.
            unsafe { ptr::write_bytes(self.frame(at).add(WORD), 0, STRIPE - WORD) };
        }
    }

    /// Returns `length` bytes from `offset` as atomic 32-bit words, including those that are not
    /// frame words. The length is a multiple of 32 and is clamped to the term's end.
    ///
    /// # Safety
    /// While the words are in use, no slice of these bytes may be alive, and other threads may
    /// access only the frame words.
    unsafe fn all_words(self, offset: i32, length: usize) -> &'a [AtomicI32] {
        let offset = self.masked(offset);
        let length = length.min((self.length - offset) as usize);
        // SAFETY: the range is clamped to the term above, and starts a multiple of 32 bytes from an
        // 8-byte boundary. Frame words are only ever accessed as these atomics, and only the caller
        // accesses the other words meanwhile.
        unsafe { slice::from_raw_parts(self.frame(offset).cast::<AtomicI32>(), length / WORD) }
    }
}

/// The unit of a copy. It gives a payload the alignment that it has in a term.
#[derive(Clone, Copy)]
#[repr(C, align(32))]
struct Stripe([u8; STRIPE]);

/// A reader's private copy of consecutive frames, which no other thread or process can change.
pub(crate) struct FrameCopy(Vec<Stripe>);

impl FrameCopy {
    /// The most bytes that are copied at once, unless a single frame is longer.
    pub(super) const BATCH: i32 = 2048;

    /// Creates a buffer that need not grow for frames of up to `mtu` bytes.
    pub(crate) fn for_mtu(mtu: i32) -> Self {
        let mut copy = Self(Vec::new());
        copy.grow(mtu.max(Self::BATCH) as usize / STRIPE);
        copy
    }

    /// Copies the frames from `offset` to `end`. The result is garbage if they are overwritten
    /// meanwhile, which the caller must rule out afterwards.
    ///
    /// # Safety
    /// The range must be one of whole frames that [`Term::committed`] has found.
    #[inline]
    pub(super) unsafe fn take(&mut self, term: Term<'_>, offset: i32, end: i32) -> &mut [u8] {
        let length = (end - offset) as usize;
        if length > self.0.len() * STRIPE {
            self.grow(length / STRIPE);
        }
        let into = self.0.as_mut_ptr().cast::<u8>();
        // SAFETY: the caller guarantees that the frames lie within the term, and that their length is
        // a multiple of a stripe. The buffer has as many stripes, all of them initialised.
        unsafe {
            let from = term.frame(offset);
            // For a short message, a call of `memcpy` would cost more than the copy.
            match length / STRIPE {
                2 => *into.cast::<[u8; 2 * STRIPE]>() = *from.cast(),
                3 => *into.cast::<[u8; 3 * STRIPE]>() = *from.cast(),
                _ => ptr::copy_nonoverlapping(from, into, length),
            }
            slice::from_raw_parts_mut(into, length)
        }
    }

    #[cold]
    fn grow(&mut self, stripes: usize) {
        self.0.resize(stripes, Stripe([0; STRIPE]));
    }
}

impl fmt::Debug for FrameCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FrameCopy({} bytes)", self.0.len() * STRIPE)
    }
}
