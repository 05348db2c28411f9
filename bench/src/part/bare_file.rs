//! Baselines for the disk and the page cache: file writes, reads and syncs without an archive.

#![expect(
    clippy::disallowed_types,
    reason = "the baseline uses raw files instead of the Taranis I/O layer"
)]

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, Write as _},
    path::Path,
};

use super::{command::TimedPlan, print_line, timed};
use crate::{error::BenchError, measured::Trips, stopwatch::Stopwatch};

/// The length of a data frame header, which is also the frame alignment.
const HEADER: usize = 32;
/// The length of each read or write in bytes.
const BLOCK: usize = 1 << 20;
/// The maximum file length in blocks. It limits the writeback that disturbs later measurements.
const BLOCKS: usize = 128;

/// Measures the throughput of appending blocks to a new file. The result counts the framed messages
/// that those bytes would hold in a recording.
pub(super) fn writes(dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
    with_file(dir, "writes", |path| {
        let (mut file, block) = (File::create(path)?, vec![7; BLOCK]);
        flow(plan, BLOCKS, |_| file.write_all(&block))
    })
}

/// Measures the throughput of reading blocks from a file that was just written. The result counts
/// the framed messages that those bytes would hold.
pub(super) fn reads(dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
    with_file(dir, "reads", |path| {
        let mut block = vec![7; BLOCK];
        let mut file = File::create(path)?;
        for _ in 0..BLOCKS {
            file.write_all(&block)?;
        }
        file = File::open(path)?;
        flow(plan, usize::MAX, |count| {
            if count % BLOCKS == 0 {
                file.rewind()?;
            }
            file.read_exact(&mut block)
        })
    })
}

/// Measures the latency of appending one page to a file and syncing it with `fdatasync`.
pub(super) fn flushes(dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
    with_file(dir, "flushes", |path| {
        let mut file = File::create(path)?;
        let printed = print_line("STEADY");
        let (clock, mut trips, mut count) = (Stopwatch::new(), Trips::new(), 0);
        while printed.is_ok() && clock.ns() < plan.steady_ns {
            let start_ns = clock.ns();
            file.write_all(&[7; 4_096])?;
            file.sync_data()?;
            trips.record(clock.ns() - start_ns);
            count += 1;
        }
        Ok(printed.map(|()| timed::format_latencies(&trips, count, plan.steady_ns)))
    })
}

/// Calls `work` with each block number until the plan's duration or `most` blocks are reached, and
/// formats the throughput.
fn flow(
    plan: TimedPlan,
    most: usize,
    mut work: impl FnMut(usize) -> io::Result<()>,
) -> io::Result<Result<String, BenchError>> {
    let printed = print_line("STEADY");
    let (clock, mut count) = (Stopwatch::new(), 0);
    while printed.is_ok() && count < most && clock.ns() < plan.steady_ns {
        work(count)?;
        count += 1;
    }
    let framed = (plan.longest() + HEADER).next_multiple_of(HEADER);
    let messages = count * BLOCK / framed;
    let bytes = messages * plan.longest();
    let elapsed_ns = clock.ns();
    Ok(printed.map(|()| {
        format!("messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={messages}")
    }))
}

/// Runs `measure` with the path of a temporary file next to `dir`, and then removes the file.
fn with_file(
    dir: &Path,
    extension: &str,
    measure: impl FnOnce(&Path) -> io::Result<Result<String, BenchError>>,
) -> Result<String, BenchError> {
    let path = dir.with_extension(extension);
    let measured = measure(&path);
    // Ignore errors, because the file may never have been created.
    let _ = fs::remove_file(&path);
    measured.map_err(BenchError::system(path.display().to_string()))?
}
