//! Baselines for the disk and the page cache: file writes, reads and syncs without an archive.

#![expect(
    clippy::disallowed_types,
    reason = "the floor is the bare file, without the product's way to it"
)]

use std::{
    fs::{self, File},
    io::{self, Read as _, Seek as _, Write as _},
    path::Path,
};

use super::{command::Timed, say, timed};
use crate::{error::BenchError, measured::Trips, stopwatch::Stopwatch};

/// A data frame's header, and what frames are aligned to.
const HEADER: usize = 32;
/// Bytes of a write or a read.
const BLOCK: usize = 1 << 20;
/// Blocks of the file at most: what is dirty afterwards is written out while others are measured.
const BLOCKS: usize = 128;

/// Messages with their headers, as a stream that is recorded: blocks at the end of a new file.
pub(super) fn writes(dir: &Path, plan: Timed) -> Result<String, BenchError> {
    with_file(dir, "writes", |path| {
        let (mut file, block) = (File::create(path)?, vec![7; BLOCK]);
        flow(plan, BLOCKS, |_| file.write_all(&block))
    })
}

/// The same, read from a file that was just written.
pub(super) fn reads(dir: &Path, plan: Timed) -> Result<String, BenchError> {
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

/// Writes of a page at the end of a file, each on disk before the next.
pub(super) fn flushes(dir: &Path, plan: Timed) -> Result<String, BenchError> {
    with_file(dir, "flushes", |path| {
        let mut file = File::create(path)?;
        let said = say("STEADY");
        let (clock, mut trips, mut count) = (Stopwatch::new(), Trips::new(), 0);
        while said.is_ok() && clock.ns() < plan.steady_ns {
            let start_ns = clock.ns();
            file.write_all(&[7; 4_096])?;
            file.sync_data()?;
            trips.record(clock.ns() - start_ns);
            count += 1;
        }
        Ok(said.map(|()| timed::shown(&trips, count, plan.steady_ns)))
    })
}

/// Blocks for as long as the plan says, but no more than `most`; the work gets the number of each.
fn flow(
    plan: Timed,
    most: usize,
    mut work: impl FnMut(usize) -> io::Result<()>,
) -> io::Result<Result<String, BenchError>> {
    let said = say("STEADY");
    let (clock, mut count) = (Stopwatch::new(), 0);
    while said.is_ok() && count < most && clock.ns() < plan.steady_ns {
        work(count)?;
        count += 1;
    }
    let framed = (plan.longest() + HEADER).next_multiple_of(HEADER);
    let messages = count * BLOCK / framed;
    let bytes = messages * plan.longest();
    let elapsed_ns = clock.ns();
    Ok(said.map(|()| {
        format!("messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={messages}")
    }))
}

/// A file beside that directory, which is removed afterwards.
fn with_file(
    dir: &Path,
    extension: &str,
    measure: impl FnOnce(&Path) -> io::Result<Result<String, BenchError>>,
) -> Result<String, BenchError> {
    let path = dir.with_extension(extension);
    let measured = measure(&path);
    // What is not there need not be removed.
    let _ = fs::remove_file(&path);
    measured.map_err(BenchError::system(path.display().to_string()))?
}
