//! Finds the recordings of snapshots that were interrupted.
//!
//! A kill, an election or a failed service can end a snapshot before the recording log names its
//! recordings. The archive may also hold recordings of other clusters and of applications, so a
//! recording is an orphan only if all of these conditions hold:
//!
//! - Its channel names this member as its [`Owner`]. A Taranis archive judges that by a hash, which
//!   outlasts damage to the channel (07 §9.1).
//! - It is newer than the log's recording. Older ones belong to a log that an operator has replaced
//!   or whose recording log was lost, and they are the operator's to delete.
//! - The recording log does not name it while no snapshot is in progress.
//! - It has stopped, or no later search can find it, because the log's recording is about to be replaced.

use std::{collections::BTreeSet, task::Poll};

use crate::{
    archive_ops::{
        error::ArchiveOpError,
        link::{ArchiveLink, Request},
        snapshot::Owner,
    },
    storage::recording_log::RecordingLog,
};

/// A search through the archive. It asks only for recordings that it has not seen yet.
#[derive(Debug, Default)]
pub(super) struct OrphanSearch {
    owner: String,
    /// Each snapshot stream id, and the recording id below which all its recordings are known to
    /// have stopped.
    streams: Vec<(i32, i64)>,
    /// The index of the stream being searched, and the recording id at which the search continues.
    cursor: (usize, i64),
    /// Whether the search has passed an active recording on this stream, which the next search must
    /// revisit.
    has_passed_active: bool,
    /// Whether this search also takes the recordings that are still active.
    is_last: bool,
    /// The recordings that were no orphans so far. They are checked after each search, because an
    /// election can remove a snapshot's entries.
    candidates: Vec<i64>,
    request: Request,
}

impl OrphanSearch {
    pub(super) fn new(owner: Owner, stream_ids: &[i32]) -> Self {
        Self {
            owner: owner.to_string(),
            streams: stream_ids.iter().map(|id| (*id, 0)).collect(),
            ..Self::default()
        }
    }

    pub(super) const fn is_busy(&self) -> bool {
        self.cursor.0 < self.streams.len()
    }

    pub(super) fn restart(&mut self) {
        self.begin_stream(0);
    }

    /// Begins the last search that sees the present recordings.
    pub(super) fn restart_as_last(&mut self) {
        self.is_last = true;
        self.restart();
    }

    /// Continues the search, and returns the orphans at its end.
    pub(super) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        log: &RecordingLog,
        log_recording_id: Option<i64>,
    ) -> Result<Vec<i64>, ArchiveOpError> {
        if !self.is_busy() {
            return Ok(Vec::new());
        }
        let next = self.next_candidate(archive, log_recording_id)?;
        self.candidates.extend(next);
        if self.is_busy() {
            return Ok(Vec::new());
        }
        self.is_last = false;
        // A search revisits what follows an active recording.
        self.candidates.sort_unstable();
        self.candidates.dedup();
        let named: BTreeSet<_> = log.recordings().collect();
        Ok(self
            .candidates
            .extract_if(.., |it| !named.contains(it))
            .collect())
    }

    fn begin_stream(&mut self, index: usize) {
        (self.cursor, self.request) = ((index, 0), Request::Unsent);
        self.has_passed_active = false;
    }

    /// Returns this member's next recording that is newer than the log recording, if it may be an orphan.
    fn next_candidate(
        &mut self,
        archive: &mut ArchiveLink,
        log_recording_id: Option<i64>,
    ) -> Result<Option<i64>, ArchiveOpError> {
        let (index, next) = self.cursor;
        let Some((stream_id, seen_below)) = self.streams.get_mut(index) else {
            return Ok(None);
        };
        let after = |log: i64| next.max(*seen_below).max(log.saturating_add(1));
        let from = log_recording_id.map_or(i64::MAX, after);
        let recording = match archive.find_from(&mut self.request, from, &self.owner, *stream_id) {
            Ok(Poll::Pending) => return Ok(None),
            Ok(Poll::Ready(Some(recording))) => recording,
            // An error ends the search of this stream, too.
            ended => {
                self.begin_stream(index + 1);
                return ended.map(|_| None);
            }
        };
        let next = recording.recording_id.saturating_add(1);
        (self.cursor, self.request) = ((index, next), Request::Unsent);
        let has_stopped = recording.stop_position >= 0;
        self.has_passed_active |= !has_stopped;
        if !self.has_passed_active {
            *seen_below = next;
        }
        Ok((has_stopped || self.is_last).then_some(recording.recording_id))
    }
}
