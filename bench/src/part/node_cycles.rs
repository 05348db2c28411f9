//! Reads the cycle times that the library in `bench/cycle-timer` records in a spinning node.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{command::TimedPlan, print_line, timed::format_latencies};
use crate::{
    error::{BenchError, STALL_TIMEOUT, check_stall},
    measured::Trips,
    stopwatch::Stopwatch,
};

/// The length of one record: the mean time of a batch of cycles in nanoseconds, as a `u64`.
const RECORD: usize = 8;

/// Returns the path of the records for the client whose driver is in `aeron_dir`.
pub(crate) fn cycles_file(aeron_dir: &Path) -> PathBuf {
    aeron_dir.with_extension("cycles")
}

/// Returns the distribution of the times that are recorded after the warm-up. `wait` keeps the
/// client's session alive for a few milliseconds.
pub(super) fn measure(
    file: &Path,
    plan: TimedPlan,
    mut wait: impl FnMut() -> Result<(), BenchError>,
) -> Result<String, BenchError> {
    let clock = Stopwatch::new();
    let records = || fs::metadata(file).map_or(0, |it| it.len() as usize / RECORD);
    while clock.ns() < plan.warmup_ns {
        wait()?;
    }
    let first = records();
    print_line("STEADY")?;
    let end_ns = plan.warmup_ns + plan.steady_ns;
    while clock.ns() < end_ns || records() == first {
        let side = "the cycle timer, which needs a dynamically linked binary";
        check_stall(side, clock.ns().saturating_sub(end_ns), STALL_TIMEOUT)?;
        wait()?;
    }
    let bytes = fs::read(file).map_err(BenchError::system(file.display().to_string()))?;
    let mut times = Trips::new();
    for record in bytes.as_chunks::<RECORD>().0.iter().skip(first) {
        times.record(u64::from_le_bytes(*record));
    }
    let count = times.histogram().len();
    Ok(format_latencies(&times, count, plan.steady_ns))
}
