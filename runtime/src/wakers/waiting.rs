//! The atomic bit set of parked threads, and the fences that prevent lost wake-ups.

#[cfg(loom)]
use loom::sync::atomic::{AtomicU64, Ordering, fence};
#[cfg(not(loom))]
use std::sync::atomic::{AtomicU64, Ordering, fence};

/// The set of a node's threads that are parked or about to park, with one bit per thread.
///
/// An idle thread sets its bit, checks for work, and parks only if there is none and its bit is
/// still set. A thread that has produced work clears the bits and wakes the threads whose bits it
/// cleared. Either the idle thread sees the work, or the producer sees the bit.
#[derive(Debug)]
pub struct Waiting {
    threads: AtomicU64,
}

impl Waiting {
    /// Creates an empty set.
    pub fn new() -> Self {
        Self {
            threads: AtomicU64::new(0),
        }
    }

    /// Marks the thread with bit `who` as about to park. If another thread's [`Self::take`] misses
    /// this bit, that thread's earlier stores are visible to the caller's subsequent loads.
    pub fn announce(&self, who: u64) {
        // Relaxed: the fence below provides the ordering.
        self.threads.fetch_or(who, Ordering::Relaxed);
        // SYNC waker: precedes the final check for work; pairs with `Self::take`.
        fence(Ordering::SeqCst);
    }

    /// Returns whether the bit `who` is still set, which means that the thread has not been woken.
    pub fn is_announced(&self, who: u64) -> bool {
        // Relaxed: a thread that clears the bit later also signals the eventfd.
        self.threads.load(Ordering::Relaxed) & who != 0
    }

    /// Marks the thread with bit `who` as no longer parked.
    pub fn withdraw(&self, who: u64) {
        // Relaxed: a late update only causes a spurious wake-up.
        self.threads.fetch_and(!who, Ordering::Relaxed);
    }

    /// Clears and returns the bits of the parked threads in `whom`, which the caller must then
    /// wake. Call this after producing work.
    pub fn take(&self, whom: u64) -> u64 {
        // SYNC waker: follows the stores that produced the work; pairs with `Self::announce`.
        fence(Ordering::SeqCst);
        // Relaxed: the fence above provides the ordering.
        let waiting = self.threads.load(Ordering::Relaxed) & whom;
        if waiting == 0 {
            return 0;
        }
        self.threads.fetch_and(!waiting, Ordering::Relaxed) & waiting
    }
}

impl Default for Waiting {
    fn default() -> Self {
        Self::new()
    }
}
