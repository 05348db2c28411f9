//! Selects the snapshot that a node starts from, which is the newest one that can be read
//! completely.

use std::collections::VecDeque;

use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use crate::{
    archive_ops::{
        login::ArchiveLogin,
        snapshot::{Expected, MODULE_TYPE, Next, SnapshotError, SnapshotReplay},
    },
    consensus::{
        codecs::{SnapshotMark, SnapshotRecord},
        time_unit::LogCompatibility,
        versions::LogFormat,
    },
    module::{error::ModuleError, faults::Faults},
    storage::recording_log::{At, Part, SnapshotSet, layout::NO_SERVICE},
};

/// The snapshot to start from, with the consensus module's records.
#[derive(Debug)]
pub(crate) struct LoadedSnapshot {
    pub(crate) set: SnapshotSet,
    pub(in crate::module) pieces: Vec<Vec<u8>>,
}

impl LoadedSnapshot {
    /// Returns the format of the log at the snapshot.
    pub(crate) fn format(&self) -> LogFormat {
        match self.pieces.first().map(|it| SnapshotRecord::decode(it)) {
            Some(Ok(SnapshotRecord::SnapshotMarker(it))) => LogFormat::FIRST.after(it.app_version),
            _ => LogFormat::FIRST,
        }
    }
}

/// Tries snapshots one by one, newest first. This loader or the services read each completely, because a
/// power failure can lose a snapshot's data while its recording log entries and file lengths survive.
#[derive(Debug)]
pub(crate) struct SnapshotLoader {
    sets: VecDeque<SnapshotSet>,
    skipped: Vec<At>,
    archive: ArchiveLogin,
    convention: LogCompatibility,
    /// Whether only the lengths of the services' parts are checked.
    pub(in crate::module) skips_services: bool,
    /// The index of the part that is being read, within the first snapshot of `sets`. A snapshot
    /// has one part for each service and one for the consensus module.
    part: usize,
    replay: Option<Box<SnapshotReplay>>,
    /// The records read from the consensus module's part.
    pieces: Vec<Vec<u8>>,
}

impl SnapshotLoader {
    /// Creates a loader. `sets` are the snapshots in the recording log that are not beyond the end
    /// of the log, newest first.
    pub(crate) fn new(
        sets: Vec<SnapshotSet>,
        archive: ArchiveLogin,
        convention: LogCompatibility,
    ) -> Self {
        Self {
            sets: sets.into(),
            skipped: Vec::new(),
            archive,
            convention,
            skips_services: false,
            part: 0,
            replay: None,
            pieces: Vec::new(),
        }
    }

    /// Returns the snapshots that were corrupt or missing.
    pub(crate) fn skipped(&self) -> &[At] {
        &self.skipped
    }

    /// Advances the search. Returns `Some(None)` if there is no snapshot to start from. A corrupt
    /// snapshot is skipped.
    pub(crate) fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
        faults: &mut Faults,
    ) -> Result<Option<Option<LoadedSnapshot>>, ModuleError> {
        let Some(set) = self.sets.front() else {
            return Ok(Some(None));
        };
        let (at, part) = (set.at, set.parts.get(self.part).copied());
        let Some(part) = part else {
            let pieces = std::mem::take(&mut self.pieces);
            let set = self.sets.pop_front();
            return Ok(Some(set.map(|set| LoadedSnapshot { set, pieces })));
        };
        match self.read(part, at.log_position, aeron, now) {
            Ok(false) => {}
            Ok(true) => {
                self.part += 1;
                self.replay = None;
            }
            Err(source) if source.is_corrupt_or_missing() => {
                faults.report(ModuleError::SnapshotPassedOver {
                    log_position: at.log_position,
                    source,
                });
                self.skipped.push(at);
                // This snapshot is invalidated only in favour of one that is known to be sound.
                self.skips_services = false;
                self.sets.pop_front();
                (self.part, self.replay) = (0, None);
                self.pieces.clear();
            }
            Err(error) => return Err(error.into()),
        }
        Ok(None)
    }

    /// Continues reading a part, and returns whether it has been read completely.
    fn read(
        &mut self,
        part: Part,
        log_position: i64,
        aeron: &Aeron,
        now: Now,
    ) -> Result<bool, SnapshotError> {
        let Some(replay) = &mut self.replay else {
            let replay =
                SnapshotReplay::begin(aeron, &self.archive, part.recording_id, part.end, now)?;
            self.replay = Some(Box::new(replay));
            return Ok(false);
        };
        if !replay.poll(aeron, now)? {
            return Ok(self.skips_services
                && part.service_id != NO_SERVICE
                && replay.has_checked_length());
        }
        let expected = Expected {
            recording_id: part.recording_id,
            type_id: MODULE_TYPE,
            app_version: self.convention.app_version,
            validator: self.convention.validator,
            time_unit: Some(self.convention.time_unit),
        };
        loop {
            match replay.next(now)? {
                Next::Nothing => return Ok(false),
                Next::End if part.service_id == NO_SERVICE && !has_ended(&self.pieces) => {
                    let recording_id = part.recording_id;
                    return Err(SnapshotError::Ended { recording_id });
                }
                Next::End => return Ok(true),
                Next::Piece if part.service_id == NO_SERVICE => {
                    take(&mut self.pieces, replay.piece(), expected, log_position)?;
                }
                Next::Piece => {}
            }
        }
    }
}

/// Validates and stores one record of the consensus module's part. Anything that an extension wrote
/// after the end marker is ignored.
fn take(
    pieces: &mut Vec<Vec<u8>>,
    piece: &[u8],
    expected: Expected,
    log_position: i64,
) -> Result<(), SnapshotError> {
    let recording_id = expected.recording_id;
    if has_ended(pieces) {
        return Ok(());
    }
    let decoded = SnapshotRecord::decode(piece);
    let record = decoded.map_err(|malformed| SnapshotError::Malformed {
        recording_id,
        malformed,
    })?;
    if let SnapshotRecord::SnapshotMarker(marker) = &record {
        expected.check(marker)?;
        // If an operator has started a new log from a snapshot, the recording log lists that
        // snapshot at position 0, whatever its marker says (08 §7.1).
        if marker.log_position != log_position && log_position != 0 {
            return Err(SnapshotError::Content {
                recording_id,
                what: "logPosition",
                value: marker.log_position,
                expected: log_position,
            });
        }
    }
    let is_first = pieces.is_empty();
    if is_first != (mark_of(piece) == Some(SnapshotMark::Begin)) {
        return Err(SnapshotError::Content {
            recording_id,
            what: "number of begin marks",
            value: if is_first { 0 } else { 2 },
            expected: 1,
        });
    }
    pieces.push(piece.to_vec());
    Ok(())
}

fn has_ended(pieces: &[Vec<u8>]) -> bool {
    pieces.last().and_then(|piece| mark_of(piece)) == Some(SnapshotMark::End)
}

fn mark_of(piece: &[u8]) -> Option<SnapshotMark> {
    match SnapshotRecord::decode(piece) {
        Ok(SnapshotRecord::SnapshotMarker(marker)) => Some(marker.mark),
        _ => None,
    }
}
