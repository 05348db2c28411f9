//! What the directories of a member or a backup say about their log, read without changing them.

use std::{
    error::Error,
    io::ErrorKind,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use taranis_archive::{
    catalog::Recording,
    client::{ReadError, RecordingReader},
    sums::scan::first_damage,
};
use taranis_runtime::{
    io::{Durability, OsDisk},
    mem::mark_file::layout::cluster::COMPONENT_TYPE,
};

use super::error::ReplayError;
use crate::{
    admin::local::{
        error::of_file,
        files::{MODULE_MARK, mark_at, verified_log},
        plan::{ArchiveCatalog, end_of},
    },
    archive_ops::snapshot::SnapshotReplay,
    consensus::{codecs::mark::ClusterComponentType, protocol::NodeStateEntry},
    service::mark_name,
    storage::{
        mark::failed_entry_in,
        node_state,
        recording_log::{Part, RecordingLog, SnapshotSet},
    },
};

type Cause = Box<dyn Error + Send + Sync>;

/// One reading of the two directories.
#[derive(Debug)]
pub(super) struct Files {
    cluster_dir: PathBuf,
    archive_dir: PathBuf,
    catalog: ArchiveCatalog,
    log: Option<Recording>,
    /// The valid snapshots for each number of services from 1, oldest first.
    snapshots: Vec<Vec<SnapshotSet>>,
    pub(super) is_seeded: bool,
    /// The position after the last whole frame, and the one up to which the log is known to be committed.
    pub(super) end: i64,
    pub(super) committed: i64,
}

impl Files {
    /// Reads the directories. The log is known to have a frame boundary at `known`.
    pub(super) fn read(
        cluster_dir: &Path,
        archive_dir: &Path,
        known: i64,
    ) -> Result<Arc<Self>, ReplayError> {
        // A running node records data before it names it, so the files are read in the other order.
        let state = node_state::inspect(&OsDisk, cluster_dir).map_err(of_file(cluster_dir))?;
        let entries = verified_log(cluster_dir)?;
        let entries = RecordingLog::decode(cluster_dir, &entries, Durability::Taken);
        let entries = entries.map_err(of_file(cluster_dir))?;
        let catalog = ArchiveCatalog::read(archive_dir)?;
        let log = entries.recording_id().map(|id| catalog.log(id).cloned());
        let log = log.transpose()?;
        let end = log
            .as_ref()
            .map_or(Ok(0), |it| end_of(it, archive_dir, known));
        let end = end.map_err(of_file(archive_dir))?;
        let mark = mark_at(cluster_dir, MODULE_MARK)?;
        let component = mark.and_then(|mark| mark.get32(COMPONENT_TYPE));
        let committed = if component == Some(ClusterComponentType::Backup as i32) {
            end
        } else {
            // A seeded log has no recording yet, and the failed entry belongs to the old log.
            let failed = entries
                .recording_id()
                .map_or(0, |_| failed_entry(cluster_dir));
            known_commit(&entries, state.map(|(_, entry)| entry), end).max(failed)
        };
        let of_services = |count| entries.snapshots(count).into_iter().rev().collect();
        Ok(Arc::new(Self {
            cluster_dir: cluster_dir.to_owned(),
            archive_dir: archive_dir.to_owned(),
            catalog,
            log,
            snapshots: (1..=crate::module::SERVICES_MAX).map(of_services).collect(),
            is_seeded: entries.is_seeded(),
            end,
            committed: committed.min(end),
        }))
    }

    pub(super) fn reread(&self, known: i64) -> Result<Arc<Self>, ReplayError> {
        Self::read(&self.cluster_dir, &self.archive_dir, known)
    }

    pub(super) const fn log(&self) -> Option<&Recording> {
        self.log.as_ref()
    }

    /// Returns the snapshots that have a part of this service, oldest first.
    pub(super) fn snapshots(&self, service_id: i32) -> &[SnapshotSet] {
        let index = usize::try_from(service_id).ok();
        let sets = index.and_then(|index| self.snapshots.get(index));
        sets.map_or(&[], Vec::as_slice)
    }

    /// Verifies one part of a snapshot, and returns a reader of its pieces.
    pub(super) fn pieces(&self, part: Part) -> Result<SnapshotReplay, ReplayError> {
        let id = part.recording_id;
        let recording = self
            .catalog
            .decoded()
            .get(id)
            .filter(|_| self.catalog.has(id, part.end));
        let Some((recording, stop)) = recording.and_then(|it| Some((it, it.stop?))) else {
            let fault = format!("recording {id} of the snapshot is missing or incomplete");
            return Err(of_file(&self.archive_dir)(fault).into());
        };
        let start = recording.start_position;
        match self.first_damage(recording, start..stop.position)? {
            Some(damage) => Err(self.mismatch(recording, damage)),
            None => Ok(SnapshotReplay::in_place(id, self.reader(recording, start)?)),
        }
    }

    pub(super) fn reader(
        &self,
        recording: &Recording,
        position: i64,
    ) -> Result<RecordingReader, ReplayError> {
        let opened = RecordingReader::open(&self.archive_dir, recording.descriptor(), position);
        Ok(opened.map_err(of_file(&self.archive_dir))?)
    }

    pub(super) fn first_damage(
        &self,
        recording: &Recording,
        range: Range<i64>,
    ) -> Result<Option<Range<i64>>, ReplayError> {
        let found = first_damage(self.catalog.decoded(), &self.archive_dir, recording, range);
        Ok(found.map_err(of_file(&self.archive_dir))?)
    }

    pub(super) fn mismatch(&self, recording: &Recording, range: Range<i64>) -> ReplayError {
        let cause = "it cannot be read, or does not match its checksums";
        self.damaged(recording, range, cause)
    }

    /// Returns the error for damage in the log. Without `to`, it reaches to the end of its segment.
    #[cold]
    pub(super) fn damaged_log(
        &self,
        from: i64,
        to: Option<i64>,
        cause: impl Into<Cause>,
    ) -> ReplayError {
        let Some(log) = &self.log else {
            return of_file(&self.archive_dir)(cause).into();
        };
        let segment_end = log.geometry.next_base(log.segment_base(from));
        let to = to.unwrap_or_else(|| segment_end.min(self.end));
        self.damaged(log, from..to, cause)
    }

    pub(super) fn damaged(
        &self,
        recording: &Recording,
        range: Range<i64>,
        cause: impl Into<Cause>,
    ) -> ReplayError {
        let cause = cause.into();
        // A file that may not be opened is not damaged.
        if matches!(cause.downcast_ref(), Some(ReadError::Open { cause, .. }) if cause.kind() == ErrorKind::PermissionDenied)
        {
            return of_file(&self.archive_dir)(cause).into();
        }
        ReplayError::Damaged {
            archive_dir: self.archive_dir.clone(),
            recording_id: recording.id,
            from: range.start,
            to: range.end,
            cause,
        }
    }
}

/// Returns the position of the entry at which a service has last stopped its node, or 0. The entry is
/// committed, although the node had no time to store that.
fn failed_entry(cluster_dir: &Path) -> i64 {
    let marks = (0..crate::module::SERVICES_MAX as i32)
        .filter_map(|id| mark_at(cluster_dir, &mark_name(id)).ok()?);
    marks
        .filter_map(|it| failed_entry_in(it.region()))
        .max()
        .unwrap_or(0)
}

/// Returns the highest position that a member's files show to be committed.
fn known_commit(entries: &RecordingLog, state: Option<NodeStateEntry>, end: i64) -> i64 {
    let terms = entries.term_history().entries();
    // A leader appends its term's first event only after a quorum has all that precedes it.
    let begun = terms
        .iter()
        .map(|term| term.base)
        .filter(|base| *base < end);
    let stored = state.filter(|it| *it != NodeStateEntry::ABSENT);
    // Aeron stores no commit position, but ends its last term when the cluster shuts down.
    let stored = stored.map_or_else(|| terms.last()?.end, |it| Some(it.commit));
    // A log that was begun from a snapshot has its predecessor's position until its first start.
    let stored = stored.filter(|_| entries.recording_id().is_some());
    let snapshot = entries.snapshot().map(|it| it.log_position);
    begun.chain(stored).chain(snapshot).max().unwrap_or(0)
}
