//! Finds the recordings of snapshots that were interrupted, so that the member can delete them.
//!
//! A kill, an election or a failed service can end a snapshot before the recording log names its
//! recordings. The archive may also hold recordings of other clusters and of applications, so a
//! recording is an orphan only if all of these conditions hold:
//!
//! - Its channel names this member as its [`Owner`](crate::archive_ops::snapshot::Owner).
//! - It is newer than the log's recording. Older ones belong to a log that an operator has replaced
//!   or whose recording log was lost, and they are the operator's to delete.
//! - It has stopped, and the recording log does not name it while no snapshot is in progress.
//!
//! [`ServiceRecordings`] identifies the recordings that this search cannot find.

use std::{mem, task::Poll};

use super::ServiceRecordings;
use crate::{
    archive_ops::{
        link::Request,
        snapshot::{MODULE_STREAM, SERVICE_STREAM},
    },
    module::{
        component::{Component, Create, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
    },
};

needs! {
    struct OrphanSearchNeeds;
    mut: archive, services, garbage, control, faults;
    ref: recording_log, aeron, context, recording, now;
}

/// A search through the archive, which is due at the start, after every snapshot, and when a
/// recording that may be an orphan is damaged. It asks only for recordings that it has not seen yet.
#[derive(Debug)]
pub(crate) struct OrphanSearch {
    owner: String,
    /// Each snapshot stream id, and the recording id below which all its recordings are known to
    /// have stopped.
    streams: Vec<(i32, i64)>,
    /// The index of the stream being searched, and the recording id at which the search continues.
    cursor: (usize, i64),
    /// Whether the search has passed an active recording on this stream, which the next search must
    /// revisit.
    has_passed_active: bool,
    /// The recordings that the recording log named when they were seen. They are checked again
    /// after each search, because an election can remove a snapshot's entries.
    named: Vec<i64>,
    request: Request,
    services: ServiceRecordings,
}

impl Create for OrphanSearch {
    fn new(needs: &mut OrphanSearchNeeds<'_>) -> Self {
        needs.control.set(Activity::OrphanSearch, true);
        let context = needs.context;
        let defaults = vec![SERVICE_STREAM, MODULE_STREAM];
        let stream_ids = context.snapshot_stream_id.map_or(defaults, |id| vec![id]);
        Self {
            owner: context.snapshot_owner().to_string(),
            streams: stream_ids.into_iter().map(|id| (id, 0)).collect(),
            cursor: (0, 0),
            has_passed_active: false,
            named: Vec::new(),
            request: Request::Unsent,
            services: ServiceRecordings::default(),
        }
    }
}

impl Component for OrphanSearch {
    type Needs<'a> = OrphanSearchNeeds<'a>;

    #[inline]
    fn due(&self, needs: &OrphanSearchNeeds<'_>) -> Due {
        let is_taking = needs.control.has(Activity::Snapshot);
        Due::busy_if(self.is_busy() || is_taking || self.services.has_work(needs))
    }

    fn poll(&mut self, needs: &mut OrphanSearchNeeds<'_>) -> Result<usize, ModuleError> {
        let is_taking = needs.control.has(Activity::Snapshot);
        let work = !is_taking && self.services.has_work(needs);
        let searched = self.search(needs, is_taking);
        needs.faults.check(searched);
        needs.control.set(Activity::OrphanSearch, self.is_busy());
        Ok(work.into())
    }

    /// The search goes on, and finds what an abandoned snapshot has left.
    fn on_election(&mut self, _: i64, _: &mut OrphanSearchNeeds<'_>) {}

    fn on_event(
        &mut self,
        event: &Event,
        needs: &mut OrphanSearchNeeds<'_>,
    ) -> Result<(), ModuleError> {
        if matches!(event, Event::UnnamedRecordingDamaged) {
            self.begin_stream(0);
            needs.control.set(Activity::OrphanSearch, true);
        }
        Ok(())
    }
}

impl OrphanSearch {
    fn is_busy(&self) -> bool {
        self.cursor.0 < self.streams.len()
    }

    /// Continues the search, and schedules the orphans that it finds for deletion. `is_taking` is
    /// whether a snapshot is in progress.
    fn search(
        &mut self,
        needs: &mut OrphanSearchNeeds<'_>,
        is_taking: bool,
    ) -> Result<(), ModuleError> {
        self.services.poll(needs, is_taking);
        if is_taking {
            // Restart the search, because a response in flight may describe a recording of the
            // snapshot in progress.
            self.begin_stream(0);
            return Ok(());
        }
        if !self.is_busy() {
            return Ok(());
        }
        let found = self.next_stopped(needs);
        let mut candidates = Vec::from_iter(found.as_ref().ok().copied().flatten());
        if !self.is_busy() {
            candidates.extend(mem::take(&mut self.named));
        }
        for recording_id in candidates {
            if !needs.recording_log.names(recording_id) {
                needs.garbage.discard([recording_id]);
            } else if !self.named.contains(&recording_id) {
                self.named.push(recording_id);
            }
        }
        found.map(drop)
    }

    fn begin_stream(&mut self, index: usize) {
        (self.cursor, self.request) = ((index, 0), Request::Unsent);
        self.has_passed_active = false;
    }

    /// Returns this member's next recording that has stopped and is newer than the log recording.
    fn next_stopped(
        &mut self,
        needs: &mut OrphanSearchNeeds<'_>,
    ) -> Result<Option<i64>, ModuleError> {
        let (index, next) = self.cursor;
        let Some((stream_id, seen_below)) = self.streams.get_mut(index) else {
            return Ok(None);
        };
        let after = |log: i64| next.max(*seen_below).max(log.saturating_add(1));
        let from = needs.recording.id().map_or(i64::MAX, after);
        let wanted = (&*self.owner, *stream_id);
        let recording = match needs.archive.find_from(&mut self.request, from, wanted) {
            Ok(Poll::Pending) => return Ok(None),
            Ok(Poll::Ready(Some(recording))) => recording,
            // An error ends the search of this stream, too.
            ended => {
                self.begin_stream(index + 1);
                return Ok(ended.map(|_| None)?);
            }
        };
        let next = recording.recording_id.saturating_add(1);
        (self.cursor, self.request) = ((index, next), Request::Unsent);
        let has_stopped = recording.stop_position >= 0;
        self.has_passed_active |= !has_stopped;
        if !self.has_passed_active {
            *seen_below = next;
        }
        Ok(has_stopped.then_some(recording.recording_id))
    }
}
