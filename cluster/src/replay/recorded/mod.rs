//! The log and the snapshots in the directories of a member or a backup, read in place (`RecordedLog`).

mod batch;
mod error;
mod event;
mod events;
mod files;
pub mod snapshot;

use std::{path::Path, sync::Arc};

use self::files::Files;
pub use self::{
    error::ReplayError,
    event::{Event, EventKind},
    events::Events,
};
use crate::{
    archive_ops::snapshot::SnapshotReplay,
    service::Role,
    storage::recording_log::{At, SnapshotSet},
};

/// The log in the directories of a member or a backup, and the part of it to read or replay.
///
/// The directories may be those of Taranis or of Aeron, and their node may be running. Nothing is
/// written to them. By default, the whole log is used, as far as the files show it to be committed.
#[derive(Clone, Debug)]
#[must_use]
#[non_exhaustive]
pub struct RecordedLog {
    files: Arc<Files>,
    snapshot: Option<i64>,
    until_position: i64,
    until_time: i64,
    has_uncommitted: bool,
    pub(crate) service_id: i32,
    pub(crate) role: Role,
}

impl RecordedLog {
    /// Opens a node's `cluster.dir` and `archive.dir`.
    ///
    /// # Errors
    /// [`ReplayError::Files`] if they cannot be read, or if the archive lacks the node's log.
    pub fn open(
        cluster_dir: impl AsRef<Path>,
        archive_dir: impl AsRef<Path>,
    ) -> Result<Self, ReplayError> {
        let files = Files::read(cluster_dir.as_ref(), archive_dir.as_ref(), 0)?;
        Ok(Self {
            // A log that an operator has begun from a snapshot makes no sense without it.
            snapshot: files.is_seeded.then_some(0),
            files,
            until_position: i64::MAX,
            until_time: i64::MAX,
            has_uncommitted: false,
            service_id: 0,
            role: Role::Follower,
        })
    }

    /// Returns the log positions of the snapshots, oldest first.
    pub fn snapshots(&self) -> Vec<i64> {
        let sets = self.files.snapshots(self.service_id).iter();
        sets.map(|set| set.at.log_position).collect()
    }

    /// Returns the number of bytes at the end of the log that are not known to be committed.
    pub fn uncommitted_length(&self) -> i64 {
        self.files.end - self.files.committed
    }

    /// Starts from the snapshot at this log position, instead of the beginning.
    pub const fn with_snapshot(mut self, position: i64) -> Self {
        self.snapshot = Some(position);
        self
    }

    /// Ends with the last event whose [position](Event::position) is at most this one.
    pub const fn until_position(mut self, position: i64) -> Self {
        self.until_position = position;
        self
    }

    /// Ends before the first event that is later than this cluster time.
    pub const fn until_time(mut self, time: i64) -> Self {
        self.until_time = time;
        self
    }

    /// Also uses the end of the log that is not known to be committed. A later leader may have
    /// replaced it.
    pub const fn with_uncommitted(mut self) -> Self {
        self.has_uncommitted = true;
        self
    }

    /// Replays the service with this id, on a node that has several. The default is 0.
    pub const fn with_service_id(mut self, service_id: i32) -> Self {
        self.service_id = service_id;
        self
    }

    /// Sets the role that a replayed service sees. The default is `Follower`, as after a restart. A
    /// service that responds only while it leads needs `Leader`, and then does whatever else it does
    /// in that role.
    pub const fn with_role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    /// Returns a reader of the events after the chosen snapshot, or else of all that are not purged.
    ///
    /// # Errors
    /// [`ReplayError::NoSnapshot`], or [`ReplayError::Purged`] if the log does not continue it.
    pub fn events(&self) -> Result<Events, ReplayError> {
        match self.chosen()? {
            Some(set) => Events::new(self, set.at.log_position, set.at.timestamp),
            None => Events::new(self, self.start(), 0),
        }
    }

    /// Like [`Self::events`], but leaves out most of the events that end before `position` or are earlier than the
    /// cluster time `time`, without reading them. Less than one term buffer of those remains.
    ///
    /// # Errors
    /// Fails like [`Self::events`].
    pub fn events_near(&self, position: i64, time: i64) -> Result<Events, ReplayError> {
        let is_before = |at: i64, then: i64| at < position || then < time;
        let place = |set: &SnapshotSet| (set.at.log_position, set.at.timestamp);
        let first = self.chosen()?.map_or_else(|| (self.start(), 0), place);
        let snapshots = self.files.snapshots(self.service_id).iter().map(place);
        let is_usable = |it: &(i64, i64)| is_before(it.0, it.1) && self.ensure_kept(it.0).is_ok();
        let mut start = snapshots.filter(is_usable).fold(first, Ord::max);
        // Each term buffer begins with an entry, and the cluster time does not go back.
        let length = self
            .files
            .log()
            .map_or(i64::MAX, |it| it.geometry.shape().term_length().into());
        let (mut low, mut high) = (start.0 / length, self.limit() / length);
        if position <= 0 && time == i64::MIN {
            high = low;
        }
        while low < high {
            let middle = high - (high - low) / 2;
            match self.first_timed_from(middle * length) {
                Some((at, then)) if is_before(at, then) => {
                    (low, start) = (middle, (middle * length, then))
                }
                _ => high = middle - 1,
            }
        }
        Events::new(self, start.0, start.1)
    }

    /// Returns the position and the time of the first event from a position on that has a time of its own, if it can
    /// be read. The reader that comes to damage reports it.
    fn first_timed_from(&self, position: i64) -> Option<(i64, i64)> {
        let mut events = Events::new(self, position, i64::MIN).ok()?;
        loop {
            let event = events.read().ok()??;
            if event.time != i64::MIN {
                return Some((event.position, event.time));
            }
        }
    }

    /// Returns the position of the chosen snapshot.
    pub(crate) const fn snapshot(&self) -> Option<i64> {
        self.snapshot
    }

    /// Returns the position up to which the log is known to be committed.
    pub(crate) fn committed(&self) -> i64 {
        self.files.committed
    }

    /// Reads what a start needs: the newest snapshot and the log after it. Returns the log's end.
    pub(crate) fn verify(mut self) -> Result<i64, ReplayError> {
        self.snapshot = self.snapshots().pop();
        let mut sets =
            (0..crate::module::SERVICES_MAX as i32).flat_map(|id| self.files.snapshots(id));
        let newest = sets.rfind(|set| Some(set.at.log_position) == self.snapshot);
        for part in newest.iter().flat_map(|set| &set.parts) {
            self.files.pieces(*part)?;
        }
        let (_, mut events) = self.clone().with_uncommitted().for_replay()?;
        let mut end = self.snapshot.unwrap_or(0);
        while let Some(event) = events.read()? {
            end = event.position;
        }
        Ok(end)
    }

    /// Returns what a replay needs: the service's part of the snapshot, and the events after it.
    pub(crate) fn for_replay(&self) -> Result<(Option<(At, SnapshotReplay)>, Events), ReplayError> {
        let Some(set) = self.chosen()? else {
            return self
                .ensure_kept(0)
                .and_then(|()| Ok((None, self.events()?)));
        };
        let pieces = self.pieces(set, self.service_id)?;
        Ok((Some((set.at, pieces)), self.events()?))
    }

    fn pieces(&self, set: &SnapshotSet, service_id: i32) -> Result<SnapshotReplay, ReplayError> {
        match set.parts.iter().find(|part| part.service_id == service_id) {
            Some(part) => self.files.pieces(*part),
            None => Err(self.no_snapshot()),
        }
    }

    fn chosen(&self) -> Result<Option<&SnapshotSet>, ReplayError> {
        let Some(position) = self.snapshot else {
            return Ok(None);
        };
        let mut sets = self.files.snapshots(self.service_id).iter();
        let set = sets.find(|set| set.at.log_position == position);
        set.map(Some).ok_or_else(|| self.no_snapshot())
    }

    fn no_snapshot(&self) -> ReplayError {
        ReplayError::NoSnapshot {
            position: self.snapshot,
            snapshots: self.snapshots(),
        }
    }

    fn start(&self) -> i64 {
        self.files.log().map_or(0, |log| log.start_position)
    }

    /// Returns the position before which frames may begin.
    #[inline]
    fn limit(&self) -> i64 {
        if self.has_uncommitted {
            self.files.end
        } else {
            self.files.committed
        }
    }

    /// Fails if the log has been purged at this position.
    ///
    /// # Errors
    /// [`ReplayError::Purged`], which names the range and the snapshots.
    pub fn ensure_kept(&self, position: i64) -> Result<(), ReplayError> {
        // A backup may have a snapshot, and none of the log yet.
        let oldest = || self.snapshots().first().copied().unwrap_or(0);
        let start = self.files.log().map_or_else(oldest, |it| it.start_position);
        if position >= start {
            return Ok(());
        }
        Err(ReplayError::Purged {
            from: position,
            to: start,
            snapshots: self.snapshots(),
        })
    }
}
