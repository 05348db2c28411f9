//! The fault model of a simulated disk, which decides what happens to unsynced writes before and
//! during a power failure. A seed or a test chooses each fault.

use fastrand::Rng;

use crate::sim::random::MILLION;

/// What becomes of written pages before, and when, the power of a host fails. Chances are in parts per million.
///
/// By default nothing is on the disk before it is synced, and whatever is not is torn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskFaults {
    /// For how long the system may keep a written page to itself, in nanoseconds (30 s with Linux): what was written before is
    /// on the disk. That is so for every page by itself, wherever in a file it lies.
    pub writeback_ns: u64,
    /// Pages written in place of which some sectors are old and others new; of all others all of them are one or the other.
    pub torn_ppm: u32,
    /// Syncs, and writes that are complete only on disk, that fail and leave their pages clean in memory: the next sync says that
    /// all is well, and the disk has the old ones.
    pub failed_syncs_ppm: u32,
    /// Whether mapped files that lie on the disk, and not in `/dev/shm`, are there after a power cut: as they were, or all zeros.
    pub keeps_mapped: bool,
}

impl DiskFaults {
    /// A disk as Linux has them. The seed says how it tears.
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

/// Sets what is drawn here apart from what else is drawn from the seed.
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

/// How the disk of a host is at present.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::sim) struct Device {
    /// It does nothing before.
    pub(in crate::sim) stalled_until_ns: u64,
    /// Somebody else takes all room that there is.
    pub(in crate::sim) is_full: bool,
    /// It says that it has synced, and has not.
    pub(in crate::sim) lies: bool,
}

/// A moment in the life of a disk.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct Moment {
    pub(super) now_ns: u64,
    writeback_ns: u64,
}

impl Moment {
    /// Of a disk that nothing gets to by itself.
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

    /// Whether the system has written by itself what is unwritten since then.
    pub(super) fn has_written(self, since_ns: u64) -> bool {
        self.now_ns.saturating_sub(since_ns) >= self.writeback_ns
    }
}
