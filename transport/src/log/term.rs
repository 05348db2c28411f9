//! Raw access to the bytes of the terms. Every such access is in this file or in `bulk`.
//!
//! There are four kinds of access, and accesses of different sizes never race (see the section on
//! soundness in the parent module):
//!
//! - The *frame word*, the 32 bits at every multiple of 32 bytes where a frame length can be, is
//!   only accessed atomically.
//! - The other header fields are atomics of fixed widths.
//! - The payload is accessed as a slice.
//! - Inserting and cleaning overwrite whole ranges, but still store every frame word atomically.

#![expect(
    clippy::disallowed_types,
    reason = "frame words lie at computed offsets; a checked handle per frame would add reference counting to the data path"
)]

use std::{
    marker::PhantomData,
    ptr::{self, NonNull},
    slice,
    sync::atomic::{AtomicI32, AtomicU32, AtomicU64, Ordering, fence},
};

use taranis_runtime::mem::{OutOfRegion, Region, Span};

use super::{
    frame::{FRAME_ALIGNMENT, HEADER_LENGTH, HeaderWords, TYPE_PAD, aligned, halves, type_of},
    shape::{PARTITIONS, Partition, Shape},
};
use crate::log::Place;

const KIND_AT: usize = 4;
const OFFSET_SESSION_AT: usize = 8;
const STREAM_TERM_AT: usize = 16;
const RESERVED_AT: usize = 24;

/// The three terms of a log.
///
/// # Soundness
/// `base` is 8-byte aligned and points to at least three terms of `shape.term_length()` bytes,
/// which `region` keeps alive.
#[derive(Clone, Debug)]
pub(crate) struct Terms {
    base: NonNull<u8>,
    shape: Shape,
    region: Region,
}

impl Terms {
    /// Creates a view of the terms at the start of a log's region.
    pub(super) fn new(region: &Region, shape: Shape) -> Result<Self, OutOfRegion> {
        let terms = region.part(0, PARTITIONS * shape.term_length() as usize)?;
        let base = NonNull::new(terms.as_ptr()).expect("a region's address is never 0");
        Ok(Self {
            base,
            shape,
            region: terms,
        })
    }

    #[inline]
    pub(super) fn shape(&self) -> &Shape {
        &self.shape
    }

    /// Returns the term in `partition`.
    #[inline]
    pub(super) fn term(&self, partition: Partition) -> Term<'_> {
        // SAFETY: a partition's index is below 3 by construction, so this is one of the three terms
        // that `base` points to.
        let base = unsafe { self.base.add(self.shape.partition_start(partition)) };
        Term {
            base,
            length: self.shape.term_length(),
            terms: PhantomData,
        }
    }

    /// Returns `length` bytes from `position` as a `Span` for kernel I/O, clamped to the end of the
    /// term. Returns `None` if they lie outside the terms.
    pub(super) fn span(&self, position: i64, length: i32) -> Option<Span> {
        let place = Place::of(&self.shape, position);
        let length = length.clamp(0, self.shape.term_length() - place.offset);
        self.region
            .span(place.file_offset(&self.shape), length as usize)
            .ok()
    }
}

// SAFETY: the pointer refers to the region, which is itself `Send` and `Sync`, and all access goes
// through `Term`.
unsafe impl Send for Terms {}
// SAFETY: as for `Send` above.
unsafe impl Sync for Terms {}

/// The bytes of one term.
///
/// # Soundness
/// `base` is 8-byte aligned, valid for `'a`, and points to `length` bytes (a power of two, at least
/// 64 KiB). Every offset is masked to a multiple of 32 within the term, so a frame's 32-byte header
/// is in bounds for any input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Term<'a> {
    base: NonNull<u8>,
    pub(super) length: i32,
    terms: PhantomData<&'a Terms>,
}

impl<'a> Term<'a> {
    /// Loads the frame word, which is 0 if there is no frame, negative if it is claimed and
    /// positive if it is committed. The load is Acquire, so a positive length makes the whole frame
    /// visible.
    #[inline]
    pub(super) fn frame_word(self, offset: i32) -> i32 {
        // SYNC frame-committed: pairs with `publish`.
        self.word(offset).load(Ordering::Acquire)
    }

    /// Returns the length of the committed frame at `offset`, or `None` if there is none. The
    /// length is loaded once and clamped between the header length and the rest of the term.
    #[inline]
    pub(super) fn committed(self, offset: i32) -> Option<i32> {
        let length = self.frame_word(offset);
        (length > 0).then(|| self.clamp(offset, length))
    }

    /// Skips the committed non-padding frames from `offset` that each have `frame_length` and, if it
    /// is given, `term_id`. Returns the offset after them, at most `end`.
    ///
    /// Following each frame's length makes every load wait for the previous cache line. With a
    /// fixed length, the processor can issue the loads in parallel.
    #[inline]
    pub(super) fn skip_equal_frames(
        self,
        mut offset: i32,
        frame_length: i32,
        term_id: Option<i32>,
        end: i32,
    ) -> i32 {
        let room = aligned(frame_length);
        while offset <= end - room
            && self.frame_word(offset) == frame_length
            && type_of(self.kind(offset)) != TYPE_PAD
            && term_id.is_none_or(|id| self.term_id(offset) == id)
        {
            offset += room;
        }
        offset
    }

    /// Returns whether every frame word from `offset` up to `end` is 0. It scans backwards
    /// (02 §5.4).
    pub(super) fn is_unwritten(self, offset: i32, end: i32) -> bool {
        let offsets = (offset..end).step_by(FRAME_ALIGNMENT as usize);
        offsets.rev().all(|at| self.frame_word(at) == 0)
    }

    /// Clamps an untrusted frame length, so that the frame at `offset` has a header and fits in the
    /// term.
    #[inline]
    pub(super) fn clamp(self, offset: i32, length: i32) -> i32 {
        // A header always fits, so the lower bound never exceeds the upper one. `Ord::clamp` is
        // avoided because it would assert that at run time.
        length
            .max(HEADER_LENGTH)
            .min(self.length - self.masked(offset))
    }

    /// Starts a frame by storing its negated length with Release ordering and then its header
    /// (02 §4.4). If the publisher dies before the commit, the negative length tells the driver how
    /// much to pad.
    #[inline]
    pub(super) fn begin(self, offset: i32, length: i32, words: HeaderWords) {
        self.word(offset).store(-length, Ordering::Release);
        // The stores below must not become visible before the one above. This fence pairs with the
        // Acquire load of the frame word.
        fence(Ordering::Release);
        self.store_words(offset, words);
    }

    /// Commits the frame at `offset`. A thread that sees the length also sees all earlier writes to
    /// the frame.
    #[inline]
    pub(super) fn publish(self, offset: i32, length: i32) {
        // SYNC frame-committed: pairs with `frame_word`.
        self.word(offset).store(length, Ordering::Release);
    }

    /// Overwrites the whole header at `offset` and commits the frame.
    pub(super) fn publish_header(self, offset: i32, length: i32, words: HeaderWords) {
        self.store_words(offset, words);
        self.set_reserved(offset, 0);
        self.publish(offset, length);
    }

    /// Loads the version, flags and type. Relaxed suffices, because the caller has either loaded
    /// the frame word with Acquire or written the frame itself.
    #[inline]
    pub(super) fn kind(self, offset: i32) -> u32 {
        self.field32(offset, KIND_AT).load(Ordering::Relaxed)
    }

    /// Stores the version, flags and type. Relaxed suffices, because the frame's commit publishes
    /// them.
    #[inline]
    pub(super) fn set_kind(self, offset: i32, kind: u32) {
        self.field32(offset, KIND_AT).store(kind, Ordering::Relaxed);
    }

    /// Loads the term id. It is Relaxed for the same reason as [`Term::kind`].
    #[inline]
    pub(super) fn term_id(self, offset: i32) -> i32 {
        halves(self.field64(offset, STREAM_TERM_AT).load(Ordering::Relaxed)).1
    }

    /// Loads the reserved value. It is Relaxed for the same reason as [`Term::kind`].
    #[inline]
    pub(super) fn reserved(self, offset: i32) -> i64 {
        self.field64(offset, RESERVED_AT)
            .load(Ordering::Relaxed)
            .cast_signed()
    }

    /// Stores the reserved value. It is Relaxed for the same reason as [`Term::set_kind`].
    #[inline]
    pub(super) fn set_reserved(self, offset: i32, value: i64) {
        self.field64(offset, RESERVED_AT)
            .store(value.cast_unsigned(), Ordering::Relaxed);
    }

    /// Loads the header words between the length and the reserved value. They are Relaxed for the
    /// same reason as [`Term::kind`].
    #[inline]
    pub(super) fn words(self, offset: i32) -> HeaderWords {
        HeaderWords {
            kind: self.kind(offset),
            offset_session: self
                .field64(offset, OFFSET_SESSION_AT)
                .load(Ordering::Relaxed),
            stream_term: self.field64(offset, STREAM_TERM_AT).load(Ordering::Relaxed),
        }
    }

    #[inline]
    pub(super) fn store_words(self, offset: i32, words: HeaderWords) {
        // Relaxed suffices, because the frame's commit publishes these header words.
        self.set_kind(offset, words.kind);
        self.field64(offset, OFFSET_SESSION_AT)
            .store(words.offset_session, Ordering::Relaxed);
        self.field64(offset, STREAM_TERM_AT)
            .store(words.stream_term, Ordering::Relaxed);
    }

    /// Returns `length` bytes from the frame at `offset`, clamped to the end of the term.
    ///
    /// # Safety
    /// The bytes must belong to frames seen as committed, and the reader position that prevents
    /// their cleaning must not advance during `'a`.
    #[inline]
    pub(super) unsafe fn bytes(self, offset: i32, length: i32) -> &'a [u8] {
        let length = length.clamp(0, self.length - self.masked(offset));
        // SAFETY: the clamp keeps the range within the term, and the caller guarantees that the
        // frames are committed and not being cleaned.
        unsafe { slice::from_raw_parts(self.frame(offset), length as usize) }
    }

    /// Returns the header of the committed frame at `offset`.
    ///
    /// # Safety
    /// As [`Term::bytes`].
    #[inline]
    pub(super) unsafe fn header(self, offset: i32) -> &'a [u8; HEADER_LENGTH as usize] {
        // SAFETY: a header is within the term for any offset, and the caller guarantees the rest.
        unsafe { &*self.frame(offset).cast() }
    }

    /// Returns the payload of the committed frame at `offset`.
    ///
    /// # Safety
    /// As [`Term::bytes`], and `frame_length` must be the clamped length that [`Term::committed`]
    /// returned for this frame.
    #[inline]
    pub(super) unsafe fn payload(self, offset: i32, frame_length: i32) -> &'a [u8] {
        debug_assert_eq!(frame_length, self.clamp(offset, frame_length));
        let length = frame_length - HEADER_LENGTH;
        // SAFETY: the caller guarantees that the header and payload lie within the term, and that
        // the frame is committed and not being cleaned.
        unsafe {
            slice::from_raw_parts(
                self.frame(offset).add(HEADER_LENGTH as usize),
                length as usize,
            )
        }
    }

    /// Returns the payload of the claimed frame of `frame_length` bytes at `offset`.
    ///
    /// # Safety
    /// The caller must have claimed the frame and must not commit it during `'a`. No other slice of
    /// it may be alive.
    #[inline]
    pub(super) unsafe fn payload_mut(self, offset: i32, frame_length: i32) -> &'a mut [u8] {
        let length = self.clamp(offset, frame_length) - HEADER_LENGTH;
        // SAFETY: the clamp keeps the range within the term, and the caller's claim makes it
        // exclusive.
        unsafe {
            slice::from_raw_parts_mut(
                self.frame(offset).add(HEADER_LENGTH as usize),
                length as usize,
            )
        }
    }

    /// Copies `payload` into the claimed frame at `offset`, starting at payload byte `at`.
    ///
    /// # Safety
    /// As [`Term::payload_mut`], and the frame including these bytes must lie within the term.
    #[inline]
    pub(super) unsafe fn fill(self, offset: i32, at: usize, payload: &[u8]) {
        debug_assert!(
            at + payload.len() <= (self.length - self.masked(offset) - HEADER_LENGTH) as usize
        );
        // SAFETY: the caller guarantees that the range lies within the term. The claim makes it
        // exclusive, so `payload` cannot overlap it.
        unsafe {
            let into = self.frame(offset).add(HEADER_LENGTH as usize + at);
            copy(payload, into);
        }
    }

    #[inline]
    pub(super) fn masked(self, offset: i32) -> i32 {
        debug_assert!(
            offset % FRAME_ALIGNMENT == 0 && (0..self.length).contains(&offset),
            "frame offset {offset} in a term of {} bytes",
            self.length
        );
        offset & (self.length - FRAME_ALIGNMENT)
    }

    #[inline]
    pub(super) fn frame(self, offset: i32) -> *mut u8 {
        // SAFETY: the offset is masked to less than the term's length.
        unsafe { self.base.as_ptr().add(self.masked(offset) as usize) }
    }

    #[inline]
    pub(super) fn word(self, offset: i32) -> &'a AtomicI32 {
        // SAFETY: the word lies within the term, a multiple of 32 bytes from an 8-byte boundary,
        // and is only ever accessed as this atomic.
        unsafe { AtomicI32::from_ptr(self.frame(offset).cast()) }
    }

    #[inline]
    fn field32(self, offset: i32, at: usize) -> &'a AtomicU32 {
        // SAFETY: the field lies within the frame's header and is aligned, because `at` is
        // always 4. Concurrent accesses to it are all atomics of this width.
        unsafe { AtomicU32::from_ptr(self.frame(offset).add(at).cast()) }
    }

    #[inline]
    fn field64(self, offset: i32, at: usize) -> &'a AtomicU64 {
        // SAFETY: the field lies within the frame's header and is aligned, because `at` is 8, 16
        // or 24. Concurrent accesses to it are all atomics of this width.
        unsafe { AtomicU64::from_ptr(self.frame(offset).add(at).cast()) }
    }
}

/// Copies a message. For a short message a `memcpy` call costs more than the copy, so it is copied
/// inline as two pieces that may overlap.
///
/// # Safety
/// `into` must be valid for `message.len()` bytes and must not overlap `message`.
#[inline]
unsafe fn copy(message: &[u8], into: *mut u8) {
    // SAFETY: the caller guarantees that `into` is valid for the message and does not overlap it.
    // Each `copy_ends` call gets a message of one to two times its piece length.
    unsafe {
        match message.len() {
            16..=32 => copy_ends::<16>(message, into),
            33..=64 => copy_ends::<32>(message, into),
            length => ptr::copy_nonoverlapping(message.as_ptr(), into, length),
        }
    }
}

/// Copies the first and the last `PIECE` bytes, one word at a time.
///
/// A message has usually just been written field by field. A wider load that spans two such stores
/// cannot use store forwarding, so it waits until they reach the cache. Those stores in turn wait
/// for the previous message, whose cache line another core holds.
///
/// # Safety
/// As [`copy`]. `PIECE` must be a multiple of 8, and the message must be at least that long.
#[inline]
unsafe fn copy_ends<const PIECE: usize>(message: &[u8], into: *mut u8) {
    #[repr(C, packed)]
    struct Word(u64);
    for begin in [0, message.len() - PIECE] {
        for word in 0..PIECE / size_of::<Word>() {
            let at = begin + word * size_of::<Word>();
            // SAFETY: the word lies within both the message and the destination, and needs no
            // alignment. The load is volatile so that the compiler does not merge the loads again.
            unsafe {
                let word = message.as_ptr().add(at).cast::<Word>().read_volatile();
                into.add(at).cast::<Word>().write(word);
            }
        }
    }
}
