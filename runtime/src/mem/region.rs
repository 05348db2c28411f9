//! The `Region` type: a file mapping or heap block that other threads and processes may read and
//! write concurrently.

use std::{
    alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error},
    fmt, fs, io,
    os::unix::fs::FileExt as _,
    panic::AssertUnwindSafe,
    ptr::NonNull,
    slice,
    sync::{
        Arc, Weak,
        atomic::{AtomicI32, AtomicI64, Ordering, fence},
    },
};

use memmap2::{MmapMut, MmapRaw};

pub use super::span::{OutOfRegion, Span};

/// The size of the words in which byte strings are accessed.
const WORD: usize = size_of::<AtomicI32>();

/// Two cache lines, because processors prefetch them in pairs.
const CACHE_LINES: usize = 128;

/// A heap region of at least this length gets its pages only when they are used.
const LAZY_FROM: usize = 1 << 20;

/// The number of bytes that a helper thread unmaps at once.
const UNMAP_STEP: usize = 8 << 20;

/// Alignment of a heap region: a page, so that its spans may be written with `O_DIRECT`.
pub(crate) const REGION_ALIGNMENT: usize = 4096;

/// Shared memory: a file mapping, or a zeroed heap block for tests, Miri and the simulator.
///
/// Cloning is cheap and shares the memory, which lives until the last clone, [`Span`] or word
/// handle is dropped. Replacing or unlinking the file does not affect it.
///
/// # Soundness
/// The base is aligned to 4,096 bytes (8 for a subregion or a few words) and is valid for `len` bytes while
/// `backing` is alive. This type never creates a plain reference to the bytes. They are accessed
/// only through atomics, because another process may change them at any time. Code that needs plain
/// slices, such as for a term's frames or a claim, creates them in `unsafe` code and documents the
/// protocol that excludes writers.
#[derive(Clone)]
pub struct Region {
    base: NonNull<u8>,
    len: usize,
    backing: Arc<Backing>,
}

impl Region {
    /// Allocates a zeroed, page-aligned heap block of `len` bytes.
    ///
    /// # Panics
    /// If `len` is 0 or exceeds `isize::MAX` minus a page. Callers must validate external lengths.
    pub fn heap(len: usize) -> Self {
        if len >= LAZY_FROM {
            return Self::lazy(len);
        }
        Self::aligned(len, REGION_ALIGNMENT)
    }

    /// Like [`Self::heap`], but the region gets its pages only when they are used. The allocator would
    /// write zeros to every page of an aligned block.
    pub(crate) fn lazy(len: usize) -> Self {
        if !cfg!(miri)
            && let Ok(map) = MmapMut::map_anon(len).map(MmapRaw::from)
            && let Some(base) = NonNull::new(map.as_mut_ptr())
        {
            let backing = Arc::new(Backing::Anonymous { _map: map });
            return Self { base, len, backing };
        }
        Self::aligned(len, REGION_ALIGNMENT)
    }

    /// Allocates a few words on cache lines of their own. Words at the start of a page would all compete
    /// for one set of the L1 cache, and each would take a page and a TLB entry.
    pub fn cache_lines(len: usize) -> Self {
        Self::aligned(len.next_multiple_of(CACHE_LINES), CACHE_LINES)
    }

    fn aligned(len: usize, alignment: usize) -> Self {
        assert!(len > 0, "a region's length is at least 1");
        // Round up to whole words, as in a mapping, because even the last bytes are accessed 32
        // bits at a time.
        let layout = len
            .checked_next_multiple_of(WORD)
            .and_then(|len| Layout::from_size_align(len, alignment).ok())
            .expect("a region's length fits the address space");
        // SAFETY: the layout's size is not zero, by the assertion above.
        let block = unsafe { alloc_zeroed(layout) };
        let Some(base) = NonNull::new(block) else {
            handle_alloc_error(layout)
        };
        Self {
            base,
            len,
            backing: Arc::new(Backing::Heap { base, layout }),
        }
    }

    /// Wraps a file mapping, which is unmapped when the last handle to the region is dropped.
    pub(crate) fn mapped(map: MmapRaw) -> Self {
        let base = NonNull::new(map.as_mut_ptr()).expect("a mapping is never at address 0");
        Self {
            base,
            len: map.len(),
            backing: Arc::new(Backing::Mapped { map }),
        }
    }

    pub(super) fn downgrade(&self) -> WeakRegion {
        WeakRegion(Arc::downgrade(&self.backing))
    }

    /// Reads a file into a heap region. Other processes see only the changes that
    /// [`Self::write_out`] has written back.
    #[expect(clippy::disallowed_types, reason = "start-up code opens real files")]
    pub(crate) fn copy_of(file: fs::File, len: usize) -> io::Result<Self> {
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, 0)?;
        let memory = Self::heap(len);
        memory.write_words(0, &bytes);
        let (base, file) = (memory.base, Box::new(file));
        Ok(Self {
            base,
            len,
            backing: Arc::new(Backing::Copy { memory, file }),
        })
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Always returns `false`, because a region has at least one byte.
    pub fn is_empty(&self) -> bool {
        false
    }

    /// Returns a subregion that shares this region's memory.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the range is empty, not aligned to 8 bytes, or out of bounds.
    #[inline]
    pub fn part(&self, offset: usize, len: usize) -> Result<Self, OutOfRegion> {
        self.check(offset, len, 8)?;
        Ok(Self {
            base: self.at(offset),
            len,
            backing: Arc::clone(&self.backing),
        })
    }

    /// Returns a span of `len` bytes at `offset`, to pass to the kernel or to another agent.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the range is out of bounds.
    #[inline]
    pub fn span(&self, offset: usize, len: usize) -> Result<Span, OutOfRegion> {
        self.check(offset, len, 1)?;
        Ok(Span {
            region: self.clone(),
            offset,
            len,
        })
    }

    /// Touches every page to fault it in. This may block for a long time. Other threads may
    /// write concurrently, so it uses a compare-and-set from 0 to 0, which changes nothing.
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

    /// Returns whether this region is part of a file mapping, whose pages can be missing.
    pub fn is_mapped(&self) -> bool {
        matches!(*self.backing, Backing::Mapped { .. })
    }

    /// Faults in this region's pages, like [`Self::touch`] but faster. Pages for which the file
    /// system has no room stay missing. This may block.
    pub fn prefault(&self) {
        // A write fault in a file on disk can wait for the disk. `MADV_POPULATE_WRITE` would hold
        // the process's mmap lock meanwhile, and so block every thread that maps memory or grows
        // the heap. A store to a page that is present locks only its own mapping.
        let store_to_present_pages = || {
            let _ = self.advise(memmap2::Advice::PopulateRead);
            self.touch();
        };
        if crate::bus_error::if_guarded(self, store_to_present_pages) {
            return;
        }
        let done = self.advise(memmap2::Advice::PopulateWrite);
        // Linux before 5.14 cannot populate a mapping.
        if done.is_err_and(|error| error.raw_os_error() == Some(libc::EINVAL)) {
            self.touch();
        }
    }

    /// Like [`Self::prefault`], for a helper thread. Single faults are slower than one system call, but since
    /// Linux 6.6 they do not take the mmap lock, for which a thread that grows its heap would wait.
    pub(crate) fn prefault_for_others(&self) {
        #[cfg(all(target_arch = "x86_64", not(miri)))]
        if self.is_mapped() && crate::bus_error::probe::touch_if_handled(self) {
            return;
        }
        self.prefault();
    }

    /// Drops this handle. If it is the last of a file mapping, the pages leave the page tables in steps first,
    /// because `munmap` would hold the mmap lock for all of them.
    pub(crate) fn free_for_others(self) {
        let Some(Backing::Mapped { map }) = &Arc::into_inner(self.backing) else {
            return;
        };
        let mut offsets = (UNMAP_STEP..map.len()).step_by(UNMAP_STEP);
        // Locked memory refuses this, and is then unmapped at once.
        let _ = offsets.try_for_each(|offset| {
            let len = UNMAP_STEP.min(map.len() - offset);
            // SAFETY: nothing refers to the mapping. It is shared, so the file keeps all changes.
            unsafe { map.unchecked_advise_range(memmap2::UncheckedAdvice::DontNeed, offset, len) }
        });
    }

    /// Returns a region without bytes that owns `value`, which a blocking operation can thus free.
    pub(crate) fn owning(value: Box<dyn Send>) -> Self {
        Self {
            base: NonNull::<u64>::dangling().cast(),
            len: 0,
            backing: Arc::new(Backing::Value {
                _value: AssertUnwindSafe(value),
            }),
        }
    }

    /// Asks for transparent huge pages for the pages of this region that are not allocated yet. The
    /// system may ignore or refuse the request.
    pub fn advise_huge_pages(&self) {
        let _ = self.advise(memmap2::Advice::HugePage);
    }

    fn advise(&self, advice: memmap2::Advice) -> io::Result<()> {
        let Backing::Mapped { map } = &*self.backing else {
            return Ok(());
        };
        map.advise_range(advice, self.as_ptr().addr() - map.as_ptr().addr(), self.len)
    }

    /// Faults in the pages of a range, given relative to the whole mapping. Unlike `touch`, this
    /// reports a full tmpfs as an error instead of raising SIGBUS.
    pub(crate) fn populate(&self, offset: usize, len: usize) -> io::Result<()> {
        let Backing::Mapped { map } = &*self.backing else {
            return Ok(());
        };
        match map.advise_range(memmap2::Advice::PopulateWrite, offset, len) {
            // EFAULT means that an access would raise SIGBUS, because the file system is full.
            Err(error) if error.raw_os_error() == Some(libc::EFAULT) => {
                Err(io::Error::from_raw_os_error(libc::ENOSPC))
            }
            done => done,
        }
    }

    /// Writes this region to its file if it is an in-memory copy of a file (see `copy_of`), and
    /// otherwise does nothing. The write repeats until the content is stable, so concurrent stores
    /// and calls do not leave stale bytes in the file.
    ///
    /// This may block, like a store to a mapped file.
    ///
    /// # Errors
    /// Any I/O error from the operating system. The call may be retried.
    pub fn write_out(&self) -> io::Result<()> {
        let Backing::Copy { memory, file } = &*self.backing else {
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
            // Concurrent calls can write older bytes over newer ones, so each call rereads the
            // memory after writing.
            let bytes = read();
            if bytes == written {
                return Ok(());
            }
            file.write_all_at(&bytes, at as u64)?;
            written = bytes;
        }
    }

    /// Returns the address of the first byte, for the kernel or for `unsafe` code that does its own
    /// synchronisation.
    pub fn as_ptr(&self) -> *mut u8 {
        self.base.as_ptr()
    }

    /// Returns whether no clone, span or word of this region exists. All accesses through former ones
    /// have then ended.
    #[inline]
    pub(super) fn is_only_handle(&self) -> bool {
        let is_only = Arc::strong_count(&self.backing) == 1;
        // This pairs with the Release decrement by which `Arc` drops a handle.
        fence(Ordering::Acquire);
        is_only
    }

    /// Returns whether both regions refer to the same bytes of the same memory.
    pub fn is_same(&self, other: &Self) -> bool {
        self.base == other.base && self.len == other.len
    }

    /// Returns whether no other handle has this memory. If so, all their accesses have ended.
    pub(super) fn is_unique(&mut self) -> bool {
        Arc::get_mut(&mut self.backing).is_some()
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

    /// Returns `count` 32-bit words at `offset`. The caller ensures that they start in bounds. The
    /// last word may extend past the end of a region whose length is not a multiple of 4.
    #[inline]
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
        // SAFETY: the words are in bounds, because the underlying page or heap block consists of
        // whole words. They are aligned (asserted above, and the base is 8-byte aligned), valid
        // while `self` lives, and only accessed atomically.
        unsafe { slice::from_raw_parts(self.at(offset).as_ptr().cast(), count) }
    }

    /// Returns the 64-bit word at `offset`. As with [`Self::slots32`], the caller ensures that it
    /// is in bounds.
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

/// A handle of a file mapping that does not keep it alive.
pub(super) struct WeakRegion(Weak<Backing>);

impl WeakRegion {
    pub(super) fn upgrade(&self) -> Option<Region> {
        let backing = self.0.upgrade()?;
        let Backing::Mapped { map } = &*backing else {
            return None;
        };
        let (base, len) = (NonNull::new(map.as_mut_ptr())?, map.len());
        Some(Region { base, len, backing })
    }

    pub(super) fn is_mapped(&self) -> bool {
        self.0.strong_count() > 0
    }

    pub(super) fn is_of(&self, region: &Region) -> bool {
        self.0.as_ptr() == Arc::as_ptr(&region.backing)
    }
}

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Region({:p}, {} bytes)", self.base, self.len)
    }
}

// SAFETY: the memory is accessed only through atomics or by `unsafe` code with its own proof. Any
// thread may drop the last handle, because both `munmap` and `dealloc` allow that.
unsafe impl Send for Region {}
// SAFETY: as above; a shared `Region` gives out nothing but atomic access.
unsafe impl Sync for Region {}

/// A pointer to a word, with a handle that keeps its region alive.
///
/// # Soundness
/// Only [`Region::pin32`] and [`Region::pin64`] create this type, and they check that the word is
/// in bounds and aligned.
pub(super) struct Pinned<A> {
    at: NonNull<A>,
    _keep: Region,
}

/// A pointer to a 32-bit word that keeps its region alive.
pub(super) type Pinned32 = Pinned<AtomicI32>;
/// A pointer to a 64-bit word that keeps its region alive.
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
        // SAFETY: see the type's Soundness section. The word is only accessed as this atomic type.
        unsafe { self.at.as_ref() }
    }
}

// SAFETY: the address of an atomic in memory that the handle keeps alive.
unsafe impl<A: Sync> Send for Pinned<A> {}
// SAFETY: as above.
unsafe impl<A: Sync> Sync for Pinned<A> {}

#[expect(
    clippy::disallowed_types,
    reason = "a copied region keeps its file open"
)]
enum Backing {
    Mapped {
        map: MmapRaw,
    },
    Anonymous {
        _map: MmapRaw,
    },
    Heap {
        base: NonNull<u8>,
        layout: Layout,
    },
    Value {
        _value: AssertUnwindSafe<Box<dyn Send>>,
    },
    /// An in-memory copy of a whole file.
    Copy {
        memory: Region,
        file: Box<fs::File>,
    },
}

impl Drop for Backing {
    fn drop(&mut self) {
        if let Self::Heap { base, layout } = self {
            // SAFETY: allocated with this very layout in `Region::heap`, and freed once, here.
            unsafe { dealloc(base.as_ptr(), *layout) }
        }
    }
}

// SAFETY: dropping is the only operation, and any thread may unmap or deallocate the memory.
unsafe impl Send for Backing {}
// SAFETY: as above; it has no methods.
unsafe impl Sync for Backing {}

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

    #[test]
    fn small_regions_share_no_cache_line_and_do_not_all_begin_a_page() {
        let regions = [(); 64].map(|()| Region::cache_lines(8));
        let offsets = regions
            .each_ref()
            .map(|it| it.as_ptr().addr() % REGION_ALIGNMENT);
        assert!(regions.iter().all(|it| it.len() == CACHE_LINES));
        assert!(offsets.iter().all(|it| it % CACHE_LINES == 0));
        assert!(offsets.iter().any(|it| *it > 0));
    }
}
