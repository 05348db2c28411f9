//! Access to a region by offset: atomic loads and stores of words, and copies of byte strings in
//! 32-bit words.
//!
//! A reader may load a word while its owner is still writing the surrounding bytes, for example
//! when a ring buffer is unblocked or a label is replaced. Racing accesses of different sizes are
//! undefined behaviour, so byte strings are always accessed as whole 32-bit words, even at their
//! ends.

use super::{
    atomic::{AtomicI32, Ordering},
    bulk,
    region::{OutOfRegion, Region},
    word::{Word32, Word64},
};

impl Region {
    /// Returns a handle to the 32-bit word at `offset`, whose bounds are checked only here.
    ///
    /// # Errors
    /// [`OutOfRegion`] when the word is misaligned or out of bounds.
    pub fn word32(&self, offset: usize) -> Result<Word32, OutOfRegion> {
        self.pin32(offset).map(Word32)
    }

    /// Returns a handle to the 64-bit word at `offset`, whose bounds are checked only here.
    ///
    /// # Errors
    /// [`OutOfRegion`] when the word is misaligned or out of bounds.
    #[inline]
    pub fn word64(&self, offset: usize) -> Result<Word64, OutOfRegion> {
        self.pin64(offset).map(Word64)
    }

    /// Copies bytes out of the region with relaxed 32-bit atomic loads. A concurrent writer is safe
    /// but may tear the result, so validate it afterwards.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the range is out of bounds.
    pub fn read(&self, offset: usize, into: &mut [u8]) -> Result<(), OutOfRegion> {
        OutOfRegion::check(offset, into.len(), 1, self.len())?;
        let (head, rest) = into.split_at_mut(head_len(offset).min(into.len()));
        if !head.is_empty() {
            let within = offset % 4;
            let word = self.load_relaxed32(offset - within).to_ne_bytes();
            head.copy_from_slice(&word[within..within + head.len()]);
        }
        if !rest.is_empty() {
            self.read_words(offset + head.len(), rest);
        }
        Ok(())
    }

    /// Copies bytes into the region with relaxed atomic stores. Publish them with a release store.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the range is out of bounds.
    pub fn write(&self, offset: usize, from: &[u8]) -> Result<(), OutOfRegion> {
        OutOfRegion::check(offset, from.len(), 1, self.len())?;
        self.patch_words(offset, from);
        Ok(())
    }

    /// Stores zeros with relaxed atomic stores.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the range is out of bounds.
    pub fn zero(&self, offset: usize, len: usize) -> Result<(), OutOfRegion> {
        OutOfRegion::check(offset, len, 1, self.len())?;
        let head = head_len(offset).min(len);
        let whole = (len - head) & !3;
        self.patch_words(offset, &[0; 4][..head]);
        if whole > 0 {
            self.zero_words(offset + head, whole);
        }
        self.patch_words(offset + head + whole, &[0; 4][..len - head - whole]);
        Ok(())
    }

    /// Copies `count` 32-bit words at offset `from` of another region to offset `to`, with relaxed ordering.
    ///
    /// # Panics
    /// Panics unless both offsets are multiples of four, and the words lie inside both regions.
    #[inline]
    pub(crate) fn copy_words(&self, to: usize, source: &Self, from: usize, count: usize) {
        bulk::copy(source.slots32(from, count), self.slots32(to, count));
    }

    #[inline]
    pub(super) fn load_acquire32(&self, offset: usize) -> i32 {
        self.slot32(offset).load(Ordering::Acquire)
    }

    pub(super) fn load_relaxed32(&self, offset: usize) -> i32 {
        self.slot32(offset).load(Ordering::Relaxed)
    }

    pub(super) fn store_release32(&self, offset: usize, value: i32) {
        self.slot32(offset).store(value, Ordering::Release);
    }

    pub(super) fn store_relaxed32(&self, offset: usize, value: i32) {
        self.slot32(offset).store(value, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn load_acquire64(&self, offset: usize) -> i64 {
        self.slot64(offset).load(Ordering::Acquire)
    }

    pub(super) fn load_relaxed64(&self, offset: usize) -> i64 {
        self.slot64(offset).load(Ordering::Relaxed)
    }

    pub(super) fn store_release64(&self, offset: usize, value: i64) {
        self.slot64(offset).store(value, Ordering::Release);
    }

    pub(super) fn store_relaxed64(&self, offset: usize, value: i64) {
        self.slot64(offset).store(value, Ordering::Relaxed);
    }

    /// Copies bytes out from an offset that is a multiple of 4. A concurrent writer may tear the
    /// result, so validate it afterwards.
    pub(super) fn read_words(&self, offset: usize, into: &mut [u8]) {
        let (whole, tail) = into.split_at_mut(into.len() & !3);
        bulk::load(self.slots32(offset, whole.len() / 4), whole);
        if !tail.is_empty() {
            let word = self.load_relaxed32(offset + whole.len()).to_ne_bytes();
            tail.copy_from_slice(&word[..tail.len()]);
        }
    }

    /// Copies bytes in at an offset that is a multiple of 4, and zeroes the rest of the last word.
    pub(super) fn write_words(&self, offset: usize, from: &[u8]) {
        let (whole, tail) = from.split_at(from.len() & !3);
        bulk::store(self.slots32(offset, whole.len() / 4), whole);
        if !tail.is_empty() {
            let mut word = [0; 4];
            word[..tail.len()].copy_from_slice(tail);
            self.store_relaxed32(offset + whole.len(), i32::from_ne_bytes(word));
        }
    }

    /// Copies bytes in at any offset. The other bytes of the first and last word are preserved,
    /// even if they are written concurrently.
    pub(super) fn patch_words(&self, offset: usize, from: &[u8]) {
        let within = offset % 4;
        let (head, rest) = from.split_at(head_len(offset).min(from.len()));
        if !head.is_empty() {
            self.patch_word(offset - within, within, head);
        }
        let whole = rest.len() & !3;
        let at = offset + head.len();
        if whole >= bulk::LONG {
            bulk::store_long(self.slots32(at, whole / 4), &rest[..whole]);
        } else if whole > 0 {
            self.write_words(at, &rest[..whole]);
        }
        if whole < rest.len() {
            self.patch_word(at + whole, 0, &rest[whole..]);
        }
    }

    /// Stores zeros; both `offset` and `len` are multiples of 4.
    pub(super) fn zero_words(&self, offset: usize, len: usize) {
        debug_assert!(len.is_multiple_of(4), "whole words, not {len} bytes");
        bulk::clear(self.slots32(offset, len / 4));
    }

    fn patch_word(&self, offset: usize, within: usize, bytes: &[u8]) {
        let slot = self.slot32(offset);
        let patch = |word: i32| {
            let mut word = word.to_ne_bytes();
            word[within..within + bytes.len()].copy_from_slice(bytes);
            Some(i32::from_ne_bytes(word))
        };
        // This cannot fail, because `patch` always returns `Some`.
        let _ = slot.fetch_update(Ordering::Relaxed, Ordering::Relaxed, patch);
    }

    #[inline]
    fn slot32(&self, offset: usize) -> &AtomicI32 {
        &self.slots32(offset, 1)[0]
    }
}

/// Returns the number of bytes from `offset` to the next multiple of 4.
fn head_len(offset: usize) -> usize {
    offset.wrapping_neg() & 3
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn patches_at_every_alignment_and_keeps_the_neighbours() {
        let source: Vec<u8> = (1..=40).collect();
        for offset in 0..9 {
            for len in 0..=17 {
                let region = Region::heap(64);
                region.write(0, &[0xEE; 64]).unwrap();
                region.patch_words(offset, &source[..len]);
                let mut all = [0; 64];
                region.read_words(0, &mut all);
                assert_eq!(all[offset..offset + len], source[..len]);
                assert!(all[..offset].iter().all(|byte| *byte == 0xEE));
                assert!(all[offset + len..].iter().all(|byte| *byte == 0xEE));
            }
        }
    }
}
