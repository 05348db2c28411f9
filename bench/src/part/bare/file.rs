//! The floors of the disk and the page cache: file writes and reads without an archive.

use std::{
    fs::{self, File, OpenOptions},
    hint::black_box,
    io::{self, Read as _, Seek as _, Write as _},
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::Path,
    thread,
    time::Duration,
};

use nix::fcntl::{FcntlArg, OFlag, fcntl, posix_fallocate};
use taranis_runtime::mem::{RegionMapper, buffer::Buffer};

use crate::{
    error::BenchError,
    pair::Pair,
    part::{
        command::TimedPlan,
        print_line,
        timed::{round_trips_on_one_thread, with_third_thread},
    },
    stopwatch::Stopwatch,
    wire::{HEADER, Wire},
};

/// The length of each read or write in bytes.
const BLOCK: usize = 1 << 20;
/// The maximum file length in blocks. It limits the writeback that disturbs later measurements.
const BLOCKS: usize = 128;

/// The alignment of direct writes.
const PAGE: usize = 4_096;
/// The default length of a segment file.
pub(super) const SEGMENT: u64 = 128 << 20;

/// Bytes that are aligned for direct writes.
pub(crate) struct DirectBuffer(Vec<u8>);

impl DirectBuffer {
    pub(crate) fn of(byte: u8, length: usize) -> Self {
        Self(vec![byte; length + PAGE])
    }

    pub(crate) fn first(&self, length: usize) -> &[u8] {
        &self.0[self.0.as_ptr().align_offset(PAGE)..][..length]
    }
}

/// Makes a file's writes direct, if its file system allows that.
pub(crate) fn try_direct(file: &File) {
    let _ = fcntl(file, FcntlArg::F_SETFL(OFlag::O_DIRECT));
}

/// Measures the throughput of direct, synced writes of 4 MiB from huge pages into a new, allocated file. The result
/// counts the framed messages that those bytes would hold in a recording.
pub(in crate::part) fn writes(dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
    const COUNT: usize = 1_024;
    const PER_WRITE: usize = 4;
    with_file(dir, "writes", |path| {
        let mut options = OpenOptions::new();
        options
            .write(true)
            .create_new(true)
            .custom_flags(OFlag::O_DSYNC.bits());
        let (mut file, mut buffer) = (
            options.open(path)?,
            Buffer::in_huge_pages(PER_WRITE * BLOCK),
        );
        let blocks = buffer.bytes_mut().unwrap_or_default();
        blocks.fill(7);
        try_direct(&file);
        posix_fallocate(&file, 0, (COUNT * BLOCK) as _)?;
        flow(plan, COUNT, |count| match count % PER_WRITE {
            0 => file.write_all(blocks),
            _ => Ok(()),
        })
    })
}

/// Measures the time of a direct, synced write of each message into zeroed blocks.
pub(in crate::part) fn appends(
    pair: &Pair<'_>,
    dir: &Path,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    struct Appender(ZeroedLog, Vec<u8>);

    impl Wire for Appender {
        fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
            self.0
                .append(HEADER + message.len())
                .map_err(|cause| BenchError::system("the floor's log")(cause))?;
            message.clone_into(&mut self.1);
            Ok(true)
        }

        fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
            let is_written = !self.1.is_empty();
            if is_written {
                take(&self.1);
                self.1.clear();
            }
            Ok(is_written.into())
        }
    }

    let log = ZeroedLog::create(dir.parent().unwrap_or(dir), HEADER + plan.longest());
    let log = log.map_err(BenchError::system("the floor's log"))?;
    round_trips_on_one_thread(pair, plan, || Ok(Appender(log, Vec::new())))
}

/// Runs `measure` while three files are written as the members' snapshots are: with direct I/O where that is
/// possible, and at the default `cluster.snapshot_rate`.
pub(super) fn beside_snapshots<T>(
    dir: &Path,
    measure: impl FnOnce() -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    const RATE: f64 = (32 << 20) as f64;
    const PIECE: usize = 128 << 10;
    let failed = || BenchError::system("a snapshot's file");
    let create = |_| tempfile::tempfile_in(dir).inspect(try_direct);
    let files = (0..3)
        .map(create)
        .collect::<io::Result<Vec<_>>>()
        .map_err(failed())?;
    let (bytes, clock, mut length) = (DirectBuffer::of(7, PIECE), Stopwatch::new(), 0);
    let piece = bytes.first(PIECE);
    let write = || {
        let due = Duration::from_secs_f64(length as f64 / RATE);
        thread::park_timeout(due.saturating_sub(Duration::from_nanos(clock.ns())));
        files
            .iter()
            .try_for_each(|file| file.write_all_at(piece, length))
            .map_err(failed())?;
        length += PIECE as u64;
        Ok(1)
    };
    with_third_thread(write, measure)
}

/// Measures the throughput of reading blocks from a file that was just written. The result counts
/// the framed messages that those bytes would hold.
pub(in crate::part) fn reads(dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
    with_file(dir, "reads", |path| {
        write_blocks(path)?;
        let (mut file, mut block) = (File::open(path)?, vec![7; BLOCK]);
        flow(plan, usize::MAX, |count| {
            if count % BLOCKS == 0 {
                file.rewind()?;
            }
            file.read_exact(&mut block)
        })
    })
}

/// Measures the throughput of mapping a file that was just written, and reading the start of each
/// framed message in it.
pub(in crate::part) fn mapped_reads(dir: &Path, plan: TimedPlan) -> Result<String, BenchError> {
    let framed = (plan.longest() + HEADER).next_multiple_of(HEADER);
    with_file(dir, "mapped", |path| {
        write_blocks(path)?;
        let map = || RegionMapper::of_files_to_read().open(path);
        let (mut mapping, mut word) = (map()?, [0; 8]);
        flow(plan, usize::MAX, |count| {
            let start = count % BLOCKS * BLOCK;
            if start == 0 {
                mapping = map()?;
            }
            for at in (start..start + BLOCK).step_by(framed) {
                mapping.read(at, &mut word).map_err(io::Error::other)?;
                black_box(word);
            }
            Ok(())
        })
    })
}

fn write_blocks(path: &Path) -> io::Result<()> {
    let (mut file, block) = (File::create(path)?, vec![7; BLOCK]);
    (0..BLOCKS).try_for_each(|_| file.write_all(&block))
}

/// A member's log: an allocated file without a name, which gets one `pwrite` per entry.
pub(super) struct Log {
    file: File,
    position: u64,
    syncs: bool,
}

impl Log {
    /// The length of a message of 32 bytes with its session header and frame header.
    pub(super) const ENTRY: usize = 96;
    const LENGTH: u64 = 64 << 20;

    pub(super) fn create(path: &Path, syncs: bool) -> Result<Self, BenchError> {
        let created = File::create(path).and_then(|file| {
            fs::remove_file(path)?;
            posix_fallocate(&file, 0, Self::LENGTH as _)?;
            Ok(file)
        });
        Ok(Self {
            file: created.map_err(BenchError::system(path.display().to_string()))?,
            position: 0,
            syncs,
        })
    }

    pub(super) fn append(&mut self, entry: &[u8; Self::ENTRY]) -> Result<(), BenchError> {
        let mut written = self.file.write_all_at(entry, self.position % Self::LENGTH);
        if self.syncs {
            written = written.and_then(|()| self.file.sync_data());
        }
        self.position += Self::ENTRY as u64;
        written.map_err(|cause| BenchError::system("the floor's log")(cause))
    }
}

/// A member's log: one segment that was filled with zeros, and gets one direct, synced write per append.
pub(super) struct ZeroedLog {
    segment: File,
    /// The source of the writes.
    pages: DirectBuffer,
    position: u64,
    /// The position at which the log starts again from its beginning.
    end: u64,
}

impl ZeroedLog {
    /// Creates a log for appends of up to `longest` bytes.
    pub(super) fn create(folder: &Path, longest: usize) -> io::Result<Self> {
        const PIECE: usize = 8 << 20;
        let (name, zeros) = (
            tempfile::NamedTempFile::new_in(folder)?,
            DirectBuffer::of(0, PIECE),
        );
        let flags = (OFlag::O_DIRECT | OFlag::O_DSYNC).bits();
        let segment = OpenOptions::new()
            .write(true)
            .custom_flags(flags)
            .open(name.path())?;
        for at in (0..SEGMENT).step_by(PIECE) {
            segment.write_all_at(zeros.first(PIECE), at)?;
        }
        let longest_write = longest.next_multiple_of(PAGE) + PAGE;
        Ok(Self {
            segment,
            pages: DirectBuffer::of(1, longest_write),
            position: 0,
            end: SEGMENT - longest_write as u64,
        })
    }

    pub(super) fn append(&mut self, length: usize) -> io::Result<()> {
        let filled = self.position as usize % PAGE;
        let pages = self.pages.first((filled + length).next_multiple_of(PAGE));
        self.segment
            .write_all_at(pages, self.position - filled as u64)?;
        self.position = (self.position + length as u64) % self.end;
        Ok(())
    }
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
    while printed.is_ok() && count < most && (count == 0 || clock.ns() < plan.steady_ns) {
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
