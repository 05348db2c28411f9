//! The `Region` type: a file mapping or heap block that other threads and processes may read and
//! write concurrently.

use std::{
    alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error},
    fmt, fs, io,
    os::unix::fs::FileExt as _,
    ptr::NonNull,
    slice,
    sync::{
        Arc,
        atomic::{AtomicI32, AtomicI64, Ordering},
    },
};

use memmap2::MmapRaw;

pub use super::span::{OutOfRegion, Span};

/// Bytes of the words in which bytes are accessed.
const WORD: usize = size_of::<AtomicI32>();

/// Alignment of a heap region: a page, so that its spans may be written with `O_DIRECT`.
pub const REGION_ALIGNMENT: usize = 4096;

/// Shared memory: a mapping of a file, or a zeroed heap block (tests, Miri, the simulator).
///
/// Cloning is cheap and shares the memory, which lives until the last clone, [`Span`] or word handle is gone; replacing or
/// unlinking the name it was opened by does not touch it.
///
/// # Soundness
/// The base is aligned to 4,096 bytes and valid for `len` bytes while the keeper lives. No reference to the bytes is ever
/// made by this type: they are read and written through atomics only (relaxed at least), because another process may
/// change any of them at any time. Who needs plain slices (a term's frames, a claim) makes them in `unsafe` code with a
/// protocol that excludes writers, and says which.
#[derive(Clone)]
pub struct Region {
    base: NonNull<u8>,
    len: usize,
    keeper: Arc<Keeper>,
}

impl Region {
    /// A zeroed heap block of `len` bytes, page aligned.
    ///
    /// # Panics
    /// When `len` is 0 or larger than `isize::MAX` less a page: lengths are ours or validated at the border before.
    pub fn heap(len: usize) -> Self {
        assert!(len > 0, "a region's length is at least 1");
        // Whole words, as a mapping has them: bytes are accessed 32 bits at a time, the last ones, too.
        let layout = len
            .checked_next_multiple_of(WORD)
            .and_then(|len| Layout::from_size_align(len, REGION_ALIGNMENT).ok())
            .expect("a region's length fits the address space");
        // SAFETY: the layout's size is not zero, by the assertion above.
        let block = unsafe { alloc_zeroed(layout) };
        let Some(base) = NonNull::new(block) else {
            handle_alloc_error(layout)
        };
        Self {
            base,
            len,
            keeper: Arc::new(Keeper::Heap { base, layout }),
        }
    }

    /// Takes over a mapping; it is unmapped when the last handle on the region goes.
    pub(crate) fn mapped(map: MmapRaw) -> Self {
        let base = NonNull::new(map.as_mut_ptr()).expect("a mapping is never at address 0");
        Self {
            base,
            len: map.len(),
            keeper: Arc::new(Keeper::Mapped { map }),
        }
    }

    /// A copy of a file in memory. Others see of it what [`Self::write_out`] has brought to the file.
    #[expect(
        clippy::disallowed_types,
        reason = "for start-up, which opens files of the system"
    )]
    pub(crate) fn copy_of(file: fs::File, len: usize) -> io::Result<Self> {
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, 0)?;
        let memory = Self::heap(len);
        memory.write_words(0, &bytes);
        let (base, file) = (memory.base, Box::new(file));
        Ok(Self {
            base,
            len,
            keeper: Arc::new(Keeper::Copy { memory, file }),
        })
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Never true: a region has at least one byte.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// A part of this region, sharing its memory.
    ///
    /// # Errors
    /// [`OutOfRegion`] when the part is empty, begins off an 8-byte boundary, or does not lie inside.
    pub fn part(&self, offset: usize, len: usize) -> Result<Self, OutOfRegion> {
        self.check(offset, len, 8)?;
        Ok(Self {
            base: self.at(offset),
            len,
            keeper: Arc::clone(&self.keeper),
        })
    }

    /// Names `len` bytes at `offset` for an operation of the kernel or of another agent.
    ///
    /// # Errors
    /// [`OutOfRegion`] when they do not lie inside.
    pub fn span(&self, offset: usize, len: usize) -> Result<Span, OutOfRegion> {
        self.check(offset, len, 1)?;
        Ok(Span {
            region: self.clone(),
            offset,
            len,
        })
    }

    /// Touches every page, so that it is there: may block, as [`Self::flush`]. Others may write here at any time, so it must change
    /// nothing: 0 is exchanged for 0.
    pub fn touch(&self) {
        for offset in (0..self.len & !3).step_by(REGION_ALIGNMENT) {
            // Relaxed: nothing is published.
            let _ = self.slots32(offset, 1)[0].compare_exchange(
                0,
                0,
                Ordering::Relaxed,
                Ordering::Relaxed,
            );
        }
    }

    /// Gives pages to a stretch of a whole mapping. Unlike a touch, this reports a full tmpfs as an error instead of SIGBUS.
    pub(crate) fn populate(&self, offset: usize, len: usize) -> io::Result<()> {
        let Keeper::Mapped { map } = &*self.keeper else {
            return Ok(());
        };
        match map.advise_range(memmap2::Advice::PopulateWrite, offset, len) {
            // A touch would be a fatal signal: the file system has no page left.
            Err(error) if error.raw_os_error() == Some(libc::EFAULT) => {
                Err(io::Error::from_raw_os_error(libc::ENOSPC))
            }
            done => done,
        }
    }

    /// Writes a mapping's changed pages to its file and waits until they are there; nothing to do for a heap block.
    ///
    /// May block for long: for a chore or for start-up, never for a duty cycle. Other processes see every store without it.
    ///
    /// # Errors
    /// As the system reports it.
    pub fn flush(&self) -> io::Result<()> {
        match &*self.keeper {
            Keeper::Mapped { map } => map.flush(),
            Keeper::Heap { .. } => Ok(()),
            Keeper::Copy { file, .. } => {
                self.write_out()?;
                file.sync_data()
            }
        }
    }

    /// Brings this part to its file, if it is a copy of one; a mapping needs none of it. What is stored meanwhile is there afterwards, too,
    /// whoever else writes.
    ///
    /// May block, as a store into a mapped file may.
    ///
    /// # Errors
    /// As the system reports it. It may be tried again.
    pub fn write_out(&self) -> io::Result<()> {
        let Keeper::Copy { memory, file } = &*self.keeper else {
            return Ok(());
        };
        let at = self.as_ptr().addr() - memory.as_ptr().addr();
        let read = || {
            let mut bytes = vec![0; self.len];
            self.read_words(0, &mut bytes);
            bytes
        };
        let mut written = Vec::new();
        loop {
            // Another writer may have brought older bytes there after ours: whoever writes last looks again.
            let bytes = read();
            if bytes == written {
                return Ok(());
            }
            file.write_all_at(&bytes, at as u64)?;
            written = bytes;
        }
    }

    /// The address of the first byte, for `unsafe` code that upholds a protocol of its own, and for the kernel.
    pub fn as_ptr(&self) -> *mut u8 {
        self.base.as_ptr()
    }

    /// Whether both name the same bytes of the same memory.
    pub fn is_same(&self, other: &Self) -> bool {
        self.base == other.base && self.len == other.len
    }

    pub(super) fn pin32(&self, offset: usize) -> Result<Pinned<AtomicI32>, OutOfRegion> {
        self.check(offset, 4, 4)?;
        Ok(Pinned {
            at: self.at(offset).cast(),
            _keep: self.clone(),
        })
    }

    pub(super) fn pin64(&self, offset: usize) -> Result<Pinned<AtomicI64>, OutOfRegion> {
        self.check(offset, 8, 8)?;
        Ok(Pinned {
            at: self.at(offset).cast(),
            _keep: self.clone(),
        })
    }

    /// `count` words of 32 bits, for the algorithms of `mem`, which make sure that they begin inside. The last one may end behind a
    /// region whose length is no multiple of 4.
    pub(super) fn slots32(&self, offset: usize, count: usize) -> &[AtomicI32] {
        let words = self.len.div_ceil(WORD);
        assert!(
            offset.is_multiple_of(WORD) && count <= words && offset / WORD <= words - count,
            "{count} words at {offset} of a region of {} bytes",
            self.len
        );
        if count == 0 {
            return &[];
        }
        // SAFETY: inside the region, whose memory is whole words (a page of a mapping, a heap block), and aligned (asserted; the
        // base is 8-byte aligned), valid while `self` lives, and only ever accessed atomically.
        unsafe { slice::from_raw_parts(self.at(offset).as_ptr().cast(), count) }
    }

    /// The word of 64 bits at `offset`, as [`Self::slots32`].
    pub(super) fn slot64(&self, offset: usize) -> &AtomicI64 {
        assert!(
            offset.is_multiple_of(8) && self.len >= 8 && offset <= self.len - 8,
            "8 bytes at {offset} of a region of {} bytes",
            self.len
        );
        // SAFETY: as in `slots32`.
        unsafe { AtomicI64::from_ptr(self.at(offset).as_ptr().cast()) }
    }

    fn check(&self, offset: usize, len: usize, alignment: usize) -> Result<(), OutOfRegion> {
        OutOfRegion::check(offset, len, alignment, self.len)
    }

    fn at(&self, offset: usize) -> NonNull<u8> {
        debug_assert!(offset < self.len, "offset was checked by the caller");
        // SAFETY: every caller checked that `offset` lies inside the region.
        unsafe { self.base.add(offset) }
    }
}

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Region({:p}, {} bytes)", self.base, self.len)
    }
}

// SAFETY: the memory is only touched through atomics or by `unsafe` code with its own proof, and the keeper is freed by
// whichever thread drops the last handle (both `munmap` and `dealloc` allow that).
unsafe impl Send for Region {}
// SAFETY: as above; a shared `Region` gives out nothing but atomic access.
unsafe impl Sync for Region {}

/// A word's address, and what keeps its memory alive.
///
/// # Soundness
/// Made by [`Region::pin32`] and [`Region::pin64`] alone, which check that the word lies inside and is aligned.
pub(super) struct Pinned<A> {
    at: NonNull<A>,
    _keep: Region,
}

/// A pinned word of 32 bits.
pub(super) type Pinned32 = Pinned<AtomicI32>;
/// A pinned word of 64 bits.
pub(super) type Pinned64 = Pinned<AtomicI64>;

impl<A> Clone for Pinned<A> {
    fn clone(&self) -> Self {
        Self {
            at: self.at,
            _keep: self._keep.clone(),
        }
    }
}

impl<A> Pinned<A> {
    #[inline]
    pub(super) fn get(&self) -> &A {
        // SAFETY: see the type's paragraph on soundness; the word is only ever accessed as this atomic.
        unsafe { self.at.as_ref() }
    }
}

// SAFETY: the address of an atomic in memory that the handle keeps alive.
unsafe impl<A: Sync> Send for Pinned<A> {}
// SAFETY: as above.
unsafe impl<A: Sync> Sync for Pinned<A> {}

#[expect(
    clippy::disallowed_types,
    reason = "a region keeps what its bytes come from"
)]
enum Keeper {
    Mapped {
        map: MmapRaw,
    },
    Heap {
        base: NonNull<u8>,
        layout: Layout,
    },
    /// All of a file, in a heap block.
    Copy {
        memory: Region,
        file: Box<fs::File>,
    },
}

impl Drop for Keeper {
    fn drop(&mut self) {
        if let Self::Heap { base, layout } = self {
            // SAFETY: allocated with this very layout in `Region::heap`, and freed once, here.
            unsafe { dealloc(base.as_ptr(), *layout) }
        }
    }
}

// SAFETY: a keeper is only ever dropped; both ways of freeing may happen on any thread.
unsafe impl Send for Keeper {}
// SAFETY: as above; it has no methods.
unsafe impl Sync for Keeper {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_at_every_alignment() {
        let region = Region::heap(64);
        let source: Vec<u8> = (1..=40).collect();
        for offset in 0..9 {
            for len in 0..=23 {
                region.zero(0, 64).unwrap();
                region.write(offset, &source[..len]).unwrap();
                let mut all = [0; 64];
                region.read(0, &mut all).unwrap();
                assert_eq!(&all[offset..offset + len], &source[..len]);
                assert!(
                    all[..offset]
                        .iter()
                        .chain(&all[offset + len..])
                        .all(|byte| *byte == 0)
                );
                region.zero(offset, len).unwrap();
                region.read(0, &mut all).unwrap();
                assert!(all.iter().all(|byte| *byte == 0));
            }
        }
    }

    #[test]
    fn refuses_what_lies_outside_or_off_alignment() {
        let region = Region::heap(64);
        assert!(region.word64(56).is_ok());
        assert_eq!(
            region.word64(60).unwrap_err(),
            OutOfRegion {
                offset: 60,
                len: 8,
                alignment: 8,
                region_len: 64
            }
        );
        assert!(region.word32(64).is_err());
        assert!(region.word32(2).is_err());
        assert!(region.part(8, 56).is_ok());
        assert!(region.part(4, 8).is_err());
        assert!(region.span(64, 0).is_ok());
        assert!(region.span(usize::MAX, 2).is_err());
        assert!(region.read(60, &mut [0; 5]).is_err());
    }

    #[test]
    fn a_word_outlives_every_other_handle() {
        let word = Region::heap(8).word64(0).unwrap();
        word.store_release(7);
        assert_eq!(word.load_acquire(), 7);
    }
}
