//! Tracks the acknowledgements in which services report their log positions (08 §1.7, 09 §10.1).

use std::collections::VecDeque;

use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::counters::type_id;

use super::error::ModuleError;
use crate::{
    codecs::{SnapshotRecord, service::ServiceAck},
    service::joined_log,
};

/// Acks of a service that may wait.
const ACKS_MAX: usize = 64;
/// What Aeron's services say of a log they have joined.
const UNSAID: i64 = -1;

/// The acks of all services, which ack the same things in the same order.
#[derive(Debug)]
pub(super) struct Acks {
    services: Vec<Service>,
}

#[derive(Debug, Default)]
struct Service {
    acks: VecDeque<ServiceAck>,
    /// What it was told of and has not acked: where the logs begin that it was to join, and which they are; places of snapshots that were given up.
    joins: VecDeque<(i64, Option<i64>)>,
    next_ack_id: i64,
    /// Of its Aeron client, told with the first ack: it has started.
    client_id: Option<i64>,
    /// The client's heartbeat counter.
    heartbeat: Option<i32>,
    /// It has joined a log, and did not say which.
    is_aerons: bool,
    /// It has, and did.
    is_ours: bool,
    /// Where the last snapshot is whose state it keeps while it is written.
    begun: Option<i64>,
    /// The snapshot recordings that it has acked, if it is one of Aeron's.
    recordings: Vec<i64>,
}

impl Acks {
    /// Of so many services.
    pub(super) fn of(services: usize) -> Self {
        Self {
            services: (0..services).map(|_| Service::default()).collect(),
        }
    }

    /// Takes an ack, to be looked at when it is waited for.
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
            service.client_id = Some(ack.relevant_id).filter(|id| *id != UNSAID);
        }
        // After its start, Aeron's container gives an id only in the ack of a snapshot.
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

    /// All services are told to join a log that begins there.
    pub(super) fn on_join(&mut self, log_position: i64, channel: &str) {
        self.expect((log_position, Some(joined_log(channel))));
    }

    /// Nobody waits any more for their acks of a snapshot.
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

    /// Whether all services have acked a position; takes the acks if so. An ack of a log that was given up meanwhile is passed over: a service of ours says
    /// which one it has joined, of Aeron's it is known where it began.
    ///
    /// # Errors
    /// [`ModuleError::AckOutOfSequence`]: the node must stop, what the services have is not known any more.
    pub(super) fn take(
        &mut self,
        log_position: i64,
        joined: Option<&str>,
    ) -> Result<bool, ModuleError> {
        for service in &mut self.services {
            service.pass_over(log_position, joined);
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

    /// Goes on without those that have not joined the log that is waited for: takes the acks of the others. Only a service of ours comes to it later by itself,
    /// so nothing is done where one of Aeron's is missing, or one that has never said which it is. Gives those that are missing.
    pub(super) fn take_but_late(&mut self) -> Option<Vec<i32>> {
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

    /// Whether all have joined a log, and said which.
    pub(super) fn are_ours(&self) -> bool {
        self.services.iter().all(|service| service.is_ours)
    }

    /// Every ack that is there must be the next one, of that position. A service that has failed to start is not kept back until the others have.
    fn check_next(&self, log_position: i64) -> Result<(), ModuleError> {
        for (service_id, service) in (0..).zip(&self.services) {
            if let Some(ack) = service.acks.front()
                && (ack.ack_id, ack.relevant_id) == (0, UNSAID)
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

    /// A service may have said that it keeps its state of a place in the log.
    pub(super) fn on_begun(&mut self, message: &[u8]) {
        if let Ok(SnapshotRecord::SnapshotMarker(marker)) = SnapshotRecord::decode(message)
            && let Ok(service) = usize::try_from(marker.index)
            && let Some(service) = self.services.get_mut(service)
        {
            service.begun = Some(marker.log_position);
        }
    }

    /// Those that have neither said that nor acked the place.
    pub(super) fn unreached(&self, log_position: i64) -> impl Iterator<Item = i32> + '_ {
        self.which(move |service| !service.has_reached(log_position))
    }

    /// Whether a service has done so.
    pub(super) fn has_reached(&self, service_id: i32, log_position: i64) -> bool {
        let service = usize::try_from(service_id).ok();
        let service = service.and_then(|id| self.services.get(id));
        service.is_some_and(|service| service.has_reached(log_position))
    }

    /// Those of which no ack is there.
    pub(super) fn silent(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| service.acks.is_empty())
    }

    /// Those that have not joined the log that they were told of last.
    pub(super) fn unjoined(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| !service.has_joined_last())
    }

    fn which(&self, is_one: impl Fn(&Service) -> bool) -> impl Iterator<Item = i32> {
        let services = (0..).zip(&self.services);
        services.filter_map(move |(id, service)| is_one(service).then_some(id))
    }

    /// How many there are.
    pub(super) const fn count(&self) -> usize {
        self.services.len()
    }

    /// Whether all have.
    pub(super) fn have_started(&self) -> bool {
        self.services.iter().all(|service| service.next_ack_id > 0)
    }

    /// All but those that have joined the log that they were told of last, and read it no more.
    pub(super) fn readers_to_come(&self, reads: impl Fn(i64) -> bool) -> usize {
        let to_come = self
            .services
            .iter()
            .filter(|service| !service.has_joined_last() || service.client_id.is_some_and(&reads));
        to_come.count()
    }

    /// Takes the acks of a snapshot, once all are there.
    ///
    /// # Errors
    /// As [`Self::take`].
    pub(super) fn take_snapshot(
        &mut self,
        log_position: i64,
    ) -> Result<Option<Vec<ServiceAck>>, ModuleError> {
        for service in &mut self.services {
            service.pass_over(log_position, None);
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

    /// Whether an ack of that position can only be of the newest log. Where one before began there, too, and was given up, one of Aeron's services that does not
    /// read the newest yet can have said it of either.
    pub(super) fn tell_apart(&self, log_position: i64, reads: impl Fn(i64) -> bool) -> bool {
        self.services.iter().all(|service| {
            let begun_there = service.joins.iter().filter(|(at, _)| *at == log_position);
            let says_which = (service.acks.front()).is_none_or(|ack| ack.relevant_id != UNSAID);
            says_which || begun_there.count() < 2 || service.client_id.is_some_and(&reads)
        })
    }

    /// Clients of all services; nothing of one that has not started.
    pub(super) fn clients(&self) -> impl Iterator<Item = Option<i64>> + '_ {
        self.services.iter().map(|service| service.client_id)
    }

    /// Clients of Aeron's services, as far as they have joined a log.
    pub(super) fn clients_of_aerons(&self) -> impl Iterator<Item = i64> + '_ {
        let aerons = self.services.iter().filter(|service| service.is_aerons);
        aerons.filter_map(|service| service.client_id)
    }

    /// Whether all that have started still live.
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
    /// It keeps its state of a snapshot's place, or has acked that.
    fn has_reached(&self, log_position: i64) -> bool {
        let mut acked = self.acks.iter().map(|ack| ack.log_position);
        self.begun == Some(log_position) || acked.any(|at| at == log_position)
    }

    fn pass_over(&mut self, log_position: i64, joined: Option<&str>) {
        let wanted = joined.map(joined_log);
        while let Some(ack) = self.acks.front()
            && ack.ack_id == self.next_ack_id
        {
            let is_other = match ack.relevant_id {
                // Of a snapshot: a log it would have named.
                UNSAID if self.is_ours && wanted.is_some() => true,
                UNSAID => {
                    let mut told = self.joins.iter();
                    ack.log_position != log_position && told.any(|(at, _)| *at == ack.log_position)
                }
                log => match wanted {
                    Some(wanted) => log != wanted,
                    None => self.joins.iter().any(|(at, told)| match told {
                        Some(told) => *told == log,
                        // Of a snapshot that nobody waits for any more: its recording.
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

    /// It has joined a log that begins there, and joins none any more that it was told of before.
    fn settle(&mut self, log_position: i64) {
        if let Some(at) = self.joins.iter().position(|(at, _)| *at == log_position) {
            self.joins.drain(..=at);
        }
    }

    /// Whether an ack is there of the log that it was told of last.
    fn has_joined_last(&self) -> bool {
        let logs = self.joins.iter().rev();
        let mut logs = logs.filter_map(|(at, log)| log.map(|log| (*at, log)));
        let Some((at, log)) = logs.next() else {
            return true;
        };
        self.acks.iter().any(|ack| match ack.relevant_id {
            UNSAID => ack.log_position == at,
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
            self.is_aerons = ack.relevant_id == UNSAID;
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
        for (joined, expected) in [(UNSAID, &[5][..]), (joined_log("log"), &[])] {
            let mut acks = acks(&[ack(0, 0, 0, 71), ack(0, 1, 0, joined)]);
            assert!(acks.take(0, None).unwrap() && acks.take(0, Some("log")).unwrap());
            acks.queue(ack(0, 2, 96, 5)).unwrap();
            acks.queue(ack(0, 3, 192, UNSAID)).unwrap();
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

    /// Aeron's services don't say which log they have joined: what tells is where it began.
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

    /// Two that began at the same place can't be told apart: one ack too many is left, and is in nobody's way.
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
        // Of where nobody was to join, nothing is guessed.
        acks.queue(ack(0, 4, 96, -1)).unwrap();
        acks.on_join(160, "another");
        assert!(acks.take(160, Some("fourth")).is_err());
    }

    /// The first was given up when the service came to it.
    #[test]
    fn an_ack_of_aerons_counts_for_the_second_of_two_logs_once_it_is_read() {
        let mut acks = acks(&[ack(0, 0, 0, 71)]);
        assert!(acks.take(0, None).unwrap());
        acks.on_join(96, "another");
        acks.queue(ack(0, 1, 96, -1)).unwrap();
        assert!(acks.tell_apart(96, |_| false), "there is no other");
        acks.on_join(96, "another");
        assert!(!acks.tell_apart(96, |_| false));
        assert!(acks.tell_apart(96, |client_id| client_id == 71));
    }

    /// The module stops even while another service is still starting.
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

    /// Two containers with one id, or one that was started again: what the first one had is not what the second has.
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

    /// A replay must not end before the slowest has come to it, and may when the quickest has read it and gone.
    #[test]
    fn a_log_has_as_many_readers_to_come_as_have_not_read_it_to_its_end() {
        let mut acks = Acks::of(2);
        for id in [0, 1] {
            acks.queue(ack(id, 0, 0, 70 + i64::from(id))).unwrap();
        }
        assert!(acks.take(0, None).unwrap());
        acks.on_join(0, "replay");
        assert_eq!(acks.readers_to_come(|_| false), 2);
        acks.queue(ack(0, 1, 0, joined_log("replay"))).unwrap();
        assert_eq!(acks.readers_to_come(|client_id| client_id == 70), 2);
        assert_eq!(acks.readers_to_come(|_| false), 1);
    }

    /// An election can begin again while a service is still busy with the log before: its ack comes late, and must not be taken for that of the next log.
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

    /// A snapshot can be given up by an election while a service is busy with it, and a log before its service has come to it.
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

    /// A slow service joins a log after its node has moved on, or reaches an abandoned snapshot.
    #[test]
    fn late_acks_are_in_nobodys_way() {
        let (old, new) = (joined_log("old"), joined_log("new"));
        let mut acks = Acks::of(2);
        (0..2).for_each(|id| acks.queue(ack(id, 0, 0, 70 + i64::from(id))).unwrap());
        assert!(acks.take(0, None).unwrap());
        acks.on_join(0, "old");
        acks.queue(ack(0, 1, 0, old)).unwrap();
        assert!(!acks.take(0, Some("old")).unwrap());
        let late = acks.take_but_late();
        assert_eq!(late, None, "the second may be one of Aeron's");
        acks.queue(ack(1, 1, 0, old)).unwrap();
        assert!(acks.take(0, Some("old")).unwrap());

        acks.on_join(96, "new");
        acks.queue(ack(0, 2, 96, new)).unwrap();
        assert!(!acks.take(96, Some("new")).unwrap());
        assert_eq!(acks.take_but_late(), Some(vec![1]));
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
