//! Segment migration, which moves all segments of one recording to the start or the end of another
//! (07 §5.6).
//!
//! A migration first creates an empty intent file whose name describes it. After a crash, the next
//! startup finds that file and completes the migration (see `catalog::migration`).

use std::{
    collections::{BTreeSet, VecDeque},
    path::PathBuf,
};

use taranis_runtime::{
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Completion, Entry, File, FileAccess, FileOps, Opening, Outcome,
        Ticket,
    },
};

use super::{
    removal::{Removals, signal_deleted},
    sealing::Sealer,
};
use crate::{
    catalog::{
        Mark, Recording,
        migration::{Move, SPENT_NOTE},
    },
    conductor::{replays::Replays, services::Services, store::CatalogStore},
    control::ClientRequest,
    error::Refusal,
    io_failure::failure_of,
    recorder::UNSYNCED_SEGMENTS,
    segment::{SegmentFiles, SegmentName},
    sums,
};

/// The segment migrations that are queued, in progress or stuck, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Migrations {
    migrations: Vec<Migration>,
}

/// A segment migration in progress. Each step starts when the previous one is durable.
#[derive(Debug)]
pub(crate) struct Migration {
    client_request: ClientRequest,
    what: Move,
    /// Whether the source is appended to the destination, rather than prepended.
    is_append: bool,
    steps: VecDeque<Step>,
    ticket: Option<Ticket>,
    outcome: Option<Outcome>,
    known: Mark,
    moved: i64,
    phase: MigrationPhase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MigrationPhase {
    /// Nothing has changed yet.
    Preparing,
    /// The intent file is on disk.
    IntentWritten,
    /// An I/O error occurred after the intent file was written. Both recordings stay locked, and
    /// the next startup completes the migration.
    Stuck,
}

#[derive(Debug)]
enum Step {
    List,
    /// Opens a file so that it can be synced.
    Open(PathBuf),
    Sync(File),
    Note,
    Do(BlockingOp),
    Enter,
}

impl Migrations {
    /// Checks that the recordings can be joined, and returns the migration that would join them.
    pub(crate) fn plan(
        client_request: ClientRequest,
        src: &Recording,
        dst: &Recording,
    ) -> Result<Migration, Refusal> {
        let stop = src.stop.ok_or_else(|| still_active(src.id))?;
        must_be_alike(src, dst)?;
        Ok(Migration {
            client_request,
            what: Move {
                src: src.id,
                dst: dst.id,
                start: src.start_position,
                stop: stop.position,
            },
            is_append: must_join(src, dst)? != stop.position,
            steps: [Step::List].into(),
            ticket: None,
            outcome: None,
            known: Mark::default(),
            moved: 0,
            phase: MigrationPhase::Preparing,
        })
    }

    pub(crate) fn add(
        &mut self,
        mut migration: Migration,
        store: &mut CatalogStore,
    ) -> Result<(), Refusal> {
        // Crash recovery compares the intent file with the stop positions of both recordings, which
        // may not be on disk yet. Rewrite both catalog entries unchanged to force them to disk.
        for id in [migration.what.src, migration.what.dst] {
            migration.known = store.move_start(id, store.recording(id)?.start_position)?;
        }
        self.migrations.push(migration);
        Ok(())
    }

    pub(super) fn involve(&self, id: i64) -> bool {
        let mut migrations = self.migrations.iter();
        migrations.any(|one| [one.what.src, one.what.dst].contains(&id))
    }

    pub(super) fn move_stop_of(&self, id: i64) -> bool {
        let mut migrations = self.migrations.iter();
        migrations.any(|one| id == one.what.src || id == one.what.dst && one.is_append)
    }

    pub(super) fn are_busy(&self) -> bool {
        self.current().is_some()
    }

    /// Returns the index of the migration that runs. Only one runs at a time, because the recorders
    /// create their segment files through the same bounded queue of blocking operations.
    fn current(&self) -> Option<usize> {
        let mut migrations = self.migrations.iter();
        migrations.position(|one| one.phase != MigrationPhase::Stuck)
    }

    /// Handles the result of an I/O operation if a migration submitted it, and otherwise returns it
    /// to the caller.
    pub(crate) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let mut migrations = self.migrations.iter_mut();
        let Some(migration) = migrations.find(|one| one.ticket == Some(completion.ticket)) else {
            return Some(completion);
        };
        (migration.ticket, migration.outcome) = (None, Some(completion.outcome));
        None
    }

    pub(crate) fn turn(
        &mut self,
        services: &mut Services,
        removals: &Removals,
        sealer: &mut Sealer,
        replays: &Replays,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let Some(at) = self.current() else { return 0 };
        let migration = &mut self.migrations[at];
        let (client_request, Move { src, dst, .. }) = (migration.client_request, migration.what);
        // Pending deletions must finish first, or their files would be mistaken for conflicting
        // segments.
        let is_changing = |id| removals.involve(id) || sealer.is_trimming(id);
        if migration.ticket.is_some()
            || !services.store.is_written(migration.known)
            || [src, dst].into_iter().any(is_changing)
        {
            return 0;
        }
        let stepped = match migration.outcome.take() {
            Some(outcome) => migration.end_step(outcome, services, replays, cycle),
            None => migration.begin_step(services, cycle),
        };
        match stepped {
            Ok(()) if migration.steps.is_empty() => {
                sealer.add(dst, services);
                services.sessions.ok(client_request, migration.moved);
                signal_deleted(&mut services.sessions, client_request, src);
                self.migrations.remove(at);
            }
            Ok(()) => {}
            Err(refusal) => {
                services.sessions.refuse(client_request, &refusal);
                if migration.phase == MigrationPhase::IntentWritten {
                    services.health.report_error(&format!(
                        "segment migration failed; the next startup will complete it: {}",
                        refusal.words
                    ));
                    migration.phase = MigrationPhase::Stuck;
                } else {
                    self.migrations.remove(at);
                }
            }
        }
        1
    }
}

impl Migration {
    pub(super) fn is_append(&self) -> bool {
        self.is_append
    }

    fn begin_step(
        &mut self,
        services: &mut Services,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), Refusal> {
        let (directory, access) = (&services.context.dir, FileAccess::Buffered);
        let submitted = match &self.steps[0] {
            Step::List => BlockingOps::of(cycle).ask(BlockingOp::ReadDirectory {
                path: directory.clone(),
            }),
            Step::Open(path) => BlockingOps::of(cycle).ask(BlockingOp::OpenFile {
                path: path.clone(),
                access,
                opening: Opening::Existing,
            }),
            Step::Sync(file) => FileOps::of(cycle).sync(*file),
            Step::Note => BlockingOps::of(cycle).ask(BlockingOp::OpenFile {
                path: self.what.note_in(directory),
                access,
                opening: Opening::New { len: 0 },
            }),
            Step::Do(blocking_op) => BlockingOps::of(cycle).ask(blocking_op.clone()),
            Step::Enter => {
                let what = self.what;
                self.known = services
                    .store
                    .edit_in_steps(&[what.src, what.dst], |catalog| what.entered(catalog))?;
                self.steps.pop_front();
                return Ok(());
            }
        };
        self.ticket = submitted.ok();
        Ok(())
    }

    fn end_step(
        &mut self,
        outcome: Outcome,
        services: &Services,
        replays: &Replays,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), Refusal> {
        let step = self
            .steps
            .pop_front()
            .expect("every outcome belongs to a step");
        if let Step::Sync(file) = step {
            FileOps::of(cycle).release(file);
        }
        match (step, outcome) {
            (Step::List, Outcome::Entries(entries)) => self.plan_steps(&entries, services)?,
            (Step::Open(_), Outcome::File(token)) => {
                let file = FileOps::of(cycle).adopt(token).map_err(Refusal::generic)?;
                self.steps.push_front(Step::Sync(file));
            }
            (Step::Note, Outcome::File(_)) => {
                self.phase = MigrationPhase::IntentWritten;
                replays.abort_of(self.what.src);
            }
            (Step::Sync(_) | Step::Do(_), Outcome::Done) => {}
            (step, outcome) => {
                let what = match step {
                    Step::Do(BlockingOp::Rename { from, to }) => {
                        format!("rename {} to {}", from.display(), to.display())
                    }
                    _ => format!("migrate segments of recording {}", self.what.src),
                };
                return Err(Refusal::generic(format!(
                    "failed to {what}: {}",
                    failure_of(&outcome)
                )));
            }
        }
        Ok(())
    }

    /// Checks the directory listing, and queues all remaining steps of the migration.
    fn plan_steps(&mut self, entries: &[Entry], services: &Services) -> Result<(), Refusal> {
        let (what, directory, steps) = (self.what, &services.context.dir, &mut self.steps);
        let files = SegmentFiles::among(entries).map_err(Refusal::generic)?;
        let [of_src, of_dst]: [BTreeSet<i64>; 2] =
            [what.src, what.dst].map(|id| files.of(id).map(|(base, _)| base).collect());
        // After a power failure, only a recording's last segments are checked for lost data. The
        // segments just before the point where the two recordings meet will no longer be the last,
        // so sync them now.
        let (recording_id, before) = if self.is_append {
            (what.dst, &of_dst)
        } else {
            (what.src, &of_src)
        };
        let unsynced = before.iter().rev().take(UNSYNCED_SEGMENTS);
        let checked = entries
            .iter()
            .filter_map(|entry| sums::segment_of(&entry.name));
        let checked: BTreeSet<_> = checked
            .filter(|it| services.store.catalog().has_sums(it.recording_id))
            .collect();
        for segment in unsynced.map(|&base| SegmentName { recording_id, base }) {
            steps.push_back(Step::Open(segment.path_in(directory)));
            steps.extend(
                checked
                    .get(&segment)
                    .map(|it| Step::Open(sums::path_of(directory, *it))),
            );
        }
        steps.push_back(Step::Note);
        let leftovers = what.leftovers(directory, entries).into_iter();
        steps.extend(leftovers.map(|path| Step::Do(BlockingOp::Unlink { path })));
        for base in what.bases(services.store.recording(what.src)?) {
            let (from, to) = what.paths(directory, base);
            if !of_src.contains(&base) {
                return Err(Refusal::generic(format!(
                    "missing src segment file {}",
                    from.display()
                )));
            }
            if of_dst.contains(&base) {
                return Err(Refusal::generic(format!(
                    "preexisting dst segment file {}",
                    to.display()
                )));
            }
            steps.push_back(Step::Do(BlockingOp::Rename { from, to }));
            if checked.contains(&SegmentName {
                recording_id: what.src,
                base,
            }) {
                let (from, to) = what.sum_paths(directory, base);
                steps.push_back(Step::Do(BlockingOp::Rename { from, to }));
            }
            self.moved += 1;
        }
        let path = directory.join(SPENT_NOTE);
        let spend = BlockingOp::Rename {
            from: what.note_in(directory),
            to: path.clone(),
        };
        steps.extend([
            Step::Enter,
            Step::Do(spend),
            Step::Do(BlockingOp::Unlink { path }),
        ]);
        Ok(())
    }
}

pub(super) fn still_active(id: i64) -> Refusal {
    Refusal::generic(format!("recording {id} is still active"))
}

fn must_be_alike(src: &Recording, dst: &Recording) -> Result<(), Refusal> {
    let (src, dst) = (src.descriptor(), dst.descriptor());
    for (what, src, dst) in [
        (
            "SegmentFileLength",
            src.segment_file_length,
            dst.segment_file_length,
        ),
        (
            "TermBufferLength",
            src.term_buffer_length,
            dst.term_buffer_length,
        ),
        ("InitialTermId", src.initial_term_id, dst.initial_term_id),
        ("StreamId", src.stream_id, dst.stream_id),
        ("MtuLength", src.mtu_length, dst.mtu_length),
    ] {
        if src != dst {
            return Err(Refusal::generic(format!(
                "invalid migrate: src{what}={src} dst{what}={dst}"
            )));
        }
    }
    Ok(())
}

/// Returns the position at which the two recordings adjoin, which must be a segment boundary in
/// both.
fn must_join(src: &Recording, dst: &Recording) -> Result<i64, Refusal> {
    let (from, to) = (src.descriptor(), dst.descriptor());
    let seam = if from.stop_position == to.start_position {
        from.stop_position
    } else if from.start_position == to.stop_position {
        from.start_position
    } else {
        return Err(Refusal::generic(format!(
            "invalid migrate: src and dst are not contiguous srcStartPosition={} srcStopPosition={} dstStartPosition={} dstStopPosition={}",
            from.start_position, from.stop_position, to.start_position, to.stop_position
        )));
    };
    for (which, recording, one) in [("src", src, from), ("dst", dst, to)] {
        if recording.segment_base(seam) != seam {
            return Err(Refusal::generic(format!(
                "invalid migrate: join position is not on segment boundary of {which} recording seamPosition={seam} \
                 startPosition={} stopPosition={} termBufferLength={} segmentFileLength={}",
                one.start_position,
                one.stop_position,
                one.term_buffer_length,
                one.segment_file_length
            )));
        }
    }
    Ok(seam)
}
