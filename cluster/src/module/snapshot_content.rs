//! Encodes and loads the consensus module's state at a log position as snapshot records. That state
//! is the same on all members.

use std::{fmt, iter::Peekable};

use taranis_runtime::sbe::Message as _;

use crate::{
    archive_ops::snapshot::MODULE_TYPE,
    consensus::{
        codecs::{
            SnapshotMark, SnapshotRecord,
            snapshot::{ConsensusModule, Timer},
        },
        time_unit::LogCompatibility,
    },
    module::{
        error::ModuleError,
        faults::Faults,
        service_requests::ServiceRequests,
        sessions::{Sessions, access::StartupAccess},
    },
    storage::recording_log::At,
};

/// The client session state at a snapshot's position, captured while services may still be catching
/// up.
#[derive(Debug)]
pub(super) struct Content {
    at: At,
    convention: LogCompatibility,
    next_session_id: i64,
    sessions: Vec<Vec<u8>>,
}

/// The encoded records still to be written. Timers, of which there may be millions, are encoded
/// lazily.
pub(super) struct Pieces(pub(super) Peekable<Box<dyn Iterator<Item = Vec<u8>> + Send>>);

impl Pieces {
    fn new(all: Box<dyn Iterator<Item = Vec<u8>> + Send>) -> Self {
        Self(all.peekable())
    }
}

impl Default for Pieces {
    fn default() -> Self {
        Self::new(Box::new(std::iter::empty()))
    }
}

impl fmt::Debug for Pieces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pieces")
    }
}

impl Content {
    /// Captures the sessions. Nothing after the snapshot's position may have been applied yet.
    pub(super) fn of(at: At, convention: LogCompatibility, sessions: &Sessions) -> Self {
        Self {
            at,
            convention,
            next_session_id: sessions.next_committed_session_id(),
            sessions: sessions
                .snapshot()
                .map(|session| session.to_vec())
                .chain(sessions.callers().snapshot())
                .collect(),
        }
    }

    /// Encodes all records, from the begin marker to the end marker.
    ///
    /// Services must have acked the position or reported that they captured their state there.
    /// `requests` holds their timers and messages up to that position.
    pub(super) fn encode(self, requests: &mut ServiceRequests, faults: &mut Faults) -> Pieces {
        requests.report_missed(faults);
        let first = requests
            .messages()
            .first()
            .map(|messages| messages.tracker());
        let mark = |mark| self.at.mark(MODULE_TYPE, mark, self.convention);
        let mut pieces = vec![
            mark(SnapshotMark::Begin),
            ConsensusModule {
                next_session_id: self.next_session_id,
                next_service_session_id: Some(first.map_or(0, |it| it.next_service_session_id)),
                log_service_session_id: Some(first.map_or(0, |it| it.log_service_session_id)),
                pending_message_capacity: first.map_or(0, |it| it.pending_message_capacity),
            }
            .to_vec(),
        ];
        pieces.extend(self.sessions);
        let timers = requests
            .timers()
            .pending()
            .map(|(correlation_id, deadline)| {
                Timer {
                    correlation_id,
                    deadline,
                }
                .to_vec()
            });
        let mut behind = Vec::new();
        for messages in requests.messages() {
            behind.push(messages.tracker().to_vec());
            behind.extend(messages.messages().map(|message| message.to_vec()));
        }
        behind.push(mark(SnapshotMark::End));
        Pieces::new(Box::new(pieces.into_iter().chain(timers).chain(behind)))
    }
}

/// Loads the module's state from snapshot records that have already been validated.
///
/// # Errors
/// Fails if the pending service messages are not consecutive.
pub(crate) fn load(
    pieces: &[Vec<u8>],
    at: At,
    sessions: &mut StartupAccess<'_>,
    requests: &mut ServiceRequests,
) -> Result<(), ModuleError> {
    let mut service = 0;
    let mut next_session_id = 1;
    for piece in pieces {
        match SnapshotRecord::decode(piece) {
            Ok(SnapshotRecord::ConsensusModule(module)) => {
                next_session_id = module.next_session_id;
            }
            Ok(SnapshotRecord::ClusterSession(mut session)) => {
                // A new log started from this snapshot begins at position 0. Cap the session's open
                // position, or the session would count as uncommitted there.
                session.opened_log_position = session.opened_log_position.min(at.log_position);
                sessions.load_session(&session);
            }
            Ok(SnapshotRecord::Unknown(_)) => {
                let (loaded, stream) = (sessions.load_caller(piece), "snapshot");
                loaded.map_err(|malformed| ModuleError::Malformed { stream, malformed })?;
            }
            Ok(record) => requests.load(&record, &mut service)?,
            Err(_) => {}
        }
    }
    sessions.load_next_session_id(next_session_id);
    requests
        .messages()
        .iter()
        .try_for_each(|messages| messages.check_loaded())
}
