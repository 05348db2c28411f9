//! A region built from loom's atomics, which replaces `region.rs` during model checking
//! (`--cfg loom`).
//!
//! It provides the part of the `Region` API that the shared-memory algorithms use; methods that
//! need an address panic. Loom's atomics do not have the size of the values they model, so there is
//! one for each 32-bit word and a separate one for each 64-bit word. A word must therefore always
//! be accessed with the same size, as the memory model also requires. Bytes are accessed as whole
//! words.

use std::{fmt, fs::File, io, sync::Arc};

use memmap2::MmapRaw;

use super::atomic::{AtomicI32, AtomicI64};
pub use super::span::{OutOfRegion, Span};

/// The nominal alignment of a heap region. The model has no addresses.
pub(crate) const REGION_ALIGNMENT: usize = 4096;

/// A modelled region; clones share its words.
#[derive(Clone)]
pub struct Region {
    words: Arc<Words>,
    base: usize,
    len: usize,
}

/// A model has no mappings.
pub(super) struct WeakRegion;

impl WeakRegion {
    pub(super) fn upgrade(&self) -> Option<Region> {
        None
    }

    pub(super) fn is_mapped(&self) -> bool {
        false
    }

    pub(super) fn is_of(&self, _region: &Region) -> bool {
        false
    }
}

struct Words {
    narrow: Vec<AtomicI32>,
    wide: Vec<AtomicI64>,
}

/// A 32-bit word of a modelled region, identified by its offset.
#[derive(Clone)]
pub(super) struct Pinned32(Region, usize);
/// A 64-bit word of a modelled region, identified by its offset.
#[derive(Clone)]
pub(super) struct Pinned64(Region, usize);

impl Pinned32 {
    pub(super) fn get(&self) -> &AtomicI32 {
        &self.0.slots32(self.1, 1)[0]
    }
}

impl Pinned64 {
    pub(super) fn get(&self) -> &AtomicI64 {
        self.0.slot64(self.1)
    }
}

impl Region {
    /// Creates a zeroed region of `len` bytes.
    pub fn heap(len: usize) -> Self {
        let words = Words {
            narrow: (0..len / 4).map(|_| AtomicI32::new(0)).collect(),
            wide: (0..len / 8).map(|_| AtomicI64::new(0)).collect(),
        };
        Self {
            words: Arc::new(words),
            base: 0,
            len,
        }
    }

    pub(crate) fn lazy(len: usize) -> Self {
        Self::heap(len)
    }

    /// Allocates a few words.
    pub fn cache_lines(len: usize) -> Self {
        Self::heap(len)
    }

    pub(crate) fn mapped(_map: MmapRaw) -> Self {
        panic!("a model has no mappings")
    }

    pub(super) fn downgrade(&self) -> WeakRegion {
        WeakRegion
    }

    pub(crate) fn populate(&self, _offset: usize, _len: usize) -> io::Result<()> {
        panic!("a model has no pages")
    }

    /// Returns `false`, because a model has no mappings.
    pub fn is_mapped(&self) -> bool {
        false
    }

    /// Does nothing, because a model has no pages.
    pub fn prefault(&self) {}

    pub(crate) fn prefault_for_others(&self) {}

    pub(crate) fn free_for_others(self) {}

    pub(crate) fn owning(_value: Box<dyn Send>) -> Self {
        panic!("a model has no helper threads")
    }

    /// Does nothing, because a model has no pages.
    pub fn advise_huge_pages(&self) {}

    pub(crate) fn copy_of(_file: File, _len: usize) -> io::Result<Self> {
        panic!("a model has no files")
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Always returns `false`.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// Returns a subregion that shares this region's memory.
    ///
    /// # Errors
    /// `OutOfRegion` if the range is empty, misaligned or out of bounds.
    pub fn part(&self, offset: usize, len: usize) -> Result<Self, OutOfRegion> {
        OutOfRegion::check(offset, len, 8, self.len)?;
        Ok(Self {
            words: Arc::clone(&self.words),
            base: self.base + offset,
            len,
        })
    }

    /// Returns a span of `len` bytes at `offset`.
    ///
    /// # Errors
    /// `OutOfRegion` if the range is out of bounds.
    pub fn span(&self, offset: usize, len: usize) -> Result<Span, OutOfRegion> {
        OutOfRegion::check(offset, len, 1, self.len)?;
        Ok(Span {
            region: self.clone(),
            offset,
            len,
        })
    }

    /// Nothing to do: a model has no pages.
    pub fn touch(&self) {}

    /// Does nothing, because the model has no file.
    ///
    /// # Errors
    /// Never fails.
    pub fn write_out(&self) -> io::Result<()> {
        Ok(())
    }

    /// Panics: a model has no addresses.
    pub fn as_ptr(&self) -> *mut u8 {
        panic!("a model has no addresses")
    }

    /// Returns whether both regions refer to the same words.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.words, &other.words) && self.base == other.base && self.len == other.len
    }

    pub(super) fn pin32(&self, offset: usize) -> Result<Pinned32, OutOfRegion> {
        OutOfRegion::check(offset, 4, 4, self.len)?;
        Ok(Pinned32(self.clone(), offset))
    }

    pub(super) fn pin64(&self, offset: usize) -> Result<Pinned64, OutOfRegion> {
        OutOfRegion::check(offset, 8, 8, self.len)?;
        Ok(Pinned64(self.clone(), offset))
    }

    pub(super) fn slots32(&self, offset: usize, count: usize) -> &[AtomicI32] {
        assert!(offset.is_multiple_of(4) && offset + count * 4 <= self.len);
        let first = (self.base + offset) / 4;
        &self.words.narrow[first..first + count]
    }

    pub(super) fn slot64(&self, offset: usize) -> &AtomicI64 {
        assert!(offset.is_multiple_of(8) && offset + 8 <= self.len);
        &self.words.wide[(self.base + offset) / 8]
    }
}

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Region(model, {} bytes)", self.len)
    }
}
