//! Bulk loads and stores of shared memory, which behave as if each word were accessed by its own
//! relaxed atomic operation.
//!
//! Rust has no atomic access wider than a word, and compilers do not merge atomic accesses. On
//! x86-64 this module therefore uses 16-byte instructions that are opaque to the compiler. On other
//! architectures, and under a model checker or an interpreter, it accesses one word at a time.

use super::atomic::{AtomicI32, Ordering};

const WORD: usize = size_of::<u32>();

/// The prefetch distance in bytes: about as much as is written while one cache line is fetched from
/// memory. The hardware prefetcher stops at the end of each page.
const PREFETCH_DISTANCE: usize = 2048;

/// The length in bytes from which [`store_long`] is faster than [`store`].
pub(super) const LONG: usize = 32 << 10;

/// Whether this module is faster than one atomic access per word. If not, a caller that knows which
/// words are accessed concurrently can do better with its own copy.
pub const IS_WIDE: bool = wide::UNIT > WORD;

/// Copies words out of shared memory. Other threads may write concurrently, and no single word is
/// torn.
///
/// # Panics
/// If `into` and `words` differ in length in bytes.
#[inline]
pub(crate) fn load(words: &[AtomicI32], into: &mut [u8]) {
    assert_eq!(into.len(), words.len() * WORD, "as many bytes as words");
    let [first, wide, last] = cut(words);
    let (into_first, rest) = into.split_at_mut(first.len() * WORD);
    let (into_wide, into_last) = rest.split_at_mut(wide.len() * WORD);
    load_each(first, into_first);
    wide::load(wide, into_wide);
    load_each(last, into_last);
}

/// Copies words into shared memory. A concurrent reader sees either the old or the new value of
/// each word. Publish the words with a release store.
///
/// # Panics
/// If `from` and `words` differ in length in bytes.
#[inline]
pub(crate) fn store(words: &[AtomicI32], from: &[u8]) {
    store_fetching::<0>(words, from);
}

/// Like `store`, but also prefetches the memory shortly after `words`. Use it for memory that is
/// filled sequentially.
///
/// # Panics
/// If `from` and `words` differ in length in bytes.
#[inline]
pub fn store_onward(words: &[AtomicI32], from: &[u8]) {
    store_fetching::<PREFETCH_DISTANCE>(words, from);
}

/// Like [`store`], for [`LONG`] bytes or more. It writes whole cache lines without fetching them.
pub(super) fn store_long(words: &[AtomicI32], from: &[u8]) {
    assert_eq!(from.len(), words.len() * WORD, "as many bytes as words");
    wide::store_long(words, from);
}

#[inline]
fn store_fetching<const AHEAD: usize>(words: &[AtomicI32], from: &[u8]) {
    assert_eq!(from.len(), words.len() * WORD, "as many bytes as words");
    let [first, wide, last] = cut(words);
    let (from_first, rest) = from.split_at(first.len() * WORD);
    let (from_wide, from_last) = rest.split_at(wide.len() * WORD);
    store_each(first, from_first);
    wide::store::<AHEAD>(wide, from_wide);
    store_each(last, from_last);
}

/// Zeroes words of shared memory, with the same guarantees as `store`.
#[inline]
pub fn clear(words: &[AtomicI32]) {
    clear_fetching::<0>(words);
}

/// Like [`clear`], but prefetches as [`store_onward`] does.
#[inline]
pub fn clear_onward(words: &[AtomicI32]) {
    clear_fetching::<PREFETCH_DISTANCE>(words);
}

#[inline]
fn clear_fetching<const AHEAD: usize>(words: &[AtomicI32]) {
    let [first, wide, last] = cut(words);
    clear_each(first);
    wide::clear::<AHEAD>(wide);
    clear_each(last);
}

/// Like [`clear`], but with non-temporal stores, which neither fetch the memory nor evict other
/// cache lines. Use it for words that will not be read soon, in a buffer larger than the caches.
#[inline]
pub fn clear_for_later(words: &[AtomicI32]) {
    let [first, wide, last] = cut(words);
    clear_each(first);
    wide::clear_for_later(wide);
    clear_each(last);
}

/// Starts to fetch the cache line of `word`, without waiting for it.
#[inline]
pub fn prefetch(word: &AtomicI32) {
    wide::prefetch(word);
}

/// Like [`prefetch`], for a cache line that this thread is about to write.
#[inline]
pub fn prefetch_for_write(word: &AtomicI32) {
    wide::prefetch_for_write(word);
}

/// Splits `words` into those before the first [`wide::UNIT`] boundary, whole units, and the rest.
#[inline]
fn cut(words: &[AtomicI32]) -> [&[AtomicI32]; 3] {
    let per_unit = wide::UNIT / WORD;
    let address = words.as_ptr().addr();
    let before = (address.wrapping_neg() % wide::UNIT / WORD).min(words.len());
    let (first, rest) = words.split_at(before);
    let (wide, last) = rest.split_at(rest.len() / per_unit * per_unit);
    [first, wide, last]
}

/// Copies words to as many other words, which must not overlap them.
#[inline]
pub(super) fn copy(from: &[AtomicI32], to: &[AtomicI32]) {
    assert_eq!(from.len(), to.len(), "as many words on both sides");
    let (sources, targets) = (cut(from), cut(to));
    if sources[0].len() != targets[0].len() {
        return copy_each(from, to);
    }
    copy_each(sources[0], targets[0]);
    wide::copy_words(sources[1], targets[1]);
    copy_each(sources[2], targets[2]);
}

#[inline]
fn copy_each(from: &[AtomicI32], to: &[AtomicI32]) {
    for (source, target) in from.iter().zip(to) {
        target.store(source.load(Ordering::Relaxed), Ordering::Relaxed);
    }
}

#[inline]
fn load_each(words: &[AtomicI32], into: &mut [u8]) {
    for (word, bytes) in words.iter().zip(into.chunks_exact_mut(WORD)) {
        bytes.copy_from_slice(&word.load(Ordering::Relaxed).to_ne_bytes());
    }
}

#[inline]
fn store_each(words: &[AtomicI32], from: &[u8]) {
    for (word, bytes) in words.iter().zip(from.chunks_exact(WORD)) {
        let mut new = [0; WORD];
        new.copy_from_slice(bytes);
        word.store(i32::from_ne_bytes(new), Ordering::Relaxed);
    }
}

#[inline]
fn clear_each(words: &[AtomicI32]) {
    for word in words {
        word.store(0, Ordering::Relaxed);
    }
}

/// The portable fallback, which accesses one word at a time.
#[cfg(not(all(target_arch = "x86_64", not(miri), not(loom))))]
mod wide {
    use super::AtomicI32;
    pub(super) use super::{
        clear_each as clear_for_later, copy_each as copy_words, load_each as load,
        store_each as store_long,
    };

    /// The size of one access, in bytes.
    pub(super) const UNIT: usize = super::WORD;

    pub(super) fn store<const AHEAD: usize>(words: &[AtomicI32], from: &[u8]) {
        super::store_each(words, from);
    }

    pub(super) fn clear<const AHEAD: usize>(words: &[AtomicI32]) {
        super::clear_each(words);
    }

    pub(super) fn prefetch(_: &AtomicI32) {}

    pub(super) fn prefetch_for_write(_: &AtomicI32) {}
}

/// Aligned 16-byte accesses.
///
/// # Soundness
/// No word is torn. The processor performs such an access atomically or, on older models, as two
/// aligned atomic 8-byte accesses, and each word lies within one of them.
///
/// Concurrent atomic accesses are not data races. The compiler sees no loads or stores here, only
/// that memory may have changed. Only the processor's behaviour therefore matters, and it treats
/// these instructions like relaxed atomics. A prefetch is not an access: it changes nothing and
/// never faults.
#[cfg(all(target_arch = "x86_64", not(miri), not(loom)))]
mod wide {
    use std::arch::{
        asm,
        x86_64::{_MM_HINT_T0, _mm_prefetch, _mm_setzero_ps},
    };

    use super::{AtomicI32, WORD};

    /// The size of one access, in bytes.
    pub(super) const UNIT: usize = 16;
    /// The number of bytes handled by one iteration of the unrolled loops.
    const ROUND: usize = 4 * UNIT;

    #[inline]
    pub(super) fn load(words: &[AtomicI32], into: &mut [u8]) {
        debug_assert_eq!(into.len(), size_of_val(words));
        // SAFETY: both pointers are valid for `into.len()` bytes, which is a whole number of units.
        // They do not overlap, because `into` is borrowed exclusively.
        unsafe { copy::<0>(words.as_ptr().cast(), into.as_mut_ptr(), into.len()) }
    }

    #[inline]
    pub(super) fn copy_words(from: &[AtomicI32], to: &[AtomicI32]) {
        assert_eq!(from.len(), to.len());
        let target = to.as_ptr().cast_mut().cast();
        // SAFETY: both are valid for this length, which is a whole number of units. They lie in different
        // regions, and atomics may be written through a shared reference.
        unsafe { copy::<0>(from.as_ptr().cast(), target, size_of_val(from)) }
    }

    #[inline]
    pub(super) fn prefetch(word: &AtomicI32) {
        // SAFETY: every x86-64 has the instruction.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(word.as_ptr().cast()) }
    }

    #[inline]
    pub(super) fn prefetch_for_write(word: &AtomicI32) {
        // SAFETY: a processor that lacks the instruction treats it as a no-op.
        unsafe {
            asm!("prefetchw [{}]", in(reg) word.as_ptr(), options(nostack, preserves_flags, readonly))
        }
    }

    #[inline]
    pub(super) fn store<const AHEAD: usize>(words: &[AtomicI32], from: &[u8]) {
        debug_assert_eq!(from.len(), size_of_val(words));
        // SAFETY: as in `load`. Atomics may be written through a shared reference, and nothing
        // writes to `from`.
        unsafe { copy::<AHEAD>(from.as_ptr(), words.as_ptr().cast_mut().cast(), from.len()) }
    }

    pub(super) fn store_long(words: &[AtomicI32], from: &[u8]) {
        debug_assert_eq!(from.len(), size_of_val(words));
        // SAFETY: as in `store`. A string instruction stores each of its aligned elements atomically,
        // and here those are the words. Only their order is open, as with relaxed stores.
        unsafe {
            asm!(
                "rep movsd",
                inout("rsi") from.as_ptr() => _,
                inout("rdi") words.as_ptr() => _,
                inout("rcx") words.len() => _,
                options(nostack, preserves_flags),
            );
        }
    }

    #[inline]
    pub(super) fn clear<const AHEAD: usize>(words: &[AtomicI32]) {
        let len = words.len() * WORD;
        let long = len / ROUND * ROUND;
        let to = words.as_ptr().cast_mut().cast::<u8>();
        if long > 0 {
            // SAFETY: the words are writable atomics, valid for `len` bytes. `at` runs from `-long`
            // to 0, relative to the end of the first `long` bytes.
            unsafe {
                asm!(
                    "2:",
                    "prefetchw [{to} + {at} + {ahead}]",
                    "movups [{to} + {at}], {zero}",
                    "movups [{to} + {at} + 16], {zero}",
                    "movups [{to} + {at} + 32], {zero}",
                    "movups [{to} + {at} + 48], {zero}",
                    "add {at}, 64",
                    "jnz 2b",
                    to = in(reg) to.wrapping_add(long),
                    at = inout(reg) long.wrapping_neg() => _,
                    ahead = const AHEAD,
                    zero = in(xmm_reg) _mm_setzero_ps(),
                    options(nostack),
                );
            }
        }
        for at in (long..len).step_by(UNIT) {
            // SAFETY: `at` is the offset of one of the remaining whole units.
            unsafe {
                asm!(
                    "movups [{to}], {zero}",
                    to = in(reg) to.wrapping_add(at),
                    zero = in(xmm_reg) _mm_setzero_ps(),
                    options(nostack, preserves_flags),
                );
            }
        }
    }

    #[inline]
    pub(super) fn clear_for_later(words: &[AtomicI32]) {
        let len = words.len() * WORD;
        let to = words.as_ptr().cast_mut().cast::<u8>();
        if len == 0 {
            return;
        }
        // SAFETY: the words are writable atomics, valid for `len` bytes and aligned to a unit by
        // `cut`. `at` runs from `-len` to 0 in units. The fence orders these non-temporal stores
        // before all later stores, as ordinary stores already are.
        unsafe {
            asm!(
                "2:",
                "movntps [{to} + {at}], {zero}",
                "add {at}, 16",
                "jnz 2b",
                "sfence",
                to = in(reg) to.wrapping_add(len),
                at = inout(reg) len.wrapping_neg() => _,
                zero = in(xmm_reg) _mm_setzero_ps(),
                options(nostack),
            );
        }
    }

    /// Copies whole units.
    ///
    /// # Safety
    /// Both pointers must be valid for `len` bytes, a multiple of [`UNIT`], and must not overlap.
    #[inline]
    unsafe fn copy<const AHEAD: usize>(from: *const u8, to: *mut u8, len: usize) {
        let long = len / ROUND * ROUND;
        if long > 0 {
            // SAFETY: `at` runs from `-long` to 0, relative to the end of the first `long` bytes of
            // both buffers.
            unsafe {
                asm!(
                    "2:",
                    "prefetchw [{to} + {at} + {ahead}]",
                    "movups {a}, [{from} + {at}]",
                    "movups {b}, [{from} + {at} + 16]",
                    "movups {c}, [{from} + {at} + 32]",
                    "movups {d}, [{from} + {at} + 48]",
                    "movups [{to} + {at}], {a}",
                    "movups [{to} + {at} + 16], {b}",
                    "movups [{to} + {at} + 32], {c}",
                    "movups [{to} + {at} + 48], {d}",
                    "add {at}, 64",
                    "jnz 2b",
                    from = in(reg) from.wrapping_add(long),
                    to = in(reg) to.wrapping_add(long),
                    at = inout(reg) long.wrapping_neg() => _,
                    ahead = const AHEAD,
                    a = out(xmm_reg) _,
                    b = out(xmm_reg) _,
                    c = out(xmm_reg) _,
                    d = out(xmm_reg) _,
                    options(nostack),
                );
            }
        }
        for at in (long..len).step_by(UNIT) {
            // SAFETY: `at` is the offset of one of the remaining whole units.
            unsafe {
                asm!(
                    "movups {a}, [{from}]",
                    "movups [{to}], {a}",
                    from = in(reg) from.wrapping_add(at),
                    to = in(reg) to.wrapping_add(at),
                    a = out(xmm_reg) _,
                    options(nostack, preserves_flags),
                );
            }
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn words(count: usize) -> Vec<AtomicI32> {
        (0..count).map(|_| AtomicI32::new(-1)).collect()
    }

    fn bytes(words: &[AtomicI32]) -> Vec<u8> {
        let words = words.iter().map(|word| word.load(Ordering::Relaxed));
        words.flat_map(i32::to_ne_bytes).collect()
    }

    #[test]
    fn words_are_copied_exactly_at_every_pair_of_alignments() {
        let source: Vec<_> = (0..50).map(AtomicI32::new).collect();
        for (from, to) in (0..5).flat_map(|from| (0..5).map(move |to| (from, to))) {
            for count in (0..45).step_by(if cfg!(miri) { 22 } else { 1 }) {
                let (all, from) = (words(50), &source[from..from + count]);
                copy(from, &all[to..to + count]);
                let mut expected = vec![0xFF; 50 * WORD];
                expected[to * WORD..][..count * WORD].copy_from_slice(&bytes(from));
                assert_eq!(bytes(&all), expected);
            }
        }
    }

    /// Compares with a plain copy, for every alignment and for lengths around each loop boundary.
    #[test]
    fn copy_and_clear_touch_only_the_given_range() {
        let source: Vec<u8> = (0..200).map(|at| at as u8 ^ 0x5A).collect();
        for begin in 0..5 {
            for count in (0..45).step_by(if cfg!(miri) { 11 } else { 1 }) {
                let all = words(50);
                let part = &all[begin..begin + count];
                // Misalign the private buffer too.
                let from = &source[1..][..count * WORD];
                store(part, from);
                let mut expected = vec![0xFF; 50 * WORD];
                expected[begin * WORD..][..count * WORD].copy_from_slice(from);
                assert_eq!(bytes(&all), expected);
                let mut out = vec![0; count * WORD + 1];
                load(part, &mut out[1..]);
                assert_eq!(&out[1..], from);
                expected[begin * WORD..][..count * WORD].fill(0);
                let stores = [store_onward, store_long, store_onward];
                for (store, clear) in stores
                    .into_iter()
                    .zip([clear, clear_onward, clear_for_later])
                {
                    store(part, from);
                    load(part, &mut out[1..]);
                    assert_eq!(&out[1..], from);
                    clear(part);
                    assert_eq!(bytes(&all), expected);
                }
            }
        }
    }

    #[test]
    #[should_panic(expected = "as many bytes as words")]
    fn a_length_that_is_not_a_multiple_of_the_word_size_is_refused() {
        store(&words(2), &[0; 7]);
    }
}
