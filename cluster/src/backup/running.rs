//! The main state machine of a backup node. It queries a member, copies its snapshot, follows its
//! log, and enters completed copies in the recording log (09 §18).

use std::mem;

use taranis_runtime::{
    clock::Now,
    cycle::{Cycle, Queues},
    io::completions,
    retry_backoff::RetryBackoff,
};
use taranis_transport::client::Aeron;

use super::{
    continuity::Continuity,
    counters::{BackupState, Counters},
    error::BackupError,
    identity::BackupIdentity,
    live::{CopyContext, Live, LocalState},
    output::OutputHistory,
    response::{Source, read},
    retrieval::Retrieval,
    schedule::{NS_PER_MS, QuerySchedule},
    sources::{QueryContext, Sources},
    start::{Connected, Contexts, Starting},
    stored::StoredCopy,
    watch::{Doubt, Watch},
};
use crate::storage::record::RecordWriter;
use crate::{
    archive_ops::{
        link::{ArchiveLink, Request},
        offer::Offer,
        snapshot_fetch::Copies,
        store::Lease,
    },
    consensus::term_history::TermEvent,
    module::ModuleError,
    storage::file_writer::AsyncFile as _,
};

/// The polling interval while an operation is pending. `SLOW_TICK_NS` applies while the node only
/// follows the log or backs off.
const SOON_NS: i64 = 1_000_000;
const SLOW_TICK_NS: i64 = 10_000_000;
/// The ratio of the maximum backoff to the first.
const FIRST_PAUSE: i64 = 30;

/// Lends a backup's clients, settings and time, and leaves its other fields free.
macro_rules! context {
    ($backup:ident) => {
        &mut CopyContext {
            aeron: &$backup.aeron,
            archive: &mut $backup.archive,
            contexts: &$backup.contexts,
            now: $backup.now,
        }
    };
}

/// A backup node that has finished starting.
pub(super) struct Backup {
    aeron: Aeron,
    contexts: Contexts,
    archive: Box<ArchiveLink>,
    counters: Counters,
    sources: Sources,
    stored: StoredCopy,
    continuity: Continuity,
    /// The position up to which the files restore the log, once a member has continued it.
    restorable: Option<i64>,
    identity: BackupIdentity,
    record: RecordWriter,
    step: Step,
    live: Option<Live>,
    watch: Watch,
    schedule: QuerySchedule,
    /// The recording of the live copy, if that was new.
    live_lease: Option<Lease>,
    /// The recordings of the snapshot that is being copied, or is `copied`.
    copies: Copies,
    /// A fully copied snapshot that is not in the recording log yet. It is added there when the
    /// copy of the log reaches its position.
    copied: Option<Offer>,
    /// Whether a snapshot is on offer that waits for the comparison of the logs.
    has_put_off_snapshot: bool,
    output: OutputHistory,
    backoff: RetryBackoff,
    now: Now,
    faults: Vec<BackupError>,
}

/// The activity of the backup, apart from following the log.
enum Step {
    /// Querying members for their snapshot and log.
    Query,
    /// Checking that the source of the log still runs, before the offered snapshot is copied. The
    /// members may have restarted with another history. Holds when the check began.
    Confirm(Box<(Source, Offer)>, Request, i64),
    /// Copying a snapshot.
    Retrieve(Box<Retrieval>),
    /// Setting up the live copy of the log.
    Begin,
    /// Waiting until the log copy reaches the copied snapshot and both are in the recording log.
    /// Holds the position reached so far, and when it last advanced.
    Name(i64, i64),
    Rest,
    /// Backing off before the next query.
    Pause,
}

impl Backup {
    pub(super) fn new(starting: Starting, connected: Connected, cycle: &mut Cycle<'_>) -> Self {
        let (counters, answers, archive, response_channel) = connected;
        let (contexts, stored) = (starting.contexts, starting.stored);
        let mut sources = Sources::new(
            answers,
            response_channel,
            contexts.backup.endpoints(),
            starting.known,
            cycle.rng,
        );
        sources.seeks_seed = stored.log().snapshot().is_none() && !contexts.begins_at_snapshot();
        let longest_ns = contexts.backup.cool_down_interval.0;
        Self {
            aeron: starting.aeron,
            contexts,
            archive,
            counters,
            sources,
            stored,
            continuity: starting.continuity,
            restorable: None,
            identity: starting.identity,
            record: starting.record,
            step: Step::Query,
            live: None,
            watch: Watch::default(),
            schedule: QuerySchedule::default(),
            live_lease: None,
            copies: Copies::default(),
            copied: None,
            has_put_off_snapshot: false,
            output: OutputHistory::default(),
            backoff: RetryBackoff::forgiving(longest_ns / FIRST_PAUSE, longest_ns),
            now: cycle.now,
            faults: Vec::new(),
        }
    }

    /// Runs one duty cycle and returns the work count.
    ///
    /// # Errors
    /// Any error means that the node must stop.
    pub(super) fn work(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, BackupError> {
        self.now = cycle.now;
        if self.aeron.is_closed() {
            return Err(ModuleError::AeronClosed.into());
        }
        self.write(cycle)?;
        self.contexts.space.refresh(cycle);
        self.archive.forget_signals();
        let mut work = self
            .archive
            .poll(|error| self.faults.push(ModuleError::from(error).into()))?;
        match self.follow() {
            Ok(read) => work += read,
            Err(error) => {
                self.leave_log();
                self.fail(error)?;
            }
        }
        let step = mem::replace(&mut self.step, Step::Pause);
        match self.advance(step, cycle) {
            Ok(step) => self.step = step,
            Err(error) => self.fail(error)?,
        }
        self.stored.tidy(context!(self), &mut self.faults);
        self.counters.set_diverged(self.continuity.is_diverged());
        self.counters.set_state(self.state());
        let timeout_ns = self.contexts.backup.progress_timeout.0;
        (self.counters).set_lag(self.watch.lag(timeout_ns, self.now.mono_ns));
        self.schedule_wake(cycle);
        Ok(work)
    }

    /// Takes a queued recoverable error for reporting, and increments the error counter.
    pub(super) fn next_fault(&mut self) -> Option<BackupError> {
        let fault = self.faults.pop()?;
        self.counters.on_error();
        Some(fault)
    }

    /// Runs one duty cycle of the shutdown. Returns whether all file writes have completed.
    pub(super) fn close(&mut self, cycle: &mut Cycle<'_>) -> Result<bool, BackupError> {
        self.live = None;
        self.archive.close();
        self.counters.set_state(BackupState::Closed);
        self.write(cycle)?;
        let are_notes_stored =
            self.continuity.writer.is_idle() && self.sources.known.writer.is_idle();
        Ok(self.stored.is_idle() && self.identity.is_idle() && are_notes_stored)
    }

    fn write(&mut self, cycle: &mut Cycle<'_>) -> Result<(), BackupError> {
        let known = &mut self.sources.known.writer;
        let Queues {
            mail,
            files,
            blocking_ops,
            ..
        } = Queues::of(cycle);
        for completion in completions::drain(mail) {
            if let Some(completion) = self.stored.take(completion, files, blocking_ops)
                && let Some(completion) =
                    self.continuity.writer.take(completion, files, blocking_ops)
                && let Some(completion) = known.take(completion, files, blocking_ops)
            {
                self.record.take(completion, files, blocking_ops);
            }
        }
        known.work(files, blocking_ops)?;
        self.identity.work(&mut self.record, files, blocking_ops)?;
        self.stored.store().carry(&mut self.record);
        self.record.work(files, blocking_ops)?;
        self.continuity.writer.work(files, blocking_ops)?;
        self.stored.work(files, blocking_ops)?;
        Ok(())
    }

    /// Returns whether the backup copies a snapshot, or follows a log.
    pub(super) fn has_source(&self) -> bool {
        matches!(self.step, Step::Retrieve(_)) || self.live.as_ref().is_some_and(Live::follows)
    }

    /// Returns the value for the state counter.
    fn state(&self) -> BackupState {
        match &self.step {
            Step::Query | Step::Confirm(..) => BackupState::Query,
            Step::Retrieve(_) => BackupState::SnapshotRetrieve,
            Step::Begin => self
                .live
                .as_ref()
                .map_or(BackupState::LiveLogRecord, Live::state),
            Step::Name(..) => BackupState::UpdateRecordingLog,
            Step::Rest => BackupState::BackingUp,
            Step::Pause => BackupState::ResetBackup,
        }
    }

    fn schedule_wake(&self, cycle: &mut Cycle<'_>) {
        let pause_ns = match self.step {
            Step::Rest | Step::Pause if !self.stored.is_busy() => SLOW_TICK_NS,
            _ => SOON_NS,
        };
        cycle.wake.at(self.now.mono_ns.saturating_add(pause_ns));
    }

    /// Queues a recoverable error for reporting, and retries after a backoff: with the next member,
    /// unless a snapshot's copy has made progress. A fatal error is returned.
    fn fail(&mut self, error: BackupError) -> Result<(), BackupError> {
        if error.ends_node() {
            return Err(error);
        }
        self.sources.seeks_seed &= !matches!(
            error,
            BackupError::Purged { .. } | BackupError::Answer { .. }
        );
        match error {
            BackupError::OtherLog { .. } => {
                self.continuity.on_other_history(&error.to_string());
                (self.restorable, self.copied, self.copies) = (None, None, Copies::default());
            }
            // Another member may still have that part of the log.
            BackupError::Purged { member_id, .. }
                if self.has_copy() && self.continuity.on_purged(member_id) =>
            {
                self.sources.next_member();
                self.step = Step::Query;
                return Ok(());
            }
            _ => {}
        }
        self.faults.push(error);
        if !self.copies.take_interruption() {
            self.sources.next_member();
        }
        self.backoff.failed(self.now.mono_ns);
        if self.live.as_ref().is_some_and(|live| !live.follows()) {
            self.leave_log();
        }
        self.step = Step::Pause;
        Ok(())
    }

    fn advance(&mut self, step: Step, cycle: &mut Cycle<'_>) -> Result<Step, BackupError> {
        let now_ns = self.now.mono_ns;
        if matches!(step, Step::Retrieve(_) | Step::Name(..) | Step::Rest) {
            self.survey();
        }
        Ok(match step {
            Step::Pause if !self.backoff.is_due(now_ns) => Step::Pause,
            Step::Pause => Step::Query,
            Step::Query => match self.query(Sources::ask)? {
                Some(answer) => {
                    let endpoint = self.sources.endpoint();
                    self.watch.on_report(answer.report, now_ns);
                    let (source, offer) = read(answer.info, answer.committed)
                        .map_err(|why| BackupError::Answer { endpoint, why })?;
                    self.choose(source, offer, cycle)?
                }
                None => Step::Query,
            },
            Step::Confirm(offered, request, since_ns) => {
                self.confirm(offered, request, since_ns)?
            }
            Step::Retrieve(mut retrieval) => {
                let (store, output) = (self.stored.store(), &mut self.output);
                if retrieval.poll(&mut self.copies, store, context!(self), output)? {
                    self.copied = Some(retrieval.offer);
                    self.begin_log(retrieval.source, cycle)?
                } else {
                    Step::Retrieve(retrieval)
                }
            }
            Step::Begin if self.live.as_ref().is_some_and(Live::follows) => {
                self.watch.on_following(now_ns);
                Step::Name(-1, now_ns)
            }
            Step::Name(..) if self.is_listed() && self.has_put_off_snapshot => Step::Query,
            Step::Name(..) if self.is_listed() && self.copied.is_none() => {
                if mem::take(&mut self.sources.seeks_seed) {
                    return Ok(Step::Query);
                }
                let interval_ns = self.contexts.backup.interval.0;
                self.schedule.begin(interval_ns, &self.counters, self.now);
                let ctx = context!(self);
                self.stored.resume_purge(ctx);
                // The survey has begun again since the query.
                self.watch.on_source_heard(now_ns);
                Step::Rest
            }
            Step::Rest if self.schedule.poll(&self.counters, self.now) => Step::Query,
            Step::Name(come_to, since_ns) => self.await_snapshot(come_to, since_ns)?,
            Step::Rest => self.watch_source()?,
            Step::Begin => Step::Begin,
        })
    }

    fn query<T>(&mut self, poll: impl FnOnce(&mut Sources, &mut QueryContext<'_>) -> T) -> T {
        let mut ctx = QueryContext {
            aeron: &self.aeron,
            contexts: &self.contexts,
            identity: &mut self.identity,
            recorded: self.restorable,
            now_ns: self.now.mono_ns,
        };
        poll(&mut self.sources, &mut ctx)
    }

    /// Asks one member after the other how far it has come, which also tells them that this node runs.
    fn survey(&mut self) {
        let (surveyed, now_ns) = (self.query(Sources::survey), self.now.mono_ns);
        match surveyed {
            Ok(Some(answer)) => {
                if answer.info.member_id == self.live.as_ref().map(|it| it.source.member.id) {
                    self.watch.on_source_heard(now_ns);
                }
                self.watch.on_report(answer.report, now_ns);
            }
            Ok(None) => {}
            // The copy of the log does not depend on this query, so it goes on after an error.
            Err(error) => self.faults.push(error),
        }
    }

    /// Abandons the live copy if its source no longer supplies the members' log.
    fn watch_source(&mut self) -> Result<Step, BackupError> {
        let Some(member_id) = self.live.as_ref().map(|it| it.source.member.id) else {
            return Ok(Step::Query);
        };
        let (watch, now_ns) = (&self.watch, self.now.mono_ns);
        let timeout_ns = self.contexts.backup.progress_timeout.0;
        let round_ns = self.sources.round_ns(&self.contexts);
        let (what, waited_ns, ahead) = match watch.doubt(timeout_ns, round_ns, now_ns) {
            None => return Ok(Step::Rest),
            Some(Doubt::Behind(ns, at)) => ("committed entries have not arrived", ns, Some(at)),
            Some(Doubt::Silent(ns)) => ("it has supplied nothing and answered no query", ns, None),
        };
        self.leave_log();
        self.fail(BackupError::NoProgress {
            member_id,
            what,
            waited_ms: waited_ns / NS_PER_MS,
        })?;
        ahead.inspect(|endpoint| self.sources.prefer(endpoint));
        Ok(Step::Pause)
    }

    /// Waits for the log copy to reach the copied snapshot, and for that snapshot to enter the
    /// recording log. Abandons the log copy if it stalls for `progress_timeout`.
    fn await_snapshot(&mut self, before: i64, since_ns: i64) -> Result<Step, BackupError> {
        let now_ns = self.now.mono_ns;
        let Some(live) = &mut self.live else {
            return Ok(Step::Query);
        };
        let Some(copied) = &self.copied else {
            return Ok(Step::Name(before, now_ns));
        };
        let recorded = live.recorded().unwrap_or(-1);
        let come_to = recorded.min(copied.at.log_position);
        if come_to > before {
            return Ok(Step::Name(come_to, now_ns));
        }
        let waited_ns = now_ns.saturating_sub(since_ns);
        if waited_ns <= self.contexts.backup.progress_timeout.0 {
            return Ok(Step::Name(before, since_ns));
        }
        let member_id = live.source.member.id;
        self.leave_log();
        Err(BackupError::NoProgress {
            member_id,
            what: "the log has not reached the copied snapshot or its term",
            waited_ms: waited_ns / 1_000_000,
        })
    }

    /// Chooses the next step from a member's backup response.
    fn choose(
        &mut self,
        source: Source,
        offer: Option<Offer>,
        cycle: &mut Cycle<'_>,
    ) -> Result<Step, BackupError> {
        let wanted = self.contexts.backup.source_type;
        let leader = source.leader_member_id;
        if !wanted.accepts(source.member.id, leader) {
            self.sources.next_member();
            // The `source_type` setting excludes this member. Back off, because it may exclude the
            // next one too.
            self.backoff.failed(self.now.mono_ns);
            return Ok(Step::Pause);
        }
        let (term, copied) = (
            source.last_term.0,
            self.stored.log().term_history().last_term(),
        );
        // Without a live copy, the logs are compared.
        if term < copied && self.live.is_some() {
            return Err(BackupError::Behind {
                member_id: source.member.id,
                term,
                copied,
            });
        }
        if self.sources.seeks_seed && !offer.as_ref().is_some_and(Offer::is_seed) {
            self.sources.seeks_seed = false;
            return Ok(Step::Query);
        }
        let is_left = |live: &Live| !wanted.accepts(live.source.member.id, leader);
        if self.live.as_ref().is_some_and(is_left) {
            self.leave_log();
        }
        let may_begin_anew = self.may_begin_anew(&source);
        if self.live.is_none() && may_begin_anew {
            // Nothing shows that another member's snapshot belongs to this one's log.
            (self.copied).take_if(|it| Some(it.at) != offer.as_ref().map(|it| it.at));
        }
        let newest = self.copied.as_ref().map(|copied| copied.at.log_position);
        let named = self.stored.log().snapshot().map(|it| it.log_position);
        let offer = offer.filter(|it| {
            let mut known = [newest, named].into_iter().flatten();
            known.all(|known| it.at.log_position > known)
        });
        self.has_put_off_snapshot = offer.is_some() && self.live.is_none() && !may_begin_anew;
        match offer {
            Some(offer) if self.live.is_some() => {
                let (offered, now_ns) = (Box::new((source, offer)), self.now.mono_ns);
                Ok(Step::Confirm(offered, Request::default(), now_ns))
            }
            Some(offer) if may_begin_anew => self.retrieve(source, offer),
            Some(_) => self.begin_log(source, cycle),
            None => {
                if self.copied.is_none() {
                    self.copies = Copies::default();
                }
                self.begin_log(source, cycle)
            }
        }
    }

    fn has_copy(&self) -> bool {
        self.stored.log().recording_id().is_some()
    }

    /// Returns whether a new copy may begin with this member's snapshot.
    fn may_begin_anew(&self, source: &Source) -> bool {
        !self.has_copy() || self.continuity.has_gap_to(source.member.id)
    }

    /// Returns whether a member could start from the live copy.
    fn is_listed(&self) -> bool {
        self.live.as_ref().is_some_and(|it| self.stored.lists(it))
    }

    fn confirm(
        &mut self,
        offered: Box<(Source, Offer)>,
        mut request: Request,
        since_ns: i64,
    ) -> Result<Step, BackupError> {
        let Some(live) = &mut self.live else {
            return Ok(Step::Query);
        };
        let (member_id, waited_ns) = (live.source.member.id, self.now.mono_ns - since_ns);
        let error = match live.has_answered(&mut request) {
            Ok(true) => return self.retrieve(offered.0, offered.1),
            Ok(false) if waited_ns <= self.contexts.backup.progress_timeout.0 => {
                return Ok(Step::Confirm(offered, request, since_ns));
            }
            Ok(false) => BackupError::NoProgress {
                member_id,
                what: "its archive has not answered",
                waited_ms: waited_ns / NS_PER_MS,
            },
            Err(error) => error,
        };
        self.leave_log();
        Err(error)
    }

    /// Begins to copy a snapshot.
    fn retrieve(&mut self, source: Source, offer: Offer) -> Result<Step, BackupError> {
        self.copied = None;
        let (copies, store) = (&mut self.copies, self.stored.store());
        let retrieval = Retrieval::begin(source, offer, copies, store, context!(self))?;
        Ok(Step::Retrieve(Box::new(retrieval)))
    }

    /// Starts the live copy of a member's log, unless one is already running.
    fn begin_log(&mut self, source: Source, cycle: &mut Cycle<'_>) -> Result<Step, BackupError> {
        if self.live.is_some() {
            return Ok(Step::Name(-1, self.now.mono_ns));
        }
        let log = self.stored.log();
        let last_term = log.term_history().last().map(|last| TermEvent {
            term: last.term,
            base: last.base,
        });
        // A snapshot is listed only after its term.
        let positions = [
            log.snapshot().map(|it| it.log_position),
            last_term.map(|it| it.base),
        ];
        let listed = positions.into_iter().flatten().max();
        let copied = self
            .copied
            .as_ref()
            .filter(|_| self.may_begin_anew(&source));
        let wanted = LocalState {
            recording_id: log.recording_id(),
            last_term,
            listed_position: listed.unwrap_or(0),
            unlisted: Vec::new(),
            is_diverged: self.continuity.is_diverged(),
            snapshot: copied.map(|it| it.at.log_position),
            session_id: cycle.rng.i32(..),
        };
        self.live = Some(Live::begin(source, wanted, context!(self))?);
        Ok(Step::Begin)
    }

    /// Polls the live copy of the log, and updates the recording log with what has arrived.
    fn follow(&mut self) -> Result<usize, BackupError> {
        let Some(live) = &mut self.live else {
            return Ok(0);
        };
        let (ctx, named) = (context!(self), self.stored.log().recording_id());
        let polled = live.poll(ctx);
        for (event, id) in live
            .take_unlisted()
            .into_iter()
            .filter_map(|it| Some((it, named?)))
        {
            self.stored.add_term(event, id, ctx);
        }
        let is_new = |id: &i64| self.live_lease.is_none() && Some(*id) != named;
        if let Some(recording_id) = live.recording_id().filter(is_new) {
            self.live_lease = Some(self.stored.store().lease(recording_id));
        }
        let read = polled?;
        let Some(recorded) = live.recorded() else {
            return Ok(read);
        };
        self.watch.on_recorded(recorded, self.now.mono_ns);
        if self.stored.add(live, self.copied.as_ref(), ctx) {
            (self.copied, self.copies) = (None, Copies::default());
            self.counters.on_snapshot();
        }
        if self.stored.lists(live) {
            self.continuity.on_continued();
            self.restorable = Some(recorded);
            self.counters.set_position(recorded);
        }
        Ok(read)
    }

    /// Abandons the live copy. Its recording is deleted unless the recording log refers to it.
    fn leave_log(&mut self) {
        (self.live, self.live_lease) = (None, None);
    }
}
