//! Deletes the recordings that a member or a backup node has made and no longer needs, even if its
//! process is killed in between.
//!
//! | A recording that is | is listed by | and deleted after |
//! |---|---|---|
//! | being made | [`Garbage::hold`] | [`Garbage::discard`] or a restart |
//! | part of a log that is replaced | [`Garbage::prepare_replacement`] | [`Garbage::discard`] or a restart |
//! | part of a damaged snapshot | [`Garbage::prepare_removal`] | [`Garbage::discard`] or a restart |
//!
//! The list is stored in `garbage.dat`. A recording is deleted only if this node has listed it, the
//! archive still has the very same recording, and the recording log on disk does not name it.

mod file;

use std::{path::Path, task::Poll};

use taranis_archive::error::ErrorCode;
use taranis_runtime::{
    io::{BlockingOps, Completion, Disk, FileOps},
    retry_backoff::RetryBackoff,
};

use self::file::{FILE_NAME, Fingerprint, Witnesses};
use super::{
    error::ArchiveOpError,
    link::{ArchiveLink, RecordingInfo, Request},
};
use crate::storage::{
    damage,
    file_writer::{self, FileWriter},
    recording_log::RecordingLog,
};

/// Paces the attempts to delete a recording that is still being written or replayed.
const BACKOFF: RetryBackoff = RetryBackoff::forgiving(100_000_000, 60_000_000_000);
/// The interval at which recordings that the recording log now names are dropped from the list.
const SWEEP_INTERVAL_NS: i64 = 10_000_000;

/// The list of recordings that may have to be deleted. `Garbage::default()` has no file, so its
/// list is lost when the process ends.
#[derive(Debug, Default)]
pub(crate) struct Garbage {
    entries: Vec<Entry>,
    /// A recording that is named by the new recording log which is about to replace the present
    /// one.
    successor: Option<i64>,
    in_flight: Option<(i64, Operation, Request)>,
    sweep_ns: i64,
    writer: Option<FileWriter<()>>,
    /// The contents of the file once the writer is idle.
    image: Vec<u8>,
    has_changed: bool,
}

#[derive(Debug)]
struct Entry {
    recording_id: i64,
    state: State,
    fingerprint: Option<Fingerprint>,
    /// Whether this process has seen the recording in the archive.
    is_checked: bool,
    backoff: RetryBackoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    InUse,
    /// The recording log still names the recording, but is about to forget it or to be replaced.
    Outgoing,
    Unwanted,
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    Describe,
    Purge,
}

impl Garbage {
    /// Reads the list that the previous process left. `is_resumed` selects the recordings that this
    /// process continues to use. An unreadable file counts as empty, so its recordings are never
    /// deleted and only waste disk space.
    pub(crate) fn open(
        disk: &dyn Disk,
        directory: &Path,
        log: &RecordingLog,
        is_resumed: impl Fn(i64) -> bool,
    ) -> Self {
        let image = damage::read_words(disk, &directory.join(FILE_NAME));
        let found = file::decode(&image, log).into_iter();
        let found = found.filter(|(id, _)| !log.names(*id) && !is_resumed(*id));
        let entry = |(recording_id, fingerprint)| Entry {
            fingerprint: Some(fingerprint),
            ..Entry::new(recording_id, State::Unwanted)
        };
        Self {
            entries: found.map(entry).collect(),
            writer: Some(FileWriter::new(directory.to_owned(), FILE_NAME)),
            has_changed: !image.is_empty(),
            image,
            ..Self::default()
        }
    }

    /// Notes recordings that are being made, so that a restart deletes them unless the recording
    /// log names them by then.
    pub(crate) fn hold(&mut self, recordings: impl IntoIterator<Item = i64>) {
        for recording_id in recordings {
            self.set(recording_id, State::InUse);
        }
    }

    /// Deletes these recordings unless the recording log names them.
    pub(crate) fn discard(&mut self, recordings: impl IntoIterator<Item = i64>) {
        for recording_id in recordings {
            self.set(recording_id, State::Unwanted);
        }
    }

    /// Notes the recordings of a recording log that is about to be replaced by one which names
    /// `successor`. Returns whether the note is on disk, which it must be before the replacement.
    pub(crate) fn prepare_replacement(&mut self, outgoing: &[i64], successor: Option<i64>) -> bool {
        if self.successor != successor {
            (self.successor, self.has_changed) = (successor, true);
            self.prepare_removal(outgoing);
        }
        self.is_stored()
    }

    /// Notes recordings that the recording log is about to forget. It must not forget them before
    /// [`Self::is_stored`].
    pub(crate) fn prepare_removal(&mut self, outgoing: &[i64]) {
        for recording_id in outgoing {
            self.set(*recording_id, State::Outgoing);
        }
    }

    /// Whether the file lists every recording.
    pub(crate) fn is_stored(&self) -> bool {
        !self.has_changed && self.is_checked() && self.is_idle()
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

    fn remove(&mut self, recording_id: i64) {
        self.entries.retain(|it| it.recording_id != recording_id);
        self.has_changed = true;
    }

    /// Whether every listed recording has been found in the archive.
    pub(crate) fn is_checked(&self) -> bool {
        self.entries.iter().all(|entry| entry.is_checked)
    }

    /// Whether a recording is still to be deleted.
    pub(crate) fn has_unwanted(&self) -> bool {
        self.entries.iter().any(|it| it.state == State::Unwanted)
    }

    /// Whether no write of the file is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.writer.as_ref().is_none_or(FileWriter::is_idle)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns whether the deletion of an unwanted recording may be tried at `now_ns`.
    pub(crate) fn has_due(&self, now_ns: i64) -> bool {
        let mut unwanted = self.entries.iter().filter(|it| it.state == State::Unwanted);
        unwanted.any(|it| it.backoff.is_due(now_ns))
    }

    /// Whether any archive request or disk write is pending.
    pub(crate) fn is_busy(&self) -> bool {
        self.in_flight.is_some() || self.has_changed || !self.is_checked() || !self.is_idle()
    }

    /// Consumes an I/O completion if it belongs to this file, and returns it otherwise.
    pub(crate) fn take(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
        blocking_ops: &mut BlockingOps,
    ) -> Option<Completion> {
        match &mut self.writer {
            Some(writer) => writer.take(completion, files, blocking_ops),
            None => Some(completion),
        }
    }

    /// Continues to write the file. A failure does not stop the node, because a full disk must not
    /// keep it from deleting recordings, and an outdated file is harmless.
    pub(crate) fn work(&mut self, files: &mut FileOps, blocking_ops: &mut BlockingOps) {
        if let Some(writer) = &mut self.writer
            && let Err(failed) = writer.work(files, blocking_ops)
        {
            tracing::warn!("{failed}; unused recordings may remain if this process is killed");
            self.writer = None;
        }
    }

    /// Does one duty cycle's work with the archive. `may_delete` must be false while a snapshot is
    /// being taken, because that snapshot may come to name a discarded recording of a service.
    ///
    /// # Errors
    /// The archive has rejected a request. That recording is left alone.
    pub(crate) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        (log, may_delete): (&RecordingLog, bool),
        now_ns: i64,
    ) -> Result<(), ArchiveOpError> {
        self.advance(archive, now_ns)?;
        let has_work = self.has_changed || !self.entries.is_empty();
        // Wait while the recording log is being written: its file may still name a recording that
        // is already gone from the entries in memory.
        if !has_work || self.in_flight.is_some() || !log.is_idle() {
            return Ok(());
        }
        if now_ns >= self.sweep_ns {
            self.sweep_ns = now_ns.saturating_add(SWEEP_INTERVAL_NS);
            let before = self.entries.len();
            self.entries
                .retain(|it| it.state == State::Outgoing || !log.names(it.recording_id));
            self.has_changed |= self.entries.len() < before;
        }
        if self.has_changed && self.is_checked() && self.is_idle() {
            self.store(log);
        }
        self.in_flight = self.next_operation(log, may_delete, now_ns);
        self.advance(archive, now_ns)?;
        // If the request could not be sent, the next duty cycle chooses the operation again.
        self.in_flight
            .take_if(|(.., request)| matches!(request, Request::Unsent));
        Ok(())
    }

    fn next_operation(
        &self,
        log: &RecordingLog,
        may_delete: bool,
        now_ns: i64,
    ) -> Option<(i64, Operation, Request)> {
        if let Some(entry) = self.entries.iter().find(|entry| !entry.is_checked) {
            return Some((entry.recording_id, Operation::Describe, Request::Unsent));
        }
        let is_due = |it: &&Entry| {
            it.state == State::Unwanted && it.backoff.is_due(now_ns) && !log.names(it.recording_id)
        };
        let entry = self.entries.iter().filter(|_| may_delete).find(is_due)?;
        Some((entry.recording_id, Operation::Purge, Request::Unsent))
    }

    /// Sends the pending request, or handles its response.
    fn advance(&mut self, archive: &mut ArchiveLink, now_ns: i64) -> Result<(), ArchiveOpError> {
        let Some((id, operation, mut request)) = self.in_flight.take() else {
            return Ok(());
        };
        // The option is the fingerprint of the recording if the archive still has it.
        let answer = match operation {
            Operation::Describe => archive.describe(&mut request, id).map(|answer| {
                let fingerprint =
                    |it: RecordingInfo| [it.start_timestamp, it.shape.initial_term_id.into()];
                answer.map(|recording| recording.map(fingerprint))
            }),
            Operation::Purge => archive
                .ask(&mut request, |session| session.purge_recording(id))
                .map(|answer| answer.map_or(Poll::Pending, |_| Poll::Ready(None))),
        };
        match answer {
            Ok(Poll::Pending) => self.in_flight = Some((id, operation, request)),
            Ok(Poll::Ready(Some(fingerprint))) => self.on_found(id, fingerprint),
            Ok(Poll::Ready(None)) => {
                if matches!(operation, Operation::Purge) {
                    tracing::info!(recording_id = id, "deleted an unused recording");
                }
                self.remove(id);
            }
            Err(error) if error.is_refusal(ErrorCode::UnknownRecording) => self.remove(id),
            Err(error) if error.is_refusal(ErrorCode::ActiveRecording) => {
                if let Some(entry) = self.entry(id) {
                    entry.backoff.failed(now_ns);
                }
            }
            Err(error) => {
                self.remove(id);
                return Err(error);
            }
        }
        Ok(())
    }

    fn on_found(&mut self, recording_id: i64, fingerprint: Fingerprint) {
        self.has_changed = true;
        let Some(entry) = self.entry(recording_id) else {
            return;
        };
        entry.is_checked = true;
        if *entry.fingerprint.get_or_insert(fingerprint) != fingerprint {
            // The archive was replaced, and this is a different recording.
            self.remove(recording_id);
        }
    }

    fn store(&mut self, log: &RecordingLog) {
        self.has_changed = false;
        let any_snapshot = || log.recordings_before(i64::MAX).pop();
        let witnesses = Witnesses {
            current: log.recording_id().or_else(any_snapshot),
            successor: self.successor,
        };
        let listed = |it: &Entry| Some((it.recording_id, it.fingerprint?));
        let recordings: Vec<_> = self.entries.iter().filter_map(listed).collect();
        let image = file::encode(witnesses, &recordings);
        if let Some(writer) = &mut self.writer
            && image != self.image
        {
            self.image.clone_from(&image);
            writer.stage([file_writer::Step::Replace { image }], None);
        }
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
}
