//! The `Buffer` type: private memory for file I/O, which is a plain slice between its transfers.

use std::{ops::Range, slice};

use super::region::{Region, Span};

/// A zeroed, page-aligned heap block. It can be lent to the kernel as a [`Span`], and is an ordinary
/// slice while no span of it exists, so that its bytes can be checked or changed without a copy.
///
/// # Soundness
/// The block is reachable only through this value and through the spans of [`Self::lend`], each of which
/// counts as a handle of the region. A slice is made only while there is no other handle. It borrows the
/// buffer, so no span can be made while it lives.
#[derive(Debug)]
pub struct Buffer(Region);

impl Buffer {
    /// Allocates `len` bytes, as [`Region::heap`] does.
    pub fn new(len: usize) -> Self {
        Self(Region::heap(len))
    }

    /// Like [`Self::new`], in transparent huge pages if the system grants them. The block layer splits a direct
    /// write from many small pages.
    pub fn in_huge_pages(len: usize) -> Self {
        const HUGE_PAGE: usize = 2 << 20;
        let whole = Region::heap(len + HUGE_PAGE);
        whole.advise_huge_pages();
        let aligned = whole.part(whole.as_ptr().addr().wrapping_neg() % HUGE_PAGE, len);
        Self(aligned.expect("there is room for the alignment"))
    }

    /// Returns a span for a transfer.
    ///
    /// # Panics
    /// If the range is out of bounds.
    #[inline]
    pub fn lend(&mut self, range: Range<usize>) -> Span {
        let span = self.0.span(range.start, range.len());
        span.expect("the range lies inside the buffer")
    }

    /// Returns the bytes, or `None` while a span of them exists.
    #[inline]
    pub fn bytes(&self) -> Option<&[u8]> {
        // SAFETY: the block is initialised and valid for its length, and no other handle can write to it.
        let all = || unsafe { slice::from_raw_parts(self.0.as_ptr(), self.0.len()) };
        self.0.is_only_handle().then(all)
    }

    /// Like [`Self::bytes`], for writing.
    #[inline]
    pub fn bytes_mut(&mut self) -> Option<&mut [u8]> {
        // SAFETY: as in `bytes`, and the exclusive borrow rules out other slices.
        let all = || unsafe { slice::from_raw_parts_mut(self.0.as_ptr(), self.0.len()) };
        self.0.is_only_handle().then(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_a_slice_only_while_nothing_is_lent() {
        let mut buffer = Buffer::new(64);
        buffer.bytes_mut().unwrap()[8] = 1;
        let span = buffer.lend(4..12);
        let word = span.region().word32(0).unwrap();
        span.write(&[2]);
        drop(span);
        assert!(buffer.bytes().is_none() && buffer.bytes_mut().is_none());
        drop(word);
        assert_eq!(buffer.bytes().unwrap()[3..9], [0, 2, 0, 0, 0, 1]);
    }
}
