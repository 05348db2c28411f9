//! Finds out whether a node's disk is full.

use std::path::PathBuf;

use taranis_runtime::{cycle::Cycle, mem::RegionMapper};

/// The free space at which even a small file may not be replaced.
const LEAST_BYTES: u64 = 64 << 10;
const INTERVAL_NS: i64 = 1_000_000_000;

/// Watches the free space of a node's directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskSpace {
    /// Each directory, and the free space at which it counts as full.
    limits: Vec<(PathBuf, u64)>,
    measured_ns: Option<i64>,
    shortage: Option<i64>,
}

impl DiskSpace {
    /// An archive refuses to begin a recording, and so a term or a snapshot, at `archive_threshold`.
    pub(crate) fn new(cluster_dir: PathBuf, archive_dir: PathBuf, archive_threshold: u64) -> Self {
        let archive = (archive_dir, archive_threshold.max(LEAST_BYTES));
        Self {
            limits: vec![archive, (cluster_dir, LEAST_BYTES)],
            ..Self::default()
        }
    }

    /// Measures the space, unless the last result is recent. A directory that cannot be read is left out.
    pub(crate) fn refresh(&mut self, cycle: &Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        if self.measured_ns.is_some_and(|it| now_ns - it < INTERVAL_NS) {
            return;
        }
        self.measured_ns = Some(now_ns);
        self.shortage = self.limits.iter().find_map(|(dir, limit)| {
            let free = RegionMapper::of(cycle)
                .free_bytes(dir)
                .ok()
                .filter(|it| it <= limit)?;
            i64::try_from(free).ok()
        });
    }

    /// Returns the free bytes of a disk that is full.
    pub(crate) const fn shortage(&self) -> Option<i64> {
        self.shortage
    }
}
