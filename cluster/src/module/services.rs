//! Communication with this node's services over the control streams (08 §1.5–§1.7, 09 §10.1).

use std::collections::{BTreeMap, VecDeque};

use taranis_runtime::{
    mem::counters::CountersReader,
    sbe::{Decode as _, Message},
};
use taranis_transport::{
    client::{Aeron, ImageHandlers, Publication, Subscription},
    log::Action,
};

use super::{
    acks::Acks,
    asked::Asked,
    awaited::{Awaited, Step, patience_ns},
    context::{ModuleContext, SERVICES_MAX},
    error::ModuleError,
    kept::Kept,
    replays::{positions, read_by},
    unjoined::Unjoined,
};
use crate::{
    adding::Adding,
    codecs::{
        ModuleControl,
        digest::ServiceDigest,
        service::{ClusterMembersQuery, JoinLog, ServiceAck, ServiceTerminationPosition},
    },
    service::ServiceFailure,
};

/// Fragments taken in one poll.
const FRAGMENT_LIMIT: usize = 25;
/// Between two looks how far services have read the log.
const LOOK_NS: i64 = 500_000_000;
/// Questions of tools that wait at a time.
const QUERIES_MAX: usize = 16;
/// Digests that wait at a time: each service has one in a second of the log, and is asked after a hundred times in one of the clock.
const DIGESTS_MAX: usize = 1_024;
/// Polls of the control stream in search of the last message of a service that is gone.
const LAST_POLLS: usize = 10_000;
/// Offers of one message.
const OFFERS: usize = 5;
/// Longest message: a [`JoinLog`] with the longest channel.
const MESSAGE_MAX: usize = 8192;

/// The services.
#[derive(Debug)]
pub(super) struct Services {
    publication: Publication,
    subscription: Subscription,
    pub(super) acks: Acks,
    unjoined: Unjoined,
    awaited: Awaited,
    pub(super) asked: Asked,
    /// The same of a snapshot's place, while that waits for a service.
    kept: Option<Box<Kept>>,
    /// How far they had read the log when that was last looked up, until all that they had said by then has come here.
    read: Option<i64>,
    next_look_ns: i64,
    /// Sessions that services want closed.
    closings: VecDeque<i64>,
    /// Tools that want to know the members.
    queries: VecDeque<ClusterMembersQuery>,
    /// What they have made of the log, for the other members.
    digests: VecDeque<ServiceDigest>,
    /// Why services have stopped, by service id.
    failures: BTreeMap<i32, String>,
    buffer: Vec<u8>,
}

/// The streams while they are being added.
#[derive(Debug)]
pub(super) struct Connecting {
    publication: Adding<Publication>,
    subscription: Adding<Subscription>,
    count: usize,
}

impl Connecting {
    pub(super) fn new(aeron: &Aeron, context: &ModuleContext) -> Result<Self, ModuleError> {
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
            count: context.service_count,
        })
    }

    pub(super) fn poll(self) -> Result<Result<Services, Self>, ModuleError> {
        let count = self.count;
        Ok(
            match (self.publication.poll()?, self.subscription.poll()?) {
                (Adding::Added(publication), Adding::Added(subscription)) => Ok(Services {
                    publication,
                    subscription,
                    acks: Acks::of(count),
                    unjoined: Unjoined::default(),
                    awaited: Awaited::default(),
                    asked: Asked::of(count),
                    kept: None,
                    read: None,
                    next_look_ns: 0,
                    closings: VecDeque::new(),
                    queries: VecDeque::new(),
                    digests: VecDeque::new(),
                    failures: BTreeMap::new(),
                    buffer: vec![0; MESSAGE_MAX],
                }),
                (publication, subscription) => Err(Self {
                    publication,
                    subscription,
                    count,
                }),
            },
        )
    }
}

impl Services {
    /// Takes what services say.
    pub(super) fn poll(&mut self, report: &mut Vec<ModuleError>) -> usize {
        let Self {
            subscription,
            acks,
            asked,
            kept,
            closings,
            queries,
            digests,
            failures,
            ..
        } = self;
        let polled = subscription.controlled_poll(FRAGMENT_LIMIT, |message| {
            match ModuleControl::decode(message.payload) {
                Ok(ModuleControl::ServiceAck(ack)) => {
                    if let Some(trailer) = message.payload.get(ack.encoded_len()..) {
                        keep_failure(failures, trailer);
                    }
                    if let Err(error) = acks.queue(ack) {
                        report.push(error);
                    }
                    return Action::Break;
                }
                Ok(ModuleControl::CloseSession(close)) => {
                    closings.push_back(close.cluster_session_id);
                }
                // Who gets no answer asks again.
                Ok(ModuleControl::ClusterMembersQuery(query)) if queries.len() < QUERIES_MAX => {
                    queries.push_back(query);
                }
                Ok(ModuleControl::ScheduleTimer(timer)) => {
                    if let Some(kept) = kept {
                        kept.on_schedule(&timer, message.payload);
                    }
                    report.extend(asked.on_schedule(&timer, message.payload).err());
                }
                Ok(ModuleControl::CancelTimer(timer)) => {
                    if let Some(kept) = kept {
                        kept.on_cancel(&timer, message.payload);
                    }
                    asked.timers.cancel(timer.correlation_id);
                }
                Ok(ModuleControl::SessionMessage(message)) => {
                    if let Some(kept) = kept {
                        kept.on_message(&message, acks);
                    }
                    report.extend(asked.on_message(&message).err());
                }
                // Of services of ours: Aeron's modules know no such message here.
                Ok(ModuleControl::Unknown(_)) => match ServiceDigest::decode(message.payload) {
                    Ok(said) if digests.len() < DIGESTS_MAX => digests.push_back(said),
                    Ok(_) => {}
                    Err(_) if keep_failure(failures, message.payload) => {}
                    Err(_) => acks.on_begun(message.payload),
                },
                Ok(ModuleControl::ClusterMembersQuery(_) | ModuleControl::RemoveMember(_)) => {}
                Err(malformed) => report.push(ModuleError::Malformed {
                    stream: "control stream",
                    malformed,
                }),
            }
            Action::Continue
        });
        if polled == 0
            && let Some(read) = self.read
            && self.has_heard_all()
        {
            self.read = None;
            self.asked.on_read(read, report);
        }
        polled
    }

    /// Whether nothing is left on the control stream: a poll also takes nothing at the end of a term, and at another service's open claim.
    fn has_heard_all(&mut self) -> bool {
        let mut images = self.subscription.images().iter();
        images.all(|image| image.publisher_position() <= Some(image.position()))
    }

    /// Looks how far services have read the log, if something is kept until they have.
    pub(super) fn look(&mut self, now_ns: i64, (aeron, context): (&Aeron, &ModuleContext)) {
        if now_ns < self.next_look_ns || !self.asked.awaits_readers() {
            return;
        }
        self.next_look_ns = now_ns.saturating_add(LOOK_NS);
        let streams = [context.log_stream_id, context.replay_stream_id];
        let position_of = |client_id| read_by(aeron.counters(), client_id, &streams);
        let read: Option<Vec<i64>> = (self.acks.clients())
            .map(|client_id| client_id.and_then(position_of))
            .collect();
        self.read = read.and_then(|read| read.into_iter().min());
    }

    /// The next session that a service wants closed.
    pub(super) fn next_closing(&mut self) -> Option<i64> {
        self.closings.pop_front()
    }

    /// What a service has made of the log.
    pub(super) fn next_digest(&mut self) -> Option<ServiceDigest> {
        self.digests.pop_front()
    }

    /// The next tool that wants to know the members.
    pub(super) fn next_query(&mut self) -> Option<ClusterMembersQuery> {
        self.queries.pop_front()
    }

    /// Has services join a log, and says of which recording it is; whether the stream took it.
    pub(super) fn join(
        &mut self,
        join: &JoinLog<'_>,
        recording_id: Option<i64>,
    ) -> Result<bool, ModuleError> {
        let recording = recording_id.map(i64::to_le_bytes);
        let behind = recording.as_ref().map_or(&[][..], |id| id);
        let is_sent = self.tell_with(join, behind)?;
        if is_sent {
            self.acks.on_join(join.log_position, join.log_channel);
            self.unjoined.on_told();
        }
        Ok(is_sent)
    }

    /// Has services end at a position. Best effort: a container notices the end of its consensus module, too.
    pub(super) fn terminate(&mut self, log_position: i64) {
        let ending = ServiceTerminationPosition {
            log_position,
            ack_required: false,
        };
        let _ = self.tell(&ending);
    }

    /// Whether all services have acked a position, with the next ack id; takes the acks if so. `joined` is the channel of the log they were to join.
    pub(super) fn take_acks(
        &mut self,
        log_position: i64,
        joined: Option<&str>,
    ) -> Result<bool, ModuleError> {
        let step = match joined {
            Some(_) => Step::Join,
            None if self.acks.have_started() => Step::End,
            None => Step::Start,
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

    /// Goes on without services that have not joined a log, which read later from the archive what they have missed; whether that can be. Nobody leads
    /// without any.
    pub(super) fn go_on_without_late(&mut self, needs_one: bool) -> Option<Vec<i32>> {
        if needs_one && self.acks.silent().count() == self.acks.count() {
            return None;
        }
        let late = self.acks.take_but_late()?;
        self.unjoined.on_joined();
        Some(late)
    }

    /// Whether all read by themselves what a replay does not bring them any more.
    pub(super) fn read_from_archive(&self) -> bool {
        self.acks.are_ours()
    }

    /// The service that is furthest behind, and where it is, of those that read something.
    pub(super) fn slowest(&self, position_of: impl Fn(i64) -> Option<i64>) -> Option<(i32, i64)> {
        let services = (0..).zip(self.acks.clients());
        let read = services.filter_map(|(id, client_id)| Some((id, position_of(client_id?)?)));
        read.min_by_key(|(_, position)| *position)
    }

    /// Whether all services have come to a snapshot's place and keep their state of it, or have acked it.
    pub(super) fn have_reached(&mut self, log_position: i64) -> bool {
        let have_reached = self.acks.unreached(log_position).next().is_none();
        if !have_reached {
            self.awaited.on_wait(Step::Reach, log_position);
        }
        have_reached
    }

    /// Has the log go on behind a snapshot's place while a service has not come there; whether that can be.
    pub(super) fn keep(&mut self, log_position: i64) -> bool {
        let is_kept = self.acks.are_ours();
        if is_kept {
            self.kept = Some(Box::new(Kept::new(log_position, &self.asked)));
        }
        is_kept
    }

    /// What services have asked for up to there, now that all have come: of the place that was kept, if it was.
    pub(super) fn take_kept(&mut self) -> Option<Asked> {
        self.kept.take().map(|kept| kept.complete())
    }

    /// What services have made of a snapshot, by service, once all have said.
    pub(super) fn take_snapshot_acks(
        &mut self,
        log_position: i64,
    ) -> Result<Option<Vec<ServiceAck>>, ModuleError> {
        let acks = self.acks.take_snapshot(log_position)?;
        if acks.is_none() {
            self.awaited.on_wait(Step::Snapshot, log_position);
        }
        Ok(acks)
    }

    /// Nobody waits for that any more.
    pub(super) fn give_up_snapshot(&mut self, log_position: i64) {
        self.kept = None;
        self.acks.give_up_snapshot(log_position);
    }

    /// Whether an ack of that position would be of this stream, not of a log before that began there, too.
    pub(super) fn have_come_to(
        &self,
        stream: (i32, i32),
        log_position: i64,
        counters: &CountersReader,
    ) -> bool {
        self.acks.tell_apart(log_position, |client_id| {
            positions(counters).any(|(of, reader, _)| (of, reader) == (stream, client_id))
        })
    }

    /// Whether services of Aeron's that have not joined what they were told of still move.
    pub(super) fn check_joining(
        &mut self,
        now_ns: i64,
        patience_ns: i64,
        (aeron, context): (&Aeron, &ModuleContext),
    ) -> Result<(), ModuleError> {
        if !self.unjoined.has_superseded() {
            return Ok(());
        }
        let aerons: Vec<i64> = self.acks.clients_of_aerons().collect();
        if aerons.is_empty() {
            return Ok(());
        }
        let streams = [context.log_stream_id, context.replay_stream_id];
        let read = positions(aeron.counters())
            .filter(|((_, stream_id), reader, _)| {
                streams.contains(stream_id) && aerons.contains(reader)
            })
            .fold(0_i64, |sum, (.., position)| sum.wrapping_add(position));
        match self.unjoined.check(now_ns, patience_ns, read) {
            None => Ok(()),
            Some(waited_ms) => Err(ModuleError::ServiceWaits {
                services: self.acks.unjoined().collect(),
                waited_ms,
            }),
        }
    }

    /// How many readers a log has to have for all services to have come to it that were told of it last: those that have read it to its end are gone already.
    pub(super) fn readers_to_come(&self, readers: &[i64]) -> usize {
        self.acks
            .readers_to_come(|client_id| readers.contains(&client_id))
    }

    /// Whether all that have started still live.
    pub(super) fn check_alive(&mut self, aeron: &Aeron) -> Result<(), ModuleError> {
        self.acks.check_alive(aeron.counters()).map_err(|gone| {
            // The node stops now, so other faults on the stream no longer matter.
            for _ in 0..LAST_POLLS {
                if self.poll(&mut Vec::new()) == 0 && self.has_heard_all() {
                    break;
                }
            }
            self.with_first_cause(gone)
        })
    }

    /// Replaces the loss of a service by the failure that caused it, if the service has told it.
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

    /// Names services that this node has waited for too long, now and then.
    pub(super) fn check_awaited(
        &mut self,
        now_ns: i64,
        context: &ModuleContext,
    ) -> Option<ModuleError> {
        let patience_ns = patience_ns(context);
        let (step, log_position, waited_ms) = self.awaited.check(now_ns, patience_ns)?;
        let services: Vec<i32> = match step {
            Step::Reach => self.acks.unreached(log_position).collect(),
            Step::Start | Step::Join | Step::Snapshot | Step::End => self.acks.silent().collect(),
        };
        (!services.is_empty()).then(|| ModuleError::ServicesAwaited {
            services,
            what: step.text(),
            log_position,
            waited_ms,
        })
    }

    /// Services that have not come to a snapshot's place, or not said what they made of it.
    pub(super) fn missing_from_snapshot(&self, log_position: i64) -> Vec<i32> {
        let unreached: Vec<i32> = self.acks.unreached(log_position).collect();
        if unreached.is_empty() {
            self.acks.silent().collect()
        } else {
            unreached
        }
    }

    /// Says something to services and tools; whether the stream took it.
    pub(super) fn tell(&mut self, message: &impl Message) -> Result<bool, ModuleError> {
        self.tell_with(message, &[])
    }

    /// What stands behind a message is for services of ours.
    fn tell_with(&mut self, message: &impl Message, behind: &[u8]) -> Result<bool, ModuleError> {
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

/// Keeps the first failure of each service, and returns whether the bytes are such a message.
fn keep_failure(failures: &mut BTreeMap<i32, String>, bytes: &[u8]) -> bool {
    let Ok(failure) = ServiceFailure::decode(bytes) else {
        return false;
    };
    if failures.len() < SERVICES_MAX {
        let cause = String::from_utf8_lossy(failure.cause).into_owned();
        failures.entry(failure.service_id).or_insert(cause);
    }
    true
}
