//! Syncs recordings. A clustered service needs its output stream on disk before a snapshot
//! (`docs/deviations.md`, D-238), and the catalog stores how far each recording is synced (07 §9.1).

use std::{collections::VecDeque, io::ErrorKind, path::PathBuf};

use taranis_runtime::{
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Completion, File, FileAccess, FileOps, IoFailure, Opening,
        Outcome, Ticket,
    },
};

use crate::{
    catalog::{Mark, Recording, layout::FILE_NAME, recover::run_tag},
    conductor::services::Services,
    control::ClientRequest,
    error::Refusal,
    io_failure::failure_of,
    recorder::{UNSYNCED_SEGMENTS, ahead},
    sums,
};

/// The most requests that wait.
const JOBS_MAX: usize = 64;

/// The requested syncs, of which the first is in progress.
#[derive(Debug, Default)]
pub(super) struct Syncs(VecDeque<Job>);

#[derive(Debug)]
struct Job {
    purpose: Purpose,
    recording_id: i64,
    position: i64,
    /// The catalog write that the job waits for.
    mark: Mark,
    /// The remaining files, which are taken from the end.
    paths: Vec<PathBuf>,
    step: Step,
    ticket: Option<Ticket>,
}

/// What a sync is for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Request(ClientRequest),
    /// The synced position is stored, unless the recording has been extended since this run.
    Catalog {
        run: i64,
    },
}

#[derive(Clone, Copy, Debug)]
enum Step {
    SyncDirectory,
    Open,
    Sync(File),
    Failed(IoFailure),
    /// A file's sync has failed, so some of its data may be lost.
    Lost(IoFailure),
}

impl Syncs {
    pub(super) fn add(
        &mut self,
        purpose: Purpose,
        recording: &Recording,
        position: i64,
        services: &Services,
    ) -> Result<(), Refusal> {
        if self.0.len() == JOBS_MAX {
            return Err(Refusal::generic(format!("{JOBS_MAX} syncs are waiting")));
        }
        let (geometry, start) = (&recording.geometry, recording.start_position);
        let unsynced = i64::from(geometry.segment_length()) * UNSYNCED_SEGMENTS as i64;
        let (directory, recording_id) = (&services.context.dir, recording.id);
        let synced = services.store.catalog().synced(recording_id);
        let from = start.max(position - unsynced).max(synced.min(position));
        // Storing the position syncs the catalog.
        let is_request = matches!(purpose, Purpose::Request(_));
        let mut paths = Vec::from_iter(is_request.then(|| directory.join(FILE_NAME)));
        for segment in recording.segments(from, position) {
            // A file that was created ahead may be renamed meanwhile, so that name is tried first.
            paths.extend([
                sums::path_of(directory, segment),
                segment.path_in(directory),
                ahead::path_of(directory, segment),
            ]);
        }
        self.0.push_back(Job {
            purpose,
            recording_id,
            position,
            mark: services.store.mark(),
            paths,
            step: Step::SyncDirectory,
            ticket: None,
        });
        Ok(())
    }

    /// Returns whether a recording's synced position is about to be stored.
    pub(super) fn will_store(&self, id: i64) -> bool {
        let mut jobs = self.0.iter();
        jobs.any(|it| it.recording_id == id && matches!(it.purpose, Purpose::Catalog { .. }))
    }

    pub(super) fn are_busy(&self) -> bool {
        !self.0.is_empty()
    }

    /// Handles the result of an I/O operation if the current job submitted it, and otherwise returns it
    /// to the caller.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let is_its = |job: &&mut Job| job.ticket == Some(completion.ticket);
        let Some(job) = self.0.front_mut().filter(is_its) else {
            return Some(completion);
        };
        job.ticket = None;
        if let Step::Sync(file) = job.step {
            files.release(file);
        }
        job.step = match (job.step, completion.outcome) {
            (Step::SyncDirectory, Outcome::Done) => Step::Open,
            // If the table of files is full, the file is opened again.
            (Step::Open, Outcome::File(token)) => files.adopt(token).map_or(Step::Open, Step::Sync),
            (Step::Sync(_), Outcome::Done) => job.next_file(),
            (Step::Open, Outcome::Failed(it)) if it.kind() == ErrorKind::NotFound => {
                job.next_file()
            }
            (Step::Sync(_), other) => Step::Lost(failure_of(&other)),
            (_, other) => Step::Failed(failure_of(&other)),
        };
        None
    }

    /// Submits the current job's next step or responds to it, and returns the work count.
    pub(super) fn turn(&mut self, services: &mut Services, cycle: &mut Cycle<'_>) -> usize {
        let is_due = |job: &&mut Job| job.ticket.is_none() && services.store.is_written(job.mark);
        let Some(job) = self.0.front_mut().filter(is_due) else {
            return 0;
        };
        let submitted = match (job.step, job.paths.last()) {
            (_, None) => {
                job.succeed(services);
                self.0.pop_front();
                return 1;
            }
            (Step::Failed(failure) | Step::Lost(failure), Some(path)) => {
                job.fail(
                    format!("cannot sync {}: {failure}", path.display()),
                    services,
                );
                self.0.pop_front();
                return 1;
            }
            (Step::SyncDirectory, Some(_)) => {
                let catalog = services.context.dir.join(FILE_NAME);
                BlockingOps::of(cycle).ask(BlockingOp::sync_name(catalog))
            }
            (Step::Open, Some(path)) => BlockingOps::of(cycle).ask(BlockingOp::OpenFile {
                path: path.clone(),
                access: FileAccess::Buffered,
                opening: Opening::Existing,
            }),
            (Step::Sync(file), Some(_)) => FileOps::of(cycle).sync(file),
        };
        job.ticket = submitted.ok();
        usize::from(job.ticket.is_some())
    }
}

impl Job {
    fn succeed(&self, services: &mut Services) {
        let (id, store) = (self.recording_id, &mut services.store);
        match self.purpose {
            Purpose::Request(request) => services.sessions.ok(request, self.position),
            Purpose::Catalog { run } if store.catalog().get(id).map(run_tag) == Some(run) => {
                store.mark_synced(id, self.position);
            }
            Purpose::Catalog { .. } => {}
        }
    }

    fn fail(&self, text: String, services: &mut Services) {
        services.health.report_error(&text);
        if matches!(self.step, Step::Lost(_)) {
            services.store.on_failed_sync(self.recording_id);
        }
        if let Purpose::Request(request) = self.purpose {
            services.sessions.refuse(request, &Refusal::generic(text));
        }
    }

    fn next_file(&mut self) -> Step {
        self.paths.pop();
        Step::Open
    }
}
