//! Communication with this node's services over the control streams (08 §1.5–§1.7, 09 §10.1).

pub(super) mod acks;
pub(super) mod awaited;
pub(super) mod comparison;
mod readers;
pub(super) mod replays;
mod reports;
pub(super) mod snapshot_requests;
mod unjoined;

use std::collections::{BTreeMap, VecDeque};

use taranis_runtime::sbe::{self, Message};
use taranis_transport::{
    client::{Adding, Aeron, ImageHandlers, Publication, Subscription},
    log::Action,
};

use self::snapshot_requests::SnapshotRequests;
use super::{
    context::{ModuleContext, SERVICES_MAX},
    error::ModuleError,
    faults::Faults,
    log::Log,
    service_requests::ServiceRequests,
};
use crate::{
    consensus::{
        checkpoint::Checkpoint,
        codecs::{
            CLUSTER, SessionMessage,
            digest::ServiceDigest,
            repair::KeepSnapshot,
            roster::ChangeRequest,
            service::{
                CancelTimer, CloseSession, ClusterMembersQuery, JoinLog, ScheduleTimer, ServiceAck,
                ServiceTerminationPosition,
            },
            snapshot::SnapshotMarker,
        },
        output::{OutputEnd, OutputSourceQuery},
        types::TypesPart,
        versions::ServiceVersions,
    },
    service::ServiceFailure,
};
use acks::Acks;
use awaited::{ServiceStep, ServiceWait, stall_timeout_ns};
use readers::Readers;
use replays::{positions, read_by};
use reports::ServiceReports;

use unjoined::Unjoined;

/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 25;
/// The interval between checks of how far services have read the log.
const LOOK_NS: i64 = 500_000_000;
/// The maximum number of queued membership queries from tools.
const QUERIES_MAX: usize = 16;
/// The maximum number of polls of the control stream when looking for the failure report of a
/// service that is gone.
const LAST_POLLS: usize = 10_000;
/// The number of attempts to offer one message.
const OFFERS: usize = 5;
/// The maximum message length, which allows for a [`JoinLog`] with the longest channel.
const MESSAGE_MAX: usize = 8192;

sbe::dispatch! {
    schema CLUSTER;
    /// A message from a service or a tool on the control stream. Only Taranis sends the last nine.
    pub enum FromService<'a> {
        SessionMessage<'a>,
        CloseSession,
        ScheduleTimer,
        CancelTimer,
        ServiceAck,
        ClusterMembersQuery,
        ChangeRequest<'a>,
        ServiceDigest,
        ServiceFailure<'a>,
        SnapshotMarker,
        Checkpoint,
        ServiceVersions<'a>,
        OutputSourceQuery,
        OutputEnd,
        TypesPart<'a>,
    }
}

/// The consensus module's connection to its services, and what it knows about them.
#[derive(Debug)]
pub(crate) struct Services {
    aeron: Aeron,
    /// The stream ids of the live log and of its replays.
    log_streams: [i32; 2],
    publication: Publication,
    subscription: Subscription,
    acks: Acks,
    readers: Readers,
    unjoined: Unjoined,
    awaited: ServiceWait,

    /// The services' timers and messages as of a snapshot's position, while that snapshot waits for
    /// a late service.
    kept: Option<Box<SnapshotRequests>>,
    /// The services' log position at the last check. It is acted on only once all requests that
    /// they had sent by then have been received.
    read: Option<i64>,
    next_look_ns: i64,
    /// The sessions that services have asked to close.
    closings: VecDeque<i64>,
    /// The unanswered membership queries from tools.
    queries: VecDeque<ClusterMembersQuery>,
    /// The latest unanswered request to change the members, encoded. A tool repeats one that is dropped.
    change_request: Option<Vec<u8>>,
    /// The unanswered queries of services that lack output.
    source_queries: Vec<OutputSourceQuery>,
    reports: ServiceReports,
    /// Why services have stopped, by service id.
    failures: BTreeMap<i32, String>,
    buffer: Vec<u8>,
}

/// The control streams while they are being added.
#[derive(Debug)]
pub(crate) struct Connecting {
    publication: Adding<Publication>,
    subscription: Adding<Subscription>,
}

impl Connecting {
    pub(crate) fn new(aeron: &Aeron, context: &ModuleContext) -> Result<Self, ModuleError> {
        let channel = &context.control_channel;
        let publication = aeron.async_add_publication(channel, context.service_stream_id)?;
        let subscription = aeron.async_add_subscription(
            channel,
            context.consensus_module_stream_id,
            ImageHandlers::default(),
        )?;
        Ok(Self {
            publication: Adding::Pending(publication),
            subscription: Adding::Pending(subscription),
        })
    }

    pub(crate) fn poll(
        self,
        aeron: &Aeron,
        context: &ModuleContext,
    ) -> Result<Result<Services, Self>, ModuleError> {
        let polled = (self.publication.poll()?, self.subscription.poll()?);
        let log_streams = [context.log_stream_id, context.replay_stream_id];
        Ok(match polled {
            (Adding::Added(publication), Adding::Added(subscription)) => Ok(Services {
                aeron: aeron.clone(),
                log_streams,
                readers: Readers::new(context.service_count, log_streams),
                publication,
                subscription,
                acks: Acks::of(context.service_count),
                unjoined: Unjoined::default(),
                awaited: ServiceWait::default(),

                kept: None,
                read: None,
                next_look_ns: 0,
                closings: VecDeque::new(),
                queries: VecDeque::new(),
                change_request: None,
                source_queries: Vec::new(),
                reports: ServiceReports::of(context.service_count),
                failures: BTreeMap::new(),
                buffer: vec![0; MESSAGE_MAX],
            }),
            (publication, subscription) => Err(Self {
                publication,
                subscription,
            }),
        })
    }
}

impl Services {
    /// Returns whether `poll` might find work.
    #[inline]
    pub(crate) fn has_work(&mut self) -> bool {
        self.read.is_some() || self.subscription.has_work()
    }

    pub(super) fn has_closings(&self) -> bool {
        !self.closings.is_empty()
    }

    #[inline]
    pub(super) const fn reports(&self) -> &ServiceReports {
        &self.reports
    }

    pub(crate) const fn reports_mut(&mut self) -> &mut ServiceReports {
        &mut self.reports
    }

    pub(super) fn has_queries(&self) -> bool {
        !self.queries.is_empty() || !self.source_queries.is_empty()
    }

    pub(super) const fn has_change_request(&self) -> bool {
        self.change_request.is_some()
    }

    pub(super) const fn acks(&self) -> &Acks {
        &self.acks
    }

    /// Receives and handles messages from services, and returns the work count.
    pub(crate) fn poll(&mut self, requests: &mut ServiceRequests, faults: &mut Faults) -> usize {
        let subscription = &mut self.subscription;
        let polled = subscription.controlled_poll(FRAGMENT_LIMIT, |message| {
            match FromService::decode(message.payload) {
                Ok(FromService::ServiceAck(ack)) => {
                    let trailer = message.payload.get(ack.encoded_len()..).unwrap_or_default();
                    match FromService::decode(trailer) {
                        Ok(FromService::ServiceFailure(it)) => {
                            keep_failure(&mut self.failures, &it)
                        }
                        Ok(FromService::ServiceVersions(it)) => self.reports.on_versions(it),
                        _ => {}
                    }
                    faults.check(self.acks.queue(ack));
                    return Action::Break;
                }
                Ok(FromService::CloseSession(close)) => {
                    self.closings.push_back(close.cluster_session_id);
                }
                // A query that does not fit is dropped, and the tool asks again.
                Ok(FromService::ClusterMembersQuery(query)) if self.queries.len() < QUERIES_MAX => {
                    self.queries.push_back(query);
                }
                Ok(FromService::OutputSourceQuery(it))
                    if self.source_queries.len() < QUERIES_MAX =>
                {
                    self.source_queries.push(it);
                }
                Ok(FromService::TypesPart(_)) => requests.types().push(message.payload),
                Ok(FromService::OutputEnd(end)) => self.reports.on_output_end(end),
                Ok(FromService::ChangeRequest(_)) => {
                    self.change_request = Some(message.payload.to_vec())
                }
                Ok(FromService::ScheduleTimer(timer)) => {
                    if let Some(kept) = &mut self.kept {
                        kept.on_schedule(&timer, message.payload);
                    }
                    faults.check(requests.on_schedule(&timer, message.payload));
                }
                Ok(FromService::CancelTimer(timer)) => {
                    if let Some(kept) = &mut self.kept {
                        kept.on_cancel(&timer, message.payload);
                    }
                    requests.on_cancel(timer);
                }
                Ok(FromService::SessionMessage(message)) => {
                    if let Some(kept) = &mut self.kept {
                        kept.on_message(&message, &self.acks);
                    }
                    faults.check(requests.on_message(&message));
                }
                Ok(FromService::ServiceDigest(digest)) => self.reports.on_digest(digest),
                Ok(FromService::Checkpoint(checkpoint)) => self.reports.on_checkpoint(checkpoint),
                Ok(FromService::ServiceFailure(failure)) => {
                    keep_failure(&mut self.failures, &failure)
                }
                Ok(FromService::SnapshotMarker(marker)) => self.acks.on_begun(&marker),
                Ok(
                    FromService::ClusterMembersQuery(_)
                    | FromService::OutputSourceQuery(_)
                    | FromService::ServiceVersions(_)
                    | FromService::Unknown(_),
                ) => {}
                Err(malformed) => faults.report(ModuleError::Malformed {
                    stream: "control stream",
                    malformed,
                }),
            }
            Action::Continue
        });
        if polled == 0
            && let Some(read) = self.read
            && self.is_drained()
        {
            self.read = None;
            requests.on_read(read, faults);
            return 1;
        }
        polled
    }

    /// Whether the control stream is drained. An empty poll does not prove that: it also occurs at
    /// the end of a term buffer and at another service's uncommitted claim.
    fn is_drained(&mut self) -> bool {
        let mut images = self.subscription.images().iter();
        images.all(|image| {
            image
                .publisher_position()
                .is_none_or(|end| end <= image.position())
        })
    }

    /// Checks how far services have read the log, if a timer event or a service message is waiting
    /// for them to read further.
    pub(super) fn look(&mut self, now_ns: i64, requests: &ServiceRequests) {
        if now_ns < self.next_look_ns || !requests.awaits_readers() {
            return;
        }
        self.next_look_ns = now_ns.saturating_add(LOOK_NS);
        let position_of = |client_id| read_by(self.aeron.counters(), client_id, &self.log_streams);
        let read: Option<Vec<i64>> = self
            .acks
            .clients()
            .map(|client_id| client_id.and_then(position_of))
            .collect();
        self.read = read.and_then(|read| read.into_iter().min());
    }

    /// Takes the next session that a service has asked to close.
    pub(super) fn next_closing(&mut self) -> Option<i64> {
        self.closings.pop_front()
    }

    /// Takes the next membership query from a tool.
    pub(super) fn next_query(&mut self) -> Option<ClusterMembersQuery> {
        self.queries.pop_front()
    }

    /// Takes an unanswered query of a service that lacks output.
    pub(super) fn next_source_query(&mut self) -> Option<OutputSourceQuery> {
        self.source_queries.pop()
    }

    /// Takes the unanswered request to change the members.
    pub(super) const fn take_change_request(&mut self) -> Option<Vec<u8>> {
        self.change_request.take()
    }

    /// Takes the snapshot recordings that services in Aeron's container have acknowledged.
    pub(super) fn take_recordings_of_aerons(&mut self) -> Vec<i64> {
        self.acks.take_recordings_of_aerons()
    }

    /// Tells services to join a log, and which recording holds it. Returns whether the offer
    /// succeeded.
    pub(crate) fn join(
        &mut self,
        join: &JoinLog<'_>,
        recording_id: Option<i64>,
    ) -> Result<bool, ModuleError> {
        let recording = recording_id.map(i64::to_le_bytes);
        let behind = recording.as_ref().map_or(&[][..], |id| id);
        let is_sent = self.send_with_trailer(join, behind)?;
        if is_sent {
            self.acks.on_join(join.log_position, join.log_channel);
            self.unjoined.on_join_log_sent();
        }
        Ok(is_sent)
    }

    /// Tells services to terminate at a position. This is best effort: a container also notices
    /// when its consensus module has stopped.
    pub(super) fn terminate(&mut self, log_position: i64) {
        let ending = ServiceTerminationPosition {
            log_position,
            ack_required: false,
        };
        let _ = self.send_message(&ending);
    }

    /// Returns whether all services have acked a position with the next ack id, and consumes the
    /// acks if so. `joined` is the channel of the log that they were told to join.
    pub(super) fn take_acks(
        &mut self,
        log_position: i64,
        joined: Option<&str>,
    ) -> Result<bool, ModuleError> {
        let step = match joined {
            Some(_) => ServiceStep::Join,
            None if self.acks.have_started() => ServiceStep::End,
            None => ServiceStep::Start,
        };
        let taken = self.acks.take(log_position, joined);
        let have_acked = taken.map_err(|error| self.with_first_cause(error))?;
        if !have_acked {
            self.awaited.on_wait(step, log_position);
        } else if joined.is_some() {
            self.unjoined.on_joined();
        }
        Ok(have_acked)
    }

    /// Proceeds without the services that have not joined a log. They read what they missed from
    /// the archive later. Returns their ids, or `None` if that is not possible. A leader
    /// (`needs_one`) needs at least one service.
    pub(super) fn skip_late_services(&mut self, needs_one: bool) -> Option<Vec<i32>> {
        if needs_one && self.acks.silent().count() == self.acks.count() {
            return None;
        }
        let late = self.acks.take_except_late()?;
        self.unjoined.on_joined();
        Some(late)
    }

    /// Whether all services are Taranis services, which can read from the archive any part of the
    /// log that they miss when a replay ends.
    pub(super) fn read_from_archive(&self) -> bool {
        self.acks.are_ours()
    }

    /// Returns the position of the service that is furthest behind in the live log, among those that
    /// read it. It scans all counters.
    pub(super) fn slowest_position(&self, log: &Log) -> Option<i64> {
        let stream = (log.session_id(), self.log_streams[0]);
        let is_service = |reader| self.acks.clients().any(|it| it == Some(reader));
        let readers = positions(self.aeron.counters()).filter(|(of, ..)| *of == stream);
        let services = readers.filter(|(_, reader, _)| is_service(*reader));
        services.map(|(.., at)| at).min()
    }

    /// Looks for the counters with which the services read the log.
    pub(crate) fn find_readers(&mut self, now_ns: i64) {
        let (clients, unjoined) = (self.acks.clients(), self.acks.unjoined().count());
        (self.readers).find(self.aeron.counters(), clients, unjoined, now_ns);
    }

    /// Returns the id and position of the service that is furthest behind in any log. The position is
    /// -1 for one that has yet to join a log, unless it reads another and the election `is_over`.
    pub(super) fn furthest_behind(&self, is_over: bool) -> Option<(i32, i64)> {
        let known = self.readers.positions().filter_map(|(id, position)| {
            let is_awaited = self.acks.unjoined().any(|it| it == id);
            let position = position.filter(|_| is_over || !is_awaited);
            Some((id, position.or_else(|| is_awaited.then_some(-1))?))
        });
        known.min_by_key(|(_, position)| *position)
    }

    /// See [`Readers::least_position`].
    pub(super) fn least_position(&self, committed: i64) -> Option<i64> {
        let has_joined = |id| self.acks.unjoined().all(|it| it != id);
        self.readers.least_position(committed, has_joined)
    }

    /// Whether all services have reached a snapshot's position and either captured their state
    /// there or acked it.
    pub(super) fn have_reached(&mut self, log_position: i64) -> bool {
        let have_reached = self.acks.unreached(log_position).next().is_none();
        if !have_reached {
            self.awaited.on_wait(ServiceStep::Reach, log_position);
        }
        have_reached
    }

    /// Preserves the services' timers and messages at a snapshot's position, so that the log can
    /// continue although a service is late. Returns `false` unless all services are Taranis
    /// services.
    pub(super) fn keep(&mut self, log_position: i64, requests: &ServiceRequests) -> bool {
        let is_kept = self.acks.are_ours();
        if is_kept {
            self.kept = Some(Box::new(SnapshotRequests::new(log_position, requests)));
        }
        is_kept
    }

    /// Takes the timers and messages preserved by `keep`, if any, once all services have reached
    /// the snapshot's position.
    pub(super) fn take_kept(&mut self) -> Option<ServiceRequests> {
        self.kept.take().map(|kept| kept.complete())
    }

    /// Lets the services go on with a snapshot while they join other logs. Returns whether they were told.
    pub(super) fn keep_snapshot(&mut self, log_position: i64) -> Result<bool, ModuleError> {
        let is_sent = self.send_message(&KeepSnapshot { log_position })?;
        if is_sent {
            self.acks.await_in_background(log_position);
        }
        Ok(is_sent)
    }

    /// Takes each service's ack of a snapshot, once all have arrived.
    pub(super) fn take_snapshot_acks(
        &mut self,
        log_position: i64,
    ) -> Result<Option<Vec<ServiceAck>>, ModuleError> {
        let acks = self.acks.take_snapshot(log_position)?;
        if acks.is_none() {
            self.awaited.on_wait(ServiceStep::Snapshot, log_position);
        }
        Ok(acks)
    }

    /// Stops waiting for the services' acks of a snapshot.
    pub(super) fn give_up_snapshot(&mut self, log_position: i64) {
        self.kept = None;
        self.acks.give_up_snapshot(log_position);
    }

    /// Whether an ack of this position would refer to this stream, and not to an earlier log that
    /// began at the same position.
    pub(super) fn have_come_to(&self, session_id: i32, stream_id: i32, log_position: i64) -> bool {
        let stream = (session_id, stream_id);
        self.acks.is_unambiguous(log_position, |client_id| {
            positions(self.aeron.counters())
                .any(|(of, reader, _)| (of, reader) == (stream, client_id))
        })
    }

    /// Fails if services in Aeron's container are stuck waiting for an abandoned log: they were
    /// asked to join a newer one, and have made no progress for `stall_timeout_ns`.
    pub(super) fn check_joining(
        &mut self,
        now_ns: i64,
        stall_timeout_ns: i64,
    ) -> Result<(), ModuleError> {
        if !self.unjoined.has_superseded() {
            return Ok(());
        }
        let aerons: Vec<i64> = self.acks.clients_of_aerons().collect();
        if aerons.is_empty() {
            return Ok(());
        }
        let read = positions(self.aeron.counters())
            .filter(|((_, stream_id), reader, _)| {
                self.log_streams.contains(stream_id) && aerons.contains(reader)
            })
            .fold(0_i64, |sum, (.., position)| sum.wrapping_add(position));
        match self.unjoined.check(now_ns, stall_timeout_ns, read) {
            None => Ok(()),
            Some(waited_ms) => Err(ModuleError::ServiceWaits {
                services: self.acks.unjoined().collect(),
                waited_ms,
            }),
        }
    }

    /// Fails if a service that had started is gone. The process of the service `ended` is known to be.
    pub(super) fn check_alive(
        &mut self,
        ended: Option<i32>,
        requests: &mut ServiceRequests,
    ) -> Result<(), ModuleError> {
        let gone = |service_id| Err(ModuleError::ServiceGone { service_id });
        ended
            .map_or_else(|| self.acks.check_alive(self.aeron.counters()), gone)
            .map_err(|gone| {
                // The node stops now, so other errors on the stream no longer matter.
                for _ in 0..LAST_POLLS {
                    if self.poll(requests, &mut Faults::default()) == 0 && self.is_drained() {
                        break;
                    }
                }
                self.with_first_cause(gone)
            })
    }

    /// If `error` says only that a service is gone or has failed, replaces it with the cause that
    /// the service reported, if there is one.
    fn with_first_cause(&mut self, error: ModuleError) -> ModuleError {
        let (service_id, has_started) = match error {
            ModuleError::ServiceGone { service_id } => (service_id, true),
            ModuleError::ServiceFailed { service_id } => (service_id, false),
            _ => return error,
        };
        match self.failures.remove(&service_id) {
            Some(cause) => ModuleError::ServiceStopped {
                service_id,
                has_started,
                cause,
            },
            None => error,
        }
    }

    /// Periodically fails, naming the services that this node has waited for too long.
    pub(super) fn check_awaited(
        &mut self,
        now_ns: i64,
        context: &ModuleContext,
    ) -> Result<(), ModuleError> {
        let progress = |step| awaited::progress_of(step, self.aeron.counters(), context);
        let due = self
            .awaited
            .check(now_ns, stall_timeout_ns(context), progress);
        let Some((step, log_position, waited_ms)) = due else {
            return Ok(());
        };
        let services: Vec<i32> = match step {
            ServiceStep::Reach => self.acks.unreached(log_position).collect(),
            ServiceStep::Snapshot => self.acks.writing().collect(),
            ServiceStep::Start | ServiceStep::Join | ServiceStep::End => {
                self.acks.silent().collect()
            }
        };
        if services.is_empty() {
            return Ok(());
        }
        Err(ModuleError::ServicesAwaited {
            services,
            what: step.text(),
            log_position,
            waited_ms,
        })
    }

    /// Returns the services that have not reached a snapshot's position or, if all have, those that
    /// have not acked it.
    pub(super) fn missing_from_snapshot(&self, log_position: i64) -> Vec<i32> {
        let unreached: Vec<i32> = self.acks.unreached(log_position).collect();
        if unreached.is_empty() {
            self.acks.writing().collect()
        } else {
            unreached
        }
    }

    /// Returns the control stream to the services.
    pub(super) const fn publication(&self) -> &Publication {
        &self.publication
    }

    /// Sends a message to services and tools, and returns whether the offer succeeded.
    pub(super) fn send_message(&mut self, message: &impl Message) -> Result<bool, ModuleError> {
        self.send_with_trailer(message, &[])
    }

    /// Sends a message followed by the trailer `behind`, which only Taranis services read.
    pub(super) fn send_with_trailer(
        &mut self,
        message: &impl Message,
        behind: &[u8],
    ) -> Result<bool, ModuleError> {
        let Ok(length) = message.encode(&mut self.buffer) else {
            return Ok(true);
        };
        let bytes = self.buffer.get(..length).unwrap_or_default();
        for _ in 0..OFFERS {
            match self.publication.offer_parts(&[bytes, behind]) {
                Ok(_) => return Ok(true),
                Err(refused) if refused.is_temporary() => {}
                Err(cause) => {
                    return Err(ModuleError::Stream {
                        stream: "control stream",
                        cause,
                    });
                }
            }
        }
        Ok(false)
    }
}

/// Stores a service's failure report, unless that service already has one.
fn keep_failure(failures: &mut BTreeMap<i32, String>, failure: &ServiceFailure<'_>) {
    if failures.len() < SERVICES_MAX {
        let cause = String::from_utf8_lossy(failure.cause).into_owned();
        failures.entry(failure.service_id).or_insert(cause);
    }
}
