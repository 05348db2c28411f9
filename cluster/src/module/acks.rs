//! Tracks the acknowledgements in which services report their log positions (08 §1.7, 09 §10.1).

use std::collections::VecDeque;

use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::counters::type_id;

use super::error::ModuleError;
use crate::{
    codecs::{service::ServiceAck, snapshot::SnapshotMarker},
    service::joined_log,
};

/// The maximum number of acks that may be queued for one service.
const ACKS_MAX: usize = 64;
/// The `relevant_id` of an ack that names nothing. Aeron's services ack a joined log with it.
const NO_RELEVANT_ID: i64 = -1;

/// The queued acks of all services. Every service acks the same events in the same order.
#[derive(Debug)]
pub(super) struct Acks {
    services: Vec<Service>,
}

#[derive(Debug, Default)]
struct Service {
    acks: VecDeque<ServiceAck>,
    /// The acks that are still expected: the start position and id of each log that the service was
    /// asked to join, and the position (with `None`) of each abandoned snapshot. A log's id is a
    /// hash of its channel.
    joins: VecDeque<(i64, Option<i64>)>,
    next_ack_id: i64,
    /// The id of the service's Aeron client. It arrives with the first ack, once the service has
    /// started.
    client_id: Option<i64>,
    heartbeat: Option<i32>,
    /// Whether the service runs in Aeron's container, whose ack of a joined log carries no log id.
    is_aerons: bool,
    /// Whether the service runs in a Taranis container, whose ack of a joined log carries that
    /// log's id.
    is_ours: bool,
    /// The position of the last snapshot for which the service has captured its state.
    begun: Option<i64>,
    /// The snapshot recordings that the service has acked, if it runs in Aeron's container.
    recordings: Vec<i64>,
}

impl Acks {
    pub(super) fn of(services: usize) -> Self {
        Self {
            services: (0..services).map(|_| Service::default()).collect(),
        }
    }

    /// Queues an ack. Its sequence and position are checked when the consensus module waits for it.
    pub(super) fn queue(&mut self, ack: ServiceAck) -> Result<(), ModuleError> {
        let last = self.services.len().saturating_sub(1);
        let service = usize::try_from(ack.service_id)
            .ok()
            .and_then(|id| self.services.get_mut(id))
            .filter(|service| service.acks.len() < ACKS_MAX)
            .ok_or(ModuleError::UnknownService {
                service_id: ack.service_id,
                last,
            })?;
        if ack.ack_id == 0 {
            let service_id = ack.service_id;
            if service.client_id.is_some() {
                return Err(ModuleError::ServiceTwice { service_id });
            }
            service.client_id = Some(ack.relevant_id).filter(|id| *id != NO_RELEVANT_ID);
        }
        // Apart from its start-up ack, Aeron's container sets `relevant_id` only when it acks a
        // snapshot. The value is then the snapshot's recording id.
        if service.is_aerons && ack.ack_id > 0 && ack.relevant_id >= 0 {
            service.recordings.push(ack.relevant_id);
        }
        service.acks.push_back(ack);
        Ok(())
    }

    /// Returns the snapshot recordings that Aeron's containers have acked since the last call.
    pub(super) fn take_recordings_of_aerons(&mut self) -> Vec<i64> {
        let services = self.services.iter_mut();
        services.flat_map(|it| it.recordings.drain(..)).collect()
    }

    /// Returns whether `take_recordings_of_aerons` would return any.
    pub(super) fn has_recordings_of_aerons(&self) -> bool {
        self.services.iter().any(|it| !it.recordings.is_empty())
    }

    /// Notes that all services were asked to join a log that starts at `log_position`.
    pub(super) fn on_join(&mut self, log_position: i64, channel: &str) {
        self.expect((log_position, Some(joined_log(channel))));
    }

    /// Notes that the snapshot at `log_position` was abandoned, so that its acks will be skipped.
    pub(super) fn give_up_snapshot(&mut self, log_position: i64) {
        self.expect((log_position, None));
    }

    fn expect(&mut self, told: (i64, Option<i64>)) {
        for service in &mut self.services {
            service.joins.push_back(told);
            if service.joins.len() > ACKS_MAX {
                service.joins.pop_front();
            }
        }
    }

    /// Returns whether all services have acked `log_position`, and consumes the acks if so.
    ///
    /// Acks of a log that was abandoned in the meantime are skipped. A Taranis service names the
    /// log that it joined. For Aeron's services, the log's start position identifies it.
    ///
    /// # Errors
    /// [`ModuleError::AckOutOfSequence`]: the services' state is unknown, so the node must stop.
    pub(super) fn take(
        &mut self,
        log_position: i64,
        joined: Option<&str>,
    ) -> Result<bool, ModuleError> {
        for service in &mut self.services {
            service.skip_stale_acks(log_position, joined);
        }
        self.check_next(log_position)?;
        if self.services.iter().any(|service| service.acks.is_empty()) {
            return Ok(false);
        }
        for service in &mut self.services {
            service.take(joined.is_some());
        }
        Ok(true)
    }

    /// Stops waiting for the services that have not joined the awaited log: consumes the acks of
    /// the others, and returns the ids of the late ones.
    ///
    /// Only a Taranis service can catch up by itself. This does nothing and returns `None` if a
    /// late service is one of Aeron's, or if its kind is not known yet.
    pub(super) fn take_except_late(&mut self) -> Option<Vec<i32>> {
        let mut missing = self.services.iter().filter(|it| it.acks.is_empty());
        if !missing.all(|service| service.is_ours) {
            return None;
        }
        let late = self.silent().collect();
        for service in &mut self.services {
            service.take(true);
        }
        Some(late)
    }

    /// Returns whether all services are known to run in Taranis containers.
    pub(super) fn are_ours(&self) -> bool {
        self.services.iter().all(|service| service.is_ours)
    }

    /// Checks that each service's first queued ack is next in sequence and has this position. A
    /// failed start is reported at once, without waiting for the other services.
    fn check_next(&self, log_position: i64) -> Result<(), ModuleError> {
        for (service_id, service) in (0..).zip(&self.services) {
            if let Some(ack) = service.acks.front()
                && (ack.ack_id, ack.relevant_id) == (0, NO_RELEVANT_ID)
            {
                return Err(ModuleError::ServiceFailed { service_id });
            }
            if let Some(ack) = service.acks.front()
                && (ack.ack_id, ack.log_position) != (service.next_ack_id, log_position)
            {
                return Err(ModuleError::AckOutOfSequence {
                    service_id,
                    ack_id: service.next_ack_id,
                    log_position,
                    received_ack_id: ack.ack_id,
                    received_log_position: ack.log_position,
                });
            }
        }
        Ok(())
    }

    /// Handles a snapshot marker, with which a service reports that it has captured its state at a
    /// log position.
    pub(super) fn on_begun(&mut self, marker: &SnapshotMarker) {
        if let Ok(service) = usize::try_from(marker.index)
            && let Some(service) = self.services.get_mut(service)
        {
            service.begun = Some(marker.log_position);
        }
    }

    /// Returns the services that have neither captured their state at this position nor acked it.
    pub(super) fn unreached(&self, log_position: i64) -> impl Iterator<Item = i32> + '_ {
        self.which(move |service| !service.has_reached(log_position))
    }

    pub(super) fn has_reached(&self, service_id: i32, log_position: i64) -> bool {
        let service = usize::try_from(service_id).ok();
        let service = service.and_then(|id| self.services.get(id));
        service.is_some_and(|service| service.has_reached(log_position))
    }

    pub(super) fn silent(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| service.acks.is_empty())
    }

    /// Returns the services that have not joined the log that they were last asked to join.
    pub(super) fn unjoined(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| !service.has_joined_last())
    }

    fn which(&self, is_one: impl Fn(&Service) -> bool) -> impl Iterator<Item = i32> {
        let services = (0..).zip(&self.services);
        services.filter_map(move |(id, service)| is_one(service).then_some(id))
    }

    pub(super) const fn count(&self) -> usize {
        self.services.len()
    }

    /// Returns whether the start-up ack of every service has been consumed.
    pub(super) fn have_started(&self) -> bool {
        self.services.iter().all(|service| service.next_ack_id > 0)
    }

    /// Returns the number of services that still need the newest log: those that have not joined
    /// it, and those that are still reading it.
    pub(super) fn remaining_readers(&self, reads: impl Fn(i64) -> bool) -> usize {
        let to_come = self
            .services
            .iter()
            .filter(|service| !service.has_joined_last() || service.client_id.is_some_and(&reads));
        to_come.count()
    }

    /// Consumes and returns the acks of a snapshot, once every service has sent one.
    ///
    /// # Errors
    /// [`ModuleError::AckOutOfSequence`]: the services' state is unknown, so the node must stop.
    pub(super) fn take_snapshot(
        &mut self,
        log_position: i64,
    ) -> Result<Option<Vec<ServiceAck>>, ModuleError> {
        for service in &mut self.services {
            service.skip_stale_acks(log_position, None);
        }
        self.check_next(log_position)?;
        if self.services.iter().any(|service| service.acks.is_empty()) {
            return Ok(None);
        }
        let acks = self.services.iter_mut().filter_map(|service| {
            service.next_ack_id = service.next_ack_id.saturating_add(1);
            service.acks.pop_front()
        });
        Ok(Some(acks.collect()))
    }

    /// Returns whether the acks of this position can only refer to the newest log. If an abandoned
    /// log started at the same position, the ack of an Aeron service is ambiguous until that
    /// service reads the newest log. `reads` returns whether the service with a given client id
    /// does.
    pub(super) fn is_unambiguous(&self, log_position: i64, reads: impl Fn(i64) -> bool) -> bool {
        self.services.iter().all(|service| {
            let begun_there = service.joins.iter().filter(|(at, _)| *at == log_position);
            let says_which =
                (service.acks.front()).is_none_or(|ack| ack.relevant_id != NO_RELEVANT_ID);
            says_which || begun_there.count() < 2 || service.client_id.is_some_and(&reads)
        })
    }

    /// Returns the Aeron client id of each service, or `None` for a service that has not started.
    pub(super) fn clients(&self) -> impl Iterator<Item = Option<i64>> + '_ {
        self.services.iter().map(|service| service.client_id)
    }

    /// Returns the client ids of the services that run in Aeron's container and have joined a log.
    pub(super) fn clients_of_aerons(&self) -> impl Iterator<Item = i64> + '_ {
        let aerons = self.services.iter().filter(|service| service.is_aerons);
        aerons.filter_map(|service| service.client_id)
    }

    /// Checks that every service that has started still has its client heartbeat counter.
    pub(super) fn check_alive(&mut self, counters: &CountersReader) -> Result<(), ModuleError> {
        for (service_id, service) in (0..).zip(&mut self.services) {
            let Some(client_id) = service.client_id else {
                continue;
            };
            let lives = service.heartbeat.is_some_and(|id| {
                counters.get(id).is_some_and(|counter| {
                    counter.type_id() == type_id::CLIENT_HEARTBEAT
                        && counter.registration_id() == client_id
                })
            });
            if lives {
                continue;
            }
            if service.heartbeat.is_some() {
                return Err(ModuleError::ServiceGone { service_id });
            }
            service.heartbeat = counters.find(type_id::CLIENT_HEARTBEAT, client_id);
        }
        Ok(())
    }
}

impl Service {
    fn has_reached(&self, log_position: i64) -> bool {
        let mut acked = self.acks.iter().map(|ack| ack.log_position);
        self.begun == Some(log_position) || acked.any(|at| at == log_position)
    }

    fn skip_stale_acks(&mut self, log_position: i64, joined: Option<&str>) {
        let wanted = joined.map(joined_log);
        while let Some(ack) = self.acks.front()
            && ack.ack_id == self.next_ack_id
        {
            let is_other = match ack.relevant_id {
                // This is a snapshot's ack, because a Taranis service puts the log's id in its ack
                // of a joined log.
                NO_RELEVANT_ID if self.is_ours && wanted.is_some() => true,
                NO_RELEVANT_ID => {
                    let mut told = self.joins.iter();
                    ack.log_position != log_position && told.any(|(at, _)| *at == ack.log_position)
                }
                log => match wanted {
                    Some(wanted) => log != wanted,
                    None => self.joins.iter().any(|(at, told)| match told {
                        Some(told) => *told == log,
                        // The ack holds the recording id of an abandoned snapshot.
                        None => *at == ack.log_position && *at != log_position,
                    }),
                },
            };
            if !is_other {
                break;
            }
            self.settle(ack.log_position);
            self.acks.pop_front();
            self.next_ack_id = self.next_ack_id.saturating_add(1);
        }
    }

    /// Notes that the service has acked this position, and will not join any earlier log.
    fn settle(&mut self, log_position: i64) {
        if let Some(at) = self.joins.iter().position(|(at, _)| *at == log_position) {
            self.joins.drain(..=at);
        }
    }

    fn has_joined_last(&self) -> bool {
        let logs = self.joins.iter().rev();
        let mut logs = logs.filter_map(|(at, log)| log.map(|log| (*at, log)));
        let Some((at, log)) = logs.next() else {
            return true;
        };
        self.acks.iter().any(|ack| match ack.relevant_id {
            NO_RELEVANT_ID => ack.log_position == at,
            joined => joined == log,
        })
    }

    fn take(&mut self, has_joined: bool) {
        let Some(ack) = self.acks.pop_front() else {
            return;
        };
        self.settle(ack.log_position);
        self.next_ack_id = self.next_ack_id.saturating_add(1);
        if has_joined {
            self.is_aerons = ack.relevant_id == NO_RELEVANT_ID;
            self.is_ours = !self.is_aerons;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack(service_id: i32, ack_id: i64, log_position: i64, relevant_id: i64) -> ServiceAck {
        ServiceAck {
            log_position,
            timestamp: 0,
            ack_id,
            relevant_id,
            service_id,
        }
    }

    fn acks(list: &[ServiceAck]) -> Acks {
        let mut acks = Acks::of(1);
        for one in list {
            acks.queue(*one).unwrap();
        }
        acks
    }

    #[test]
    fn only_the_snapshot_acks_of_aerons_services_name_recordings() {
        for (joined, expected) in [(NO_RELEVANT_ID, &[5][..]), (joined_log("log"), &[])] {
            let mut acks = acks(&[ack(0, 0, 0, 71), ack(0, 1, 0, joined)]);
            assert!(acks.take(0, None).unwrap() && acks.take(0, Some("log")).unwrap());
            acks.queue(ack(0, 2, 96, 5)).unwrap();
            acks.queue(ack(0, 3, 192, NO_RELEVANT_ID)).unwrap();
            assert_eq!(acks.take_recordings_of_aerons(), expected);
            assert_eq!(acks.take_recordings_of_aerons(), []);
        }
    }

    #[test]
    fn services_are_there_when_all_have_acked_in_sequence_09_10_1() {
        let mut acks = Acks::of(2);
        acks.queue(ack(0, 0, 0, 71)).unwrap();
        assert!(!acks.take(0, None).unwrap());
        acks.queue(ack(1, 0, 0, 72)).unwrap();
        assert!(acks.take(0, None).unwrap());
        assert!(!acks.take(96, Some("new")).unwrap());
        acks.queue(ack(0, 2, 96, -1)).unwrap();
        assert!(matches!(
            acks.take(96, Some("new")),
            Err(ModuleError::AckOutOfSequence {
                ack_id: 1,
                received_ack_id: 2,
                ..
            })
        ));
        assert!(matches!(
            acks.queue(ack(2, 0, 0, 1)),
            Err(ModuleError::UnknownService {
                service_id: 2,
                last: 1
            })
        ));
    }

    /// Aeron's services do not name the log that they joined, so its start position identifies it.
    #[test]
    fn aerons_late_acks_are_passed_over_where_their_log_began_elsewhere() {
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        for position in [96, 128] {
            acks.on_join(position, "another");
        }
        acks.queue(ack(0, 1, 96, -1)).unwrap();
        assert!(!acks.take(128, Some("second")).unwrap());
        acks.queue(ack(0, 2, 128, -1)).unwrap();
        assert!(acks.take(128, Some("second")).unwrap());
    }

    /// Aeron's acks of two logs with the same start position look alike, so one ack is left over.
    /// It must not block the next log.
    #[test]
    fn an_ack_too_many_does_not_block_the_next_log() {
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        for position in [96, 96] {
            acks.on_join(position, "another");
        }
        acks.queue(ack(0, 1, 96, -1)).unwrap();
        assert!(acks.take(96, Some("second")).unwrap());
        acks.queue(ack(0, 2, 96, -1)).unwrap();
        acks.on_join(128, "another");
        assert!(!acks.take(128, Some("third")).unwrap());
        acks.queue(ack(0, 3, 128, -1)).unwrap();
        assert!(acks.take(128, Some("third")).unwrap());
        // An ack is an error if the service was never asked to join a log at its position.
        acks.queue(ack(0, 4, 96, -1)).unwrap();
        acks.on_join(160, "another");
        assert!(acks.take(160, Some("fourth")).is_err());
    }

    #[test]
    fn an_ack_of_aerons_counts_for_the_second_of_two_logs_once_it_is_read() {
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        acks.on_join(96, "another");
        acks.queue(ack(0, 1, 96, -1)).unwrap();
        assert!(acks.is_unambiguous(96, |_| false), "there is no other");
        acks.on_join(96, "another");
        assert!(!acks.is_unambiguous(96, |_| false));
        assert!(acks.is_unambiguous(96, |client_id| client_id == 71));
    }

    /// A service that fails to start stops the module, even while another service is still
    /// starting.
    #[test]
    fn a_service_that_did_not_start_ends_the_module_at_once_09_2_3() {
        let mut acks = Acks::of(3);
        acks.queue(ack(0, 0, 0, 71)).unwrap();
        assert!(!acks.take(0, None).unwrap());
        acks.queue(ack(2, 0, 0, -1)).unwrap();
        assert!(matches!(
            acks.take(0, None),
            Err(ModuleError::ServiceFailed { service_id: 2 })
        ));
    }

    /// A second start-up ack means that two containers have the same id, or that one was restarted.
    /// The module must stop, because the second service lacks the first one's state.
    #[test]
    fn a_service_that_starts_twice_ends_the_module_whatever_that_waits_for_09_10_1() {
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        let again = acks.queue(ack(0, 0, 0, 72)).unwrap_err();
        assert!(matches!(again, ModuleError::ServiceTwice { service_id: 0 }));
        assert!(again.ends_node());
    }

    #[test]
    fn those_that_are_waited_for_are_known_by_their_ids() {
        let mut acks = Acks::of(3);
        assert!(!acks.have_started());
        for (id, client_id) in [(1, 71), (0, 70)] {
            acks.queue(ack(id, 0, 0, client_id)).unwrap();
        }
        assert_eq!(acks.silent().collect::<Vec<_>>(), [2]);
        acks.queue(ack(2, 0, 0, 72)).unwrap();
        assert!(acks.take(0, None).unwrap() && acks.have_started());
        assert_eq!(acks.unreached(96).collect::<Vec<_>>(), [0, 1, 2]);
        acks.queue(ack(1, 1, 96, 5)).unwrap();
        assert_eq!(acks.unreached(96).collect::<Vec<_>>(), [0, 2]);
    }

    /// A replay must stay open for the slowest service, but not for one that has finished reading
    /// it.
    #[test]
    fn a_log_has_as_many_readers_to_come_as_have_not_read_it_to_its_end() {
        let mut acks = Acks::of(2);
        for id in [0, 1] {
            acks.queue(ack(id, 0, 0, 70 + i64::from(id))).unwrap();
        }
        assert!(acks.take(0, None).unwrap());
        acks.on_join(0, "replay");
        assert_eq!(acks.remaining_readers(|_| false), 2);
        acks.queue(ack(0, 1, 0, joined_log("replay"))).unwrap();
        assert_eq!(acks.remaining_readers(|client_id| client_id == 70), 2);
        assert_eq!(acks.remaining_readers(|_| false), 1);
    }

    /// An election can restart while a service is still busy with the previous log. Its late ack
    /// must not be mistaken for the ack of the next log.
    #[test]
    fn a_late_ack_of_a_log_that_was_given_up_is_not_that_of_the_next_one() {
        let (old, new) = (joined_log("old"), joined_log("new"));
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        acks.queue(ack(0, 1, 96, old)).unwrap();
        assert!(!acks.take(96, Some("new")).unwrap());
        acks.queue(ack(0, 2, 96, new)).unwrap();
        assert!(acks.take(96, Some("new")).unwrap());
        let mut aerons = self::acks(&[ack(0, 0, 0, 71)]);
        assert!(aerons.take(0, None).unwrap());
        aerons.queue(ack(0, 1, 128, -1)).unwrap();
        assert!(aerons.take(128, Some("third")).unwrap(), "they don't say");
    }

    /// An election can abandon a snapshot while a service is writing it, and a log before a service
    /// has joined it.
    #[test]
    fn acks_of_what_was_given_up_are_none_of_a_snapshot_and_a_snapshots_none_of_a_log() {
        let (old, new) = (joined_log("old"), joined_log("new"));
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        acks.on_join(96, "new");
        acks.queue(ack(0, 1, 96, new)).unwrap();
        assert!(acks.take(96, Some("new")).unwrap());
        for (ack_id, relevant_id) in [(2, 5), (3, -1)] {
            acks.give_up_snapshot(128);
            acks.queue(ack(0, ack_id, 128, relevant_id)).unwrap();
        }
        acks.on_join(128, "old");
        assert!(!acks.take(128, Some("old")).unwrap());
        acks.queue(ack(0, 4, 128, old)).unwrap();
        assert_eq!(acks.take_snapshot(128).unwrap(), None);
        acks.queue(ack(0, 5, 128, 7)).unwrap();
        let taken = acks.take_snapshot(128).unwrap().unwrap();
        assert_eq!(taken[0].relevant_id, 7);
    }

    /// Late acks must not block later ones. They come from a slow service that joins a log after
    /// its node has moved on, or that reaches an abandoned snapshot.
    #[test]
    fn late_acks_are_in_nobodys_way() {
        let (old, new) = (joined_log("old"), joined_log("new"));
        let mut acks = Acks::of(2);
        (0..2).for_each(|id| acks.queue(ack(id, 0, 0, 70 + i64::from(id))).unwrap());
        assert!(acks.take(0, None).unwrap());
        acks.on_join(0, "old");
        acks.queue(ack(0, 1, 0, old)).unwrap();
        assert!(!acks.take(0, Some("old")).unwrap());
        let late = acks.take_except_late();
        assert_eq!(late, None, "the second may be one of Aeron's");
        acks.queue(ack(1, 1, 0, old)).unwrap();
        assert!(acks.take(0, Some("old")).unwrap());

        acks.on_join(96, "new");
        acks.queue(ack(0, 2, 96, new)).unwrap();
        assert!(!acks.take(96, Some("new")).unwrap());
        assert_eq!(acks.take_except_late(), Some(vec![1]));
        acks.queue(ack(0, 3, 128, 7)).unwrap();
        assert_eq!(acks.take_snapshot(128).unwrap(), None);
        acks.give_up_snapshot(128);
        for (ack_id, log_position, relevant_id) in [(2, 96, new), (3, 128, 8), (4, 160, 10)] {
            acks.queue(ack(1, ack_id, log_position, relevant_id))
                .unwrap();
        }
        acks.queue(ack(0, 4, 160, 9)).unwrap();
        let taken = acks.take_snapshot(160).unwrap().unwrap();
        let recordings: Vec<_> = taken.iter().map(|ack| ack.relevant_id).collect();
        assert_eq!(recordings, [9, 10]);
    }
}
