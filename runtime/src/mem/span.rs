//! The `Span` type, a byte range that keeps its region alive, and the error for ranges that are out
//! of bounds.

use super::{bulk, region::Region};

/// A byte range of a region, which keeps the region alive. It is passed to the kernel instead of a
/// borrowed buffer.
#[derive(Clone, Debug)]
pub struct Span {
    pub(super) region: Region,
    pub(super) offset: usize,
    pub(super) len: usize,
}

impl Span {
    /// The region the bytes lie in.
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// Returns the offset of the first byte from the start of the region.
    pub fn offset(&self) -> usize {
        self.offset
    }

    /// Length in bytes; may be 0.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the span has length 0.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The address of the first byte, for the kernel.
    pub fn as_ptr(&self) -> *mut u8 {
        // SAFETY: the constructor checked that offset + len <= region.len(). An empty span may
        // point one past the end.
        unsafe { self.region.as_ptr().add(self.offset) }
    }

    /// Copies the span's first bytes into `into`. A concurrent writer is safe but may tear the
    /// result.
    ///
    /// # Panics
    /// When `into` is longer than the span.
    pub fn read(&self, into: &mut [u8]) {
        assert!(
            into.len() <= self.len,
            "read of {} bytes from a span of {}",
            into.len(),
            self.len
        );
        self.region
            .read(self.offset, into)
            .expect("a span lies inside its region");
    }

    /// Starts to fetch the cache lines of `len` bytes from `at`, as far as they lie in the span.
    #[inline]
    pub fn prefetch(&self, at: usize, len: usize) {
        for at in (at..at.saturating_add(len).min(self.len)).step_by(64) {
            bulk::prefetch(&self.region.slots32((self.offset + at) & !3, 1)[0]);
        }
    }

    /// Copies `from` to the start of the span, with relaxed atomic stores.
    ///
    /// # Panics
    /// When `from` is longer than the span.
    pub fn write(&self, from: &[u8]) {
        assert!(
            from.len() <= self.len,
            "write of {} bytes into a span of {}",
            from.len(),
            self.len
        );
        self.region
            .write(self.offset, from)
            .expect("a span lies inside its region");
    }
}

/// An error for an access to a region that is out of bounds or misaligned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{len} bytes at offset {offset} (required alignment {alignment}) are misaligned or outside a region of {region_len} bytes"
)]
pub struct OutOfRegion {
    /// The offset of the access.
    pub(crate) offset: usize,
    /// The length of the access, in bytes.
    pub(crate) len: usize,
    /// Alignment the offset must have.
    pub(crate) alignment: usize,
    /// Length of the region.
    pub(crate) region_len: usize,
}

impl OutOfRegion {
    /// Checks that `len` bytes at `offset` are aligned and within a region of `region_len` bytes.
    ///
    /// A region's base is aligned to at least 8 bytes, so an aligned offset gives an aligned
    /// address. An access may be empty only if `alignment` is 1.
    pub(super) fn check(
        offset: usize,
        len: usize,
        alignment: usize,
        region_len: usize,
    ) -> Result<(), Self> {
        let inside = offset.checked_add(len).is_some_and(|end| end <= region_len);
        if inside && offset.is_multiple_of(alignment) && (len > 0 || alignment == 1) {
            return Ok(());
        }
        Err(Self {
            offset,
            len,
            alignment,
            region_len,
        })
    }
}
