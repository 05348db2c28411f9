//! Loading of the container's own section of a snapshot, which holds the open sessions. This
//! happens before the service starts.

use taranis_runtime::cycle::Cycle;

use super::SnapshotReader;
use crate::{
    archive_ops::snapshot::{Expected, Next, SERVICE_TYPE, SnapshotError, SnapshotReplay},
    consensus::codecs::{SnapshotMark, SnapshotRecord, log::SessionOpenEvent},
    service::{
        clustered_service::ClusteredService, repeats, running::Running, state::CallbackFailure,
    },
};

/// The start-up stage in which a container loads a snapshot.
pub(crate) struct Loading {
    pub(in crate::service) running: Running,
    replay: SnapshotReplay,
    has_begun: bool,
}

impl Loading {
    pub(in crate::service) const fn new(running: Running, replay: SnapshotReplay) -> Self {
        Self {
            running,
            replay,
            has_begun: false,
        }
    }

    /// Reads the container's section. Returns `true` once only the service's state remains.
    pub(in crate::service) fn poll(&mut self, cycle: &Cycle<'_>) -> Result<bool, SnapshotError> {
        if !self.replay.poll(self.running.state.aeron(), cycle.now)? {
            return Ok(false);
        }
        loop {
            match self.replay.next(cycle.now)? {
                Next::Piece if self.take()? => return Ok(true),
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
    fn take(&mut self) -> Result<bool, SnapshotError> {
        let recording_id = self.replay.recording_id();
        let state = &mut self.running.state;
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
            time_unit: None,
        };
        match record {
            SnapshotRecord::SnapshotMarker(marker) => {
                expected.check(&marker)?;
                match marker.mark {
                    SnapshotMark::Begin if !self.has_begun => {
                        self.has_begun = true;
                        state.set_time_unit(marker.time_unit);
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
            SnapshotRecord::Unknown(_) => {
                repeats::load(state, self.replay.piece()).map_err(unreadable)?;
            }
            // Ignore records that newer versions may add.
            _ => {}
        }
        Ok(false)
    }

    /// Lets the service read its state, by invoking `on_load_snapshot`.
    pub(in crate::service) fn load(
        &mut self,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), CallbackFailure> {
        let replay = &mut self.replay;
        let state = &mut self.running.state;
        state.call_without_sending(cycle, "on_load_snapshot", |cluster| {
            service.on_load_snapshot(cluster, &mut SnapshotReader { replay })
        })
    }
}
