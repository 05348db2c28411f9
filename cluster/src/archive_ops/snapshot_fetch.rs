//! Copies a snapshot from another archive, one recording after the other, for an install, a repair,
//! a standby snapshot or a backup. An attempt continues after what an earlier one has copied.

use std::{mem, task::Poll};

use taranis_archive::error::ErrorCode;
use taranis_runtime::mem::counters::CountersReader;

use super::{
    error::ArchiveOpError,
    fetch::{CompletedCopy, Fetch},
    link::ArchiveLink,
    replication::Origin,
    store::{Lease, Store},
};
use crate::storage::recording_log::{At, Part};

/// The number of consecutive rejections after which the copy starts over. The source may have purged
/// the position at which the copy of its log ends.
const REFUSALS_MAX: u32 = 3;

/// Identifies one snapshot in one archive.
///
/// A position or recording id alone would be ambiguous: members write different bytes for the same
/// state, and an emptied archive reuses its recording ids. No leader keeps its term after its archive
/// is emptied. Another member can, but its new recordings have other initial term ids, with which the
/// local archive refuses to extend a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) member_id: i32,
    pub(crate) leadership_term_id: i64,
    pub(crate) log_position: i64,
    pub(crate) timestamp: i64,
}

/// The local recordings that hold some or all of a snapshot. They outlive an attempt, and are deleted
/// when this is dropped, unless the recording log names them.
#[derive(Debug, Default)]
pub(crate) struct Copies {
    source: Option<Source>,
    /// The id of each recording in the source archive, and its copy.
    recordings: Vec<(i64, Lease)>,
    refusals: u32,
    /// Whether the last attempt has copied data and then failed.
    was_interrupted: bool,
}

/// One attempt to complete the [`Copies`]. Dropping it stops the archive's replication.
#[derive(Debug)]
pub(crate) struct SnapshotFetch {
    origin: Origin,
    /// How long a copy may make no progress.
    timeout_ns: i64,
    parts: Vec<Part>,
    /// The source's log recording, and the position up to which it is copied after the parts.
    log: Option<(i64, i64)>,
    complete: Vec<CompletedCopy>,
    copy: Option<Box<Fetch>>,
    has_grown: bool,
}

/// The local recordings of a complete snapshot.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) parts: Vec<Part>,
    pub(crate) log_recording_id: Option<i64>,
}

impl Source {
    pub(crate) const fn new(member_id: i32, leadership_term_id: i64, at: At) -> Self {
        Self {
            member_id,
            leadership_term_id,
            log_position: at.log_position,
            timestamp: at.timestamp,
        }
    }
}

impl Copies {
    /// Returns the copies that the previous process has left.
    pub(crate) fn left(source: Source, recordings: Vec<(i64, Lease)>) -> Self {
        Self {
            source: Some(source),
            recordings,
            ..Self::default()
        }
    }

    /// Begins an attempt to copy these parts of a snapshot. Copies of another one are dropped.
    pub(crate) fn fetch(
        &mut self,
        source: Source,
        parts: Vec<Part>,
        origin: Origin,
        timeout_ns: i64,
        store: &Store,
    ) -> SnapshotFetch {
        if self.resumable(store) != Some(source) {
            *self = Self::left(source, Vec::new());
        }
        SnapshotFetch {
            origin,
            timeout_ns,
            parts,
            log: None,
            complete: Vec::new(),
            copy: None,
            has_grown: false,
        }
    }

    /// Counts a sign that the copy cannot be continued.
    pub(crate) const fn on_refusal(&mut self) {
        self.refusals += 1;
    }

    /// Returns, once, whether the last attempt has failed after it had copied data. The next one should
    /// then go to the same source, because any other begins again.
    pub(crate) fn take_interruption(&mut self) -> bool {
        mem::take(&mut self.was_interrupted)
    }

    /// Returns the snapshot of which something is copied, if the copy can be continued.
    pub(crate) fn resumable(&self, store: &Store) -> Option<Source> {
        let is_lost = |it: &(i64, Lease)| store.fingerprint(&it.1) == Poll::Ready(None);
        let is_sound = !self.is_empty() && !self.recordings.iter().any(is_lost);
        self.source
            .filter(|_| is_sound && self.refusals < REFUSALS_MAX)
    }

    pub(crate) fn recordings(&self) -> &[(i64, Lease)] {
        &self.recordings
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.recordings.is_empty()
    }

    fn own(&self, theirs: i64) -> Option<i64> {
        let copy = self.recordings.iter().find(|it| it.0 == theirs);
        copy.map(|it| it.1.id())
    }
}

impl SnapshotFetch {
    /// Also copies the source's log up to a position.
    pub(crate) fn with_log(self, log: Option<(i64, i64)>) -> Self {
        Self { log, ..self }
    }

    /// Advances the copy. Once all recordings are complete, every call returns them.
    pub(crate) fn poll(
        &mut self,
        copies: &mut Copies,
        store: &mut Store,
        archive: &mut ArchiveLink,
        counters: &CountersReader,
        now_ns: i64,
    ) -> Result<Option<Fetched>, ArchiveOpError> {
        let parts = self.parts.iter().map(|it| (it.recording_id, None));
        let mut wanted = parts.chain(self.log.map(|(id, end)| (id, Some(end))));
        let Some((theirs, to)) = wanted.nth(self.complete.len()) else {
            return Ok(Some(self.fetched()));
        };
        let copy = self.copy.get_or_insert_with(|| {
            let (archive_id, origin) = (archive.archive_id(), self.origin.clone());
            let mut copy = Box::new(Fetch::new(archive_id, origin, theirs, to, self.timeout_ns));
            if let Some(recording_id) = copies.own(theirs) {
                tracing::info!(recording_id, "resuming an interrupted copy");
                copy.resume(archive_id, recording_id);
            }
            copy
        });
        let polled = copy.poll(archive, counters, now_ns);
        if let (None, Some(own)) = (copies.own(theirs), copy.recording_id()) {
            copies.recordings.push((theirs, store.lease(own)));
        }
        if copy.growth() > 0 {
            (self.has_grown, copies.refusals) = (true, 0);
        }
        match polled {
            Ok(None) => {}
            Ok(Some(complete)) => {
                self.complete.push(complete);
                self.copy = None;
            }
            Err(error) => {
                // A broken connection says nothing about the local copy.
                let is_break = matches!(error, ArchiveOpError::NotCopied { .. })
                    || error.is_refusal(ErrorCode::ReplicationConnectionFailure);
                copies.refusals += u32::from(!is_break);
                copies.was_interrupted = self.has_grown && is_break;
                return Err(error);
            }
        }
        Ok(None)
    }

    fn fetched(&self) -> Fetched {
        let local = |(part, copy): (&Part, &CompletedCopy)| Part {
            recording_id: copy.id,
            end: Some(copy.end),
            ..*part
        };
        Fetched {
            parts: self.parts.iter().zip(&self.complete).map(local).collect(),
            log_recording_id: self.complete.get(self.parts.len()).map(|it| it.id),
        }
    }
}
