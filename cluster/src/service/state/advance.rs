//! Advances a service through the log: its position, time, term and role.

use std::mem;

use super::{CallbackFailure, ServiceState};
use crate::{
    consensus::{
        codecs::{ClusterTimeUnit, log::NewLeadershipTermEvent},
        versions::LogFormat,
    },
    service::{
        cluster::PeerRunner,
        clustered_service::{ClusteredService, Role},
        dispatch::ensure_supported,
        module::Join,
        panics::recall_entry,
        safeguards::Safeguards,
        snapshot::StoredState,
        typed::TypeRecords,
    },
};

impl ServiceState {
    /// Invokes `on_start`, and then has the service load its part of the snapshot, if there is one.
    pub(in crate::service) fn start(
        &mut self,
        service: &mut dyn ClusteredService,
        safeguards: &mut Safeguards,
        snapshot: Option<&mut StoredState>,
        peers: &mut dyn PeerRunner,
    ) -> Result<(), CallbackFailure> {
        let is_new_log = snapshot.is_some() && self.standing.log_position == 0;
        recall_entry(self, is_new_log, peers.now());
        if snapshot.is_some() {
            ensure_supported(service, self.standing.version, self.standing.log_position)?;
            safeguards.check_types(self, service, self.standing.log_position)?;
        }
        self.call_without_sending(peers, "on_start", |cluster| service.on_start(cluster))?;
        snapshot.map_or(Ok(()), |snapshot| {
            self.call_without_sending(peers, "on_load_snapshot", |cluster| {
                let mut reader = snapshot.reader();
                service.on_load_snapshot(cluster, &mut reader)?;
                reader.finish(cluster)
            })
        })
    }

    /// Advances the log position and cluster time to an event. `log_position` is the event's end.
    #[inline]
    pub(in crate::service) const fn enter(&mut self, log_position: i64, time: i64) {
        self.standing.log_position = log_position;
        self.standing.time = time;
    }

    /// Takes the leadership term and the time unit from a term's first event.
    pub(in crate::service) const fn begin_term(&mut self, event: &NewLeadershipTermEvent) {
        self.standing.leadership_term_id = event.leadership_term_id;
        self.set_time_unit(event.time_unit);
    }

    pub(in crate::service) const fn set_format(&mut self, format: LogFormat) {
        (self.standing.version, self.standing.has_packs) = (format.version, format.has_packs);
        self.standing.has_budgets = format.has_budgets;
    }

    /// Takes what the record of types says about the service's messages.
    pub(in crate::service) fn follow_record(&mut self, records: &TypeRecords) {
        self.standing.has_exact_coding = records.is_exact();
        self.standing.conversions = records.conversions();
        self.standing.events_version = records.events_version();
    }

    pub(in crate::service) const fn set_time_unit(&mut self, time_unit: ClusterTimeUnit) {
        self.standing.time_unit = Some(time_unit);
    }

    /// Advances the log position to the end of a log, which may lie behind its last event.
    pub(in crate::service) fn skip_to(&mut self, log_position: i64) {
        self.standing.log_position = self.standing.log_position.max(log_position);
    }

    /// Takes the member id of a log that the service has joined.
    pub(in crate::service) fn on_joined(&mut self, join: &Join) {
        if self.standing.member_id.replace(join.member_id).is_none() {
            // These sessions are from the snapshot.
            for (_, session) in self.sessions.iter_mut() {
                session.locate(Some(join.member_id));
            }
        }
        self.answers.is_enabled = join.recording_id.is_some();
        if let Some(mark) = &self.mark {
            mark.set_member_id(join.member_id);
        }
    }

    /// Sets the role, and returns whether it has changed.
    pub(in crate::service) fn set_role(&mut self, role: Role) -> bool {
        self.has_clients = role == Role::Leader;
        mem::replace(&mut self.standing.role, role) != role
    }

    /// Like [`Self::set_role`], but even a leader's responses go nowhere.
    pub(in crate::service) fn set_offline_role(&mut self, role: Role) -> bool {
        self.standing.member_id = Some(0);
        mem::replace(&mut self.standing.role, role) != role
    }

    /// Ends the digest interval at a snapshot.
    pub(in crate::service) const fn on_snapshot(&mut self) {
        self.answers.end_interval();
        self.standing.snapshot_position = self.standing.log_position;
    }
}
