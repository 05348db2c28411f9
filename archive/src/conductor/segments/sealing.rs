//! Finishes stopped recordings in the background. It syncs their last segment files, trims them
//! (frees their unused blocks), and then has their catalog entries sealed (marked as completely on
//! disk).
//!
//! The order matters. Recovery cannot detect lost writes in a file with holes, so a file is trimmed
//! only after it was synced. An extension allocates the blocks again before it writes.

use std::{
    collections::VecDeque,
    io::ErrorKind,
    ops::Range,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Completion, File, FileAccess, FileOps, IoFailure, Opening,
        Outcome, Ticket,
    },
};

use crate::{
    catalog::{Catalog, Recording, layout::FILE_NAME},
    conductor::{health::Health, services::Services, store::CatalogStore},
    context::is_snapshot,
    io_failure::failure_of,
    recorder::UNSYNCED_SEGMENTS,
    sums,
};

/// The delay before a stopped recording is synced and trimmed. A cluster election stops the log's
/// recording and extends it again, and must not wait for a sync in between.
const DELAY_NS: i64 = 2_000_000_000;

/// Syncs and trims one stopped recording at a time.
#[derive(Debug)]
pub(crate) struct Sealer {
    directory: PathBuf,
    /// Recording ids, each with the time at which it is due. The earliest comes first.
    queue: VecDeque<(i64, i64)>,
    job: Option<Job>,
    is_closing: bool,
    has_sealed_snapshot: bool,
}

/// The result of one duty cycle of the sealer.
enum SealerStatus {
    Worked(usize),
    /// All bytes of this recording are on disk.
    Synced(i64),
    /// A sync of this recording has failed.
    Failed(i64, IoFailure),
}

#[derive(Debug)]
struct Job {
    /// The recording as it was when the job began.
    recording: Recording,
    /// The remaining files, each with the bytes that belong to the recording.
    segments: VecDeque<(PathBuf, Range<u64>)>,
    step: Step,
    ticket: Option<Ticket>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    SyncDirectory,
    Open,
    Sync(File),
    Failed(IoFailure),
    /// The directory could not be synced or a file could not be opened. The job ends without a
    /// seal, and without reporting lost data.
    GivenUp,
}

impl Sealer {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            queue: VecDeque::new(),
            job: None,
            is_closing: false,
            has_sealed_snapshot: false,
        }
    }

    /// Queues a recording that has stopped, or whose files have changed, if it may be sealed.
    pub(super) fn add(&mut self, id: i64, services: &Services) {
        let (catalog, now_ns) = (services.store.catalog(), services.now.mono_ns);
        let Some(recording) = catalog.sealable(id) else {
            return;
        };
        // A cluster member must find the doubt again if it restarts before it has resolved it.
        if services.has_repairer && catalog.is_uncertain(id) {
            return;
        }
        // Snapshots are never extended, so they need no delay.
        if is_snapshot(&recording.original_channel) {
            self.enqueue(recording.id, now_ns);
        } else {
            self.enqueue(recording.id, now_ns + DELAY_NS);
        }
    }

    fn enqueue(&mut self, id: i64, due_ns: i64) {
        self.queue.retain(|(queued, _)| *queued != id);
        let at = self.queue.partition_point(|(_, other)| *other <= due_ns);
        self.queue.insert(at, (id, due_ns));
    }

    /// Makes all queued recordings due at once, because the archive is shutting down.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    /// Returns whether a snapshot has been sealed since the last call.
    pub(crate) const fn take_sealed_snapshot(&mut self) -> bool {
        std::mem::replace(&mut self.has_sealed_snapshot, false)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.job.is_none() && self.queue.is_empty()
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.job.is_some()
    }

    /// Returns the time at which the next job starts, unless one is in progress.
    pub(crate) fn deadline_ns(&self) -> i64 {
        let next = self.queue.front().filter(|_| !self.is_busy());
        next.map_or(i64::MAX, |(_, due_ns)| *due_ns)
    }

    /// Returns the ids of the recordings that are queued or are being synced.
    pub(crate) fn pending(&self) -> impl Iterator<Item = i64> {
        let queued = self.queue.iter().map(|(id, _)| *id);
        let current = self.job.iter().map(|job| job.recording.id);
        queued.chain(current)
    }

    /// Returns whether a recording's unused blocks are being freed. Its files must not be changed
    /// meanwhile.
    pub(crate) fn is_trimming(&self, id: i64) -> bool {
        self.job.as_ref().is_some_and(|job| {
            job.recording.id == id && matches!(job.step, Step::Sync(_)) && job.ticket.is_some()
        })
    }

    /// Handles the result of an I/O operation if the current job submitted it, and otherwise
    /// returns it to the caller.
    pub(crate) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        match &mut self.job {
            Some(job) if job.ticket == Some(completion.ticket) => {
                job.ended(completion.outcome, files);
                None
            }
            _ => Some(completion),
        }
    }

    /// Takes the next step in syncing and trimming the current recording, or starts the next one
    /// that is due. `is_busy` tells whether another operation is changing a recording's files.
    pub(crate) fn turn(
        &mut self,
        store: &mut CatalogStore,
        health: &mut Health,
        is_busy: impl Fn(i64) -> bool,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        match self.step(store.catalog(), is_busy, cycle) {
            SealerStatus::Worked(work) => return work,
            SealerStatus::Synced(id) => {
                let recording = store.catalog().get(id);
                self.has_sealed_snapshot |=
                    recording.is_some_and(|it| is_snapshot(&it.original_channel));
                store.seal(id);
            }
            SealerStatus::Failed(id, failure) => {
                store.on_failed_sync(id);
                health.report_error(&format!("recording {id}: syncing failed: {failure}"));
            }
        }
        1
    }

    fn step(
        &mut self,
        catalog: &Catalog,
        is_busy: impl Fn(i64) -> bool,
        cycle: &mut Cycle<'_>,
    ) -> SealerStatus {
        let now_ns = cycle.now.mono_ns;
        let Some(job) = &mut self.job else {
            return SealerStatus::Worked(self.begin(catalog, now_ns));
        };
        if job.ticket.is_some() {
            return SealerStatus::Worked(0);
        }
        let id = job.recording.id;
        let is_busy = is_busy(id);
        let result = match job.step {
            Step::Failed(failure) => SealerStatus::Failed(id, failure),
            Step::GivenUp => SealerStatus::Worked(1),
            step if is_busy || catalog.sealable(id) != Some(&job.recording) => {
                if let Step::Sync(file) = step {
                    FileOps::of(cycle).release(file);
                }
                // Do not requeue a busy recording during shutdown: a segment migration that has
                // failed keeps it busy until the next startup, and other operations requeue the
                // recording themselves.
                if !(is_busy && self.is_closing) {
                    self.enqueue(id, now_ns + DELAY_NS);
                }
                SealerStatus::Worked(1)
            }
            _ if job.segments.is_empty() => SealerStatus::Synced(id),
            _ => {
                job.ticket = job.submit(&self.directory, cycle);
                return SealerStatus::Worked(1);
            }
        };
        self.job = None;
        result
    }

    fn begin(&mut self, catalog: &Catalog, now_ns: i64) -> usize {
        let is_due = |(_, due_ns): &&(i64, i64)| self.is_closing || *due_ns <= now_ns;
        let Some(&(id, _)) = self.queue.front().filter(is_due) else {
            return 0;
        };
        self.queue.pop_front();
        self.job = catalog
            .sealable(id)
            .map(|it| Job::new(it, &self.directory, catalog.has_sums(id)));
        1
    }
}

impl Job {
    fn new(recording: &Recording, directory: &Path, has_sums: bool) -> Self {
        let start = recording.start_position;
        let stop = recording.stop.map_or(start, |stop| stop.position);
        // Go up to `stop + 1` to include the empty segment that follows a full last segment.
        let count = recording.segments(start, stop + 1).count();
        let segments = recording.segments(start, stop + 1).enumerate();
        let segments = segments
            .filter(|&(index, it)| it.base < start || count - index <= UNSYNCED_SEGMENTS + 1)
            .flat_map(|(_, segment)| {
                let [from, to] = [start, stop].map(|at| (at - segment.base).max(0).unsigned_abs());
                let entries = 0..sums::offset_of(segment, stop + sums::SECTOR);
                let sums = has_sums.then(|| (sums::path_of(directory, segment), entries));
                [(segment.path_in(directory), from..to)]
                    .into_iter()
                    .chain(sums)
            });
        Self {
            recording: recording.clone(),
            segments: segments.collect(),
            step: Step::SyncDirectory,
            ticket: None,
        }
    }

    /// Submits the current step. Returns `None` if its queue is full.
    fn submit(&self, directory: &Path, cycle: &mut Cycle<'_>) -> Option<Ticket> {
        let (path, keep) = self.segments.front()?;
        let submitted = match self.step {
            Step::SyncDirectory => {
                BlockingOps::of(cycle).ask(BlockingOp::sync_name(directory.join(FILE_NAME)))
            }
            Step::Open => BlockingOps::of(cycle).ask(BlockingOp::OpenFile {
                path: path.clone(),
                access: FileAccess::Buffered,
                opening: Opening::Existing,
            }),
            Step::Sync(file) => FileOps::of(cycle).sync_and_trim(file, keep.clone()),
            Step::Failed(_) | Step::GivenUp => return None,
        };
        submitted.ok()
    }

    fn ended(&mut self, outcome: Outcome, files: &mut FileOps) {
        self.ticket = None;
        self.step = match (self.step, outcome) {
            (Step::SyncDirectory, Outcome::Done) => Step::Open,
            (Step::Open, Outcome::File(token)) => {
                files.adopt(token).map_or(Step::GivenUp, Step::Sync)
            }
            // Skip a missing file, because a segment that holds no byte of the recording need not
            // exist.
            (Step::Open, Outcome::Failed(failure)) if failure.kind() == ErrorKind::NotFound => {
                self.segments.pop_front();
                Step::Open
            }
            (Step::Sync(file), outcome) => {
                files.release(file);
                self.segments.pop_front();
                match outcome {
                    Outcome::Done => Step::Open,
                    other => Step::Failed(failure_of(&other)),
                }
            }
            _ => Step::GivenUp,
        };
    }
}
