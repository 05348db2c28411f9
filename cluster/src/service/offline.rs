//! The container's part in an offline replay. It runs a service as a member would, but has no
//! consensus module and no clients.

use taranis_runtime::sbe::Message as _;
use taranis_transport::client::Aeron;

use super::{
    capture::Output,
    cluster::PeerRunner,
    clustered_service::{ClusteredService, Role},
    context::ServiceContext,
    dispatch::Dispatch,
    error::ContainerError,
    module::ModuleProxy,
    recovery::RecoveryState,
    safeguards::Safeguards,
    snapshot::{Snapshots, StoredState},
    state::{CallbackFailure, ServiceState},
};
use crate::{
    archive_ops::{login::ArchiveLogin, snapshot::SnapshotReplay},
    consensus::{
        codecs::log::NewLeadershipTermEvent,
        versions::{LogFormat, Validator},
    },
    storage::recording_log::At,
};

/// The state that a container would keep for a service that is replayed offline.
pub(crate) struct OfflineContainer {
    state: ServiceState,
    safeguards: Safeguards,
    /// It only receives the log's requests. No snapshot is taken.
    snapshots: Snapshots,
}

impl OfflineContainer {
    /// Starts a service, from a snapshot or else at the beginning of the log.
    pub(crate) fn start(
        aeron: Aeron,
        context: &ServiceContext,
        snapshot: Option<(At, SnapshotReplay)>,
        role: Role,
        service: &mut dyn ClusteredService,
        peers: &mut dyn PeerRunner,
    ) -> Result<Self, ContainerError> {
        let recovery = RecoveryState::at(snapshot.as_ref().map(|it| it.0));
        let module = ModuleProxy::offline(context.service_id);
        let mut state = ServiceState::new(aeron, context, module, None, recovery);
        state.set_validator(Validator(Some(|_, _| true)));
        state.output().is_discarded = true;
        let mut safeguards = Safeguards::new(recovery);
        let mut stored = snapshot.map(|(_, replay)| StoredState::new(replay));
        if let Some(stored) = &mut stored {
            stored.read_section(&mut state, &mut safeguards, peers.now())?;
        }
        let started = state.start(service, &mut safeguards, stored.as_mut(), peers);
        started.map_err(error_of)?;
        if state.set_offline_role(role) {
            let changed = state.call_without_sending(peers, "on_role_change", |cluster| {
                service.on_role_change(cluster, role)
            });
            changed.map_err(error_of)?;
        }
        // No offer is ever refused and retried, so capturing needs no digests.
        let digest = state.digest();
        (digest.is_enabled, digest.captured) = (false, Some(Vec::new()));
        Ok(Self {
            state,
            safeguards,
            snapshots: Snapshots::new(ArchiveLogin::default()),
        })
    }

    /// Applies the log entry that ends at `position`.
    #[inline]
    pub(crate) fn apply(
        &mut self,
        entry: &[u8],
        position: i64,
        service: &mut dyn ClusteredService,
        peers: &mut dyn PeerRunner,
    ) -> Result<(), ContainerError> {
        let digest = self.state.digest();
        while let Some(output) = digest.captured.as_mut().and_then(Vec::pop) {
            if let Output::Response { message, .. }
            | Output::Notification { message, .. }
            | Output::Message(message)
            | Output::Published(message) = output
            {
                digest.spare.push(message);
            }
        }
        let mut dispatch = Dispatch {
            state: &mut self.state,
            safeguards: &mut self.safeguards,
            service,
            peers,
            snapshots: &mut self.snapshots,
            events: 0,
            is_slow: false,
        };
        let applied = dispatch.on_event(entry, position);
        // A member would only log these errors.
        while self.state.take_fault().is_some() {}
        applied.map(drop).map_err(error_of)
    }

    /// Returns the service version that is in force.
    pub(crate) const fn version(&self) -> u16 {
        self.state.standing().version
    }

    /// Applies the entry with which a leader would activate `version` now.
    pub(crate) fn activate(
        &mut self,
        version: u16,
        service: &mut dyn ClusteredService,
        peers: &mut dyn PeerRunner,
    ) -> Result<(), ContainerError> {
        /// The length of that entry in the log.
        const LENGTH: i64 = 96;
        let (standing, convention) = (self.state.standing(), self.state.convention());
        let event = NewLeadershipTermEvent {
            leadership_term_id: standing.leadership_term_id,
            log_position: standing.log_position.max(LENGTH).saturating_add(LENGTH),
            timestamp: standing.time,
            term_base_log_position: 0,
            leader_member_id: 0,
            log_session_id: 0,
            time_unit: convention.time_unit,
            app_version: LogFormat::of_version(version).mark(convention.app_version),
        };
        self.apply(&event.to_vec(), event.log_position, service, peers)
    }

    /// Returns what the service has sent for the last entry.
    #[inline]
    pub(crate) fn outputs(&mut self) -> &[Output] {
        self.state.digest().captured.as_deref().unwrap_or_default()
    }
}

fn error_of(failure: CallbackFailure) -> ContainerError {
    match failure {
        CallbackFailure::Failed(error) => error,
        CallbackFailure::Stopped => ContainerError::AeronClosed,
    }
}
