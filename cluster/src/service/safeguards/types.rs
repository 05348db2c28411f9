//! The comparison of a typed service's types with those that the log and the snapshots have recorded.

use super::Safeguards;
use crate::{
    consensus::types::TypesPart,
    service::{
        clustered_service::ClusteredService,
        error::ContainerError,
        state::ServiceState,
        typed::{Exchange, TypeRecords, TypedService, Verdict, types_of},
    },
};

/// How long a log may go on without a record of types before that is shown.
const RECORD_WITHIN_NS: i64 = 2_000_000_000;

impl Safeguards {
    #[inline]
    pub(in crate::service) const fn records(&self) -> &TypeRecords {
        &self.records
    }

    /// Takes a part of a record of types from the log or a snapshot, and returns whether it has completed one.
    pub(in crate::service) fn on_types_part(
        &mut self,
        state: &mut ServiceState,
        part: &TypesPart<'_>,
    ) -> bool {
        let is_complete =
            (part.service_id, part.version) == key_of(state) && self.records.on_part(part);
        state.follow_record(&self.records);
        is_complete
    }

    /// Fails if the service would misread data that has the recorded types.
    pub(in crate::service) fn check_types(
        &mut self,
        state: &ServiceState,
        service: &dyn ClusteredService,
        log_position: i64,
    ) -> Result<(), ContainerError> {
        let version = state.standing().version;
        let typed = types_of(service, version);
        let verdict = typed.map_or(Verdict::Equal, |it| self.records.compare(it));
        self.omissions.show(state, "the stored types", &verdict);
        if let Some(conflict) = verdict.difference() {
            return Err(ContainerError::Types {
                version,
                log_position,
                conflict,
            });
        }
        self.check_conversions(typed, version, log_position)
    }

    /// Fails if the service lacks a conversion that is in force.
    fn check_conversions(
        &self,
        typed: Option<&dyn TypedService>,
        version: u16,
        log_position: i64,
    ) -> Result<(), ContainerError> {
        let own = typed.map(TypedService::conversions).unwrap_or_default();
        own.lack(self.records.conversions())
            .map_or(Ok(()), |(exchange, oldest)| {
                Err(ContainerError::Conversion {
                    version,
                    log_position,
                    messages: exchange.messages(),
                    oldest,
                })
            })
    }

    /// Shows that the types are not checked, once sessions have come and gone for a while without a record.
    pub(in crate::service) fn await_record(
        &mut self,
        state: &ServiceState,
        service: &dyn ClusteredService,
    ) {
        let (standing, unit) = (state.standing(), state.convention().time_unit);
        let typed = types_of(service, standing.version);
        let Some(typed) = typed.filter(|_| !self.records.has_shapes()) else {
            self.unrecorded_since = None;
            return;
        };
        let since = *self.unrecorded_since.get_or_insert(standing.time);
        if standing.time.saturating_sub(since) >= unit.of_nanos(RECORD_WITHIN_NS) {
            let verdict = self.records.compare(typed);
            self.omissions.show(state, "the stored types", &verdict);
        }
    }

    /// Notes which clients no longer match, now that another version is in force than the `previous` one.
    pub(in crate::service) fn on_activation(
        &mut self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
        previous: u16,
    ) -> Result<(), ContainerError> {
        let standing = *state.standing();
        let typed = types_of(service, standing.version);
        let verdict = self
            .records
            .on_activation(typed, state.output_cursor(), &standing, previous);
        state.follow_record(&self.records);
        self.omissions
            .show(state, "the types of earlier clients", &verdict);
        self.check_conversions(typed, standing.version, standing.log_position)
    }

    /// Has a leader append the record of a typed service's types.
    pub(in crate::service) fn record_types(
        &self,
        state: &mut ServiceState,
        service: &dyn ClusteredService,
    ) {
        if state.has_clients() {
            let (service_id, version) = key_of(state);
            let parts = self.records.for_log(service_id, version, service);
            state.module().queue_types(parts);
        }
    }

    /// Returns the parts of the record in a snapshot.
    pub(in crate::service) fn types_for_snapshot(
        &self,
        state: &ServiceState,
        service: &dyn ClusteredService,
    ) -> Vec<Vec<u8>> {
        let (service_id, version) = key_of(state);
        self.records
            .for_snapshot(service_id, version, types_of(service, version))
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
