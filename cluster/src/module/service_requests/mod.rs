//! The log entries that services request: timers, and messages to their own cluster (09 §8, §9).
//!
//! Every member holds the pending requests (`ServiceRequests`), and the leader appends those that
//! are due.

pub(super) mod types;

use taranis_transport::client::Refused;

use self::types::TypeParts;
use super::{
    error::ModuleError,
    faults::Faults,
    service_messages::{PENDING_MAX, ServiceMessages, service_of},
    sessions::{LogPublisher, NotAppended},
    timers::Timers,
};
use crate::consensus::codecs::{
    SessionMessage, SessionMessageHeader,
    log::TimerEvent,
    service::{CancelTimer, ScheduleTimer, service_position},
    snapshot::SnapshotRecord,
};

/// The maximum number of timers, and of messages per service, appended in one duty cycle.
const APPENDS_MAX: usize = 100;
/// The deadline that Aeron's timers use to mean "no deadline".
const NEVER: i64 = i64::MAX;

/// The pending timers and service messages. Every member holds them, and the leader appends those
/// that are due.
#[derive(Clone, Debug)]
pub(crate) struct ServiceRequests {
    timers: Timers,
    /// The pending messages, indexed by service id.
    messages: Vec<ServiceMessages>,
    types: TypeParts,
}

impl ServiceRequests {
    /// Creates an empty set for the given number of services.
    pub(crate) fn of(services: usize) -> Self {
        let ids = (0..).take(services);
        Self {
            timers: Timers::default(),
            messages: ids
                .map(|id| ServiceMessages::new(id, PENDING_MAX))
                .collect(),
            types: TypeParts::default(),
        }
    }

    pub(crate) const fn types(&mut self) -> &mut TypeParts {
        &mut self.types
    }

    pub(crate) const fn timers(&self) -> &Timers {
        &self.timers
    }

    #[cfg(test)]
    pub(crate) const fn timers_mut(&mut self) -> &mut Timers {
        &mut self.timers
    }

    pub(crate) fn messages(&self) -> &[ServiceMessages] {
        &self.messages
    }

    /// Reports the messages in the log that a service has never sent.
    pub(crate) fn report_missed(&mut self, faults: &mut Faults) {
        for messages in &mut self.messages {
            faults.check(messages.check_missed(i64::MAX));
        }
    }

    /// Loads a snapshot record, if it holds a timer or a message. `service` is the service that the
    /// latest tracker has named.
    pub(crate) fn load(
        &mut self,
        record: &SnapshotRecord<'_>,
        service: &mut usize,
    ) -> Result<(), ModuleError> {
        if let SnapshotRecord::PendingMessageTracker(tracker) = record {
            *service = usize::try_from(tracker.service_id).unwrap_or(usize::MAX);
        }
        match (record, self.messages.get_mut(*service)) {
            (SnapshotRecord::Timer(timer), _) => {
                self.timers.load(timer.correlation_id, timer.deadline)
            }
            (SnapshotRecord::PendingMessageTracker(tracker), Some(messages)) => {
                messages.load(tracker)
            }
            (SnapshotRecord::SessionMessage(message), Some(messages)) => {
                messages.load_message(message)?
            }
            // Markers, and records that old versions wrote, hold nothing.
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn on_cancel(&mut self, timer: CancelTimer) {
        self.timers.cancel(timer.correlation_id);
    }

    /// Handles a service's request to schedule a timer. `message` is the whole encoded request.
    pub(crate) fn on_schedule(
        &mut self,
        timer: &ScheduleTimer,
        message: &[u8],
    ) -> Result<(), ModuleError> {
        if timer.deadline == NEVER {
            return Err(ModuleError::ServiceAsks {
                what: "a timer with the deadline 9223372036854775807",
            });
        }
        let at = service_position(message);
        self.timers
            .schedule(timer.correlation_id, timer.deadline, at);
        Ok(())
    }

    /// Handles a message from a service to its cluster. The low 32 bits of the session id hold the
    /// service id (08 §1.7).
    pub(crate) fn on_message(&mut self, message: &SessionMessage<'_>) -> Result<(), ModuleError> {
        let service_id = message.header.cluster_session_id as i32;
        let last = self.messages.len().saturating_sub(1);
        let messages = usize::try_from(service_id)
            .ok()
            .and_then(|id| self.messages.get_mut(id))
            .ok_or(ModuleError::UnknownService { service_id, last })?;
        messages.on_message(message.header.leadership_term_id, message.payload)
    }

    /// Handles a session message read from the log. Messages from clients are ignored.
    pub(crate) fn on_log_message(&mut self, header: &SessionMessageHeader, position: i64) {
        let id = header.cluster_session_id;
        if let Some(service) = service_of(id)
            && let Some(messages) = self.messages.get_mut(service)
        {
            messages.on_log_message(id, position);
        }
    }

    /// Handles a timer event read from the log.
    pub(crate) fn on_timer_event(&mut self, event: &TimerEvent, position: i64) {
        self.timers
            .on_event(event.correlation_id, event.timestamp, position);
    }

    /// Appends records of types, due timers and then service messages on the leader, and returns how many. Entries
    /// that meet back pressure wait for the next duty cycle.
    ///
    /// # Errors
    /// The log publication has ended, so the leadership must end too.
    pub(crate) fn append(
        &mut self,
        log: &mut LogPublisher,
        timestamp: i64,
        faults: &mut Faults,
    ) -> Result<usize, NotAppended> {
        let mut appended = 0;
        if !self.types.is_empty() {
            match self.types.append(log, timestamp) {
                Ok(()) => appended += 1,
                Err(not_yet) if not_yet.is_temporary() => return Ok(0),
                Err(ended) => return Err(ended),
            }
        }
        while appended < APPENDS_MAX
            && let Some(id) = self.timers.next_due(timestamp)
        {
            match log.append_timer(id, timestamp) {
                Ok(position) => self.timers.on_event(id, timestamp, position),
                Err(not_yet) if not_yet.is_temporary() => return Ok(appended),
                Err(ended) => return Err(ended),
            }
            appended += 1;
        }
        for messages in &mut self.messages {
            for _ in 0..APPENDS_MAX {
                let Some((id, payload)) = messages.next_to_append() else {
                    break;
                };
                let position = match log.append_message(id, timestamp, payload) {
                    Ok(position) => position,
                    Err(not_yet) if not_yet.is_temporary() => return Ok(appended),
                    // Skip it: retrying would fail forever and block the messages behind it.
                    Err(NotAppended::Refused(refused @ Refused::MessageTooLong { .. })) => {
                        let service_id = messages.service_id();
                        faults.report(ModuleError::ServiceMessage {
                            service_id,
                            refused,
                        });
                        log.position()
                    }
                    Err(ended) => return Err(ended),
                };
                messages.on_appended(position);
                appended += 1;
            }
        }
        Ok(appended)
    }

    /// Returns whether a service message or a record of types has yet to be appended.
    pub(super) fn has_messages_to_append(&self) -> bool {
        !self.types.is_empty() || self.messages.iter().any(|it| it.next_to_append().is_some())
    }

    /// Releases the messages that this leader has appended up to the commit position.
    pub(crate) fn sweep(&mut self, committed: i64) {
        for messages in &mut self.messages {
            messages.sweep(committed);
        }
    }

    /// Rolls back the appends above `log_position` when an election begins, since they may be lost.
    pub(crate) fn take_back(&mut self, log_position: i64) {
        // The next leader's services send their own.
        self.types = TypeParts::default();
        self.timers.take_back(log_position);
        for messages in &mut self.messages {
            messages.take_back(log_position);
        }
    }

    /// Returns whether a timer event or a service message is waiting for the local services to read
    /// more of the log.
    pub(super) fn awaits_readers(&self) -> bool {
        let mut messages = self.messages.iter();
        self.timers.unread_events() > 0 || messages.any(ServiceMessages::lacks_some)
    }

    /// Notes that all requests that services made up to `log_position` have been received.
    pub(super) fn on_read(&mut self, log_position: i64, faults: &mut Faults) {
        self.timers.forget(log_position);
        let checked = self.messages.iter_mut();
        checked.for_each(|messages| faults.check(messages.check_missed(log_position)));
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::Message as _;

    use super::*;

    fn schedule(deadline: i64, behind: &[u8]) -> (Result<(), ModuleError>, ServiceRequests) {
        let timer = ScheduleTimer {
            correlation_id: 7,
            deadline,
        };
        let mut requests = ServiceRequests::of(1);
        // A timer with this id fired at positions 640 and 704, before this member's service
        // scheduled it.
        requests.timers.on_event(7, 1_000, 640);
        requests.timers.on_event(7, 1_000, 704);
        let message = [&timer.to_vec(), behind].concat();
        (requests.on_schedule(&timer, &message), requests)
    }

    #[test]
    fn a_timer_request_has_a_log_position_from_our_service_but_not_from_aerons_08_1_5() {
        for (behind, has_fired) in [
            (&704_i64.to_le_bytes()[..], false),
            (&640_i64.to_le_bytes(), true),
            (&[], true),
            // The bytes after the request have an unknown format, such as a later version might
            // send.
            (&[0; 16], true),
        ] {
            let (scheduled, requests) = schedule(500, behind);
            scheduled.unwrap();
            assert_eq!(requests.timers.is_empty(), has_fired, "{behind:?}");
        }
    }

    #[test]
    fn a_past_deadline_is_due_and_the_null_deadline_is_refused() {
        let (scheduled, requests) = schedule(i64::MIN, &704_i64.to_le_bytes());
        scheduled.unwrap();
        assert_eq!(requests.timers.next_due(i64::MIN), Some(7));
        let (scheduled, requests) = schedule(i64::MAX, &[]);
        let refused = scheduled.unwrap_err();
        assert!(refused.to_string().contains(&i64::MAX.to_string()));
        assert!(requests.timers.is_empty());
    }

    /// A message with an unknown service id is rejected. Aeron's Java module throws an index error
    /// for it (08 §1.7).
    #[test]
    fn a_message_with_an_unknown_service_id_is_refused() {
        for (session_id, is_there) in [(0, true), (1, false), (-1, false), (9 << 32, true)] {
            let message = SessionMessage {
                header: SessionMessageHeader {
                    leadership_term_id: 0,
                    cluster_session_id: session_id,
                    timestamp: 0,
                },
                payload: b"x",
            };
            let taken = ServiceRequests::of(1).on_message(&message);
            assert_eq!(taken.is_ok(), is_there, "{session_id}: {taken:?}");
        }
    }
}
