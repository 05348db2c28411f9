//! The requests (`NodeRequest`) that backup and standby nodes send to a member on its consensus
//! stream (08 §1.8, 09 §6.6).

use taranis_runtime::sbe::{Decode as _, Message as _};
use taranis_transport::uri::{HostPort, keys};

use super::known::BackupState;
use crate::{
    client::PROTOCOL_VERSION,
    consensus::{
        codecs::backup::{BackupQuery, HeartbeatRequest, StandbySnapshot, StandbySnapshotEntry},
        known_nodes::BackupProgress,
    },
    module::context::SERVICES_MAX,
    storage::recording_log::layout::{ENDPOINT_LENGTH_MAX, Entry, Kind, NO_SERVICE},
};

/// A request from a backup or standby node.
#[derive(Clone, Debug)]
pub(crate) struct NodeRequest {
    pub(crate) correlation_id: i64,
    /// The sender's protocol version.
    pub(crate) version: i32,
    pub(in crate::module) request_kind: RequestKind,
    pub(crate) response_channel: String,
    pub(crate) response_stream_id: i32,
    pub(crate) encoded_credentials: Vec<u8>,
    /// The source identity of the request's image, or nothing if that is unknown.
    pub(in crate::module) source: String,
}

/// The kind of request that a backup or standby node has sent.
#[derive(Clone, Debug)]
pub(crate) enum RequestKind {
    /// A query for the log and snapshot to copy, ignoring snapshots after position `up_to`.
    Backup { up_to: i64, state: BackupState },
    /// A heartbeat request.
    Heartbeat,
    /// A standby snapshot notification: the entries for the recording log, or why they are invalid.
    StandbySnapshot(Result<Vec<Entry>, String>),
}

impl RequestKind {
    /// Returns the SBE template id used to authorise the request, and Aeron's name for it.
    pub(crate) const fn action(&self) -> (u16, &'static str) {
        match self {
            Self::Backup { .. } => (BackupQuery::TEMPLATE_ID, "BackupQuery"),
            Self::Heartbeat => (HeartbeatRequest::TEMPLATE_ID, "Heartbeat"),
            Self::StandbySnapshot(_) => (StandbySnapshot::TEMPLATE_ID, "StandbySnapshot"),
        }
    }
}

impl NodeRequest {
    /// Converts a backup's query. Its progress may follow it in `encoded`.
    pub(crate) fn of_backup(query: &BackupQuery<'_>, encoded: &[u8]) -> Self {
        let trailer = encoded.get(query.encoded_len()..).unwrap_or_default();
        Self {
            correlation_id: query.correlation_id,
            version: query.version,
            request_kind: RequestKind::Backup {
                up_to: query.log_position.unwrap_or(i64::MAX),
                state: BackupState {
                    progress: BackupProgress::decode(trailer).ok(),
                    commit_position: 0,
                },
            },
            response_channel: query.response_channel.to_owned(),
            response_stream_id: query.response_stream_id,
            encoded_credentials: query.encoded_credentials.to_vec(),
            source: String::new(),
        }
    }
}

impl From<HeartbeatRequest<'_>> for NodeRequest {
    fn from(request: HeartbeatRequest<'_>) -> Self {
        Self {
            correlation_id: request.correlation_id,
            version: PROTOCOL_VERSION,
            request_kind: RequestKind::Heartbeat,
            response_channel: request.response_channel.to_owned(),
            response_stream_id: request.response_stream_id,
            encoded_credentials: request.encoded_credentials.to_vec(),
            source: String::new(),
        }
    }
}

impl From<StandbySnapshot<'_>> for NodeRequest {
    fn from(taken: StandbySnapshot<'_>) -> Self {
        let (count, most) = (taken.snapshots.iter().count(), SERVICES_MAX + 1);
        let parts = if (1..=most).contains(&count) {
            taken.snapshots.iter().map(|part| entry_of(&part)).collect()
        } else {
            Err(format!(
                "StandbySnapshot of {count} parts is invalid; expected 1 to {most}"
            ))
        };
        Self {
            correlation_id: taken.correlation_id,
            version: taken.version,
            request_kind: RequestKind::StandbySnapshot(parts),
            response_channel: taken.response_channel.to_owned(),
            response_stream_id: taken.response_stream_id,
            encoded_credentials: taken.encoded_credentials.to_vec(),
            source: String::new(),
        }
    }
}

/// Validates one part of a standby snapshot and converts it to an entry. An invalid entry would
/// make the next start reject `recording.log`.
fn entry_of(part: &StandbySnapshotEntry<'_>) -> Result<Entry, String> {
    for (field, value, least) in [
        ("recordingId", part.recording_id, 0),
        ("leadershipTermId", part.leadership_term_id, 0),
        ("termBaseLogPosition", part.term_base_log_position, 0),
        (
            "logPosition",
            part.log_position,
            part.term_base_log_position,
        ),
        ("serviceId", part.service_id.into(), NO_SERVICE.into()),
    ] {
        if value < least {
            return Err(format!(
                "{field}={value} is invalid; expected {least} or more"
            ));
        }
    }
    let endpoint = part.archive_endpoint;
    let fits = endpoint.len() <= ENDPOINT_LENGTH_MAX
        && endpoint.bytes().all(|byte| byte.is_ascii_graphic());
    if !fits || HostPort::parse(keys::ENDPOINT, endpoint).is_err() {
        return Err(format!(
            "archiveEndpoint=`{endpoint:.100}` is invalid; expected host:port"
        ));
    }
    Ok(Entry {
        index: 0,
        at: 0,
        recording_id: part.recording_id,
        leadership_term_id: part.leadership_term_id,
        term_base_log_position: part.term_base_log_position,
        log_position: part.log_position,
        timestamp: part.timestamp,
        service_id: part.service_id,
        kind: Kind::StandbySnapshot {
            endpoint: endpoint.to_owned(),
        },
        is_valid: true,
        end: None,
    })
}
