//! A counting allocator, with which a test can assert that a code path does not allocate.
//!
//! ```
//! use taranis_runtime::testing::{CountingAllocator, allocations};
//!
//! #[global_allocator]
//! static ALLOCATOR: CountingAllocator = CountingAllocator;
//!
//! let mut values = Vec::with_capacity(8);
//! let count = allocations(|| values.push(1));
//! assert_eq!(count.here, 0);
//! ```

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
    hint::black_box,
    sync::atomic::{AtomicU64, Ordering},
};

/// The system allocator, with a count of allocations. A test binary that counts allocations must
/// declare it as its `#[global_allocator]`.
#[derive(Clone, Copy, Debug, Default)]
pub struct CountingAllocator;

/// The number of allocations and reallocations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allocations {
    /// The count on the calling thread.
    pub here: u64,
    /// The count on all threads. It includes other tests, so it is meaningful only for a test that
    /// runs alone in its binary.
    pub everywhere: u64,
}

/// Runs `work` and counts the allocations meanwhile.
///
/// # Panics
/// When the binary's global allocator is not a [`CountingAllocator`]: nothing would be counted.
pub fn allocations(work: impl FnOnce()) -> Allocations {
    let before = totals();
    drop(black_box(Box::new(0_u8)));
    assert!(
        totals().here > before.here,
        "declare a CountingAllocator as this test binary's #[global_allocator]"
    );
    let before = totals();
    work();
    let after = totals();
    Allocations {
        here: after.here - before.here,
        everywhere: after.everywhere - before.everywhere,
    }
}

static EVERYWHERE: AtomicU64 = AtomicU64::new(0);

thread_local! {
    // Neither lazily initialised nor dropped, so that counting never allocates.
    static HERE: Cell<u64> = const { Cell::new(0) };
}

fn totals() -> Allocations {
    Allocations {
        here: HERE.get(),
        everywhere: EVERYWHERE.load(Ordering::Relaxed),
    }
}

fn count() {
    HERE.set(HERE.get() + 1);
    // Relaxed: the counter publishes no other data.
    EVERYWHERE.fetch_add(1, Ordering::Relaxed);
}

// SAFETY: every call is passed unchanged to the system allocator, which upholds the contract.
// Counting neither allocates nor unwinds.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        // SAFETY: the caller upholds `alloc`'s contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count();
        // SAFETY: the caller upholds `alloc_zeroed`'s contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count();
        // SAFETY: the caller upholds `realloc`'s contract, and `block` came from `System`.
        unsafe { System.realloc(block, layout, new_size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller upholds `dealloc`'s contract, and `block` came from `System`.
        unsafe { System.dealloc(block, layout) }
    }
}
