//! The atomic bit set of parked threads, and the fences that prevent lost wake-ups.

#[cfg(loom)]
use loom::sync::atomic::{AtomicU64, Ordering, fence};
#[cfg(not(loom))]
use std::sync::atomic::{AtomicU64, Ordering, fence};

/// The threads of a node that wait or are about to, a bit for each.
///
/// Who waits announces it, looks for work, and waits only if there is none and its bit is still set. Who worked takes the bits, and wakes
/// those whose bit it took. Either the one who looks sees the work, or the one who worked sees the bit.
#[derive(Debug)]
pub struct Waiting {
    threads: AtomicU64,
}

impl Waiting {
    /// Nobody waits.
    pub fn new() -> Self {
        Self {
            threads: AtomicU64::new(0),
        }
    }

    /// `who` is about to wait. What others stored before they ask [`Self::take`] in vain is seen by what `who` loads from now on.
    pub fn announce(&self, who: u64) {
        // Relaxed: the fence orders it.
        self.threads.fetch_or(who, Ordering::Relaxed);
        // SYNC bell: before the last look; pairs with `Self::take`.
        fence(Ordering::SeqCst);
    }

    /// Whether nobody took the bit of `who`.
    pub fn is_announced(&self, who: u64) -> bool {
        // Relaxed: whoever takes the bit later wakes `who` by other means.
        self.threads.load(Ordering::Relaxed) & who != 0
    }

    /// `who` does not wait any more.
    pub fn withdraw(&self, who: u64) {
        // Relaxed: nothing hangs on it. A waker that comes too late wakes in vain.
        self.threads.fetch_and(!who, Ordering::Relaxed);
    }

    /// After work: those of `whom` that wait and that nobody else wakes.
    pub fn take(&self, whom: u64) -> u64 {
        // SYNC bell: behind the work's stores; pairs with `Self::announce`.
        fence(Ordering::SeqCst);
        // Relaxed: the fence orders it.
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
