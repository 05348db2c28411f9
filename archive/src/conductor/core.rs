//! The state of a running archive conductor, and its duty cycle.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use taranis_runtime::{
    clock::Now,
    cycle::{Cycle, Rng},
    idmap::IdMap,
    log_limiter::LogLimiter,
    mem::{RegionMapper, error_log::WARNING_PREFIX},
};
use taranis_transport::{
    client::{Aeron, Subscription},
    security::AccessControl,
};

use super::{
    counters::Counters,
    edits::Edit,
    events::Events,
    list::Listing,
    maintain::Truncation,
    migrate::Migration,
    record::RecordingSubscription,
    recorders::Recorder,
    removal::Removal,
    replays::Replay,
    requests::{ClientRequest, Refusal},
    sealing::Sealer,
    segments::Attachment,
    setup::{ArchiveSettings, ArchiveSetup},
    tokens::Tokens,
};
use crate::{
    catalog::{Catalog, CatalogFile, Changes, Mark, Recording, file::CatalogWriteFailed},
    context::Context,
    control::ControlSession,
    io_failure::may_be_lost_write,
    mark::ArchiveMark,
    recorder::{Progress, ProgressSlot, RecordingSession},
    replayer::ReplaySession,
    replication::ReplicationSession,
    worker::{Link, SessionsLost},
};

/// An error that stops the archive.
#[derive(Debug, thiserror::Error)]
pub(super) enum FatalError {
    #[error(transparent)]
    Catalog(#[from] CatalogWriteFailed),
    #[error(transparent)]
    Worker(#[from] SessionsLost),
}

/// The state of a running archive conductor. Its request handlers are in the sibling modules.
pub(super) struct ConductorState {
    pub(super) context: Context,
    pub(super) settings: ArchiveSettings,
    pub(super) archive_id: i64,
    pub(super) aeron: Aeron,
    pub(super) catalog: Catalog,
    pub(super) file: CatalogFile,
    /// The queue of catalog edits that need disk space.
    pub(super) edits: VecDeque<Edit>,
    /// Responses that are held back until the catalog writes that they depend on have completed.
    /// Each entry holds the last catalog write to wait for, the request, and the response's
    /// relevant id.
    pub(super) unanswered: VecDeque<(Mark, ClientRequest, i64)>,
    pub(super) progress: Progress,
    pub(super) mark: ArchiveMark,
    pub(super) guards: AccessControl,
    pub(super) owner: Option<String>,
    pub(super) control: Vec<Subscription>,
    pub(super) sessions: IdMap<ControlSession>,
    /// The recording subscriptions, by registration id.
    pub(super) subscriptions: IdMap<RecordingSubscription>,
    pub(super) recorders: Vec<Recorder>,
    pub(super) recorder: Link<RecordingSession>,
    /// The slots in which stopped recordings saved their positions for crash recovery. Each is kept
    /// until the catalog write of the stop position, given by the `Mark`, has completed.
    pub(super) slots_to_free: Vec<(Mark, ProgressSlot)>,
    pub(super) replays: Vec<Replay>,
    pub(super) replayer: Link<ReplaySession>,
    pub(super) replications: Vec<ReplicationSession>,
    pub(super) listings: BTreeMap<i64, Listing>,
    pub(super) truncations: Vec<Truncation>,
    pub(super) removals: Vec<Removal>,
    /// The ids of purged recordings that have a file which could not be deleted.
    pub(super) undeleted: BTreeSet<i64>,
    pub(super) sealer: Sealer,
    pub(super) attachments: Vec<Attachment>,
    pub(super) migrations: Vec<Migration>,
    pub(super) tokens: Tokens,
    pub(super) counters: Counters,
    pub(super) events: Option<Events>,
    pub(super) names: RegionMapper,
    pub(super) next_replay: i64,
    pub(super) now: Now,
    warning_limiter: LogLimiter,
}

impl ConductorState {
    pub(super) fn new(
        mut setup: ArchiveSetup,
        aeron: Aeron,
        file: CatalogFile,
        control: Vec<Subscription>,
        events: Option<Events>,
        (rng, now): (Rng, Now),
    ) -> Self {
        let archive_id = setup.settings.archive_id;
        let archive_id = archive_id.unwrap_or_else(|| aeron.next_correlation_id());
        let counters = Counters::add(&aeron, archive_id, &mut setup);
        let ArchiveSetup {
            context,
            settings,
            catalog,
            progress,
            repaired,
            mark,
            guards,
            owner,
            names,
            recorder,
            replayer,
            token_key,
            client: _,
        } = setup;
        let mut sealer = Sealer::new(context.dir.clone());
        for recording in repaired.into_iter().filter_map(|id| catalog.get(id)) {
            sealer.add(recording, now.mono_ns);
        }
        Self {
            context,
            settings,
            archive_id,
            catalog,
            file,
            edits: [Edit::Compact].into(),
            unanswered: VecDeque::new(),
            progress,
            mark,
            guards,
            owner,
            control,
            sessions: IdMap::new(),
            subscriptions: IdMap::new(),
            recorders: Vec::new(),
            recorder,
            slots_to_free: Vec::new(),
            replays: Vec::new(),
            replayer,
            replications: Vec::new(),
            listings: BTreeMap::new(),
            truncations: Vec::new(),
            removals: Vec::new(),
            undeleted: BTreeSet::new(),
            sealer,
            attachments: Vec::new(),
            migrations: Vec::new(),
            tokens: Tokens::new(token_key, rng),
            counters,
            events,
            names,
            next_replay: 1,
            now,
            warning_limiter: LogLimiter::default(),
            aeron,
        }
    }

    /// Runs one duty cycle, and returns the work count.
    pub(super) fn turn(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, FatalError> {
        self.now = cycle.now;
        self.mark.beat(self.now);
        let mut work = self.take_completions(cycle);
        work += self.take_requests();
        work += self.turn_recorders(cycle);
        work += self.turn_replays(cycle);
        work += self.turn_listings();
        work += self.turn_truncations(cycle);
        work += self.turn_removals(cycle.chores);
        work += self.turn_attachments(cycle);
        work += self.turn_migrations(cycle);
        work += self.turn_sealer(cycle);
        work += self.turn_answers();
        // Update the counters first, so that they are already up to date when a client receives a
        // response.
        self.show_counters();
        // Send responses after the recorders have run, so that any position in a response has
        // already been saved for crash recovery.
        work += self.turn_sessions();
        work += self.file.work(cycle.files, cycle.chores)?;
        self.free_progress();
        self.recorder.check()?;
        self.replayer.check()?;
        cycle.wake.tick(self.now);
        Ok(work)
    }

    /// Runs one duty cycle of the shutdown, which stops recordings, finishes deletions and flushes
    /// the catalog. Returns whether the shutdown is complete.
    pub(super) fn close_turn(&mut self, cycle: &mut Cycle<'_>) -> Result<bool, FatalError> {
        self.now = cycle.now;
        self.mark.beat(self.now);
        self.take_completions(cycle);
        self.edits.clear();
        self.end_replications();
        self.stop_all_recordings();
        self.replays.iter().for_each(|replay| replay.words.abort());
        self.turn_replays(cycle);
        self.turn_recorders(cycle);
        self.turn_truncations(cycle);
        self.turn_removals(cycle.chores);
        self.turn_migrations(cycle);
        self.sealer.close();
        self.turn_sealer(cycle);
        self.turn_answers();
        self.turn_sessions();
        self.file.work(cycle.files, cycle.chores)?;
        self.free_progress();
        self.recorder.check_closing(self.now.mono_ns)?;
        self.replayer.check_closing(self.now.mono_ns)?;
        let is_quiet = self.recorders.is_empty() && self.replays.is_empty();
        let is_cut = self.truncations.is_empty() && self.removals.is_empty();
        let is_migrated = self.migrations.iter().all(Migration::is_stuck);
        Ok(is_quiet && is_cut && is_migrated && self.sealer.is_idle() && self.file.is_idle())
    }

    fn take_completions(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let Self {
            file,
            recorder,
            replayer,
            replays,
            truncations,
            removals,
            attachments,
            migrations,
            sealer,
            ..
        } = self;
        let (mail, files, blocking_ops) = (&mut *cycle.mail, &mut *cycle.files, &mut *cycle.chores);
        let mut count = 0;
        let mut has_late_failure = recorder.take_late_failure();
        for completion in mail.take_completions() {
            count += 1;
            let mut left = file.take(completion, files, blocking_ops);
            left = left.and_then(|completion| recorder.ended(completion, files));
            left = left.and_then(|completion| replayer.ended(completion, files));
            for replay in replays.iter_mut() {
                left = left.and_then(|completion| replay.ended(completion, files));
            }
            for truncation in truncations.iter_mut() {
                left = left.and_then(|completion| truncation.ended(completion, files));
            }
            for removal in removals.iter_mut() {
                left = left.and_then(|completion| removal.ended(completion));
            }
            for migration in migrations.iter_mut() {
                left = left.and_then(|completion| migration.ended(completion));
            }
            for attachment in attachments.iter_mut() {
                left = left.and_then(|completion| attachment.ended(completion, files));
            }
            left = left.and_then(|completion| sealer.ended(completion, files));
            has_late_failure |= left.is_some_and(|it| may_be_lost_write(&it.outcome));
        }
        // A sync failed after its recording had ended, and it is unknown which recording that was.
        // So none of the recently stopped ones may be sealed, that is, marked as completely on
        // disk.
        if has_late_failure {
            for id in self.sealer.pending() {
                self.forbid_seal(id);
            }
        }
        count
    }

    fn turn_sessions(&mut self) -> usize {
        let now = self.now;
        let mut work = 0;
        let Self {
            sessions,
            listings,
            guards,
            aeron,
            ..
        } = self;
        sessions.retain(|id, session| {
            session.show(aeron.counters());
            let turned = session.turn(now, guards.authenticator.as_deref_mut());
            if let Some(authenticator) = &mut guards.authenticator {
                session.settle(turned.is_err(), &mut **authenticator);
            }
            match turned {
                Ok(done) => {
                    work += done;
                    true
                }
                Err(end) => {
                    tracing::info!("control session {id} ended: {}", end.why);
                    listings.remove(&id);
                    false
                }
            }
        });
        work
    }

    /// Logs and counts a warning about a client's mistake, or about a problem that needs no
    /// operator.
    pub(super) fn warn(&mut self, text: &str) {
        self.count_warning(text);
        self.log(text);
    }

    /// Reports a failure of the archive or its disk.
    pub(super) fn report_error(&mut self, text: &str) {
        self.count_error(text);
        self.log(text);
    }

    /// Adds an entry of Aeron's category `WARN` to the error log.
    pub(super) fn count_warning(&mut self, text: &str) {
        self.count_error(&format!("{WARNING_PREFIX}{text}"));
    }

    /// Logs a message at a limited rate, because clients may repeat a request many times.
    fn log(&mut self, text: &str) {
        if let Some(again) = self.warning_limiter.admit(text, self.now.mono_ns) {
            tracing::warn!("{text}{again}");
        }
    }

    /// Adds an error to the error counter and to the error log in the mark file.
    pub(super) fn count_error(&mut self, text: &str) {
        self.counters.errors += 1;
        self.mark.record(text, self.now);
    }

    pub(super) fn stage(&mut self, changes: Changes) -> Mark {
        self.file.stage(changes)
    }

    /// Returns a control session if it still exists. Responses to a closed session are dropped.
    pub(super) fn session(&mut self, id: i64) -> Option<&mut ControlSession> {
        self.sessions.get_mut(id)
    }

    /// Returns a recording, or the error response for an unknown id.
    pub(super) fn recording(&self, id: i64) -> Result<&Recording, Refusal> {
        self.catalog.get(id).ok_or_else(|| Refusal::unknown(id))
    }

    /// Returns the recorded position of an active recording.
    pub(super) fn recorded_position(&self, recording_id: i64) -> Option<i64> {
        Some(self.recorder_of(recording_id)?.words.position())
    }

    pub(super) fn recorder_of(&self, recording_id: i64) -> Option<&Recorder> {
        let mut recorders = self.recorders.iter();
        recorders.find(|recorder| recorder.recording_id == recording_id)
    }
}
