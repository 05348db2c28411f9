//! Tests of the sender agent in a simulation. The test plays the conductor and a peer on another
//! host.

use std::net::SocketAddr;

use crossbeam_channel::{Receiver, Sender as Channel, unbounded};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    invoker::Invoker,
    io::{
        BlockingOp, BlockingOps, Interest, Outcome, Socket, SocketOptions, SocketToken, Wake,
        completions, net::remaining_sends,
    },
    mem::{Region, Word64},
    scheduler::{Depth, Probe},
    sim::{Delay, Place, Settings, Simulation},
    testing::held::HeldNet,
};

use super::{
    Sender,
    endpoint::Endpoint,
    stream_tests::{
        ENDPOINT, PUBLICATION, RECEIVER, SESSION, STREAM, message, one, publication, settings,
    },
};
use crate::{
    driver::{
        delegates::{
            FromSender, QUEUE_CAPACITY, Queues, SendEndpointSeed, SendTarget, SenderSeed, ToSender,
            queues,
        },
        encryption::Outlet,
        network_counters::SenderSystem,
        silence::IntervalTimer,
        stall::StallTracker,
    },
    frame::{ErrorFrame, Frame, Rttm, StatusMessage},
    log::Appender,
};

const MS: u64 = 1_000_000;
/// The delay until a send completes, which is longer than the latency to the peer.
const COMPLETION: u64 = 5 * MS;

/// An agent that binds a socket and passes it to the test.
struct Binder {
    local: SocketAddr,
    token: Channel<SocketToken>,
}

impl Agent for Binder {
    fn name(&self) -> &str {
        "binder"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        let (local, options) = (self.local, SocketOptions::UNICAST);
        let blocking_op = BlockingOp::Bind { local, options };
        BlockingOps::of(cycle)
            .ask(blocking_op)
            .map_err(Fault::stop)?;
        Ok(())
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        for completion in completions::drain(cycle.mail) {
            if let Outcome::Socket(token) = completion.outcome {
                self.token.send(token).map_err(Fault::stop)?;
            }
        }
        Ok(WorkStatus::Worked(0))
    }
}

/// An agent that sends the test's frames to the sender, and passes received frames to the test.
struct Peer {
    binder: Binder,
    tokens: Receiver<SocketToken>,
    socket: Option<Socket>,
    to: SocketAddr,
    outgoing: Receiver<Vec<u8>>,
    incoming: Channel<Vec<u8>>,
}

impl Agent for Peer {
    fn name(&self) -> &str {
        "peer"
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.binder.on_start(cycle)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.binder.do_work(cycle)?;
        if let Ok(token) = self.tokens.try_recv() {
            self.socket =
                Some(Socket::adopt(cycle.net, token, Interest::Receive).map_err(Fault::stop)?);
        }
        for datagram in completions::datagrams(cycle.mail) {
            let bytes = datagram.bytes.to_vec();
            self.incoming.send(bytes).map_err(Fault::stop)?;
        }
        if let Some(socket) = self.socket {
            for frame in self.outgoing.try_iter() {
                let sent = socket.send_copy(cycle.net, &frame, Some(self.to));
                sent.map_err(Fault::stop)?;
            }
        }
        Ok(WorkStatus::Worked(0))
    }
}

fn status_message(receiver_id: i64) -> StatusMessage {
    StatusMessage {
        receiver_id,
        ..message(0, 0)
    }
}

fn error(receiver_id: i64) -> ErrorFrame<'static> {
    ErrorFrame {
        session_id: SESSION,
        stream_id: STREAM,
        receiver_id,
        group_tag: Some(5),
        error_code: 13,
        text: b"no",
    }
}

/// Returns a sender, and the conductor's end of its queues.
fn sender() -> (Sender, Queues<FromSender, ToSender>) {
    let (near, far) = queues();
    let stall = StallTracker::new(Word64::alone(0), Word64::alone(0), i64::MAX);
    let rounds = IntervalTimer::every(0);
    (
        Sender::new(far, SenderSystem::for_test(), stall, rounds),
        near,
    )
}

/// Returns the only thread of a simulated process.
fn thread(place: &mut Place, agents: Vec<Box<dyn Agent>>) -> Vec<Invoker> {
    let (backend, rng) = (place.backend(), place.rng());
    vec![Invoker::new(
        agents,
        backend,
        rng,
        place.halt(),
        place.fault_handler(),
    )]
}

/// Visits the sender's streams while the send queue has room for only `room` datagrams. Returns
/// the work count.
fn send(sender: &mut Sender, held_io: &mut HeldNet, room: usize, mono_ns: i64) -> usize {
    let socket = sender.endpoints.get(ENDPOINT.0).unwrap().socket;
    while remaining_sends(&held_io.net) > room {
        socket.send_copy(&mut held_io.net, &[0], None).unwrap();
    }
    let now = Now {
        mono_ns,
        epoch_ns: 0,
    };
    let probe = Probe::new(now, Depth::Quick);
    sender.send(&mut held_io.net, &mut Wake::default(), probe)
}

struct Bench {
    simulation: Simulation,
    queues: Queues<FromSender, ToSender>,
    to_sender: Channel<Vec<u8>>,
    at_peer: Receiver<Vec<u8>>,
    appender: Appender,
    position: Word64,
}

impl Bench {
    fn new() -> Self {
        let mut world = Settings::seeded(7);
        world.sockets.completion = Delay::between(COMPLETION, COMPLETION);
        let mut simulation = Simulation::new(world);
        let at = |host: u8| SocketAddr::from(([10, 0, 0, host], 20_000));
        let hosts = [1, 2].map(|host| {
            let name = format!("host{host}");
            simulation.add_host(&name, &[at(host).ip()])
        });
        let (sender, near) = sender();
        let (token, tokens) = unbounded();
        simulation.start("sender", hosts[0], |place| {
            let local = at(1);
            thread(
                place,
                vec![Box::new(sender), Box::new(Binder { local, token })],
            )
        });
        let (to_sender, outgoing) = unbounded();
        let (incoming, at_peer) = unbounded();
        simulation.start("peer", hosts[1], |place| {
            let (token, tokens) = unbounded();
            let peer = Peer {
                binder: Binder {
                    local: at(2),
                    token,
                },
                tokens,
                socket: None,
                to: at(1),
                outgoing,
                incoming,
            };
            thread(place, vec![Box::new(peer)])
        });
        let mut socket = None;
        simulation
            .run_until(100 * MS, |_| {
                socket = tokens.try_recv().ok();
                socket.is_some()
            })
            .unwrap();
        let (mut buffer, _, seed) = publication(settings(), 0);
        let endpoint = SendEndpointSeed {
            id: ENDPOINT,
            socket: socket.expect("it is bound"),
            target: SendTarget::One {
                address: at(2),
                connected: false,
            },
            group: false,
            destination_count: None,
            protection: None,
        };
        let mut bench = Self {
            simulation,
            queues: near,
            to_sender,
            at_peer,
            appender: buffer.take_appender().unwrap(),
            position: seed.counters.position.clone(),
        };
        bench.ask(ToSender::AddEndpoint(Box::new(endpoint)));
        bench.ask(ToSender::AddPublication(Box::new(seed)));
        bench
    }

    fn ask(&mut self, command: ToSender) {
        self.queues.outbox.send(command);
    }

    /// Runs until the peer receives a frame for which `wanted` returns a value, and returns that
    /// value.
    fn get<T>(&mut self, wanted: impl Fn(&Frame<'_>) -> Option<T>) -> T {
        let (at_peer, mut found) = (&self.at_peer, None);
        self.simulation
            .run_until(1_000 * MS, |_| {
                let frames = at_peer.try_iter();
                found = frames
                    .filter_map(|bytes| wanted(&Frame::decode(&bytes).unwrap()))
                    .next();
                found.is_some()
            })
            .unwrap();
        found.expect("it was found")
    }

    /// Runs for `ns`, and returns the events that the sender has sent to the conductor.
    fn events_within(&mut self, ns: u64) -> Vec<FromSender> {
        self.simulation.run_for(ns);
        assert!(self.simulation.take_faults().is_empty());
        self.queues.inbox.try_iter().collect()
    }

    /// Connects a receiver by answering a SETUP with a status message.
    fn join(&mut self) {
        self.get(|frame| matches!(frame, Frame::Setup(_)).then_some(()));
        self.send_frame(|out| status_message(RECEIVER).encode(out));
    }

    fn send_frame<E: std::fmt::Debug>(&self, encode: impl FnOnce(&mut [u8]) -> Result<usize, E>) {
        let mut bytes = vec![0; 128];
        let length = encode(&mut bytes).unwrap();
        bytes.truncate(length);
        self.to_sender.send(bytes).unwrap();
    }
}

/// A log buffer is released only after its last send has completed, and a port only after its
/// socket is closed.
#[test]
fn a_removed_publication_is_released_when_nothing_of_it_is_in_flight() {
    let mut bench = Bench::new();
    bench.join();
    bench.appender.offer(&[5; 100], i64::MAX).unwrap();
    bench.get(|frame| matches!(frame, Frame::Data(_)).then_some(()));
    assert_eq!(bench.position.load_acquire(), 0, "sent, and not told yet");
    bench.ask(ToSender::RemovePublication {
        registration_id: PUBLICATION,
    });
    bench.ask(ToSender::RemoveEndpoint(ENDPOINT));
    assert!(bench.events_within(COMPLETION / 2).is_empty());
    let events = bench.events_within(2 * COMPLETION);
    assert!(
        matches!(
            events[..],
            [
                FromSender::PublicationReleased {
                    registration_id: PUBLICATION
                },
                FromSender::EndpointClosed(ENDPOINT)
            ]
        ),
        "{events:?}"
    );
    assert_eq!(bench.position.load_acquire(), 160);
}

/// A client can corrupt a log buffer before the sender attaches to it. The sender must still
/// acknowledge the removal, so that the conductor frees the resources.
#[test]
fn a_publication_whose_log_buffer_is_corrupted_is_released_when_it_is_removed() {
    let mut bench = Bench::new();
    let (.., seed) = publication(settings(), 0);
    let seed = SenderSeed {
        registration_id: 43,
        session_id: 3,
        log: Region::heap(1 << 20),
        ..seed
    };
    bench.ask(ToSender::AddPublication(Box::new(seed)));
    let registration_id = 43;
    bench.ask(ToSender::RemovePublication { registration_id });
    let events = bench.events_within(10 * MS);
    assert!(
        matches!(
            events[..],
            [
                FromSender::Problem(_),
                FromSender::PublicationReleased {
                    registration_id: 43
                }
            ]
        ),
        "{events:?}"
    );
}

/// Round-trip measurements are answered, even on an unconnected socket (03 §2.7).
#[test]
fn a_round_trip_measurement_is_answered_only_for_known_streams() {
    let mut bench = Bench::new();
    bench.join();
    let ask = |stream_id| Rttm {
        flags: Rttm::FLAG_REPLY,
        session_id: SESSION,
        stream_id,
        echo_timestamp_ns: 99,
        reception_delta_ns: 0,
        receiver_id: RECEIVER,
    };
    bench.send_frame(|out| ask(STREAM + 1).encode(out));
    bench.send_frame(|out| ask(STREAM).encode(out));
    let answer = bench.get(|frame| match frame {
        Frame::Rttm(answer) => Some(*answer),
        _ => None,
    });
    assert_eq!(
        answer,
        Rttm {
            flags: 0,
            ..ask(STREAM)
        }
    );
}

/// Only the first error from a live receiver is reported (03 §2.7, §4.10).
#[test]
fn an_error_of_a_live_receiver_is_reported_once() {
    let mut bench = Bench::new();
    bench.join();
    bench.events_within(MS);
    bench.send_frame(|out| error(RECEIVER).encode(out));
    bench.send_frame(|out| error(RECEIVER).encode(out));
    let events = bench.events_within(10 * MS);
    let [FromSender::PublicationError(report)] = &events[..] else {
        panic!("{events:?}");
    };
    assert_eq!(
        (report.registration_id, report.receiver_id, report.group_tag),
        (PUBLICATION, RECEIVER, 5)
    );
    assert_eq!((report.error_code, &*report.message), (13, "no"));
    assert_eq!(report.destination_registration_id, -1);
}

/// A remote host that repeatedly connects and sends errors must not grow the sender's memory. Its
/// errors are ignored while the conductor's queue is full.
#[test]
fn error_frames_are_ignored_while_the_queue_of_the_conductor_is_full() {
    let mut bench = Bench::new();
    bench.join();
    bench.events_within(MS);
    for receiver_id in 0..2 * QUEUE_CAPACITY as i64 {
        bench.send_frame(|out| status_message(receiver_id).encode(out));
        bench.send_frame(|out| error(receiver_id).encode(out));
        if receiver_id % 32 == 0 {
            bench.simulation.run_for(MS);
        }
    }
    bench.simulation.run_for(10 * MS);
    let event_count = bench.events_within(0).len() + bench.events_within(MS).len();
    assert_eq!(event_count, QUEUE_CAPACITY + 1);
}

/// A duty cycle that fills the send queue must report work, so that its thread does not idle under
/// load.
#[test]
fn a_duty_cycle_that_fills_the_send_queue_counts_as_work() {
    let (mut sender, _near) = sender();
    let mut held_io = HeldNet::new();
    let endpoint = Endpoint::new(ENDPOINT, held_io.socket(), one(), false, None, 0);
    sender.endpoints.insert(ENDPOINT.0, endpoint);
    let (mut buffer, _, seed) = publication(settings(), 0);
    sender.add_stream(seed, 0);
    let stream = sender.streams.get_mut(PUBLICATION).unwrap();
    stream.on_status_message(&status_message(RECEIVER), true, 0);
    let mut appender = buffer.take_appender().unwrap();
    for _ in 0..4 {
        appender.offer(&[5; 1_000], i64::MAX).unwrap();
    }
    assert!(send(&mut sender, &mut held_io, 1, 0) > 0);
    assert_eq!(remaining_sends(&held_io.net), 0);
}

/// Returns the session ids of the SETUP frames sent in three duty cycles. In each cycle, the send
/// queue has room for four datagrams.
fn setups_sent(streams: i32, destinations: u16, step_ns: i64) -> Vec<i32> {
    const ROOM: usize = 4;
    let (mut sender, _near) = sender();
    let mut held_io = HeldNet::new();
    let socket = held_io.socket();
    let mut endpoint = Endpoint::new(ENDPOINT, socket, SendTarget::Manual, false, None, 0);
    for port in 1..=destinations {
        let address = SocketAddr::from(([10, 0, 0, 2], port));
        endpoint.add_destination(port.into(), Some(address), false, 0);
    }
    sender.endpoints.insert(ENDPOINT.0, endpoint);
    for session_id in 0..streams {
        let (.., mut seed) = publication(settings(), 0);
        (seed.registration_id, seed.session_id) = (session_id.into(), session_id);
        sender.add_stream(seed, 0);
    }
    let mut served = Vec::new();
    for cycle in 1..=3 {
        // Each stream has a SETUP due in each duty cycle.
        send(&mut sender, &mut held_io, ROOM, cycle * step_ns);
        for send in held_io.take_sends() {
            if let Ok(Frame::Setup(setup)) = Frame::decode(&send.bytes) {
                served.push(setup.session_id);
            }
        }
    }
    served
}

#[test]
fn streams_that_found_the_send_queue_full_come_first_in_the_next_duty_cycle() {
    let served = setups_sent(12, 1, 1_000_000_000);
    assert!(served.len() >= 6, "{served:?}");
    assert!(
        served.iter().copied().eq(0..served.len() as i32),
        "{served:?}"
    );
}

#[test]
fn a_stream_with_more_destinations_than_the_room_left_does_not_starve() {
    // Both streams have a SETUP due in every cycle, because new streams repeat it every 2 ms. Only
    // one fits in the queue with its three destinations, so they must take turns.
    assert_eq!(setups_sent(2, 3, 3_000_000), [0, 0, 0, 1, 1, 1, 0, 0, 0]);
}

/// A status message from source port 0 must not add a dynamic destination. Any remote host can use
/// that port, and every send to it fails.
#[test]
fn a_status_message_from_port_zero_adds_no_dynamic_destination() {
    let mut held_io = HeldNet::new();
    let mut endpoint = Endpoint::new(
        ENDPOINT,
        held_io.socket(),
        SendTarget::Dynamic,
        false,
        None,
        0,
    );
    for (receiver_id, port) in [(1, 0), (2, 20_000)] {
        let from = SocketAddr::from(([10, 0, 0, 2], port));
        endpoint.on_status_message(&status_message(receiver_id), from, 0);
    }
    let sent = endpoint.send_copy(
        &mut Outlet::new(&mut held_io.net, None),
        &[0],
        super::endpoint::Audience::All,
        0,
        |_| {},
    );
    assert_eq!(sent.unwrap(), 1);
}
