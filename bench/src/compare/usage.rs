//! Reports the machine's cores and load, and counts the system calls of the measured processes.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use taranis_runtime::{pin, testing::peer::Peer};

/// How long `perf` may take to begin, and to end.
const TIMEOUT: Duration = Duration::from_secs(10);

/// What measurements have to share: cores, and with how many others that want to run.
pub(super) fn machine() -> String {
    let cores = pin::present_cores().len();
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().unwrap_or_default();
    format!("{cores} cores with a load of {load} before")
}

/// `sched_yield`, which clients call as often as they have nothing to do.
const YIELD: &str = if cfg!(target_arch = "x86_64") {
    "id != 24"
} else {
    "id != 124"
};

/// Counts the system calls of some processes while it lives, but for yields. `None` where `perf` is missing or may not.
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

    /// How many there were.
    pub(super) fn end(self) -> Option<u64> {
        self.peer.finish(TIMEOUT).ok()?;
        let text = fs::read_to_string(self.file).ok()?;
        let line = text.lines().find(|line| line.contains("sys_enter"))?;
        line.split(',').next()?.parse().ok()
    }
}
