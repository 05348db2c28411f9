//! The fault model of a simulated disk, which decides what happens to unsynced writes before and
//! during a power failure. A seed or a test chooses each fault.

use fastrand::Rng;

use crate::sim::random::MILLION;

/// The model of what happens to written pages before and during a power failure. Probabilities are
/// in parts per million.
///
/// By default no write is durable until it is synced, and every unsynced overwrite is torn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskFaults {
    /// The time in nanoseconds after which the kernel writes a dirty page to disk without a sync
    /// (30 s on Linux). It applies to each page independently.
    pub writeback_ns: u64,
    /// The probability that a power failure tears an overwritten page into old and new sectors.
    /// Otherwise the page is entirely old or entirely new.
    pub torn_ppm: u32,
    /// The probability that an fsync or durable write fails and marks its pages clean. The next
    /// fsync then succeeds, although the disk still has the old pages.
    pub failed_syncs_ppm: u32,
    /// Whether mapped files outside `/dev/shm` survive a power failure, either intact or zeroed.
    pub keeps_mapped: bool,
}

impl DiskFaults {
    /// Returns a Linux-like fault model whose parameters are chosen by `seed`.
    pub fn seeded(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed ^ FAULTS);
        Self {
            writeback_ns: [1, 5, 30][rng.usize(..3)] * 1_000_000_000,
            torn_ppm: [0, 100_000, MILLION][rng.usize(..3)],
            failed_syncs_ppm: 0,
            keeps_mapped: rng.bool(),
        }
    }
}

/// A salt that separates these random numbers from others derived from the same seed.
const FAULTS: u64 = 0x5EED_D15C;

impl Default for DiskFaults {
    fn default() -> Self {
        Self {
            writeback_ns: u64::MAX,
            torn_ppm: MILLION,
            failed_syncs_ppm: 0,
            keeps_mapped: false,
        }
    }
}

/// The current fault state of a host's disk.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::sim) struct Device {
    /// The virtual time until which the disk completes nothing.
    pub(in crate::sim) stalled_until_ns: u64,
    /// Whether the disk is full, as if another process used all free space.
    pub(in crate::sim) is_full: bool,
    /// Whether the disk acknowledges fsyncs without performing them.
    pub(in crate::sim) skips_syncs: bool,
}

/// The current virtual time and the disk's writeback delay, which decide whether a dirty page has
/// been written back.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct Moment {
    pub(super) now_ns: u64,
    writeback_ns: u64,
}

impl Moment {
    /// Returns the given time on a disk without background writeback.
    #[cfg(test)]
    pub(super) const fn at(now_ns: u64) -> Self {
        Self {
            now_ns,
            writeback_ns: u64::MAX,
        }
    }

    pub(super) fn of(now_ns: u64, faults: &DiskFaults) -> Self {
        Self {
            now_ns,
            writeback_ns: faults.writeback_ns,
        }
    }

    /// Returns whether the kernel has written back a page that has been dirty since `since_ns`.
    pub(super) fn has_written(self, since_ns: u64) -> bool {
        self.now_ns.saturating_sub(since_ns) >= self.writeback_ns
    }
}
