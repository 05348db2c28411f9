//! Tracks the acknowledgements in which services report their log positions (08 §1.7, 09 §10.1).

use std::collections::VecDeque;

use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::counters::type_id;

use crate::{
    consensus::codecs::{service::ServiceAck, snapshot::SnapshotMarker},
    module::error::ModuleError,
    service::joined_log,
};

/// The maximum number of acks that may be queued for one service.
const ACKS_MAX: usize = 64;
/// The `relevant_id` of an ack that names nothing. Aeron's services ack a joined log with it.
const NO_RELEVANT_ID: i64 = -1;

/// The queued acks of all services. Every service acks the same events in the same order.
#[derive(Debug)]
pub(crate) struct Acks {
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
    /// The position of the snapshot that is written in the background, and its ack once that has come.
    /// It is kept apart from `acks`, because the service may join other logs before or after it.
    background: Option<(i64, Option<ServiceAck>)>,
    /// The ids of such acks that `next_ack_id` has yet to pass.
    ids_apart: Vec<i64>,
}

impl Acks {
    pub(crate) fn of(services: usize) -> Self {
        Self {
            services: (0..services).map(|_| Service::default()).collect(),
        }
    }

    /// Queues an ack. Its sequence and position are checked when the consensus module waits for it.
    pub(crate) fn queue(&mut self, ack: ServiceAck) -> Result<(), ModuleError> {
        let last = self.services.len().saturating_sub(1);
        let service = usize::try_from(ack.service_id)
            .ok()
            .and_then(|id| self.services.get_mut(id))
            .ok_or(ModuleError::UnknownService {
                service_id: ack.service_id,
                last,
            })?;
        if service.acks.len() >= ACKS_MAX {
            return Err(ModuleError::Contradiction(format!(
                "ack {} of serviceId={} is dropped: the service already has {ACKS_MAX} acks queued",
                ack.ack_id, ack.service_id
            )));
        }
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
        service.set_snapshot_ack_apart();
        Ok(())
    }

    /// Returns the snapshot recordings that Aeron's containers have acked since the last call.
    pub(crate) fn take_recordings_of_aerons(&mut self) -> Vec<i64> {
        let services = self.services.iter_mut();
        services.flat_map(|it| it.recordings.drain(..)).collect()
    }

    /// Returns whether `take_recordings_of_aerons` would return any.
    pub(crate) fn has_recordings_of_aerons(&self) -> bool {
        self.services.iter().any(|it| !it.recordings.is_empty())
    }

    /// Notes that all services were asked to join a log that starts at `log_position`.
    pub(super) fn on_join(&mut self, log_position: i64, channel: &str) {
        for service in &mut self.services {
            service.expect(log_position, Some(joined_log(channel)));
        }
    }

    /// Notes that the snapshot at `log_position` was abandoned, so that its acks will be skipped.
    pub(crate) fn give_up_snapshot(&mut self, log_position: i64) {
        for service in &mut self.services {
            let background = service.background.take_if(|(at, _)| *at == log_position);
            if background.is_none_or(|(_, ack)| ack.is_none()) {
                service.expect(log_position, None);
            }
        }
    }

    /// Returns whether a service writes the snapshot at this position in the background.
    pub(crate) fn is_in_background(&self, log_position: i64) -> bool {
        let mut services = self.services.iter();
        services.any(|service| service.begun == Some(log_position))
    }

    /// Collects the acks of this snapshot from now on whatever logs the services join. All services must
    /// have reached it, and no join may be awaited.
    pub(crate) fn await_in_background(&mut self, log_position: i64) {
        for service in &mut self.services {
            service.skip_stale_acks(log_position, None);
            service.background = Some((log_position, None));
            service.set_snapshot_ack_apart();
        }
    }

    /// Returns whether all services have acked `log_position`, and consumes the acks if so.
    ///
    /// Acks of a log that was abandoned in the meantime are skipped. A Taranis service names the
    /// log that it joined. For Aeron's services, the log's start position identifies it.
    ///
    /// # Errors
    /// [`ModuleError::AckOutOfSequence`]: the services' state is unknown, so the node must stop.
    pub(crate) fn take(
        &mut self,
        log_position: i64,
        joined: Option<&str>,
    ) -> Result<bool, ModuleError> {
        if !self.have_acked(log_position, joined)? {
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

    /// Returns whether each service has an ack queued, after skipping stale ones. That ack must be
    /// next in sequence and have this position. A failed start is reported at once, without waiting
    /// for the other services.
    fn have_acked(&mut self, log_position: i64, joined: Option<&str>) -> Result<bool, ModuleError> {
        for service in &mut self.services {
            service.skip_stale_acks(log_position, joined);
        }
        for (service_id, service) in (0..).zip(&self.services) {
            let Some(ack) = service.acks.front() else {
                continue;
            };
            if (ack.ack_id, ack.relevant_id) == (0, NO_RELEVANT_ID) {
                return Err(ModuleError::ServiceFailed { service_id });
            }
            if (ack.ack_id, ack.log_position) != (service.next_ack_id, log_position) {
                return Err(ModuleError::AckOutOfSequence {
                    service_id,
                    ack_id: service.next_ack_id,
                    log_position,
                    received_ack_id: ack.ack_id,
                    received_log_position: ack.log_position,
                });
            }
        }
        Ok(self.silent().next().is_none())
    }

    /// Handles a snapshot marker, with which a service reports that it has captured its state at a
    /// log position.
    pub(crate) fn on_begun(&mut self, marker: &SnapshotMarker) {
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

    pub(crate) fn has_reached(&self, service_id: i32, log_position: i64) -> bool {
        let service = usize::try_from(service_id).ok();
        let service = service.and_then(|id| self.services.get(id));
        service.is_some_and(|service| service.has_reached(log_position))
    }

    pub(crate) fn silent(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| service.acks.is_empty())
    }

    /// Returns the services that have not acked the snapshot in progress.
    pub(super) fn writing(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| match service.background {
            Some((_, ack)) => ack.is_none(),
            None => service.acks.is_empty(),
        })
    }

    /// Returns the services that have not joined the log that they were last asked to join.
    pub(crate) fn unjoined(&self) -> impl Iterator<Item = i32> + '_ {
        self.which(|service| !service.has_joined_last())
    }

    fn which(&self, is_one: impl Fn(&Service) -> bool) -> impl Iterator<Item = i32> {
        let services = (0..).zip(&self.services);
        services.filter_map(move |(id, service)| is_one(service).then_some(id))
    }

    pub(crate) const fn count(&self) -> usize {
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
    pub(crate) fn take_snapshot(
        &mut self,
        log_position: i64,
    ) -> Result<Option<Vec<ServiceAck>>, ModuleError> {
        if self.services.iter().any(|it| it.background.is_some()) {
            let is_complete = self.writing().next().is_none();
            let acks = (self.services.iter_mut()).filter_map(|it| it.background.take()?.1);
            return Ok(is_complete.then(|| acks.collect()));
        }
        if !self.have_acked(log_position, None)? {
            return Ok(None);
        }
        let acks = self.services.iter_mut().filter_map(|service| {
            service.pass_ack_id();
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
            let next = service.acks.front();
            let says_which =
                service.is_ours || next.is_none_or(|ack| ack.relevant_id != NO_RELEVANT_ID);
            says_which || begun_there.count() < 2 || service.client_id.is_some_and(&reads)
        })
    }

    /// Returns the Aeron client id of each service, or `None` for a service that has not started.
    pub(crate) fn clients(&self) -> impl Iterator<Item = Option<i64>> + '_ {
        self.services.iter().map(|service| service.client_id)
    }

    /// Returns the client ids of the services that run in Aeron's container and have joined a log.
    pub(crate) fn clients_of_aerons(&self) -> impl Iterator<Item = i64> + '_ {
        let aerons = self.services.iter().filter(|service| service.is_aerons);
        aerons.filter_map(|service| service.client_id)
    }

    /// Checks that every service that has started still has its client heartbeat counter.
    pub(crate) fn check_alive(&mut self, counters: &CountersReader) -> Result<(), ModuleError> {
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
    fn expect(&mut self, log_position: i64, log_id: Option<i64>) {
        self.joins.push_back((log_position, log_id));
        if self.joins.len() > ACKS_MAX {
            self.joins.pop_front();
        }
    }

    fn has_reached(&self, log_position: i64) -> bool {
        let mut acked = self.acks.iter().map(|ack| ack.log_position);
        self.begun == Some(log_position)
            || self.background.is_some_and(|(at, _)| at == log_position)
            || acked.any(|at| at == log_position)
    }

    /// Takes the ack of the background snapshot out of the queue, if it is there.
    fn set_snapshot_ack_apart(&mut self) {
        let Some((at, written @ None)) = &mut self.background else {
            return;
        };
        // A log may begin at the snapshot's position.
        let is_it = |ack: &ServiceAck| {
            ack.log_position == *at && !self.joins.contains(&(*at, Some(ack.relevant_id)))
        };
        let index = self.acks.iter().position(is_it);
        *written = index.and_then(|index| self.acks.remove(index));
        match written.map(|ack| ack.ack_id) {
            Some(id) if id == self.next_ack_id => self.pass_ack_id(),
            id => self.ids_apart.extend(id),
        }
    }

    fn pass_ack_id(&mut self) {
        self.next_ack_id = self.next_ack_id.saturating_add(1);
        while let Some(index) = self.ids_apart.iter().position(|it| *it == self.next_ack_id) {
            self.next_ack_id = self.ids_apart.swap_remove(index).saturating_add(1);
        }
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
                    let mut joins = self.joins.iter();
                    ack.log_position != log_position && joins.any(|(at, _)| *at == ack.log_position)
                }
                log => match wanted {
                    Some(wanted) => log != wanted,
                    None => self.joins.iter().any(|(at, log_id)| match log_id {
                        Some(log_id) => *log_id == log,
                        // The ack holds the recording id of an abandoned snapshot.
                        None => *at == ack.log_position && *at != log_position,
                    }),
                },
            };
            if !is_other {
                break;
            }
            self.take(false);
        }
    }

    /// Notes that the service has sent this ack, and will not join any earlier log.
    fn settle(&mut self, ack: &ServiceAck) {
        let joined = (ack.log_position, Some(ack.relevant_id));
        if let Some(at) = self.joins.iter().position(|it| *it == joined) {
            // A late Taranis service joins the newest log first, and then reads what it has missed.
            // So it may still ack the abandoned snapshots before that log.
            let mut earlier = (0..).map(|index| index <= at);
            self.joins
                .retain(|(_, log)| earlier.next() == Some(false) || log.is_none());
        } else if self.is_ours {
            // A background snapshot may have been abandoned after a log that is still to be joined.
            self.joins
                .retain(|(at, log)| log.is_some() || *at > ack.log_position);
        } else if let Some(at) = self.joins.iter().position(|it| it.0 == ack.log_position) {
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
        self.settle(&ack);
        self.pass_ack_id();
        if has_joined {
            self.is_aerons = ack.relevant_id == NO_RELEVANT_ID;
            self.is_ours = !self.is_aerons;
        }
    }
}

#[cfg(test)]
mod tests;
