//! A real snapshot from which the simulated members begin their log, as after `taranis cluster seed`.
//!
//! The snapshot's pieces get new frames, because the term buffers and segment files of a real cluster
//! would make every run slow.

use std::{io, path::Path};

use taranis_archive::{
    catalog::{Recording, Stop, layout as catalog},
    codecs::RecordingState,
    segment::{Geometry, SegmentName},
};
use taranis_runtime::{
    sbe::Decode as _,
    sim::{HostId, Simulation},
};
use taranis_transport::log::{Shape, frame::HEADER_LENGTH};

use crate::{
    archive_ops::snapshot::{MODULE_STREAM, SERVICE_STREAM},
    consensus::{
        codecs::snapshot::{ClusterSession, SnapshotMarker},
        versions::without_service_version,
    },
    node::NodeSettings,
    replay::recorded::{RecordedLog, ReplayError, snapshot::visit_part},
    storage::recording_log::{
        At,
        layout::{self, Entry, Kind, NO_SERVICE},
    },
};

const MTU: usize = 1_408;
const HEADER: usize = HEADER_LENGTH as usize;
/// The service id and the stream id of each part. A part's index is its recording id.
const PARTS: [(i32, i32); 2] = [(0, SERVICE_STREAM), (NO_SERVICE, MODULE_STREAM)];

/// The pieces of a snapshot's two parts.
pub(super) struct Seed {
    at: At,
    marker: SnapshotMarker,
    parts: [Vec<Vec<u8>>; 2],
}

impl Seed {
    pub(super) fn read(log: &RecordedLog) -> Result<Self, ReplayError> {
        let (mut service, mut module) = (Vec::new(), Vec::new());
        visit_part(log, 0, |piece| service.push(piece.to_vec()))?;
        let (at, marker) = visit_part(log, NO_SERVICE, |piece| module.push(piece.to_vec()))?;
        let parts = [service, module];
        Ok(Self { at, marker, parts })
    }

    /// Returns the time of the snapshot, at which the simulated clocks start.
    pub(super) const fn epoch_ns(&self) -> i64 {
        self.at
            .timestamp
            .saturating_mul(self.marker.time_unit.nanos())
    }

    /// Makes a member's settings compatible with the snapshot.
    pub(super) fn adapt(&self, settings: &mut NodeSettings) {
        let cluster = &mut settings.cluster.context;
        cluster.time_unit = self.marker.time_unit;
        cluster.app_version = without_service_version(self.marker.app_version, 1).max(1);
        let [_, module] = &self.parts;
        let is_session = |piece: &&Vec<u8>| ClusterSession::decode(piece).is_ok();
        cluster.max_sessions += module.iter().filter(is_session).count();
    }

    /// Writes an archive and a recording log that hold only the snapshot.
    pub(super) fn write(
        &self,
        simulation: &mut Simulation,
        host: HostId,
        settings: &NodeSettings,
    ) -> io::Result<()> {
        let (archive, cluster) = (&settings.archive.storage.dir, &settings.cluster.context.dir);
        simulation.create_directory(host, archive)?;
        simulation.create_directory(host, cluster)?;
        let mut write = |path: &Path, bytes: &[u8]| simulation.write_file(host, path, bytes);
        let (mut index, mut entries) = (catalog::encode_header(2), Vec::new());
        for (id, (pieces, (service_id, stream_id))) in (0..).zip(self.parts.iter().zip(PARTS)) {
            let longest = pieces.iter().map(Vec::len).max().unwrap_or(0);
            let term_length = (8 * longest).next_power_of_two().max(64 << 10);
            let bytes = frames(pieces, term_length, stream_id);
            let recording = recording(id, term_length, bytes.len(), stream_id)?;
            for (base, segment) in (0..).step_by(term_length).zip(bytes.chunks(term_length)) {
                let (name, mut segment) = (
                    SegmentName {
                        recording_id: id,
                        base,
                    },
                    segment.to_vec(),
                );
                segment.resize(term_length, 0);
                write(&name.path_in(archive), &segment)?;
            }
            let body = catalog::encode_descriptor(&recording.descriptor(), 0).len();
            let length = catalog::frame_length(body, catalog::ALIGNMENT).unwrap_or(0);
            let header = catalog::encode_entry_header(length, RecordingState::Valid, 0);
            let descriptor =
                catalog::encode_descriptor(&recording.descriptor(), length - header.len());
            index.extend([header, descriptor].concat());
            entries.push(self.entry(id, service_id));
        }
        index.resize(index.len().max(64 << 10), 0);
        write(&archive.join(catalog::FILE_NAME), &index)?;
        write(&cluster.join(layout::FILE_NAME), &layout::image(&entries))
    }

    const fn entry(&self, recording_id: i64, service_id: i32) -> Entry {
        Entry {
            index: 0,
            at: 0,
            recording_id,
            leadership_term_id: self.at.leadership_term_id,
            term_base_log_position: 0,
            log_position: 0,
            timestamp: self.at.timestamp,
            service_id,
            kind: Kind::Snapshot,
            is_valid: true,
            end: None,
        }
    }
}

fn recording(id: i64, term_length: usize, length: usize, stream_id: i32) -> io::Result<Recording> {
    let term_length = i32::try_from(term_length).map_err(io::Error::other)?;
    let shape = Shape::new(term_length, 0).map_err(io::Error::other)?;
    Ok(Recording {
        id,
        control_session_id: 0,
        correlation_id: 0,
        start_timestamp_ms: 0,
        start_position: 0,
        stop: Some(Stop {
            position: length as i64,
            timestamp_ms: 0,
        }),
        geometry: Geometry::new(shape, term_length).map_err(io::Error::other)?,
        mtu_length: MTU as i32,
        session_id: 0,
        stream_id,
        stripped_channel: "aeron:ipc".to_owned(),
        original_channel: "aeron:ipc".to_owned(),
        source_identity: "aeron:ipc".to_owned(),
    })
}

/// Returns the stream that a publication with the session id 0 would make of the pieces (02 §3).
fn frames(pieces: &[Vec<u8>], term_length: usize, stream_id: i32) -> Vec<u8> {
    const PADDING: u8 = 0;
    const DATA: u8 = 1;
    let mut stream = Vec::new();
    let append = |stream: &mut Vec<u8>, flags: u8, kind: u8, payload: &[u8]| {
        let (term_id, offset) = (stream.len() / term_length, stream.len() % term_length);
        stream.extend(((HEADER + payload.len()) as i32).to_le_bytes());
        stream.extend([0, flags, kind, 0]);
        let words = [offset as i32, 0, stream_id, term_id as i32, 0, 0];
        stream.extend(words.map(i32::to_le_bytes).as_flattened());
        stream.extend(payload);
        stream.resize(stream.len().next_multiple_of(HEADER), 0);
    };
    for piece in pieces {
        let count = piece.len().div_ceil(MTU - HEADER).max(1);
        let left = term_length - stream.len() % term_length;
        if piece.len().next_multiple_of(HEADER) + count * HEADER > left {
            append(&mut stream, 0xC0, PADDING, &vec![0; left - HEADER]);
        }
        let mut fragments = piece.chunks(MTU - HEADER);
        for at in 0..count {
            let flags = u8::from(at == 0) << 7 | u8::from(at + 1 == count) << 6;
            append(
                &mut stream,
                flags,
                DATA,
                fragments.next().unwrap_or_default(),
            );
        }
    }
    stream
}
