//! The sender, the agent that transmits the data of network publications and processes status
//! messages (SM) and NAKs (spec 03 §2).
//!
//! ```text
//!   conductor ─ToSender─► [endpoints, streams] ─► datagrams (spans of the term buffer)
//!                               ▲    │ snd-pos advances once the kernel has accepted them
//!   SM, NAK, ERR, RTTM ─────────┘    └─FromSender─► conductor
//! ```
//!
//! Read [`stream`] first, which is the duty cycle of one publication. [`run`] splits the log into
//! datagrams, [`flights`] tracks the sends in flight, [`endpoint`] holds their destinations, and
//! [`control`] handles control frames from receivers.

#[cfg(test)]
mod agent_tests;
mod control;
mod endpoint;
mod flights;
pub(crate) mod hold;
mod receivers;
mod retransmit;
mod run;
mod stream;
#[cfg(test)]
mod stream_tests;

use std::{collections::BTreeMap, io::ErrorKind, ops::RangeInclusive};

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    idmap::IdMap,
    io::{
        Completion, Interest, NetOut, Outcome, Socket, Ticket, Wake, completions,
        net::remaining_sends, ticket_key,
    },
    readiness::{wake_when_idle, wake_when_idle_from},
    scheduler::{Depth, Probe},
};

use self::{
    endpoint::Endpoint,
    flights::{SendExtent, SendKind},
    hold::SendHold,
    stream::{Stream, StreamOutput},
};
use super::{
    agenda::{Agenda, Next},
    delegates::{
        FromSender, Queues, SendEndpointId, SendEndpointSeed, SendTarget, SenderSeed, ToSender,
    },
    encryption::{Addresses, Links, LocalUsers, Outlet},
    network_counters::SenderSystem,
    notifications::Notifications,
    send_failures::SendFailures,
    silence::IntervalTimer,
    stall::StallTracker,
    tap::Tap,
};
use crate::frame::limits::HEARTBEAT_INTERVAL_NS;

/// The maximum number of conductor commands executed per duty cycle.
const COMMANDS_PER_CYCLE: usize = 4;
/// The number of in-flight sends for which memory is preallocated.
const FLIGHTS_RESERVED: usize = 4096;
/// The maximum time that a closing sender spends on sending the remaining data.
const CLOSE_NS: i64 = 500_000_000;
/// The interval at which the sender polls the next idle publication whose publishers send no
/// notifications. With 1,000 of those, a new message waits about 32 µs for an idle sender.
const SWEEP_NS: i64 = 32;

/// The driver's sender agent, which transmits network publications and handles status messages and
/// NAKs.
pub struct Sender {
    queues: Queues<ToSender, FromSender>,
    endpoints: IdMap<Endpoint>,
    by_socket: BTreeMap<Socket, SendEndpointId>,
    streams: IdMap<Stream>,
    agenda: Agenda,
    /// The registration id of each stream, by endpoint, stream id and session id.
    index: BTreeMap<(SendEndpointId, i32, i32), i64>,
    sends_in_flight: IdMap<InFlight>,
    closing: Vec<(Ticket, SendEndpointId)>,
    /// Whether a stream or an endpoint has been removed but not yet released.
    has_removals: bool,
    /// The deadline for shutdown, once closing has begun.
    ends_ns: Option<i64>,
    hold: SendHold,
    failures: SendFailures,
    system: SenderSystem,
    stall: StallTracker,
    rounds: IntervalTimer,
    /// The interval between the heartbeats of an idle stream.
    pub(super) idle_heartbeat_ns: i64,
    pub(super) tap: Tap,
    /// The agent's encryption, if the driver has it, and the buffer into which it opens datagrams.
    pub(super) links: Option<Box<Links>>,
    pub(super) users: LocalUsers,
    pub(super) opened: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
struct InFlight {
    registration_id: i64,
    flight: SendKind,
    /// Whether a failed send is repeated. With several destinations it is not, because the failure
    /// affects only one of them, which NAKs the lost data.
    is_repeated: bool,
}

impl Sender {
    pub(crate) fn new(
        queues: Queues<ToSender, FromSender>,
        system: SenderSystem,
        stall: StallTracker,
        rounds: IntervalTimer,
    ) -> Self {
        Self {
            queues,
            endpoints: IdMap::new(),
            by_socket: BTreeMap::new(),
            streams: IdMap::new(),
            agenda: Agenda::new(Some(SWEEP_NS)),
            index: BTreeMap::new(),
            sends_in_flight: IdMap::with_capacity(FLIGHTS_RESERVED),
            closing: Vec::new(),
            has_removals: false,
            ends_ns: None,
            hold: SendHold::new(),
            failures: SendFailures::default(),
            system,
            stall,
            rounds,
            idle_heartbeat_ns: HEARTBEAT_INTERVAL_NS,
            tap: Tap::default(),
            links: None,
            users: LocalUsers::default(),
            opened: Vec::new(),
        }
    }

    pub(crate) fn notifications(&self) -> &Notifications {
        self.agenda.notifications()
    }

    /// Takes notifications from shared memory, where publishers can set them too.
    pub(crate) fn share_notifications(&mut self, notifications: Notifications) {
        self.agenda.set_notifications(notifications);
    }

    fn take_refusals(&self, sockets: &[Socket]) {
        for &endpoint in sockets.iter().filter_map(|it| self.by_socket.get(it)) {
            for stream in self
                .index
                .range(streams_of(endpoint))
                .filter_map(|(_, id)| self.streams.get(*id))
            {
                stream.status.count_refusal();
            }
        }
    }

    fn take_completions(&mut self, cycle: &mut Cycle<'_>) {
        self.take_refusals(completions::refused_sockets(cycle.mail));
        let is_brief = self.is_brief(cycle.probe());
        for Completion {
            ticket,
            mut outcome,
        } in completions::drain(cycle.mail)
        {
            if let Some(links) = &mut self.links {
                links.on_completion(ticket, &mut outcome);
            }
            if let Outcome::Failed(failure) = outcome {
                self.system.short_sends.increment();
                if let Some(text) = self.failures.report(failure, cycle.now.mono_ns) {
                    self.queues.outbox.push(FromSender::Problem(text));
                }
            }
            if let Some(in_flight) = self.sends_in_flight.remove(ticket_key(ticket)) {
                let mut sent = self.count_sent(in_flight.flight, &outcome);
                if !in_flight.is_repeated {
                    sent = SendExtent::All;
                }
                if let Some(stream) = self.streams.get_mut(in_flight.registration_id) {
                    if matches!(outcome, Outcome::Failed(it) if it.kind() == ErrorKind::ConnectionRefused)
                    {
                        stream.status.count_refusal();
                    }
                    let may_wait = is_brief && sent == SendExtent::All && stream.may_send_more();
                    stream.landed(in_flight.flight, sent);
                    if may_wait {
                        self.agenda.wake_soon(in_flight.registration_id);
                    } else {
                        self.agenda.wake(in_flight.registration_id);
                    }
                }
            } else if let Some(at) = self
                .closing
                .iter()
                .position(|(closing, _)| *closing == ticket)
            {
                let (_, endpoint) = self.closing.swap_remove(at);
                self.queues
                    .outbox
                    .push(FromSender::EndpointClosed(endpoint));
            }
        }
    }

    /// Updates the counters for a completed send, and returns how much of the send was transmitted.
    /// SETUPs and retransmissions do not count as bytes sent (03 §2.1, §2.8).
    fn count_sent(&self, flight: SendKind, outcome: &Outcome) -> SendExtent {
        let Outcome::Moved(bytes) = *outcome else {
            return SendExtent::None;
        };
        if flight != SendKind::Other {
            self.system.bytes_sent.add(bytes as i64);
        }
        match flight {
            SendKind::Data { length, .. } if bytes < length => {
                self.system.short_sends.increment();
                SendExtent::Some(bytes)
            }
            SendKind::Data { .. } | SendKind::Heartbeat | SendKind::Other => SendExtent::All,
        }
    }

    fn take_commands(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let mut taken = 0;
        while taken < COMMANDS_PER_CYCLE {
            let Some(command) = self.queues.receive() else {
                break;
            };
            self.execute(command, cycle);
            taken += 1;
        }
        taken
    }

    fn execute(&mut self, command: ToSender, cycle: &mut Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        match command {
            ToSender::AddEndpoint(seed) => self.add_endpoint(*seed, cycle),
            ToSender::RemoveEndpoint(id) => {
                if let Some(endpoint) = self.endpoints.get_mut(id.0) {
                    endpoint.is_closing = true;
                    self.has_removals = true;
                }
            }
            ToSender::AddPublication(seed) => self.add_stream(*seed, now_ns),
            ToSender::RemovePublication { registration_id } => {
                match self.streams.get_mut(registration_id) {
                    Some(stream) => {
                        stream.is_removed = true;
                        self.agenda.remove(registration_id);
                        self.has_removals = true;
                    }
                    // The sender could not attach to the log buffer, but the conductor still waits
                    // for the acknowledgement.
                    None => self
                        .queues
                        .outbox
                        .push(FromSender::PublicationReleased { registration_id }),
                }
            }
            ToSender::AddDestination {
                endpoint,
                registration_id,
                address,
                is_named,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.add_destination(registration_id, address, is_named, now_ns);
                }
            }
            ToSender::RemoveDestinations {
                endpoint,
                registration_ids,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.remove_destinations(&registration_ids);
                }
            }
            ToSender::Redirect {
                endpoint,
                destination,
                address,
            } => {
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.redirect(destination, address, now_ns);
                }
                for (_, &id) in self.index.range(streams_of(endpoint)) {
                    self.streams
                        .get_mut(id)
                        .into_iter()
                        .for_each(Stream::on_redirect);
                }
            }
        }
    }

    fn add_endpoint(&mut self, seed: SendEndpointSeed, cycle: &mut Cycle<'_>) {
        let to = match seed.target {
            SendTarget::One { address, .. } => Some(address),
            SendTarget::Manual | SendTarget::Dynamic => None,
        };
        let (addresses, local) = (Addresses::of(&seed.socket, to), seed.socket.local_address());
        match Socket::adopt(cycle.net, seed.socket, Interest::Receive) {
            Ok(socket) => {
                let (group, count) = (seed.group, seed.destination_count);
                let mut endpoint = Endpoint::new(
                    seed.id,
                    socket,
                    seed.target,
                    group,
                    count,
                    cycle.now.mono_ns,
                );
                if let Some(old) = self.endpoints.remove(seed.id.0) {
                    self.by_socket.remove(&old.socket);
                    self.users.remove_socket(old.socket);
                    if let Some(links) = &mut self.links {
                        links.remove_socket(old.socket);
                    }
                    old.socket.release(cycle.net);
                    endpoint = old;
                    endpoint.socket = socket;
                }
                if let Some((links, protection)) = self.links.as_mut().zip(seed.protection) {
                    links.add_socket(socket, protection, addresses);
                    endpoint.leave_room_for_sealing();
                }
                self.endpoints.insert(seed.id.0, endpoint);
                self.by_socket.insert(socket, seed.id);
                self.users.add_socket(socket, local);
            }
            Err(full) => self
                .queues
                .outbox
                .push(FromSender::Problem(full.to_string().into())),
        }
    }

    fn add_stream(&mut self, seed: SenderSeed, now_ns: i64) {
        let (endpoint, id) = (seed.endpoint, seed.registration_id);
        let key = (endpoint, seed.stream_id, seed.session_id);
        let group = self
            .endpoints
            .get(endpoint.0)
            .is_some_and(|endpoint| endpoint.group);
        match Stream::new(seed, group, now_ns) {
            Ok(mut stream) => {
                stream.log_to(&self.tap.events);
                stream.idle_heartbeat_ns = self.idle_heartbeat_ns;
                if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
                    endpoint.streams += 1;
                }
                self.index.insert(key, id);
                self.streams.insert(id, stream);
                self.agenda.add(id);
            }
            Err(error) => self
                .queues
                .outbox
                .push(FromSender::Problem(error.to_string().into())),
        }
    }

    /// Asks the conductor to re-resolve the hostnames of silent or new peers. If the queue to the
    /// conductor is full, the remaining peers are reported at the next periodic check.
    fn report_silence(&mut self, now_ns: i64) {
        if !self.rounds.is_due(now_ns) {
            return;
        }
        let outbox = &mut self.queues.outbox;
        self.endpoints.for_each_mut(|id, endpoint| {
            if endpoint.is_closing {
                return;
            }
            endpoint.each_doubt(now_ns, |destination, doubt| {
                if outbox.has_room_for_more() {
                    outbox.send(FromSender::Doubt {
                        endpoint: SendEndpointId(id),
                        destination,
                        doubt,
                    });
                }
            });
        });
    }

    /// Advances the encryption, and lets streams repeat what they could not send without a link.
    fn poll_links(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let Some(links) = &mut self.links else {
            return 0;
        };
        let work = links.poll(cycle.net);
        while let Some((socket, address)) = links.take_linked() {
            let Some(&endpoint) = self.by_socket.get(&socket) else {
                continue;
            };
            for (_, &id) in self.index.range(streams_of(endpoint)) {
                if let Some(stream) = self.streams.get_mut(id)
                    && stream.on_linked(address, cycle.now.mono_ns)
                {
                    self.agenda.wake(id);
                }
            }
        }
        work
    }

    /// Visits the streams that may have something to send, and returns the number of sends queued.
    /// If the send queue fills up, the remaining streams come first in the next duty cycle.
    fn send(&mut self, net: &mut NetOut, wake: &mut Wake, probe: Probe) -> usize {
        let (now, room) = (probe.now, remaining_sends(net));
        let (is_brief, mut is_crowded_out) = (self.is_brief(probe), false);
        for _ in 0..self.agenda.begin_visits(probe) {
            let before = remaining_sends(net);
            if before == 0 || is_crowded_out {
                break;
            }
            self.agenda.visit_next(|id, watches| {
                let Some(stream) = self.streams.get_mut(id) else {
                    return Next::Gone;
                };
                let Some(endpoint) = self.endpoints.get_mut(stream.endpoint.0) else {
                    return Next::Rest;
                };
                let is_repeated = endpoint.has_one_target();
                let mut track = |ticket: Ticket, registration_id: i64, flight: SendKind| {
                    let in_flight = InFlight {
                        registration_id,
                        flight,
                        is_repeated,
                    };
                    self.sends_in_flight.insert(ticket_key(ticket), in_flight);
                };
                let mut out = StreamOutput {
                    net: Outlet::new(net, self.links.as_deref_mut()).checked_by(&mut self.users),
                    flights: &mut track,
                    system: &self.system,
                    epoch_ns: now.epoch_ns,
                };
                let next = stream.visit(endpoint, &mut out, watches, now.mono_ns, is_brief);
                if let Some(due_ns) = stream.next_due_ns() {
                    wake.at(due_ns);
                }
                // A stream needs room in the send queue for all of its destinations at once. If
                // earlier streams left too little, it goes first in the next duty cycle.
                is_crowded_out = next.is_err() && before < room && remaining_sends(net) == before;
                next.unwrap_or(if is_crowded_out {
                    Next::First
                } else {
                    Next::Busy
                })
            });
        }
        if self.agenda.has_backlog() {
            wake.at(now.mono_ns);
        }
        room - remaining_sends(net)
    }

    /// Returns whether commands, and whatever follows a completed send, may wait. Encryption needs all
    /// steps of a duty cycle.
    fn is_brief(&self, probe: Probe) -> bool {
        probe.depth == Depth::Brief && self.links.is_none()
    }

    /// Requests a duty cycle for the next heartbeat, at one of the times that all idle agents share.
    /// Handshakes are repeated at each tick.
    fn request_wake(&self, cycle: &mut Cycle<'_>) {
        if self.agenda.is_busy() || self.has_removals || self.links.is_some() {
            return cycle.wake.tick(cycle.now);
        }
        wake_when_idle(cycle.wake, cycle.now);
        if let Some(due_ns) = self.agenda.next_deadline_ns() {
            wake_when_idle_from(cycle.wake, due_ns);
        }
    }

    /// Releases the streams and endpoints that the conductor has removed, once they have no sends
    /// in flight.
    fn release(&mut self, cycle: &mut Cycle<'_>) {
        self.streams.retain(|id, stream| {
            let is_over = stream.is_removed && stream.outstanding == 0;
            if is_over {
                self.index.retain(|_, indexed| *indexed != id);
                if let Some(endpoint) = self.endpoints.get_mut(stream.endpoint.0) {
                    endpoint.streams -= 1;
                }
                self.queues.outbox.push(FromSender::PublicationReleased {
                    registration_id: id,
                });
            }
            !is_over
        });
        self.endpoints.retain(|_, endpoint| {
            let is_over = endpoint.is_closing && endpoint.streams == 0;
            if is_over {
                self.by_socket.remove(&endpoint.socket);
                self.users.remove_socket(endpoint.socket);
                if let Some(links) = &mut self.links {
                    links.remove_socket(endpoint.socket);
                }
                self.closing
                    .push((endpoint.socket.release(cycle.net), endpoint.id));
            }
            !is_over
        });
        self.has_removals = self.streams.values().any(|stream| stream.is_removed);
    }
}

impl Agent for Sender {
    fn profile(&self) -> AgentProfile {
        AgentProfile::SENDS_FOR_OTHERS
    }

    fn name(&self) -> &str {
        "sender"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.stall.start(cycle.now.mono_ns);
        self.users.start()
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.stall.measure(probe.now.mono_ns);
        if self.is_brief(probe) {
            return self.agenda.poll(probe);
        }
        self.agenda.poll(probe)
            || self.queues.has_work()
            || self.hold.is_due()
            || self.links.as_ref().is_some_and(|links| links.has_work())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now_ns, probe) = (cycle.now.mono_ns, cycle.probe());
        self.stall.measure(now_ns);
        if self.is_brief(probe) {
            self.take_completions(cycle);
            let work = self.receive(cycle) + self.send(cycle.net, cycle.wake, probe);
            self.tap.log(cycle);
            return Ok(WorkStatus::Worked(work));
        }
        if let Some(links) = &mut self.links {
            links.begin(now_ns);
        }
        self.take_completions(cycle);
        let mut work = self.take_commands(cycle);
        if self.hold.is_due() {
            self.streams.for_each_mut(|_, stream| stream.hold());
            self.hold.confirm();
            work += 1;
        }
        work += self.receive(cycle);
        work += self.poll_links(cycle);
        work += self.send(cycle.net, cycle.wake, probe);
        if self.has_removals {
            self.release(cycle);
        }
        self.report_silence(now_ns);
        self.queues.outbox.flush();
        match &mut self.links {
            // The links have logged each frame in its plain form.
            Some(links) => links.finish(cycle),
            None => self.tap.log(cycle),
        }
        self.request_wake(cycle);
        Ok(WorkStatus::Worked(work))
    }

    /// Sends the remaining data and end-of-stream signals before shutdown, because a driver often
    /// stops right after its clients.
    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now_ns = cycle.now.mono_ns;
        let ends_ns = *self.ends_ns.get_or_insert_with(|| now_ns + CLOSE_NS);
        self.streams.for_each_mut(|id, stream| {
            stream.is_last = true;
            self.agenda.wake(id);
        });
        let turn = self.do_work(cycle)?;
        let is_over = self.streams.values().all(Stream::is_over);
        Ok(if is_over || now_ns >= ends_ns {
            WorkStatus::Finished
        } else {
            turn
        })
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        self.hold.confirm();
    }
}

/// Returns the keys that an endpoint's streams can have in the index.
const fn streams_of(endpoint: SendEndpointId) -> RangeInclusive<(SendEndpointId, i32, i32)> {
    (endpoint, i32::MIN, i32::MIN)..=(endpoint, i32::MAX, i32::MAX)
}
