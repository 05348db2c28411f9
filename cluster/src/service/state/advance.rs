//! Advances a service through the log: its position, time, term and role, and the digests of the
//! intervals that it passes.

use std::mem;

use super::ServiceState;
use crate::{
    consensus::codecs::{ClusterTimeUnit, digest::ServiceDigest, log::NewLeadershipTermEvent},
    service::{
        clustered_service::{ClusteredService, Role},
        module::{Join, joined_log},
    },
};

impl ServiceState {
    /// Advances the log position and cluster time to an event. `log_position` is the event's end.
    /// If the event begins a new digest interval (one second of cluster time), the previous
    /// interval's digests are sent first.
    #[inline]
    pub(in crate::service) fn enter(
        &mut self,
        log_position: i64,
        time: i64,
        service: &dyn ClusteredService,
    ) {
        if self.answers.is_interval_over(time) {
            self.publish_digest(log_position, time, service);
        }
        self.standing.log_position = log_position;
        self.standing.time = time;
    }

    /// Takes the leadership term and the time unit from a term's first event.
    pub(in crate::service) const fn begin_term(&mut self, event: &NewLeadershipTermEvent) {
        self.standing.leadership_term_id = event.leadership_term_id;
        self.set_time_unit(event.time_unit);
    }

    pub(in crate::service) const fn set_time_unit(&mut self, time_unit: ClusterTimeUnit) {
        self.standing.time_unit = Some(time_unit);
    }

    /// Advances the log position to the end of a log, which may lie behind its last event.
    pub(in crate::service) fn skip_to(&mut self, log_position: i64) {
        self.standing.log_position = self.standing.log_position.max(log_position);
    }

    /// Takes the member id of a log that the service has joined, and queues the ack.
    pub(in crate::service) fn on_joined(&mut self, join: &Join) {
        self.standing.member_id = Some(join.member_id);
        self.answers.is_enabled = join.recording_id.is_some();
        if let Some(mark) = &self.mark {
            mark.set_member_id(join.member_id);
        }
        self.ack(joined_log(&join.channel));
    }

    /// Sets the role, and returns whether it has changed.
    pub(in crate::service) fn set_role(&mut self, role: Role) -> bool {
        mem::replace(&mut self.standing.role, role) != role
    }

    /// Sends the digests of the finished interval to the consensus module, for comparison with the
    /// other members.
    #[cold]
    fn publish_digest(&mut self, log_position: i64, time: i64, service: &dyn ClusteredService) {
        let stretch = self
            .answers
            .next(log_position, time, self.convention().time_unit);
        let Some(from_position) = stretch.from else {
            return;
        };
        let state = self.state_digest(service);
        self.module.send_digest(&ServiceDigest {
            from_position,
            to_position: log_position,
            sent: stretch.sent,
            answers: stretch.digest.cast_signed(),
            state: state.map(u64::cast_signed),
            member_id: self.standing.member_id.unwrap_or(-1),
            service_id: self.context.service_id,
        });
    }

    fn state_digest(&self, service: &dyn ClusteredService) -> Option<u64> {
        if self.panics.should_skip_digest() {
            return None;
        }
        let _guard = self.panics.guard_digest();
        service.digest()
    }
}
