//! A copy of the timers and service messages as of a snapshot's log position (`SnapshotRequests`).
//!
//! The copy lets the log continue while a slow service has not yet reached that position. Requests
//! that a service makes before it reaches the position are also applied to the copy.

use super::acks::Acks;
use crate::{
    consensus::codecs::{
        SessionMessage,
        service::{CancelTimer, ScheduleTimer, service_position},
    },
    module::service_requests::ServiceRequests,
};

/// The timers and service messages as of the log position of a snapshot that waits for a service.
///
/// A Taranis service reports its log position with each timer request, and reports when it reaches
/// a snapshot. Requests that it makes before the snapshot's position can therefore be applied here
/// too.
#[derive(Debug)]
pub(crate) struct SnapshotRequests {
    log_position: i64,
    requests: ServiceRequests,
}

impl SnapshotRequests {
    /// Copies `requests` at a committed position, before any later log event has been applied to
    /// it.
    pub(crate) fn new(log_position: i64, requests: &ServiceRequests) -> Self {
        Self {
            log_position,
            requests: requests.clone(),
        }
    }

    /// Applies a timer request made before the snapshot. Errors are ignored, because the live state
    /// reports them.
    pub(crate) fn on_schedule(&mut self, timer: &ScheduleTimer, message: &[u8]) {
        if self.is_before(message) {
            let _ = self.requests.on_schedule(timer, message);
        }
    }

    pub(crate) fn on_cancel(&mut self, timer: &CancelTimer, message: &[u8]) {
        if self.is_before(message) {
            self.requests.on_cancel(*timer);
        }
    }

    pub(crate) fn on_message(&mut self, message: &SessionMessage<'_>, acks: &Acks) {
        let service_id = message.header.cluster_session_id as i32;
        if !acks.has_reached(service_id, self.log_position) {
            let _ = self.requests.on_message(message);
        }
    }

    /// Returns the state for the snapshot. Call this once all services have reached its position.
    pub(crate) fn complete(mut self) -> ServiceRequests {
        self.requests.sweep(self.log_position);
        self.requests
    }

    fn is_before(&self, message: &[u8]) -> bool {
        service_position(message).is_some_and(|at| at <= self.log_position)
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::Message as _;

    use super::*;
    use crate::consensus::codecs::{
        ClusterTimeUnit, SessionMessageHeader, SnapshotMark, snapshot::SnapshotMarker,
    };

    const HERE: i64 = 640;

    fn schedule(kept: &mut SnapshotRequests, correlation_id: i64, at: i64) {
        let timer = ScheduleTimer {
            correlation_id,
            deadline: 9_000,
        };
        let message = [&timer.to_vec()[..], &at.to_le_bytes()].concat();
        kept.on_schedule(&timer, &message);
    }

    fn send(kept: &mut SnapshotRequests, service_id: i64, acks: &Acks) {
        let header = SessionMessageHeader {
            leadership_term_id: 0,
            cluster_session_id: service_id,
            timestamp: 0,
        };
        let payload = b"x";
        kept.on_message(&SessionMessage { header, payload }, acks);
    }

    #[test]
    fn requests_of_a_late_service_count_only_up_to_the_snapshot_position() {
        let mut requests = ServiceRequests::of(2);
        // This timer was scheduled before the snapshot's position.
        requests.timers_mut().schedule(1, 5_000, Some(96));
        let mut kept = SnapshotRequests::new(HERE, &requests);
        schedule(&mut kept, 2, HERE);
        schedule(&mut kept, 3, HERE + 32);
        let cancel = CancelTimer { correlation_id: 1 };
        let message = [&cancel.to_vec()[..], &(HERE + 32).to_le_bytes()].concat();
        kept.on_cancel(&cancel, &message);

        let mut acks = Acks::of(2);
        send(&mut kept, 1, &acks);
        let marker = SnapshotMarker {
            type_id: 2,
            log_position: HERE,
            leadership_term_id: 0,
            index: 1,
            mark: SnapshotMark::Begin,
            time_unit: ClusterTimeUnit::Millis,
            app_version: 1,
        };
        acks.on_begun(&marker);
        send(&mut kept, 1, &acks);
        send(&mut kept, 0, &acks);
        let requests = kept.complete();
        let timers: Vec<_> = requests.timers().pending().map(|(id, _)| id).collect();
        assert_eq!(timers, [1, 2]);
        let messages = requests.messages().iter().map(|messages| messages.len());
        assert_eq!(messages.collect::<Vec<_>>(), [1, 1]);
    }
}
