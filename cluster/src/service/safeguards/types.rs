//! The comparison of a typed service's types with those that the log and the snapshots have recorded.

use super::Safeguards;
use crate::{
    consensus::types::TypesPart,
    service::{
        clustered_service::ClusteredService,
        error::ContainerError,
        state::ServiceState,
        typed::{Exchange, TypeRecords},
    },
};

impl Safeguards {
    #[inline]
    pub(in crate::service) const fn records(&self) -> &TypeRecords {
        &self.records
    }

    /// Takes a part of a record of types from the log or a snapshot, and returns whether it has completed one.
    pub(in crate::service) fn on_types_part(
        &mut self,
        state: &ServiceState,
        part: &TypesPart<'_>,
    ) -> bool {
        (part.service_id, part.version) == key_of(state) && self.records.on_part(part)
    }

    /// Fails if the service would misread data that has the recorded types.
    pub(in crate::service) fn check_types(
        &self,
        state: &ServiceState,
        service: &dyn ClusteredService,
        log_position: i64,
    ) -> Result<(), ContainerError> {
        let version = state.standing().version;
        (self.records).check(service.__typed(version), version, log_position)
    }

    /// Notes which clients no longer match, now that another version is in force.
    pub(in crate::service) fn on_activation(
        &mut self,
        state: &ServiceState,
        service: &dyn ClusteredService,
    ) {
        let typed = service.__typed(state.standing().version);
        self.records.on_activation(typed, state.output_cursor());
    }

    /// Has a leader append the record of a typed service's types.
    pub(in crate::service) fn record_types(
        &self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
    ) {
        let key = key_of(state);
        if let Some(typed) = service.__typed(key.1).filter(|_| state.has_clients()) {
            state.module().queue_types(self.records.for_log(key, typed));
        }
    }

    /// Returns the parts of the record in a snapshot.
    pub(in crate::service) fn types_for_snapshot(
        &self,
        state: &ServiceState,
        service: &dyn ClusteredService,
    ) -> Vec<Vec<u8>> {
        let key = key_of(state);
        self.records.for_snapshot(key, service.__typed(key.1))
    }

    /// Returns why a session's client no longer matches the service's types, if it does not.
    #[inline]
    pub(in crate::service) fn mismatch(
        &self,
        state: &ServiceState,
        session_id: i64,
        exchange: Exchange,
    ) -> Option<String> {
        let records = Some(&self.records).filter(|it| it.has_changes())?;
        records.refusal(state.sessions().get(session_id)?.types_version, exchange)
    }
}

/// Returns the id of the service, and the version in force.
const fn key_of(state: &ServiceState) -> (i32, u16) {
    (state.context().service_id, state.standing().version)
}
