//! The recovery plan: the snapshot and the log from which a node would start (09 §2.3).
//!
//! The plan is read from the node's files, because it is often needed for a node that fails to
//! start.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_archive::{
    catalog::{
        Catalog, Recording, layout,
        recover::first_frame,
        walk::{Tail, walk},
    },
    segment::{SegmentFiles, SegmentName},
};
use taranis_runtime::io::{Disk as _, Durability, OsDisk};

use super::{
    error::{OperatorError, of_file},
    files::verified_log,
};
use crate::storage::record::{Directories, Found};
use crate::{
    admin::output::{Cell, Table},
    consensus::{
        protocol::NodeStateEntry,
        roster::{Roster, Stored},
    },
    storage::{
        node_state,
        recording_log::{RecordingLog, SnapshotSet},
    },
};

/// The catalog of a running or stopped archive, as read from its file.
#[derive(Debug)]
pub(crate) struct ArchiveCatalog {
    path: PathBuf,
    catalog: Catalog,
}

impl ArchiveCatalog {
    pub(crate) fn read(archive_dir: &Path) -> Result<Self, OperatorError> {
        let path = archive_dir.join(layout::FILE_NAME);
        let file = OsDisk.read(&path).map_err(of_file(&path))?;
        let catalog = Catalog::decode(&file, None).map_err(of_file(&path))?;
        Ok(Self { path, catalog })
    }

    pub(crate) const fn decoded(&self) -> &Catalog {
        &self.catalog
    }

    pub(crate) fn log(&self, recording_id: i64) -> Result<&Recording, OperatorError> {
        let lacks = || {
            format!(
                "the node's log, recording {recording_id}, is missing; expected the archive.dir of the same node"
            )
        };
        self.catalog
            .get(recording_id)
            .ok_or_else(lacks)
            .map_err(of_file(&self.path))
    }

    /// Returns whether the recording exists and is not known to stop before `end`.
    pub(crate) fn has(&self, recording_id: i64, end: Option<i64>) -> bool {
        let recording = self.catalog.get(recording_id);
        recording.is_some_and(|it| it.stop.is_none_or(|stop| Some(stop.position) >= end))
    }
}

/// What a node's files say about its next start.
pub(crate) struct Plan {
    pub(crate) can_start: bool,
    pub(crate) last_term: i64,
    last_term_base: i64,
    /// The end of the log according to its segment files, which is known after a crash too.
    pub(crate) log_end: i64,
    pub(crate) node_state: NodeStateEntry,
    pub(crate) stored: Option<Stored>,
    snapshot: Option<SnapshotSet>,
    log: Option<Recording>,
}

impl Plan {
    pub(crate) fn read(
        cluster_dir: &Path,
        archive_dir: &Path,
        services: usize,
    ) -> Result<Self, OperatorError> {
        let files =
            RecordingLog::decode(cluster_dir, &verified_log(cluster_dir)?, Durability::Taken);
        let files = files.map_err(of_file(cluster_dir))?;
        let archive = ArchiveCatalog::read(archive_dir)?;
        let log = files.recording_id().map(|id| archive.log(id)).transpose()?;
        let end = log.map_or(Some(0), |log| log.stop.map(|stop| stop.position));
        let snapshot = files.snapshots(services).into_iter().find(|set| {
            let mut parts = set.parts.iter();
            end.is_none_or(|end| set.at.log_position <= end)
                && parts.all(|part| archive.has(part.recording_id, part.end))
        });
        let snapshot_term = snapshot.as_ref().map_or(-1, |it| it.at.leadership_term_id);
        let last = files.term_history().last();
        let log_end = log.map_or(Ok(0), |log| end_of(log, archive_dir, 0));
        let state = node_state::inspect(&OsDisk, cluster_dir).map_err(of_file(cluster_dir))?;
        Ok(Self {
            can_start: files.is_enough(snapshot.as_ref(), log.map_or(0, |it| it.start_position)),
            last_term: last.map_or(snapshot_term, |last| last.term),
            last_term_base: last.map_or(0, |last| last.base),
            log_end: log_end.map_err(of_file(archive_dir))?,
            node_state: state.map_or(NodeStateEntry::ABSENT, |(_, entry)| entry),
            stored: Found::read(&OsDisk, Directories::both(cluster_dir, archive_dir))?
                .record
                .roster,
            snapshot,
            log: log.cloned(),
        })
    }

    pub(crate) const fn has_data(&self) -> bool {
        self.log.is_some() || self.snapshot.is_some()
    }
}

/// Describes the part of a stopped node's log that a new log would lack, if there may be one.
pub fn loss_by_seeding(cluster_dir: &Path, archive_dir: &Path) -> Option<String> {
    let files = RecordingLog::decode(
        cluster_dir,
        &verified_log(cluster_dir).ok()?,
        Durability::Taken,
    );
    let files = files.ok().filter(|it| it.recording_id().is_some())?;
    let from = files.snapshot()?.log_position;
    let until = match Plan::read(cluster_dir, archive_dir, 0) {
        Ok(plan) if plan.log_end <= from => return None,
        Ok(plan) => format!("to {}", plan.log_end),
        Err(_) => "on, if there are any (pass --config to have that checked)".to_owned(),
    };
    Some(format!(
        "the new log would lack the entries from position {from} {until}, although clients may have \
         had answers to them"
    ))
}

/// Returns the position after the last whole frame of a recording. The search begins at `known`,
/// where a frame begins, if that lies in the last segment.
pub(crate) fn end_of(recording: &Recording, archive_dir: &Path, known: i64) -> io::Result<i64> {
    if let Some(stop) = recording.stop {
        return Ok(stop.position);
    }
    let (recording_id, start) = (recording.id, recording.start_position);
    let files = SegmentFiles::among(&OsDisk.list(archive_dir)?).map_err(io::Error::other)?;
    // The last segment files may have been created ahead of their first frame.
    for (base, _) in files.of(recording_id).rev() {
        let resumed = recording.geometry.place(start, known.max(start));
        let first = first_frame(&recording.geometry, start, base);
        let from = if resumed.base == base { resumed } else { first };
        let path = SegmentName { recording_id, base }.path_in(archive_dir);
        let (Tail::Whole { end } | Tail::Doubtful { begin: end, .. }) =
            walk(&OsDisk, &path, &recording.geometry, from, None)?;
        if end > first.offset {
            return Ok(base.saturating_add_unsigned(end).max(start));
        }
    }
    Ok(start)
}

/// Returns the snapshot that a node with `services` services would load, and the part of the log
/// that it would then replay. It does not modify any file.
///
/// `appended_log_position` is -1 while the log is being recorded, and after a crash until the
/// archive has restarted. `log_end_position` is then read from the segment files. Of the survivors
/// of one cluster, the best has the highest last term, and then the highest log end.
///
/// # Errors
/// [`OperatorError::File`] or [`OperatorError::Module`] if a file cannot be read, or if the catalog
/// lacks the node's log.
pub fn recovery_plan(
    cluster_dir: &Path,
    archive_dir: &Path,
    services: usize,
) -> Result<Table, OperatorError> {
    let plan = Plan::read(cluster_dir, archive_dir, services)?;
    let (log, snapshot) = (plan.log.as_ref(), plan.snapshot.as_ref());
    let from = snapshot.map_or(0, |set| set.at.log_position);
    let from = from.max(log.map_or(0, |it| it.start_position));
    let roster = plan.stored.as_ref().and_then(Stored::roster);
    Ok(Table::of_row([
        ("can_start", plan.can_start.into()),
        ("last_leadership_term_id", plan.last_term.into()),
        ("last_term_base_log_position", plan.last_term_base.into()),
        ("appended_log_position", log.map_or(0, stop_position).into()),
        ("snapshots", Cell::Rows(parts(snapshot))),
        ("log", Cell::Rows(replayed(plan.log.as_slice(), from))),
        ("log_end_position", plan.log_end.into()),
        ("known_commit_position", plan.node_state.commit.into()),
        ("roster", Cell::Rows(members(roster))),
    ]))
}

fn stop_position(log: &Recording) -> i64 {
    log.stop.map_or(-1, |stop| stop.position)
}

fn members(roster: Option<&Roster>) -> Table {
    Table::of(roster.map_or(&[][..], |it| &it.entries))
        .column("identity", |_| roster.map(|it| it.identity.to_string()))
        .column("version", |_| roster.map(|it| i64::from(it.stamp.version)))
        .column("id", |it| it.id())
        .column("votes", |it| it.is_voter)
        .column("wanted", |it| it.wanted.name())
        .column("member", |it| it.member.show())
        .build()
}

fn parts(snapshot: Option<&SnapshotSet>) -> Table {
    let at = snapshot.map(|it| &it.at);
    Table::of(snapshot.map_or(&[][..], |it| &it.parts))
        .column("service_id", |it| it.service_id)
        .column("recording_id", |it| it.recording_id)
        .column("leadership_term_id", |_| at.map(|it| it.leadership_term_id))
        .column("log_position", |_| at.map(|it| it.log_position))
        .build()
}

fn replayed(log: &[Recording], from: i64) -> Table {
    Table::of(log)
        .column("recording_id", |it| it.id)
        .column("start_position", |_| from)
        .column("stop_position", stop_position)
        .column("mtu_length", |it| it.mtu_length)
        .build()
}
