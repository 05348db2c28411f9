//! Loading of the container's own section of a snapshot, which holds the open sessions. This
//! happens before the service starts.

use taranis_runtime::{
    clock::Now,
    cycle::Cycle,
    sbe::{Decode as _, Message as _},
};

use super::SnapshotReader;
use crate::{
    archive_ops::snapshot::{Expected, Next, SERVICE_TYPE, SnapshotError, SnapshotReplay},
    consensus::{
        codecs::{SnapshotMark, SnapshotRecord, log::SessionOpenEvent},
        output::OutputState,
        types::TypesPart,
        versions::LogFormat,
    },
    service::{repeats, running::Running, safeguards::Safeguards, state::ServiceState},
};

/// The start-up stage in which a container loads a snapshot.
pub(crate) struct Loading {
    pub(in crate::service) running: Running,
    pub(in crate::service) stored: StoredState,
}

/// A service's part of a snapshot, while it is being read.
pub(crate) struct StoredState {
    replay: SnapshotReplay,
    has_begun: bool,
}

impl Loading {
    pub(in crate::service) const fn new(running: Running, replay: SnapshotReplay) -> Self {
        let stored = StoredState::new(replay);
        Self { running, stored }
    }

    /// Reads the container's section. Returns `true` once only the service's state remains.
    pub(in crate::service) fn poll(&mut self, cycle: &Cycle<'_>) -> Result<bool, SnapshotError> {
        let (running, stored) = (&mut self.running, &mut self.stored);
        Ok(stored.replay.poll(running.state.aeron(), cycle.now)?
            && stored.read_section(&mut running.state, &mut running.safeguards, cycle.now)?)
    }
}

impl StoredState {
    pub(in crate::service) const fn new(replay: SnapshotReplay) -> Self {
        Self {
            replay,
            has_begun: false,
        }
    }

    /// Reads what is available of the container's section, and returns whether it has ended.
    pub(in crate::service) fn read_section(
        &mut self,
        state: &mut ServiceState,
        safeguards: &mut Safeguards,
        now: Now,
    ) -> Result<bool, SnapshotError> {
        loop {
            match self.replay.next(now)? {
                Next::Piece if self.take(state, safeguards)? => return Ok(true),
                Next::Piece => {}
                Next::Nothing => return Ok(false),
                Next::End => {
                    let recording_id = self.replay.recording_id();
                    return Err(SnapshotError::Ended { recording_id });
                }
            }
        }
    }

    /// Applies the current record, and returns whether it ends the container's section.
    fn take(
        &mut self,
        state: &mut ServiceState,
        safeguards: &mut Safeguards,
    ) -> Result<bool, SnapshotError> {
        let recording_id = self.replay.recording_id();
        let decoded = SnapshotRecord::decode(self.replay.piece());
        let unreadable = |malformed| SnapshotError::Malformed {
            recording_id,
            malformed,
        };
        let record = decoded.map_err(unreadable)?;
        let expected = Expected {
            recording_id,
            type_id: SERVICE_TYPE,
            app_version: state.context().app_version,
            validator: state.convention().validator,
            time_unit: None,
        };
        match record {
            SnapshotRecord::SnapshotMarker(marker) => {
                expected.check(&marker)?;
                match marker.mark {
                    SnapshotMark::Begin if !self.has_begun => {
                        self.has_begun = true;
                        state.set_time_unit(marker.time_unit);
                        state.set_format(LogFormat::FIRST.after(marker.app_version));
                    }
                    SnapshotMark::End if self.has_begun => return Ok(true),
                    SnapshotMark::Section => {}
                    mark @ (SnapshotMark::Begin | SnapshotMark::End) => {
                        return Err(SnapshotError::Content {
                            recording_id,
                            what: "mark",
                            value: mark as i64,
                            expected: i64::from(self.has_begun),
                        });
                    }
                }
            }
            SnapshotRecord::ClientSession(session) => {
                state.open_session(&SessionOpenEvent {
                    leadership_term_id: state.standing().leadership_term_id,
                    correlation_id: -1,
                    cluster_session_id: session.cluster_session_id,
                    timestamp: state.standing().time,
                    response_stream_id: session.response_stream_id,
                    response_channel: session.response_channel,
                    encoded_principal: session.encoded_principal,
                });
            }
            SnapshotRecord::Unknown(header) if header.template_id == OutputState::TEMPLATE_ID => {
                let record = OutputState::decode(self.replay.piece());
                state.output().load(&record.map_err(unreadable)?);
            }
            SnapshotRecord::Unknown(header) if header.template_id == TypesPart::TEMPLATE_ID => {
                let part = TypesPart::decode(self.replay.piece());
                safeguards.on_types_part(state, &part.map_err(unreadable)?);
            }
            SnapshotRecord::Unknown(_) => {
                repeats::load(state, self.replay.piece()).map_err(unreadable)?;
            }
            // Ignore records that newer versions may add.
            _ => {}
        }
        Ok(false)
    }

    /// Returns the reader of the service's own pieces, which follow the container's section.
    pub(in crate::service) const fn reader(&mut self) -> SnapshotReader<'_> {
        SnapshotReader {
            replay: &mut self.replay,
            has_failed: false,
        }
    }
}
