//! Bounds-checked handles to the atomic words of a region, which other threads or processes may
//! read.
//!
//! The methods are named after the memory orderings of spec 01 §0.2. The table in each `layout.rs`
//! lists the writer and the ordering of every word.

use std::fmt;

use super::{
    atomic::{AtomicI32, AtomicI64, Ordering},
    region::{Pinned32, Pinned64, Region},
};

macro_rules! word {
    ($(#[$doc:meta])* $name:ident, $pin:ident, $pinned:ty, $atomic:ty, $int:ty) => {
        $(#[$doc])*
        ///
        /// The address was checked against the region when the handle was created, and the
        /// handle keeps the region alive.
        #[derive(Clone)]
        pub struct $name(pub(super) $pinned);

        impl $name {
            /// Allocates a standalone word on the heap, for sharing between threads of this
            /// process. It is padded to prevent false sharing.
            pub fn alone(value: $int) -> Self {
                let region = Region::cache_lines(size_of::<$int>());
                let word = region.$pin(0).map(Self);
                let word = word.expect("a region's first word lies inside");
                word.store_relaxed(value);
                word
            }

            /// Relaxed load (Aeron's plain and opaque). Use it in the word's only writer, or if no
            /// other data depends on the value.
            #[inline]
            pub fn load_relaxed(&self) -> $int {
                self.word().load(Ordering::Relaxed)
            }

            /// Acquire load: what the writer stored before its release is visible afterwards.
            #[inline]
            pub fn load_acquire(&self) -> $int {
                self.word().load(Ordering::Acquire)
            }

            /// Sequentially consistent load (Aeron's volatile).
            #[inline]
            pub fn load_volatile(&self) -> $int {
                self.word().load(Ordering::SeqCst)
            }

            /// Relaxed store (Aeron's plain and opaque).
            #[inline]
            pub fn store_relaxed(&self, value: $int) {
                self.word().store(value, Ordering::Relaxed);
            }

            /// Release store (Aeron's ordered): publishes everything stored before.
            #[inline]
            pub fn store_release(&self, value: $int) {
                self.word().store(value, Ordering::Release);
            }

            /// Sequentially consistent store (Aeron's volatile).
            #[inline]
            pub fn store_volatile(&self, value: $int) {
                self.word().store(value, Ordering::SeqCst);
            }

            /// Adds `delta` atomically, wrapping on overflow. Returns the previous value.
            #[inline]
            pub fn fetch_add(&self, delta: $int) -> $int {
                self.word().fetch_add(delta, Ordering::SeqCst)
            }

            /// Stores `value` atomically and returns the previous value.
            #[inline]
            pub fn fetch_set(&self, value: $int) -> $int {
                self.word().swap(value, Ordering::SeqCst)
            }

            /// Atomic bitwise OR with `bits`. Returns the previous value.
            #[inline]
            pub fn fetch_or(&self, bits: $int) -> $int {
                self.word().fetch_or(bits, Ordering::SeqCst)
            }

            /// Atomic bitwise AND with `bits`. Returns the previous value.
            #[inline]
            pub fn fetch_and(&self, bits: $int) -> $int {
                self.word().fetch_and(bits, Ordering::SeqCst)
            }

            /// Stores `update` if the word holds `expected`. Returns whether it was stored.
            #[inline]
            pub fn compare_and_set(&self, expected: $int, update: $int) -> bool {
                self.word().compare_exchange(expected, update, Ordering::SeqCst, Ordering::SeqCst).is_ok()
            }

            /// Adds `delta` with a release store, wrapping on overflow. This is not an atomic
            /// read-modify-write, so only the word's single writer may use it.
            #[inline]
            pub fn add_release(&self, delta: $int) {
                self.store_release(self.load_relaxed().wrapping_add(delta));
            }

            /// Stores `value` with release ordering if it exceeds the current value, and returns
            /// whether it did. Only the word's single writer may use this.
            #[inline]
            pub fn propose_max_release(&self, value: $int) -> bool {
                let raises = self.load_relaxed() < value;
                if raises {
                    self.store_release(value);
                }
                raises
            }

            /// Returns whether both handles refer to the same word of the same mapping.
            #[inline]
            pub fn is_same(&self, other: &Self) -> bool {
                std::ptr::eq(self.word(), other.word())
            }

            #[inline]
            fn word(&self) -> &$atomic {
                self.0.get()
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.load_relaxed())
            }
        }
    };
}

word! {
    /// A 32-bit word of a region.
    Word32, pin32, Pinned32, AtomicI32, i32
}
word! {
    /// A 64-bit word of a region.
    Word64, pin64, Pinned64, AtomicI64, i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn propose_max_only_increases_the_value() {
        let word = Word64::alone(0);
        assert!(word.propose_max_release(5));
        assert!(!word.propose_max_release(5));
        assert!(!word.propose_max_release(-1));
        assert_eq!(word.load_acquire(), 5);
    }

    #[test]
    fn counts_atomically_and_compares() {
        let word = Word32::alone(0);
        assert_eq!(word.fetch_add(3), 0);
        assert!(!word.compare_and_set(0, 9));
        assert!(word.compare_and_set(3, i32::MAX));
        word.add_release(1);
        assert_eq!(word.load_volatile(), i32::MIN);
    }
}
