//! What a backup has on its disk: the entries of its recording log, and their retention (09 §18).

use taranis_runtime::io::{BlockingOps, Completion, FileOps};

use super::{
    error::BackupError,
    former::FormerCopies,
    live::{CopyContext, Live},
};
use crate::{
    archive_ops::{
        offer::Offer,
        retention::{Purged, Retention},
        store::Store,
    },
    consensus::{
        protocol::Ticket,
        term_history::{Change, TermEvent},
    },
    storage::{
        file_writer::{AsyncFile, WriteFailed},
        recording_log::{RecordingLog, TermMetadata},
    },
};

/// The completion id (ticket) for recording log writes whose completion nothing waits for.
const UNUSED_TICKET: Ticket = Ticket(0);

/// The copy from which a member can start, and the former ones.
#[derive(Debug)]
pub(super) struct StoredCopy {
    log: Box<RecordingLog>,
    store: Store,
    former: FormerCopies,
    retention: Retention,
}

impl StoredCopy {
    pub(super) const fn new(log: Box<RecordingLog>, store: Store, former: FormerCopies) -> Self {
        Self {
            log,
            store,
            former,
            retention: Retention::new(),
        }
    }

    pub(super) fn log(&self) -> &RecordingLog {
        &self.log
    }

    pub(super) const fn store(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Returns whether the recording log on disk refers to the live copy's recording.
    pub(super) fn lists(&self, live: &Live) -> bool {
        let id = live.recording_id();
        id.is_some() && id == self.log.recording_id() && self.log.is_idle()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.retention.is_busy() || self.store.is_busy() || !self.is_idle()
    }

    /// Adds a term whose first event is in this recording.
    pub(super) fn add_term(&mut self, event: TermEvent, recording_id: i64, ctx: &CopyContext<'_>) {
        let TermEvent { term, base } = event;
        let stamp = stamp(recording_id, ctx);
        (self.log).write(UNUSED_TICKET, Change::Term { term, base }, stamp);
    }

    /// Adds the terms and the `copied` snapshot that the live copy has reached. Returns whether it has
    /// added the snapshot.
    pub(super) fn add(
        &mut self,
        live: &mut Live,
        copied: Option<&Offer>,
        ctx: &CopyContext<'_>,
    ) -> bool {
        let (Some(id), Some(recorded)) = (live.recording_id(), live.recorded()) else {
            return false;
        };
        let copied = copied.filter(|it| it.at.log_position <= recorded);
        if !(self.log.recording_id()).map_or_else(|| live.has_beginning(), |it| it == id) {
            return copied.is_some_and(|it| self.begin_at(it, stamp(id, ctx)));
        }
        // A seed comes before the first term, because the log alone would give another state.
        let added = copied.filter(|it| {
            let term = self.log.term_history().entry(it.at.leadership_term_id);
            (term.is_some() || it.is_seed()) && self.store.publish(&mut self.log, &it.set())
        });
        while let Some(event) = live.next_term() {
            self.add_term(event, id, ctx);
        }
        if let Some(Offer { at, .. }) = added {
            let log_position = at.log_position;
            tracing::info!(log_position, "added a snapshot to the backup");
            self.begin_purge(ctx);
        }
        added.is_some()
    }

    /// Lists a new recording of the log together with the snapshot without which it is useless, in one
    /// atomic write. Returns `false` if it must be called again.
    fn begin_at(&mut self, snapshot: &Offer, stamp: TermMetadata) -> bool {
        let Some(former_id) = self.log.recording_id() else {
            return (self.store).replace_all(&mut self.log, None, snapshot, Some(stamp));
        };
        if !self.former.keep(&self.log, former_id) {
            return false;
        }
        (self.log).take_over(&snapshot.set(), snapshot.term_base_log_position, stamp);
        tracing::warn!(
            "the members have purged what the backup needed next, so it has begun a new copy with \
             the snapshot at position {}. {} lists the former copy",
            snapshot.at.log_position,
            self.former.path_of(former_id).display()
        );
        true
    }

    /// Begins a round of retention unless one is in progress. A restart may have come between a snapshot
    /// and its purge.
    pub(super) fn resume_purge(&mut self, ctx: &CopyContext<'_>) {
        if self.retention.is_idle() {
            self.begin_purge(ctx);
        }
    }

    fn begin_purge(&mut self, ctx: &CopyContext<'_>) {
        let kept = ctx.contexts.backup.snapshots_kept;
        let log_time = (self.log.snapshots(0).first()).map_or(0, |newest| newest.at.timestamp);
        let age = ctx.contexts.module.minimum_age(ctx.now, log_time);
        self.retention.begin(&self.log, kept, 0, age);
        // A round begins only once that many snapshots are known to be on disk.
        let settled = if self.retention.is_idle() { 0 } else { kept };
        (self.former).expire(kept, settled, &self.log, &mut self.store);
    }

    /// Deletes unreferenced recordings, and purges data beyond the retention limit.
    pub(super) fn tidy(&mut self, ctx: &mut CopyContext<'_>, faults: &mut Vec<BackupError>) {
        let now_ns = ctx.now.mono_ns;
        let polled = self.store.poll(ctx.archive, &self.log, true, now_ns);
        faults.extend(polled.err().map(Into::into));
        let recording_id = self.log.recording_id();
        match self
            .retention
            .poll(ctx.archive, &mut self.log, recording_id, now_ns)
        {
            Ok(None) => {}
            Ok(Some(Purged { log_start, files })) => {
                tracing::info!(log_position = log_start, files, "purged its log");
            }
            Err(error) => faults.push(error.into()),
        }
    }
}

const fn stamp(recording_id: i64, ctx: &CopyContext<'_>) -> TermMetadata {
    TermMetadata {
        recording_id,
        timestamp: ctx.contexts.module.time_unit.of_nanos(ctx.now.epoch_ns),
    }
}

impl AsyncFile for StoredCopy {
    fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        let completion = self.log.take(completion, files, blocking_ops)?;
        self.former.take(completion, files, blocking_ops)
    }

    fn work(
        &mut self,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Result<usize, WriteFailed> {
        self.former.remove_expired(&self.store, blocking_ops);
        let work = self.former.work(files, blocking_ops)? + self.log.work(files, blocking_ops)?;
        while self.log.next_done().is_some() {}
        Ok(work)
    }

    fn is_idle(&self) -> bool {
        self.log.is_idle() && self.store.is_idle() && self.former.is_idle()
    }
}
