//! The receiver, the agent that reads data from the network and sends status messages (SM) and NAKs
//! (spec 03 §4).
//!
//! ```text
//!   datagrams ─► endpoint ─► dispatcher ─┬─ known session ──► image ─► term buffer, rcv-hwm
//!                                        ├─ unknown ────────► asks for a SETUP
//!                                        └─ SETUP ─► FromReceiver::CreateImage ─► conductor
//!   conductor ─window, gap (seqlocks)─► image ─► SM, NAK
//! ```
//!
//! Read [`dispatcher`] first, then [`image`]. [`frames`] handles incoming frames, and
//! [`commands`] the conductor's commands.
//! [`loss`] and [`rebuild`] run on the conductor, but are kept here because they work on the same
//! image. In each duty cycle the conductor scans the image (`rebuild.scan`), passes any gap to the
//! loss detector (`loss.on_scan`), and computes the position and window to advertise to the sender
//! (`rebuild.window_update`).

#[cfg(test)]
mod cleaning_tests;
mod commands;
pub(crate) mod congestion;
mod connections;
pub(crate) mod dispatcher;
mod endpoint;
mod frames;
mod image;
#[cfg(test)]
mod image_tests;
mod joined;
#[cfg(test)]
mod joined_tests;
pub(crate) mod loss;
pub(crate) mod rebuild;
pub(crate) mod repairs;
pub(crate) mod source;

use std::collections::{BTreeMap, BTreeSet};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    idmap::IdMap,
    io::{Completion, Outcome, Socket, Ticket, completions, net::remaining_sends},
    readiness::{wake_when_idle, wake_when_idle_from},
    scheduler::{Depth, Probe},
};

use self::{connections::ControlSender, endpoint::Endpoint, image::Image};
use super::{
    agenda::{Agenda, Next},
    delegates::{FromReceiver, Queues, ReceiveEndpointId, ToReceiver},
    encryption::{Links, LocalUsers, Outlet},
    network_counters::ReceiverSystem,
    notifications::Notifications,
    send_failures::SendFailures,
    silence::IntervalTimer,
    stall::StallTracker,
    tap::Tap,
};

/// The driver's receiver agent, which inserts incoming data into images and sends status messages
/// and NAKs.
pub struct Receiver {
    queues: Queues<ToReceiver, FromReceiver>,
    endpoints: IdMap<Endpoint>,
    by_socket: BTreeMap<Socket, ReceiveEndpointId>,
    images: IdMap<Image>,
    /// The endpoint, stream id, session id and correlation id of each image.
    by_session: BTreeSet<(ReceiveEndpointId, i32, i32, i64)>,
    closing: Vec<Closing>,
    /// The scratch buffer for timestamping datagrams, allocated once an endpoint needs it.
    stamped: Option<Vec<u8>>,
    /// The maximum number of images per stream and endpoint.
    session_limit: usize,
    agenda: Agenda,
    /// The schedule of the endpoints' timeouts and announcements.
    endpoint_agenda: Agenda,
    failures: SendFailures,
    system: ReceiverSystem,
    stall: StallTracker,
    rounds: IntervalTimer,
    pub(super) tap: Tap,
    /// The agent's encryption, if the driver has it, and the buffer into which it opens datagrams.
    pub(super) links: Option<Box<Links>>,
    pub(super) users: LocalUsers,
    pub(super) opened: Vec<u8>,
    /// Whether an image has received data since the waiting clients were last woken.
    has_new_data: bool,
    pub(super) arrivals: Option<crate::cnc::arrivals::ArrivalJournal>,
}

/// Sockets that are being closed, and the endpoint or destination to report once they are.
#[derive(Debug)]
struct Closing {
    tickets: Vec<Ticket>,
    endpoint: ReceiveEndpointId,
    /// The destination's id, or `None` if the whole endpoint is closing.
    destination: Option<i64>,
}

impl Receiver {
    pub(crate) fn new(
        queues: Queues<ToReceiver, FromReceiver>,
        system: ReceiverSystem,
        stall: StallTracker,
        session_limit: usize,
        rounds: IntervalTimer,
    ) -> Self {
        Self {
            queues,
            session_limit,
            endpoints: IdMap::new(),
            by_socket: BTreeMap::new(),
            images: IdMap::new(),
            by_session: BTreeSet::new(),
            closing: Vec::new(),
            stamped: None,
            // `None` turns off the polling of idle images. The conductor notifies the receiver of
            // their changes, and no client writes state that the receiver reads.
            agenda: Agenda::new(None),
            endpoint_agenda: Agenda::new(None),
            failures: SendFailures::default(),
            system,
            stall,
            rounds,
            tap: Tap::default(),
            links: None,
            users: LocalUsers::default(),
            opened: Vec::new(),
            has_new_data: false,
            arrivals: None,
        }
    }

    pub(crate) fn notifications(&self) -> &Notifications {
        self.agenda.notifications()
    }

    fn take_completions(&mut self, cycle: &mut Cycle<'_>) {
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
                    self.queues.outbox.push(FromReceiver::Problem(text));
                }
            }
            for closing in &mut self.closing {
                closing.tickets.retain(|one| *one != ticket);
            }
        }
        self.report_closed();
    }

    /// Tells the conductor about the endpoints and destinations whose sockets have all closed.
    fn report_closed(&mut self) {
        let events = &mut self.queues.outbox;
        self.closing.retain(|closing| {
            let is_over = closing.tickets.is_empty();
            if is_over {
                events.push(match closing.destination {
                    None => FromReceiver::EndpointClosed(closing.endpoint),
                    Some(destination) => FromReceiver::DestinationClosed {
                        endpoint: closing.endpoint,
                        destination,
                    },
                });
            }
            !is_over
        });
    }

    /// Advances the encryption, and lets endpoints repeat what they could not send without a link.
    fn poll_links(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let Some(links) = &mut self.links else {
            return 0;
        };
        let work = links.poll(cycle.net);
        while let Some((socket, address)) = links.take_linked() {
            let id = self.by_socket.get(&socket);
            if let Some(endpoint) = id.and_then(|id| self.endpoints.get_mut(id.0)) {
                let net = &mut Outlet::new(cycle.net, Some(links));
                endpoint.on_linked(net, socket, address, cycle.now.mono_ns);
            }
        }
        work
    }

    /// Sends the status messages and NAKs that are due. If the send queue fills up, the remaining
    /// images come first in the next duty cycle.
    fn answer(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let now_ns = cycle.now.mono_ns;
        let mut work = 0;
        for _ in 0..self.agenda.begin_visits(cycle.probe()) {
            if remaining_sends(cycle.net) == 0 {
                break;
            }
            self.agenda.visit_next(|id, _| {
                let Some(image) = self.images.get_mut(id) else {
                    return Next::Gone;
                };
                let Some(endpoint) = self.endpoints.get(image.endpoint.0) else {
                    return Next::Rest;
                };
                let mut control_sender = ControlSender {
                    net: Outlet::new(cycle.net, self.links.as_deref_mut()),
                    destinations: &endpoint.destinations,
                    receiver_id: endpoint.receiver_id,
                    group_tag: endpoint.group_tag,
                    system: &self.system,
                };
                work += image.turn(&mut control_sender, now_ns);
                image.next(&control_sender, now_ns)
            });
        }
        work
    }

    /// Visits the endpoints that have a timeout or an announcement due, and asks the conductor to
    /// derive again the addresses of their silent destinations. If its queue is full, they
    /// are reported in the next round.
    fn check_endpoints(&mut self, cycle: &mut Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        // All endpoints share the rounds, so that one lookup serves those with the same hostname.
        self.rounds.is_due(now_ns);
        let round_ns = Some(self.rounds.next_ns()).filter(|ns| *ns > now_ns);
        for _ in 0..self.endpoint_agenda.begin_visits(cycle.probe()) {
            self.endpoint_agenda.visit_next(|id, _| {
                let Some(endpoint) = self.endpoints.get_mut(id) else {
                    return Next::Gone;
                };
                let net = &mut Outlet::new(cycle.net, self.links.as_deref_mut());
                let pending_ns = endpoint.check_pending(net, now_ns);
                let round_ns = round_ns.filter(|_| endpoint.destinations.has_watched());
                if round_ns.is_some()
                    && std::mem::replace(&mut endpoint.round_ns, round_ns) != round_ns
                {
                    for destination in endpoint.destinations.silent(now_ns) {
                        if self.queues.outbox.has_room_for_more() {
                            self.queues.outbox.send(FromReceiver::Silent {
                                endpoint: endpoint.id,
                                destination,
                            });
                        }
                    }
                }
                let due_ns = pending_ns.into_iter().chain(round_ns).min();
                due_ns.map_or(Next::Rest, Next::RestUntil)
            });
        }
    }

    /// Returns whether commands and the endpoints' timeouts may wait. Encryption needs all steps of a
    /// duty cycle.
    fn is_brief(&self, probe: Probe) -> bool {
        probe.depth == Depth::Brief && self.links.is_none()
    }

    /// Requests a duty cycle for the earliest deadline. Deadlines are rounded up to the times that
    /// idle agents share, so that one wake-up serves many streams and other agents too.
    fn request_wake_up(&self, cycle: &mut Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        wake_when_idle(cycle.wake, cycle.now);
        let mut due_ns = i64::MAX;
        for agenda in [&self.agenda, &self.endpoint_agenda] {
            if agenda.has_backlog() {
                cycle.wake.at(now_ns);
            }
            due_ns = due_ns.min(agenda.next_deadline_ns().unwrap_or(i64::MAX));
        }
        wake_when_idle_from(cycle.wake, due_ns);
    }
}

impl Agent for Receiver {
    fn name(&self) -> &str {
        "receiver"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.stall.start(cycle.now.mono_ns);
        self.users.start()
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.stall.measure(probe.now.mono_ns);
        if self.is_brief(probe) {
            return self.agenda.poll_unwatched(probe.now.mono_ns);
        }
        self.agenda.poll(probe)
            || self.queues.has_work()
            || self.endpoint_agenda.poll(probe)
            || self.links.as_ref().is_some_and(|links| links.has_work())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now_ns = cycle.now.mono_ns;
        self.stall.measure(now_ns);
        if self.is_brief(cycle.probe()) {
            self.take_completions(cycle);
            let work = self.receive(cycle) + self.answer(cycle);
            self.tap.log(cycle);
            return Ok(WorkStatus::Worked(work));
        }
        if let Some(links) = &mut self.links {
            links.begin(now_ns);
        }
        self.take_completions(cycle);
        let mut work = self.take_commands(cycle);
        work += self.receive(cycle);
        work += self.poll_links(cycle);
        work += self.answer(cycle);
        self.check_endpoints(cycle);
        self.queues.outbox.flush();
        match &mut self.links {
            // The links have logged each frame in its plain form.
            Some(links) => links.finish(cycle),
            None => self.tap.log(cycle),
        }
        self.request_wake_up(cycle);
        Ok(WorkStatus::Worked(work))
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use taranis_runtime::{io::Datagram, mem::Region, testing::held::HeldNet};

    use super::{endpoint::Destination, image_tests::seed, *};
    use crate::{
        driver::delegates::{QUEUE_CAPACITY, ReceiverSeed, queues},
        frame::Setup,
    };

    const STREAM: i32 = 7;

    fn setup(session_id: i32) -> Setup {
        Setup {
            flags: 0,
            term_offset: 0,
            session_id,
            stream_id: STREAM,
            initial_term_id: 0,
            active_term_id: 0,
            term_length: 65_536,
            mtu_length: 1_408,
            ttl: 0,
        }
    }

    /// Returns a receiver with one endpoint that subscribes to a stream, the conductor's end of its
    /// queues, and the endpoint's socket.
    fn receiver() -> (Receiver, Queues<FromReceiver, ToReceiver>, Socket) {
        let (near, far) = queues();
        let words = Region::heap(16);
        let word = |at| words.word64(at).unwrap();
        let stall = StallTracker::new(word(0), word(8), i64::MAX);
        let mut receiver = Receiver::new(
            far,
            ReceiverSystem::for_test(),
            stall,
            usize::MAX,
            IntervalTimer::every(0),
        );
        let mut held_io = HeldNet::new();
        let socket = held_io.socket();
        let mut endpoint = Endpoint::new(ReceiveEndpointId(1), 99, None);
        endpoint.dispatcher.add(STREAM, None);
        let net = &mut Outlet::new(&mut held_io.net, None);
        endpoint.add_destination(net, Destination::new(1, socket, None, 0), 0);
        receiver.endpoints.insert(1, endpoint);
        receiver.by_socket.insert(socket, ReceiveEndpointId(1));
        (receiver, near, socket)
    }

    fn receive_setup(receiver: &mut Receiver, socket: Socket, session_id: i32) {
        let datagram = Datagram {
            socket,
            from: SocketAddr::from(([10, 0, 0, 99], 20_000)),
            bytes: &[],
        };
        let mut held_io = HeldNet::new();
        let net = Outlet::new(&mut held_io.net, None);
        receiver.on_setup(&setup(session_id), &datagram, None, &net, 0);
    }

    /// A client can corrupt a log buffer before the receiver attaches to it. The receiver must
    /// report the error, and the session's next SETUP must request a new image.
    #[test]
    fn a_session_whose_log_buffer_is_corrupted_can_be_set_up_again() {
        let (mut receiver, near, socket) = receiver();
        let is_image_requested =
            || matches!(near.inbox.try_recv(), Ok(FromReceiver::CreateImage(_)));
        receive_setup(&mut receiver, socket, 5);
        assert!(is_image_requested());
        let (_, seed) = seed(Region::heap(1 << 20), &Region::heap(16), true);
        let stream_id = STREAM;
        receiver.add_image(ReceiverSeed { stream_id, ..seed }, 0);
        receiver.queues.outbox.flush();
        assert!(matches!(
            near.inbox.try_recv(),
            Ok(FromReceiver::Problem(_))
        ));
        receive_setup(&mut receiver, socket, 5);
        assert!(is_image_requested());
    }

    /// Remote senders can invent sessions, so a SETUP that does not fit in the conductor's queue is
    /// dropped. A repeated SETUP is accepted later.
    #[test]
    fn setups_are_dropped_while_the_queue_of_the_conductor_is_full() {
        let (mut receiver, near, socket) = receiver();
        // An unrelated event that is still buffered must not make the queue look full, which would
        // drop the SETUP.
        receiver
            .queues
            .outbox
            .push(FromReceiver::Problem("any".into()));
        receive_setup(&mut receiver, socket, -1);
        assert_eq!(near.inbox.try_iter().count(), 2);

        let count = 3 * QUEUE_CAPACITY;
        for session_id in 0..count as i32 {
            receive_setup(&mut receiver, socket, session_id);
        }
        let mut requests = near.inbox.try_iter().count();
        receiver.queues.outbox.flush();
        requests += near.inbox.try_iter().count();
        assert_eq!(requests, QUEUE_CAPACITY + 1);

        receive_setup(&mut receiver, socket, count as i32 - 1);
        assert_eq!(near.inbox.try_iter().count(), 1);
    }
}
