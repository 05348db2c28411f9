//! Reads a stored snapshot piece by piece, for the command that lists it and for the test kit.

use taranis_runtime::{clock::Now, sbe::Decode as _};

use super::{RecordedLog, error::ReplayError};
use crate::{
    admin::output::{Cell, Table},
    archive_ops::snapshot::Next,
    consensus::{
        codecs::{
            ClusterTimeUnit, LogEvent, SnapshotMark, SnapshotRecord, snapshot::SnapshotMarker,
        },
        versions::{FIRST_VERSION, service_version},
    },
    service::ContainerError,
    storage::recording_log::{At, layout::NO_SERVICE},
};

/// Passes each piece of one part of the chosen snapshot to `visit`, or of the newest if none is
/// chosen. Returns the snapshot's place, and its first marker.
pub(crate) fn visit_part(
    log: &RecordedLog,
    service_id: i32,
    mut visit: impl FnMut(&[u8]),
) -> Result<(At, SnapshotMarker), ReplayError> {
    let newest = || log.files.snapshots(log.service_id).last();
    let set = log.chosen()?.or_else(newest);
    let set = set.ok_or_else(|| log.no_snapshot())?;
    let (mut pieces, mut marker) = (log.pieces(set, service_id)?, None);
    let now = Now::read();
    while pieces.next(now).map_err(ContainerError::from)? == Next::Piece {
        marker = marker.or_else(|| SnapshotMarker::decode(pieces.piece()).ok());
        visit(pieces.piece());
    }
    Ok((set.at, marker.ok_or_else(|| log.no_snapshot())?))
}

/// Passes each piece that the service itself has written to `visit`.
///
/// # Errors
/// Fails if there is no such snapshot, or if it is damaged.
pub fn visit_service_pieces(
    log: &RecordedLog,
    mut visit: impl FnMut(&[u8]),
) -> Result<(), ReplayError> {
    let mut has_ended = false;
    let visited = visit_part(log, log.service_id, |piece| match has_ended {
        true => visit(piece),
        false => {
            has_ended = SnapshotMarker::decode(piece).is_ok_and(|it| it.mark == SnapshotMark::End)
        }
    });
    visited.map(drop)
}

/// Describes a snapshot: its place, its sessions and timers, and the size of the service's part.
///
/// # Errors
/// Fails if there is no such snapshot, or if it is damaged.
pub fn describe_snapshot(log: &RecordedLog) -> Result<Table, ReplayError> {
    let mut sessions = Table::new(&["session_id", "opened_log_position", "response_channel"]);
    let mut timers = Table::new(&["timer_id", "deadline"]);
    let mut messages = Table::new(&["pending_service_message"]);
    let (at, marker) = visit_part(log, NO_SERVICE, |piece| {
        match SnapshotRecord::decode(piece) {
            Ok(SnapshotRecord::ClusterSession(session)) => sessions.add(vec![
                Cell::Number(session.cluster_session_id),
                Cell::Number(session.opened_log_position),
                Cell::Text(session.response_channel.to_owned()),
            ]),
            Ok(SnapshotRecord::Timer(timer)) => {
                timers.add(
                    [timer.correlation_id, timer.deadline]
                        .map(Cell::Number)
                        .to_vec(),
                );
            }
            Ok(SnapshotRecord::SessionMessage(message)) => {
                messages.add(vec![Cell::Text(message.payload.escape_ascii().to_string())]);
            }
            _ => {}
        }
    })?;
    let (mut pieces, mut bytes) = (0, 0);
    visit_service_pieces(log, |piece| {
        (pieces, bytes) = (pieces + 1, bytes + piece.len() as i64);
    })?;
    let mut table = Table::new(&[
        "log_position",
        "leadership_term_id",
        "timestamp",
        "service_version",
        "service_pieces",
        "service_bytes",
        "sessions",
        "timers",
        "service_messages",
    ]);
    let version = service_version(marker.app_version).unwrap_or(FIRST_VERSION);
    let place = [at.log_position, at.leadership_term_id, at.timestamp];
    let numbers = place.into_iter().chain([version.into(), pieces, bytes]);
    let lists = [sessions, timers, messages].map(Cell::Rows);
    table.add(numbers.map(Cell::Number).chain(lists).collect());
    Ok(table)
}

/// Returns the unit of a log's cluster time, from its first event or else from a snapshot.
///
/// # Errors
/// Fails if neither can be read.
pub fn time_unit_of(log: &RecordedLog) -> Result<ClusterTimeUnit, ReplayError> {
    if log.start() > 0 {
        return visit_part(log, NO_SERVICE, |_| {}).map(|(_, marker)| marker.time_unit);
    }
    let whole = RecordedLog {
        snapshot: None,
        until_position: i64::MAX,
        until_time: i64::MAX,
        ..log.clone().with_uncommitted()
    };
    let mut events = whole.events()?;
    let first = events.read_before(i64::MAX)?;
    Ok(match first.map(|(_, entry)| LogEvent::decode(entry)) {
        Some(Ok(LogEvent::NewLeadershipTermEvent(term))) => term.time_unit,
        _ => ClusterTimeUnit::Millis,
    })
}
