//! The main state machine of a backup node. It queries a member, copies its snapshot, follows its
//! log, and enters completed copies in the recording log (09 §18).

use std::mem;

use taranis_runtime::{clock::Now, cycle::Cycle, retry_backoff::RetryBackoff};
use taranis_transport::client::Aeron;

use super::{
    counters::{BackupState, Counters},
    error::BackupError,
    identity::BackupIdentity,
    live::{CopyContext, Live, LocalState},
    output::OutputHistory,
    response::{Source, read},
    retrieval::Retrieval,
    schedule::{NS_PER_MS, QuerySchedule},
    sources::{QueryContext, Sources},
    start::{Contexts, Starting},
    watch::{Doubt, Watch},
};
use crate::{
    archive_ops::{
        link::ArchiveLink,
        offer::Offer,
        retention::{Purged, Retention},
        snapshot_fetch::Copies,
        store::{Lease, Store},
    },
    consensus::{election::Ticket, term_history::Change},
    module::ModuleError,
    storage::{
        file_writer::AsyncFile as _,
        recording_log::{RecordingLog, TermMetadata},
    },
};

/// The polling interval while an operation is pending. `SLOW_TICK_NS` applies while the node only
/// follows the log or backs off.
const SOON_NS: i64 = 1_000_000;
const SLOW_TICK_NS: i64 = 10_000_000;
/// The ratio of the maximum backoff to the first.
const FIRST_PAUSE: i64 = 30;
/// The completion id (ticket) for recording log writes whose completion nothing waits for.
const UNUSED_TICKET: Ticket = Ticket(0);

/// A backup node that has finished starting.
pub(super) struct Backup {
    aeron: Aeron,
    contexts: Contexts,
    archive: Box<ArchiveLink>,
    counters: Counters,
    sources: Sources,
    log: Box<RecordingLog>,
    identity: BackupIdentity,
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
    /// Whether the cluster's log has diverged from the copy. If so, the cluster's snapshot is
    /// copied whatever its position.
    is_other_log: bool,
    output: OutputHistory,
    store: Store,
    retention: Retention,
    backoff: RetryBackoff,
    now: Now,
    faults: Vec<BackupError>,
}

/// The activity of the backup, apart from following the log.
enum Step {
    /// Querying members for their snapshot and log.
    Query,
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
    pub(super) fn new(
        starting: &mut Starting,
        archive: Box<ArchiveLink>,
        counters: Counters,
        mut sources: Sources,
        log: Box<RecordingLog>,
        now: Now,
    ) -> Self {
        sources.seeks_seed = log.snapshot().is_none() && !starting.contexts.begins_at_snapshot();
        let longest_ns = starting.contexts.backup.cool_down_interval.0;
        Self {
            aeron: starting.aeron.clone(),
            contexts: starting.contexts.clone(),
            archive,
            counters,
            sources,
            log,
            identity: mem::take(&mut starting.identity),
            step: Step::Query,
            live: None,
            watch: Watch::default(),
            schedule: QuerySchedule::default(),
            live_lease: None,
            copies: Copies::default(),
            copied: None,
            is_other_log: false,
            output: OutputHistory::default(),
            store: mem::take(&mut starting.store),
            retention: Retention::new(),
            backoff: RetryBackoff::forgiving(longest_ns / FIRST_PAUSE, longest_ns),
            now,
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
        self.tidy();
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
        let are_lists_stored = self.store.is_idle() && self.sources.known.is_idle();
        Ok(self.log.is_idle() && self.identity.is_idle() && are_lists_stored)
    }

    fn write(&mut self, cycle: &mut Cycle<'_>) -> Result<(), BackupError> {
        let known = &mut self.sources.known;
        for completion in cycle.mail.take_completions() {
            if let Some(completion) = self.log.take(completion, cycle.files, cycle.chores)
                && let Some(completion) = self.store.take(completion, cycle.files, cycle.chores)
                && let Some(completion) = known.take(completion, cycle.files, cycle.chores)
            {
                self.identity.take(completion, cycle.files, cycle.chores);
            }
        }
        known.work(cycle.files, cycle.chores)?;
        self.identity.work(cycle.files, cycle.chores)?;
        self.store.work(cycle.files, cycle.chores)?;
        self.log.work(cycle.files, cycle.chores)?;
        while self.log.next_done().is_some() {}
        Ok(())
    }

    /// Returns the value for the state counter.
    fn state(&self) -> BackupState {
        match &self.step {
            Step::Query => BackupState::Query,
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
        let is_busy = self.retention.is_busy() || self.store.is_busy() || !self.log.is_idle();
        let pause_ns = match self.step {
            Step::Rest | Step::Pause if !is_busy => SLOW_TICK_NS,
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
        self.is_other_log |= matches!(error, BackupError::OtherLog { .. });
        self.sources.seeks_seed &= !matches!(
            error,
            BackupError::Purged { .. } | BackupError::Answer { .. }
        );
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
        Ok(match step {
            Step::Pause if !self.backoff.is_due(now_ns) => Step::Pause,
            Step::Pause => Step::Query,
            Step::Query => match self.query(Sources::ask)? {
                Some(answer) => {
                    let endpoint = self.sources.endpoint();
                    self.watch.on_report(answer.report, now_ns);
                    let response =
                        read(answer.info).map_err(|why| BackupError::Answer { endpoint, why })?;
                    self.choose(response, cycle)?
                }
                None => Step::Query,
            },
            Step::Retrieve(mut retrieval) => {
                if self.retrieve(&mut retrieval)? {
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
            Step::Name(..)
                if self.copied.is_none() && self.is_live_log_listed() && self.log.is_idle() =>
            {
                if mem::take(&mut self.sources.seeks_seed) {
                    return Ok(Step::Query);
                }
                let interval_ns = self.contexts.backup.interval.0;
                self.schedule.begin(interval_ns, &self.counters, self.now);
                // A restart may have come between a snapshot and its purge.
                if self.retention.is_idle() {
                    self.begin_purge();
                }
                // The survey has paused since the query.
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
            recorded: self.watch.recorded(),
            now_ns: self.now.mono_ns,
        };
        poll(&mut self.sources, &mut ctx)
    }

    /// Surveys the members, and abandons the live copy if its source no longer supplies their log.
    fn watch_source(&mut self) -> Result<Step, BackupError> {
        let (surveyed, now_ns) = (self.query(Sources::survey), self.now.mono_ns);
        let Some(member_id) = self.live.as_ref().map(|it| it.source.member.id) else {
            return Ok(Step::Query);
        };
        let watch = &mut self.watch;
        match surveyed {
            Ok(Some(answer)) => {
                if answer.info.member_id == Some(member_id) {
                    watch.on_source_heard(now_ns);
                }
                watch.on_report(answer.report, now_ns);
            }
            Ok(None) => {}
            // The copy of the log does not depend on this query, so it goes on after an error.
            Err(error) => self.faults.push(error),
        }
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
        (source, offer): (Source, Option<Offer>),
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
        let (term, copied) = (source.last_term.0, self.log.term_history().last_term());
        if term < copied && !self.is_other_log {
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
        let newest = self.copied.as_ref().map(|copied| copied.at.log_position);
        let named = self.log.snapshot().filter(|_| !self.is_other_log);
        let named = named.map(|named| named.log_position);
        let here = newest.max(named).unwrap_or(-1);
        match offer.filter(|offer| offer.at.log_position > here) {
            Some(offer) => {
                self.copied = None;
                let mut ctx = CopyContext {
                    aeron: &self.aeron,
                    archive: &mut self.archive,
                    contexts: &self.contexts,
                    now: self.now,
                };
                let retrieval =
                    Retrieval::begin(source, offer, &mut self.copies, &self.store, &mut ctx)?;
                Ok(Step::Retrieve(Box::new(retrieval)))
            }
            None => {
                if self.copied.is_none() {
                    self.copies = Copies::default();
                }
                self.begin_log(source, cycle)
            }
        }
    }

    /// Advances the snapshot copy, and returns whether it is complete.
    fn retrieve(&mut self, retrieval: &mut Retrieval) -> Result<bool, BackupError> {
        let mut ctx = CopyContext {
            aeron: &self.aeron,
            archive: &mut self.archive,
            contexts: &self.contexts,
            now: self.now,
        };
        retrieval.poll(
            &mut self.copies,
            &mut self.store,
            &mut ctx,
            &mut self.output,
        )
    }

    /// Starts the live copy of a member's log, unless one is already running.
    fn begin_log(&mut self, source: Source, cycle: &mut Cycle<'_>) -> Result<Step, BackupError> {
        if self.live.is_some() {
            return Ok(Step::Name(-1, self.now.mono_ns));
        }
        let last = self.log.term_history().last();
        let wanted = LocalState {
            recording_id: self.log.recording_id(),
            last_term: last.map(|last| (last.term, last.base)),
            snapshot: self.copied.as_ref().map(|copied| copied.at.log_position),
            session_id: cycle.rng.i32(..),
        };
        let mut ctx = CopyContext {
            aeron: &self.aeron,
            archive: &mut self.archive,
            contexts: &self.contexts,
            now: self.now,
        };
        self.live = Some(Live::begin(source, wanted, &mut ctx)?);
        Ok(Step::Begin)
    }

    /// Polls the live copy of the log, and updates the recording log with what has arrived.
    fn follow(&mut self) -> Result<usize, BackupError> {
        let Some(live) = &mut self.live else {
            return Ok(0);
        };
        let mut ctx = CopyContext {
            aeron: &self.aeron,
            archive: &mut self.archive,
            contexts: &self.contexts,
            now: self.now,
        };
        let polled = live.poll(&mut ctx);
        let is_new = |id: &i64| self.live_lease.is_none() && Some(*id) != self.log.recording_id();
        if let Some(recording_id) = live.recording_id().filter(is_new) {
            self.live_lease = Some(self.store.lease(recording_id));
        }
        let read = polled?;
        if let (Some(id), Some(recorded)) = (live.recording_id(), live.recorded()) {
            self.watch.on_recorded(recorded, self.now.mono_ns);
            self.counters.set_position(recorded);
            self.name(id, recorded);
        }
        Ok(read)
    }

    /// Returns the current time in the cluster's time unit.
    const fn timestamp(&self) -> i64 {
        self.contexts.module.time_unit.of_nanos(self.now.epoch_ns)
    }

    /// Returns whether the recording log refers to the live copy's recording.
    fn is_live_log_listed(&self) -> bool {
        let id = self.live.as_ref().and_then(Live::recording_id);
        id.is_some() && id == self.log.recording_id()
    }

    /// Adds to the recording log the terms and the copied snapshot that the local log recording has
    /// reached. `recorded` is that recording's position.
    ///
    /// A new recording that does not start at position 0 is useless without a snapshot. So the
    /// recording and the snapshot replace the earlier backup together, in one atomic write.
    fn name(&mut self, recording_id: i64, recorded: i64) {
        let stamp = TermMetadata {
            recording_id,
            timestamp: self.timestamp(),
        };
        let Some(live) = &mut self.live else {
            return;
        };
        let named = self.log.recording_id();
        let is_named = named == Some(recording_id);
        let may_be_named = is_named || (named.is_none() && live.has_beginning());
        let has_come = |copied: &Offer| copied.at.log_position <= recorded;
        if !may_be_named {
            let is_replaced = |it: &mut Offer| {
                has_come(it)
                    && self
                        .store
                        .replace_all(&mut self.log, named, it, Some(stamp))
            };
            if let Some(copied) = self.copied.take_if(is_replaced) {
                tracing::info!(
                    log_position = copied.at.log_position,
                    "started a new backup from a snapshot, replacing any earlier one"
                );
                (self.copies, self.is_other_log) = (Copies::default(), false);
                self.counters.on_snapshot();
            }
            return;
        }
        while let Some(first) = live.next_term() {
            let change = Change::Term {
                term: first.term,
                base: first.base,
            };
            self.log.write(UNUSED_TICKET, change, stamp);
        }
        let is_published = |it: &mut Offer| {
            let term = self.log.term_history().entry(it.at.leadership_term_id);
            term.is_some() && has_come(it) && self.store.publish(&mut self.log, &it.set())
        };
        if let Some(copied) = self.copied.take_if(is_published) {
            let log_position = copied.at.log_position;
            self.copies = Copies::default();
            self.counters.on_snapshot();
            tracing::info!(log_position, "added a snapshot to the backup");
            self.begin_purge();
        }
    }

    fn begin_purge(&mut self) {
        let kept = (self.contexts.backup.snapshots_kept, 0);
        let log_time = (self.log.snapshots(0).first()).map_or(0, |newest| newest.at.timestamp);
        let age = self.contexts.module.minimum_age(self.now, log_time);
        self.retention.begin(&self.log, kept, age);
    }

    /// Abandons the live copy. Its recording is deleted unless the recording log refers to it.
    fn leave_log(&mut self) {
        (self.live, self.live_lease) = (None, None);
    }

    /// Deletes unreferenced recordings, and purges data beyond the retention limit.
    fn tidy(&mut self) {
        let now_ns = self.now.mono_ns;
        let polled = self
            .store
            .poll(&mut self.archive, (&self.log, true), now_ns);
        self.faults.extend(polled.err().map(Into::into));
        let recording_id = self.log.recording_id();
        let log = (&mut *self.log, recording_id);
        match self.retention.poll(&mut self.archive, log, now_ns) {
            Ok(None) => {}
            Ok(Some(Purged { log_start, files })) => {
                tracing::info!(log_position = log_start, files, "purged its log");
            }
            Err(error) => self.faults.push(error.into()),
        }
    }
}
