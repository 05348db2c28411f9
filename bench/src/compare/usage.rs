//! Reports the machine's cores and load, and counts the system calls of the measured processes.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use taranis_runtime::{pin, testing::peer::Peer};

/// The timeout for `perf` to start or exit.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Describes the machine's number of cores and its current load average.
pub(super) fn machine() -> String {
    let cores = pin::present_cores().len();
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();
    format!("{cores} cores with an initial load average of {load}")
}

/// The `perf` filter that excludes `sched_yield`, which clients call whenever they are idle.
const YIELD: &str = if cfg!(target_arch = "x86_64") {
    "id != 24"
} else {
    "id != 124"
};

/// A running `perf stat` that counts the system calls of some processes, except yields. `begin`
/// returns `None` if `perf` is missing or lacks permission.
pub(super) struct SystemCalls {
    peer: Peer,
    file: PathBuf,
}

impl SystemCalls {
    pub(super) fn begin(pids: &[u32], file: PathBuf) -> Option<Self> {
        let pids: Vec<_> = pids.iter().map(u32::to_string).collect();
        let mut command = Command::new("perf");
        command
            .args(["stat", "-x,", "-e", "raw_syscalls:sys_enter"])
            .args(["--filter", YIELD, "-o"])
            .arg(&file)
            .args(["-p", &pids.join(",")])
            .args(["--", "sh", "-c", "echo READY; exec cat"]);
        let mut peer = Peer::start("perf", command).ok()?;
        peer.ready(TIMEOUT).ok()?;
        Some(Self { peer, file })
    }

    /// Stops counting and returns the number of system calls.
    pub(super) fn end(self) -> Option<u64> {
        self.peer.finish(TIMEOUT).ok()?;
        let text = fs::read_to_string(self.file).ok()?;
        let line = text.lines().find(|line| line.contains("sys_enter"))?;
        line.split(',').next()?.parse().ok()
    }
}
