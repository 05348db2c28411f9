//! Segment migration, which moves all segments of one recording to the start or the end of another
//! (07 §5.6).
//!
//! A migration first creates an empty intent file whose name describes it. After a crash, the next
//! startup finds that file and completes the migration (see `catalog::migration`).

use std::collections::{BTreeSet, VecDeque};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, Completion, Entry, File, FileAccess, Opening, Outcome, Ticket},
};

use super::{
    core::ConductorState,
    requests::{ClientRequest, Refusal},
};
use crate::{
    catalog::{
        Mark, Recording,
        migration::{Move, SPENT_NOTE},
    },
    io_failure::failure_of,
    recorder::UNSYNCED_SEGMENTS,
    segment::{SegmentFiles, SegmentName},
};

/// A segment migration in progress. Each step starts when the previous one is durable.
#[derive(Debug)]
pub(super) struct Migration {
    asked: ClientRequest,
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
    /// Opens a segment file so that it can be synced.
    Open(SegmentName),
    Sync(File),
    Note,
    Do(BlockingOp),
    Enter,
}

impl Migration {
    pub(super) fn involves(&self, id: i64) -> bool {
        [self.what.src, self.what.dst].contains(&id)
    }

    pub(super) fn moves_stop_of(&self, id: i64) -> bool {
        id == self.what.src || id == self.what.dst && self.is_append
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.phase == MigrationPhase::Stuck
    }

    /// Handles the result of an I/O operation if this migration submitted it, and otherwise returns
    /// it to the caller.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        if self
            .ticket
            .take_if(|ticket| *ticket == completion.ticket)
            .is_none()
        {
            return Some(completion);
        }
        self.outcome = Some(completion.outcome);
        None
    }
}

impl ConductorState {
    pub(super) fn migrate_segments(
        &mut self,
        asked: ClientRequest,
        src_id: i64,
        dst_id: i64,
    ) -> Result<(), Refusal> {
        let (src, dst) = (self.recording(src_id)?, self.recording(dst_id)?);
        let Some(stop) = src.stop.filter(|_| !self.is_being_extended(src_id)) else {
            return Err(still_active(src_id));
        };
        must_be_alike(src, dst)?;
        let is_append = must_join(src, dst)? != stop.position;
        if is_append && self.is_being_extended(dst_id) {
            return Err(still_active(dst_id));
        }
        self.check_no_file_operation(src_id)?;
        self.check_no_file_operation(dst_id)?;
        let what = Move {
            src: src_id,
            dst: dst_id,
            start: src.start_position,
            stop: stop.position,
        };
        // Crash recovery compares the intent file with the stop positions of both recordings, which
        // may not be on disk yet. Rewrite both catalog entries unchanged to force them to disk.
        for (id, start) in [(src_id, what.start), (dst_id, dst.start_position)] {
            self.move_start(id, start)?;
        }
        self.migrations.push(Migration {
            asked,
            what,
            is_append,
            steps: [Step::List].into(),
            ticket: None,
            outcome: None,
            known: self.file.mark(),
            moved: 0,
            phase: MigrationPhase::Preparing,
        });
        Ok(())
    }

    pub(super) fn turn_migrations(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut migrations = self.migrations.iter();
        // Run one migration at a time, because the recorders create their segment files through the
        // same bounded queue of blocking operations.
        let next = migrations.position(|one| !one.is_stuck());
        let Some(at) = next.filter(|at| self.can_advance(&self.migrations[*at])) else {
            return 0;
        };
        let mut migration = self.migrations.remove(at);
        let stepped = match migration.outcome.take() {
            Some(outcome) => self.end_step(&mut migration, outcome, cycle),
            None => self.begin_step(&mut migration, cycle),
        };
        match stepped {
            Ok(()) if migration.steps.is_empty() => {
                self.seal_later(migration.what.dst);
                self.ok(migration.asked, migration.moved);
                self.signal_deleted(migration.asked, migration.what.src);
            }
            Ok(()) => self.migrations.insert(at, migration),
            Err(refusal) => {
                self.refuse(migration.asked, &refusal);
                if migration.phase == MigrationPhase::IntentWritten {
                    self.report_error(&format!(
                        "segment migration failed; the next startup will complete it: {}",
                        refusal.words
                    ));
                    migration.phase = MigrationPhase::Stuck;
                    self.migrations.insert(at, migration);
                }
            }
        }
        1
    }

    /// Returns whether a migration can take its next step. Pending deletions must finish first, or
    /// their files would be mistaken for conflicting segments.
    fn can_advance(&self, migration: &Migration) -> bool {
        let Move { src, dst, .. } = migration.what;
        migration.ticket.is_none()
            && self.file.is_written(migration.known)
            && !self.is_losing_files(src)
            && !self.is_losing_files(dst)
            && !self.sealer.is_trimming(src)
            && !self.sealer.is_trimming(dst)
    }

    fn begin_step(
        &mut self,
        migration: &mut Migration,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), Refusal> {
        let (directory, access) = (&self.context.dir, FileAccess::Buffered);
        let asked = match &migration.steps[0] {
            Step::List => cycle.chores.ask(BlockingOp::ReadDirectory {
                path: directory.clone(),
            }),
            Step::Open(name) => cycle.chores.ask(name.open_in(directory, access)),
            Step::Sync(file) => cycle.files.sync(*file),
            Step::Note => cycle.chores.ask(BlockingOp::OpenFile {
                path: migration.what.note_in(directory),
                access,
                opening: Opening::New { len: 0 },
            }),
            Step::Do(blocking_op) => cycle.chores.ask(blocking_op.clone()),
            Step::Enter => {
                for changes in migration.what.entered(&mut self.catalog)? {
                    migration.known = self.stage(changes);
                }
                migration.steps.pop_front();
                return Ok(());
            }
        };
        migration.ticket = asked.ok();
        Ok(())
    }

    fn end_step(
        &mut self,
        migration: &mut Migration,
        outcome: Outcome,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), Refusal> {
        let step = migration
            .steps
            .pop_front()
            .expect("every outcome belongs to a step");
        if let Step::Sync(file) = step {
            cycle.files.release(file);
        }
        match (step, outcome) {
            (Step::List, Outcome::Entries(entries)) => self.plan(migration, &entries)?,
            (Step::Open(_), Outcome::File(token)) => {
                let file = cycle.files.adopt(token).map_err(Refusal::generic)?;
                migration.steps.push_front(Step::Sync(file));
            }
            (Step::Note, Outcome::File(_)) => {
                migration.phase = MigrationPhase::IntentWritten;
                self.abort_replays_of(migration.what.src);
            }
            (Step::Sync(_) | Step::Do(_), Outcome::Done) => {}
            (step, outcome) => {
                let what = match step {
                    Step::Do(BlockingOp::Rename { from, to }) => {
                        format!("rename {} to {}", from.display(), to.display())
                    }
                    _ => format!("migrate segments of recording {}", migration.what.src),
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
    fn plan(&self, migration: &mut Migration, entries: &[Entry]) -> Result<(), Refusal> {
        let (what, directory, steps) = (migration.what, &self.context.dir, &mut migration.steps);
        let files = SegmentFiles::among(entries).map_err(Refusal::generic)?;
        let [of_src, of_dst]: [BTreeSet<i64>; 2] =
            [what.src, what.dst].map(|id| files.of(id).map(|(base, _)| base).collect());
        // After a power failure, only a recording's last segments are checked for lost data. The
        // segments just before the point where the two recordings meet will no longer be the last,
        // so sync them now.
        let (recording_id, before) = if migration.is_append {
            (what.dst, &of_dst)
        } else {
            (what.src, &of_src)
        };
        let unsynced = before.iter().rev().take(UNSYNCED_SEGMENTS);
        steps.extend(unsynced.map(|&base| Step::Open(SegmentName { recording_id, base })));
        steps.push_back(Step::Note);
        let leftovers = what.leftovers(directory, entries).into_iter();
        steps.extend(leftovers.map(|path| Step::Do(BlockingOp::Unlink { path })));
        for base in what.bases(self.recording(what.src)?) {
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
            migration.moved += 1;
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

fn still_active(id: i64) -> Refusal {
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
