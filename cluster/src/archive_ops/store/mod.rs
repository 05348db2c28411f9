//! Owns the recordings that a member or a backup node makes of snapshots and copies. It enters them
//! in the recording log, and deletes those that are not needed, even if the process is killed in
//! between.
//!
//! | A recording that is | is listed by | and deleted once |
//! |---|---|---|
//! | being made | [`Store::lease`] | its [`Lease`] is dropped, or after a restart |
//! | about to be replaced | [`Store::retire`], [`Store::publish`], [`Store::replace_all`] | the recording log has forgotten it |
//! | the first of the log | [`Store::announce_log`] | a restart finds it unnamed |
//! | left by an abandoned replication | [`Store::poll`] | that has ended |
//! | left by an interrupted snapshot | [`Store::search`] | no snapshot is in progress |
//!
//! The list is stored in the member record. A recording is deleted only if this node has listed it, the
//! archive still has the very same recording, and the recording log on disk does not name it.

mod list;
mod orphans;

use std::{
    sync::{Arc, Weak},
    task::Poll,
};

use taranis_archive::error::ErrorCode;
use taranis_runtime::retry_backoff::RetryBackoff;

pub(crate) use self::list::Fingerprint;
use self::{
    list::{ANNOUNCED_LOG, LogIdentity},
    orphans::OrphanSearch,
};
use super::{
    deletion::{BACKOFF, Deletion, Reason},
    error::ArchiveOpError,
    link::{ArchiveLink, RecordingInfo, Request},
    offer::Offer,
    snapshot::Owner,
};
use crate::storage::{
    file_writer::AsyncFile as _,
    record::{Part, RecordWriter},
    recording_log::{RecordingLog, SnapshotSet, TermMetadata},
};

/// The interval at which the list is compared with the recording log.
const SWEEP_INTERVAL_NS: i64 = 10_000_000;

/// The list of recordings that may have to be deleted. `Store::default()` has no record, so its list
/// is lost when the process ends.
#[derive(Debug, Default)]
pub(crate) struct Store {
    entries: Vec<Entry>,
    /// A recording that is named by the new recording log which is about to replace the present
    /// one.
    successor: Option<i64>,
    first_log: FirstLog,
    /// The request about a recording. It is a lookup if there is no reason to delete.
    in_flight: Option<(i64, Option<Reason>, Request)>,
    search: OrphanSearch,
    sweep_ns: i64,
    part: Option<Part<Vec<i64>>>,
    has_changed: bool,
}

/// What is known about log recordings that the recording log does not name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FirstLog {
    /// The archive may have one that must be kept for the operator.
    #[default]
    Unknown,
    /// The archive has none.
    Absent,
    /// Any that the archive has is this member's first one, of which it has acknowledged nothing.
    Announced,
}

/// Keeps a recording that the recording log does not name yet. Dropping it has the recording
/// deleted, unless the recording log names it by then.
#[derive(Debug)]
#[must_use]
pub(crate) struct Lease(Arc<i64>);

#[derive(Debug)]
struct Entry {
    recording_id: i64,
    state: State,
    /// After the lookup, `None` means that the archive does not have this recording.
    fingerprint: Option<Fingerprint>,
    /// Whether this process has looked the recording up in the archive.
    is_checked: bool,
    backoff: RetryBackoff,
}

#[derive(Debug)]
enum State {
    Leased(Weak<i64>),
    /// The recording log is about to forget the recording. A log without a term was never named, so it
    /// is kept until this successor is.
    Retired(Option<i64>),
    Unwanted(Reason),
}

impl Store {
    /// Takes the list that the previous process has left.
    pub(crate) fn new(words: Vec<i64>, log: &RecordingLog) -> Self {
        let found = list::decode(&words, log).into_iter();
        let entry = |(recording_id, fingerprint)| Entry {
            fingerprint: Some(fingerprint),
            ..Entry::new(recording_id, State::Unwanted(Reason::Unused))
        };
        Self {
            entries: found.filter(|(id, _)| !log.names(*id)).map(entry).collect(),
            first_log: match list::announces_log(&words, log) {
                true => FirstLog::Announced,
                false => FirstLog::Unknown,
            },
            has_changed: !words.is_empty(),
            part: Some(Part::stored(words)),
            ..Self::default()
        }
    }

    /// Carries a change of the list into the record.
    #[inline]
    pub(crate) fn carry(&mut self, record: &mut RecordWriter) {
        if let Some(part) = &mut self.part {
            record.carry_into_first(part, |record, words| record.garbage = words);
        }
    }

    /// Returns whether no write of the list is pending.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.part.as_ref().is_none_or(Part::is_stored)
    }

    /// Lists a recording that is being made. Call this before [`Self::poll`] in the duty cycle in
    /// which the archive has reported it.
    pub(crate) fn lease(&mut self, recording_id: i64) -> Lease {
        self.resume(recording_id, None)
    }

    /// Like [`Self::lease`], also for a recording that the previous process was making. It is lost
    /// if the archive now has one with another fingerprint.
    pub(crate) fn resume(&mut self, recording_id: i64, fingerprint: Option<Fingerprint>) -> Lease {
        // What is known under this id may be about a recording that the archive has lost.
        self.entries.retain(|it| it.recording_id != recording_id);
        self.in_flight.take_if(|it| it.0 == recording_id);
        let lease = Lease(Arc::new(recording_id));
        self.entries.push(Entry {
            fingerprint,
            ..Entry::new(recording_id, State::Leased(Arc::downgrade(&lease.0)))
        });
        lease
    }

    /// Ignores the announcement in the record, because the member may have had a log since then.
    pub(crate) const fn ignore_announcement(&mut self) {
        self.first_log = FirstLog::Unknown;
    }

    /// Takes a log recording that the startup has found unnamed. Returns whether it will be deleted.
    pub(crate) fn take_unnamed_log(&mut self, recording_id: i64) -> bool {
        let is_announced = self.first_log == FirstLog::Announced;
        if is_announced {
            self.set(recording_id, State::Unwanted(Reason::Unused));
        }
        is_announced
    }

    /// Notes that the startup has found no other unnamed log recording.
    pub(crate) fn on_no_unnamed_log(&mut self) {
        if self.first_log == FirstLog::Unknown {
            self.first_log = FirstLog::Absent;
        }
    }

    /// Announces the member's first log recording, which the recording log can name only after it has
    /// begun. Returns whether it may begin.
    pub(crate) fn announce_log(&mut self) -> bool {
        if self.first_log == FirstLog::Absent {
            (self.first_log, self.has_changed) = (FirstLog::Announced, true);
        }
        self.first_log == FirstLog::Unknown || self.is_stored()
    }

    /// Lists recordings that the recording log is about to forget, and deletes them afterwards. It
    /// must not forget them before [`Self::is_stored`].
    pub(crate) fn retire(&mut self, recordings: &[i64]) {
        for recording_id in recordings {
            self.set(*recording_id, State::Retired(None));
        }
    }

    /// Enters a complete snapshot in the recording log, in place of an earlier one at its position.
    /// Returns `false` if it must be called again, because that one is not listed on disk yet.
    pub(crate) fn publish(&mut self, log: &mut RecordingLog, set: &SnapshotSet) -> bool {
        let replaced = log.recordings_at(set.at.log_position);
        self.retire(&replaced);
        let is_ready = replaced.is_empty() || self.is_stored();
        if is_ready {
            log.write_snapshot(set);
        }
        is_ready
    }

    /// Replaces the whole recording log by one with the `copied` snapshot and, unless that is a seed,
    /// the log in `stamp`. `old_log` is the recording of the present log. Returns `false` if it must
    /// be called again, because the old recordings are not listed on disk yet.
    pub(crate) fn replace_all(
        &mut self,
        log: &mut RecordingLog,
        old_log: Option<i64>,
        copied: &Offer,
        stamp: Option<TermMetadata>,
    ) -> bool {
        let first = copied.parts.first().map(|it| it.recording_id);
        let successor = stamp.map(|it| it.recording_id).or(first);
        if self.successor != successor {
            (self.successor, self.has_changed) = (successor, true);
            // No later search finds what is older than the new log.
            self.search.restart_as_last();
        }
        self.retire(&log.recordings_before(i64::MAX));
        if let Some(recording_id) = old_log {
            self.set(recording_id, State::Retired(successor));
        }
        if self.search.is_busy() || !self.is_stored() {
            return false;
        }
        match stamp {
            Some(stamp) => log.take_over(&copied.set(), copied.term_base_log_position, stamp),
            None => log.take_seed(&copied.set()),
        }
        true
    }

    /// Begins to look for the recordings of a member's interrupted snapshots on these streams.
    pub(crate) fn search_for(&mut self, owner: Owner, stream_ids: &[i32]) {
        self.search = OrphanSearch::new(owner, stream_ids);
    }

    /// Begins the search again. While a snapshot is in progress, call this in place of
    /// [`Self::search`], because a response in flight may describe one of its recordings.
    pub(crate) fn search_again(&mut self) {
        self.search.restart();
    }

    /// Continues the search for the recordings of interrupted snapshots.
    pub(crate) fn search(
        &mut self,
        archive: &mut ArchiveLink,
        log: &RecordingLog,
        log_recording_id: Option<i64>,
    ) -> Result<(), ArchiveOpError> {
        for recording_id in self.search.poll(archive, log, log_recording_id)? {
            // A copy has the channel of its source, which may have come from this member.
            if self.entry(recording_id).is_none() {
                self.set(recording_id, State::Unwanted(Reason::Unused));
            }
        }
        Ok(())
    }

    /// Does one duty cycle's work with the archive. `may_delete` must be false while a snapshot is
    /// being taken, because that snapshot may come to name a recording of a service that has no lease.
    ///
    /// # Errors
    /// The archive has rejected a request. That recording is left alone.
    pub(crate) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        log: &RecordingLog,
        may_delete: bool,
        now_ns: i64,
    ) -> Result<(), ArchiveOpError> {
        self.advance(archive, now_ns)?;
        while let Some(recording_id) = archive.take_stray() {
            drop(self.lease(recording_id));
        }
        if self.first_log == FirstLog::Announced && log.recording_id().is_some() {
            (self.first_log, self.has_changed) = (FirstLog::Unknown, true);
        }
        let has_work = self.has_changed || !self.entries.is_empty();
        // Wait while the recording log is being written: its file may still name a recording that
        // is already gone from the entries in memory.
        if !has_work || self.in_flight.is_some() || !log.is_idle() {
            return Ok(());
        }
        if now_ns >= self.sweep_ns {
            self.sweep_ns = now_ns.saturating_add(SWEEP_INTERVAL_NS);
            let before = self.entries.len();
            self.entries.retain_mut(|it| it.sweep(log));
            self.has_changed |= self.entries.len() < before;
        }
        if self.has_changed && self.is_checked() && self.is_idle() {
            self.store(log);
        }
        self.in_flight = self.next_request(log, may_delete, now_ns);
        self.advance(archive, now_ns)?;
        // If the request could not be sent, the next duty cycle chooses the operation again.
        self.in_flight
            .take_if(|(.., request)| matches!(request, Request::Unsent));
        Ok(())
    }

    /// Returns the fingerprint of a leased recording: `Pending` until the archive has been asked, and
    /// `None` if it does not have that recording.
    pub(crate) fn fingerprint(&self, lease: &Lease) -> Poll<Option<Fingerprint>> {
        match self.entries.iter().find(|it| it.recording_id == lease.id()) {
            Some(entry) if !entry.is_checked => Poll::Pending,
            entry => Poll::Ready(entry.and_then(|it| it.fingerprint)),
        }
    }

    /// Whether the record lists every recording.
    pub(crate) fn is_stored(&self) -> bool {
        !self.has_changed && self.is_checked() && self.is_idle()
    }

    /// Whether every listed recording has been looked up in the archive.
    pub(crate) fn is_checked(&self) -> bool {
        self.entries.iter().all(|entry| entry.is_checked)
    }

    /// Whether a listed recording has no lease, and so may still be deleted.
    pub(crate) fn has_unleased(&self) -> bool {
        let is_leased =
            |it: &Entry| matches!(&it.state, State::Leased(by) if by.strong_count() > 0);
        !self.entries.iter().all(is_leased)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.first_log != FirstLog::Announced
    }

    /// Returns whether the deletion of a recording may be tried at `now_ns`.
    pub(crate) fn has_due(&self, now_ns: i64) -> bool {
        self.entries.iter().any(|it| it.due(now_ns).is_some())
    }

    /// Whether any archive request or disk write is pending.
    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight.is_some() || self.search.is_busy() || !self.is_stored()
    }

    fn set(&mut self, recording_id: i64, state: State) {
        match self.entry(recording_id) {
            Some(entry) => entry.state = state,
            None => self.entries.push(Entry::new(recording_id, state)),
        }
    }

    fn entry(&mut self, recording_id: i64) -> Option<&mut Entry> {
        let mut entries = self.entries.iter_mut();
        entries.find(|entry| entry.recording_id == recording_id)
    }

    fn next_request(
        &self,
        log: &RecordingLog,
        may_delete: bool,
        now_ns: i64,
    ) -> Option<(i64, Option<Reason>, Request)> {
        if let Some(entry) = self.entries.iter().find(|entry| !entry.is_checked) {
            return Some((entry.recording_id, None, Request::Unsent));
        }
        self.entries.iter().filter(|_| may_delete).find_map(|it| {
            let reason = it.due(now_ns).filter(|_| !log.names(it.recording_id))?;
            Some((it.recording_id, Some(reason), Request::Unsent))
        })
    }

    /// Sends the pending request, or handles its response.
    fn advance(&mut self, archive: &mut ArchiveLink, now_ns: i64) -> Result<(), ArchiveOpError> {
        let Some((id, reason, mut request)) = self.in_flight.take() else {
            return Ok(());
        };
        // The option is the recording if the archive still has it.
        let answer = match reason {
            None => archive.describe(&mut request, id),
            Some(reason) => Deletion::whole(id, reason)
                .poll(archive, &mut request)
                .map(|files| files.map_or(Poll::Pending, |_| Poll::Ready(None))),
        };
        match answer {
            Ok(Poll::Pending) => self.in_flight = Some((id, reason, request)),
            Ok(Poll::Ready(found)) => self.on_answer(id, found),
            Err(error) if error.is_refusal(ErrorCode::UnknownRecording) => self.on_answer(id, None),
            Err(error) if error.is_refusal(ErrorCode::ActiveRecording) => {
                if let Some(entry) = self.entry(id) {
                    entry.backoff.failed(now_ns);
                }
            }
            Err(error) => {
                self.on_answer(id, None);
                return Err(error);
            }
        }
        Ok(())
    }

    fn on_answer(&mut self, recording_id: i64, found: Option<RecordingInfo>) {
        self.has_changed = true;
        if let Some(entry) = self.entry(recording_id) {
            let found = found.map(|it| [it.start_timestamp, it.shape.initial_term_id.into()]);
            // Another fingerprint means that the archive was replaced.
            entry.fingerprint = found.filter(|new| entry.fingerprint.is_none_or(|it| it == *new));
            entry.is_checked = true;
        }
    }

    fn store(&mut self, log: &RecordingLog) {
        self.has_changed = false;
        let any_snapshot = || log.recordings_before(i64::MAX).pop();
        let announced = (self.first_log == FirstLog::Announced).then_some(ANNOUNCED_LOG);
        let identity = LogIdentity {
            current: log.recording_id().or_else(any_snapshot),
            successor: self.successor.or(announced),
        };
        let listed = |it: &Entry| Some((it.recording_id, it.fingerprint?));
        let recordings: Vec<_> = self.entries.iter().filter_map(listed).collect();
        if let Some(part) = &mut self.part {
            part.set(list::encode(identity, &recordings));
        }
    }
}

impl Lease {
    pub(crate) fn id(&self) -> i64 {
        *self.0
    }
}

impl Entry {
    const fn new(recording_id: i64, state: State) -> Self {
        Self {
            recording_id,
            state,
            fingerprint: None,
            is_checked: false,
            backoff: BACKOFF,
        }
    }

    /// Brings the state up to date, and returns whether the entry stays in the list.
    fn sweep(&mut self, log: &RecordingLog) -> bool {
        let is_named = log.names(self.recording_id);
        match &self.state {
            State::Leased(by) if by.strong_count() > 0 => return !is_named,
            State::Leased(_) => self.state = State::Unwanted(Reason::Unused),
            State::Retired(next) if is_named || next.is_some_and(|it| !log.names(it)) => {
                return true;
            }
            State::Retired(_) => self.state = State::Unwanted(Reason::Replaced),
            State::Unwanted(_) => {}
        }
        !is_named && (self.fingerprint.is_some() || !self.is_checked)
    }

    /// Returns why the recording may be deleted, if an attempt is due.
    fn due(&self, now_ns: i64) -> Option<Reason> {
        let State::Unwanted(reason) = self.state else {
            return None;
        };
        let is_there = self.is_checked && self.fingerprint.is_some();
        (is_there && self.backoff.is_due(now_ns)).then_some(reason)
    }
}
