//! Counts the driver files that this process has mapped or open, according to `/proc`. Deleted
//! files are included.

use std::{fs, path::Path};

/// Returns the number of this process's mappings of files under `dir`.
pub(crate) fn mappings_below(dir: &Path) -> usize {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    maps.lines()
        .filter(|line| line.contains(dir.to_str().unwrap()))
        .count()
}

/// Returns the number of files under `dir` that this process has open.
pub(crate) fn open_files_below(dir: &Path) -> usize {
    let descriptors = fs::read_dir("/proc/self/fd").unwrap();
    descriptors
        // Skip descriptors that another thread has closed in the meantime.
        .filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok())
        .filter(|file| file.starts_with(dir))
        .count()
}
