//! Finds the recordings of snapshots that were interrupted, so that the member can delete them.
//!
//! A kill, an election or a failed service can end a snapshot before the recording log names its
//! recordings. The archive may also hold recordings of other clusters and of applications, so a
//! recording is an orphan only if all of these conditions hold:
//!
//! - Its channel names this member as its [`Owner`](crate::snapshot::Owner).
//! - It is newer than the log's recording. Older ones belong to a log that an operator has replaced
//!   or whose recording log was lost, and they are the operator's to delete.
//! - It has stopped, and the recording log does not name it while no snapshot is in progress.

use super::{
    archive_link::{ArchiveLink, Request},
    context::ModuleContext,
    error::ModuleError,
};
use crate::snapshot::{MODULE_STREAM, SERVICE_STREAM};

/// A search through the archive, which is due at the start and after every snapshot. It also visits
/// recordings that were named before, because an election can remove a snapshot's entries.
#[derive(Debug)]
pub(super) struct OrphanSearch {
    owner: String,
    stream_ids: Vec<i32>,
    /// The index of the stream that is being searched, and the recording id at which that continues.
    cursor: (usize, i64),
    request: Request,
}

impl OrphanSearch {
    pub(super) fn new(context: &ModuleContext) -> Self {
        let defaults = vec![SERVICE_STREAM, MODULE_STREAM];
        Self {
            owner: context.snapshot_owner().to_string(),
            stream_ids: context.snapshot_stream_id.map_or(defaults, |id| vec![id]),
            cursor: (0, 0),
            request: Request::Unsent,
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.cursor.0 < self.stream_ids.len()
    }

    /// Starts again. An answer that is on its way is ignored, because it may describe a recording
    /// of a snapshot that is still in progress.
    pub(super) fn restart(&mut self) {
        (self.cursor, self.request) = ((0, 0), Request::Unsent);
    }

    /// Returns the next recording of this member that has stopped and is newer than the log's.
    pub(super) fn poll(
        &mut self,
        archive: &mut ArchiveLink,
        log_recording_id: Option<i64>,
    ) -> Result<Option<i64>, ModuleError> {
        let (index, next) = self.cursor;
        let Some(&stream_id) = self.stream_ids.get(index) else {
            return Ok(None);
        };
        let from = log_recording_id.map_or(i64::MAX, |log| next.max(log.saturating_add(1)));
        let found = archive.find_from(&mut self.request, from, (&self.owner, stream_id));
        if matches!(found, Ok(None)) {
            return Ok(None);
        }
        // An error ends the search of this stream, too.
        (self.cursor, self.request) = ((index + 1, 0), Request::Unsent);
        let Some(recording) = found?.flatten() else {
            return Ok(None);
        };
        self.cursor = (index, recording.recording_id.saturating_add(1));
        Ok((recording.stop_position >= 0).then_some(recording.recording_id))
    }
}
