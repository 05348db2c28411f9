//! Pre-faults memory before a measurement, so that every system under test starts from the same
//! state.
//!
//! A virtual machine returns unused memory to its host and gets it back page by page on first
//! access, which is eight times slower than using memory that it already holds. Without
//! pre-faulting, the first measurement after a pause would pay this cost and the next one would
//! not.

#![expect(
    clippy::disallowed_types,
    reason = "a scratch file that only pre-faults memory"
)]

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
};

use super::rows::{Row, Stage};

/// The number of bytes to pre-fault for a scenario that needs only log buffers. The next two
/// constants are for the throughput of archives and clusters, which also write recordings.
const OF_LOGS: usize = 1 << 28;
const OF_RECORDINGS: usize = 3 << 29;
const OF_THREE_NODES: usize = 1 << 29;
const PIECE: usize = 1 << 20;

/// Pre-faults and frees the memory that a measurement may need, up to a quarter of what is
/// available. It writes a file in `folder`, because the page cache first reuses pages that belonged
/// to a file.
pub(super) fn touch(folder: &Path, row: &Row) -> io::Result<()> {
    let most = match (row.stage, row.command.starts_with("throughput")) {
        (Stage::Archives, true) => OF_RECORDINGS,
        (Stage::Cluster(_) | Stage::Production(_), true) => OF_THREE_NODES,
        // The disk activity from pre-faulting would disturb a cluster's latency.
        (Stage::Cluster(_) | Stage::Production(_) | Stage::Roster | Stage::Scale, false) => {
            return Ok(());
        }
        _ => OF_LOGS,
    };
    let text = fs::read_to_string("/proc/meminfo")?;
    let bytes = available(&text).unwrap_or(0) / 4;
    let path = folder.join(format!("taranis-touched-{}", std::process::id()));
    let mut file = File::create(&path)?;
    fs::remove_file(&path)?;
    let piece = vec![1; PIECE];
    (0..bytes.min(most) / PIECE).try_for_each(|_| file.write_all(&piece))
}

fn available(meminfo: &str) -> Option<usize> {
    let mut lines = meminfo.lines();
    let line = lines.find_map(|line| line.strip_prefix("MemAvailable:"))?;
    let kib: usize = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kib.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn available_memory_is_parsed_from_meminfo() {
        let text = "MemTotal:       24563724 kB\nMemAvailable:   23012345 kB\n";
        assert_eq!(available(text), Some(23_012_345 * 1_024));
        assert_eq!(available("MemTotal: 1 kB"), None);
    }
}
