//! Tests of one publication's duty cycle in the sender, with its sends captured by the test.

use std::net::SocketAddr;

use taranis_runtime::{
    idmap::IdMap,
    io::{Ticket, ticket_key},
    mem::{Region, Word64},
    testing::held::{HeldNet, HeldSend},
};

use super::{
    endpoint::Endpoint,
    flights::{SendExtent, SendKind},
    stream::{Stream, StreamOutput},
};
use crate::{
    driver::{
        delegates::{
            FlowControlSettings, Role, SendEndpointId, SendTarget, SenderCounters, SenderSeed,
            SenderSettings,
        },
        encryption::{Binding, Outlet},
        network_counters::SenderSystem,
        stream_state::{ConductorState, stream_state},
    },
    frame::{DataDatagram, Frame, GroupTag, Nak, Setup, StatusMessage, StreamState},
    log::{
        Appender, Constants, Kind, LogBuffer, StatusWriter,
        layout::{PAGE_SIZE_MIN, log_length},
    },
};

const TERM: i32 = 64 * 1024;
const INITIAL_TERM: i32 = 7;
pub(super) const SESSION: i32 = -5;
pub(super) const STREAM: i32 = 1001;
const MS: i64 = 1_000_000;
const WINDOW: i32 = 16 * 1024;
pub(super) const RECEIVER: i64 = 77;
pub(super) const ENDPOINT: SendEndpointId = SendEndpointId(1);
pub(super) const PUBLICATION: i64 = 42;

/// A publication, the sender's state for it, and the sends that it has queued.
struct Fixture {
    held_io: HeldNet,
    endpoint: Endpoint,
    stream: Stream,
    system: SenderSystem,
    sends_in_flight: IdMap<SendKind>,
    appender: Appender,
    conductor: ConductorState,
    status: StatusWriter,
    position: Word64,
    limit: Word64,
}

pub(super) fn settings() -> SenderSettings {
    SenderSettings {
        role: Role::Plain,
        timestamp: None,
        end_delay_ns: 0,
        flow_control: FlowControlSettings::default(),
        initial_window: 128 * 1024,
        ttl: 0,
        signal_eos: true,
        spies_simulate_connection: false,
        connection_timeout_ns: 5_000 * MS,
        retransmit_delay_ns: 0,
        retransmit_linger_ns: 10 * MS,
        max_resend: 16,
        retransmit_windows: 16,
    }
}

pub(super) fn one() -> SendTarget {
    let address = SocketAddr::from(([10, 0, 0, 2], 20_000));
    SendTarget::One {
        address,
        connected: true,
    }
}

/// Returns a publication that starts at position `start`: its log buffer, the conductor's handle to
/// it, and the data from which the sender creates its own state.
pub(super) fn publication(
    settings: SenderSettings,
    start: i64,
) -> (LogBuffer, ConductorState, SenderSeed) {
    let constants = Constants {
        kind: Kind::Exclusive,
        session_id: SESSION,
        stream_id: STREAM,
        initial_term_id: INITIAL_TERM,
        ..Constants::default()
    };
    let log = Region::heap(log_length(TERM, PAGE_SIZE_MIN));
    let buffer = LogBuffer::create(log.clone(), constants, start).unwrap();
    let (conductor, state) = stream_state(start).unwrap();
    let seed = SenderSeed {
        endpoint: ENDPOINT,
        registration_id: PUBLICATION,
        session_id: SESSION,
        stream_id: STREAM,
        log,
        state,
        counters: SenderCounters {
            position: Word64::alone(0),
            limit: Word64::alone(0),
            back_pressure: Word64::alone(0),
            naks_received: Word64::alone(0),
            receivers: None,
        },
        settings,
        receiver: Binding::default(),
    };
    (buffer, conductor, seed)
}

impl Fixture {
    fn new() -> Self {
        Self::with(one(), false, settings(), 0)
    }

    /// Returns a stream with one connected receiver.
    fn connected() -> Self {
        let mut fixture = Self::new();
        fixture.turn(0);
        fixture.receive_status(0, 0, 0);
        fixture
    }

    fn with(target: SendTarget, group: bool, settings: SenderSettings, start: i64) -> Self {
        let (mut buffer, conductor, seed) = publication(settings, start);
        let (position, limit) = (seed.counters.position.clone(), seed.counters.limit.clone());
        let mut held_io = HeldNet::new();
        let socket = held_io.socket();
        Self {
            endpoint: Endpoint::new(ENDPOINT, socket, target, group, None, 0),
            stream: Stream::new(seed, group, 0).unwrap(),
            held_io,
            system: SenderSystem::for_test(),
            sends_in_flight: IdMap::new(),
            appender: buffer.take_appender().unwrap(),
            conductor,
            status: buffer.status_writer(),
            position,
            limit,
        }
    }

    fn turn(&mut self, now_ns: i64) -> Vec<HeldSend> {
        let sends_in_flight = &mut self.sends_in_flight;
        let mut out = StreamOutput {
            epoch_ns: 0,
            net: Outlet::new(&mut self.held_io.net, None),
            flights: &mut |ticket: Ticket, _, flight| {
                sends_in_flight.insert(ticket_key(ticket), flight);
            },
            system: &self.system,
        };
        self.stream
            .turn(&mut self.endpoint, &mut out, now_ns)
            .unwrap();
        self.held_io.take_sends()
    }

    /// Runs one duty cycle, and completes all of its sends successfully.
    fn sent_turn(&mut self, now_ns: i64) -> Vec<HeldSend> {
        let sends = self.turn(now_ns);
        self.land(&sends, true);
        sends
    }

    fn land(&mut self, sends: &[HeldSend], is_sent: bool) {
        for send in sends {
            let flight = self.sends_in_flight.remove(key(send));
            let sent = if is_sent {
                SendExtent::All
            } else {
                SendExtent::None
            };
            self.stream.landed(flight.unwrap(), sent);
        }
    }

    /// Delivers a status message from the receiver.
    fn receive_status(&mut self, flags: u8, position: i64, now_ns: i64) {
        let message = message(flags, position);
        self.stream.on_status_message(&message, true, now_ns);
    }

    fn nak(&mut self, offset: i32, length: i32, now_ns: i64) {
        let nak = Nak {
            session_id: SESSION,
            stream_id: STREAM,
            term_id: INITIAL_TERM,
            term_offset: offset,
            length,
        };
        self.stream.on_nak(&nak, &self.system, now_ns);
    }

    fn publish(&mut self, count: usize, length: usize) {
        for _ in 0..count {
            self.appender.offer(&vec![1; length], i64::MAX).unwrap();
        }
    }

    fn position(&self) -> i64 {
        self.position.load_acquire()
    }
}

pub(super) fn message(flags: u8, position: i64) -> StatusMessage {
    StatusMessage {
        flags,
        session_id: SESSION,
        stream_id: STREAM,
        consumption_term_id: INITIAL_TERM + (position / i64::from(TERM)) as i32,
        consumption_term_offset: (position % i64::from(TERM)) as i32,
        receiver_window: WINDOW,
        receiver_id: RECEIVER,
        group_tag: GroupTag::Absent,
    }
}

fn key(send: &HeldSend) -> i64 {
    ticket_key(send.ticket)
}

fn setups(sends: &[HeldSend]) -> Vec<Setup> {
    let decoded = sends.iter().map(|send| Frame::decode(&send.bytes).unwrap());
    decoded
        .filter_map(|frame| match frame {
            Frame::Setup(setup) => Some(setup),
            _ => None,
        })
        .collect()
}

fn heartbeats(sends: &[HeldSend]) -> Vec<StreamState> {
    let data = sends
        .iter()
        .filter_map(|send| DataDatagram::decode(&send.bytes).ok());
    data.filter_map(|data| data.stream_state()).collect()
}

/// Returns the term offset and length of each data datagram.
fn data(sends: &[HeldSend]) -> Vec<(i32, usize)> {
    let datagrams = sends.iter().flat_map(HeldSend::datagrams);
    let data = datagrams.filter_map(|datagram| DataDatagram::decode(datagram).ok());
    data.filter(|data| !data.is_heartbeat())
        .map(|data| (data.header().term_offset, data.bytes().len()))
        .collect()
}

/// SETUPs repeat until the first status message, at intervals that grow to 100 ms. After that they
/// are sent only on request (03 §2.4).
#[test]
fn setups_repeat_until_a_receiver_answers_and_are_then_sent_only_on_request() {
    let mut fixture = Fixture::new();
    let first = setups(&fixture.sent_turn(0));
    assert_eq!(
        (first[0].active_term_id, first[0].term_offset),
        (INITIAL_TERM, 0)
    );
    assert!(!first[0].is_group());
    assert!(fixture.sent_turn(2 * MS).is_empty());
    let sent: Vec<_> = (3..800)
        .filter(|ms| !setups(&fixture.sent_turn(ms * MS)).is_empty())
        .collect();
    assert_eq!(sent[..6], [3, 6, 9, 13, 18, 25]);
    let last = sent[sent.len() - 1];
    assert_eq!(last - sent[sent.len() - 2], 101);
    fixture.receive_status(0, 0, 800 * MS);
    assert!(setups(&fixture.sent_turn(1_000 * MS)).is_empty());
    fixture.receive_status(StatusMessage::FLAG_SEND_SETUP, 0, 1_010 * MS);
    assert_eq!(setups(&fixture.sent_turn(1_010 * MS)).len(), 1);
    assert!(
        setups(&fixture.sent_turn(1_250 * MS)).is_empty(),
        "a live receiver was served"
    );
}

/// A new group publication keeps sending SETUPs briefly after the first answer, so that a receiver
/// that subscribes just after the first one gets its image before data flows.
#[test]
fn a_new_stream_to_a_group_sends_setups_briefly_after_the_first_answer() {
    let mut fixture = Fixture::with(one(), true, settings(), 0);
    fixture.sent_turn(0);
    fixture.receive_status(0, 0, 0);
    let sent: Vec<_> = (1..400)
        .filter(|half_ms| !setups(&fixture.sent_turn(half_ms * MS / 2)).is_empty())
        .collect();
    assert_eq!(sent, Vec::from_iter(1..=16));
}

#[test]
fn an_ended_stream_ignores_setup_requests() {
    let mut fixture = Fixture::connected();
    fixture.conductor.set_end_of_stream();
    fixture.receive_status(StatusMessage::FLAG_SEND_SETUP, 0, 200 * MS);
    assert!(setups(&fixture.sent_turn(200 * MS)).is_empty());
}

/// Datagrams hold as many whole frames as fit the MTU and the window. The position advances only
/// when the sends complete (03 §2.5).
#[test]
fn the_position_moves_with_completions_and_never_before() {
    let mut fixture = Fixture::connected();
    fixture.publish(4, 600);
    let first = fixture.turn(MS);
    assert_eq!(data(&first), [(0, 1_280), (1_280, 1_280)]);
    assert_eq!(fixture.position(), 0);
    fixture.publish(1, 600);
    let second = fixture.turn(MS);
    assert_eq!(data(&second), [(2_560, 640)]);
    fixture.land(&second, true);
    assert_eq!(fixture.position(), 0, "the first is still in flight");
    fixture.land(&first, true);
    assert_eq!(fixture.position(), 3_200);
    assert_eq!(fixture.stream.outstanding, 1, "the set-up");
}

#[test]
fn refused_sends_are_repeated_from_the_first_unsent_byte() {
    let mut fixture = Fixture::connected();
    let mut sends = Vec::new();
    for messages in [2, 2, 2] {
        fixture.publish(messages, 600);
        sends.extend(fixture.turn(MS));
    }
    assert_eq!((sends.len(), data(&sends).len()), (3, 3));
    fixture.land(&sends[..1], true);
    fixture.land(&sends[1..], false);
    assert_eq!(fixture.position(), 1_280);
    let again = fixture.sent_turn(MS);
    assert_eq!(data(&again), [(1_280, 1_280), (2_560, 1_280)]);
    assert_eq!(fixture.position(), 3_840);
}

/// The unsent rest of a batch is sent again. A socket without segmentation offload can fill up in
/// the middle of a batch.
#[test]
fn the_rest_of_a_partial_send_is_sent_again() {
    let mut fixture = Fixture::connected();
    fixture.publish(6, 600);
    let sends = fixture.turn(MS);
    assert_eq!((sends.len(), data(&sends).len()), (1, 3));
    let flight = fixture.sends_in_flight.remove(key(&sends[0])).unwrap();
    fixture.stream.landed(flight, SendExtent::Some(1_280));
    assert_eq!(fixture.position(), 1_280);
    let again = fixture.sent_turn(MS);
    assert_eq!(data(&again), [(1_280, 1_280), (2_560, 1_280)]);
    assert_eq!(fixture.position(), 3_840);
}

/// A frame that does not fit the receiver window waits, and counts as one back pressure event.
/// Heartbeats continue meanwhile (03 §2.5.1).
#[test]
fn a_full_receiver_window_blocks_the_stream_and_counts_as_one_back_pressure_event() {
    let mut fixture = Fixture::connected();
    fixture.publish(18, 992);
    let mut sent = 0;
    for _ in 0..3 {
        sent += data(&fixture.sent_turn(MS)).len();
    }
    assert_eq!((sent, fixture.position()), (16, i64::from(WINDOW)));
    assert_eq!(fixture.system.flow_control_limits.get(), 1);
    assert_eq!(
        heartbeats(&fixture.sent_turn(101 * MS + 1)),
        [StreamState::Open]
    );
    fixture.receive_status(0, 1_024, 102 * MS);
    assert_eq!(fixture.sent_turn(102 * MS).len(), 1);
}

#[test]
fn a_frame_longer_than_what_is_left_of_the_window_waits() {
    let mut fixture = Fixture::connected();
    fixture.publish(1, 1_300);
    let mut narrow = message(0, 0);
    narrow.receiver_window = 1_024;
    // The sender limit never decreases, so test the narrow window on a stream that has not seen a
    // wider one.
    let mut fresh = Fixture::new();
    fresh.publish(1, 1_300);
    fresh.stream.on_status_message(&narrow, true, 0);
    assert!(data(&fresh.sent_turn(0)).is_empty());
    assert_eq!(data(&fixture.sent_turn(0)), [(0, 1_344)]);
}

#[test]
fn padding_travels_as_its_header_and_the_position_moves_past_it() {
    let start = i64::from(TERM) - 1_024;
    let mut fixture = Fixture::with(one(), false, settings(), start);
    fixture.sent_turn(0);
    fixture.receive_status(0, start, 0);
    fixture.publish(1, 400);
    // The second message does not fit in the term, so the first attempt pads the term and fails.
    // The retry goes into the next term.
    assert!(fixture.appender.offer(&[1; 800], i64::MAX).is_err());
    fixture.publish(1, 800);
    let sends = fixture.sent_turn(0);
    assert_eq!(data(&sends), [(TERM - 1_024, 448 + 32), (0, 832)]);
    assert_eq!(fixture.position(), i64::from(TERM) + 832);
}

/// Heartbeats carry the state of the stream, and wait for in-flight data (03 §2.6).
#[test]
fn heartbeats_carry_the_state_of_the_stream() {
    let mut fixture = Fixture::connected();
    assert_eq!(
        heartbeats(&fixture.sent_turn(100 * MS)),
        [StreamState::Open]
    );
    assert!(fixture.sent_turn(200 * MS).is_empty());
    fixture.publish(1, 100);
    let sends = fixture.turn(200 * MS);
    assert!(heartbeats(&fixture.turn(301 * MS)).is_empty());
    fixture.land(&sends, true);
    fixture.conductor.set_end_of_stream();
    assert_eq!(
        heartbeats(&fixture.sent_turn(301 * MS)),
        [StreamState::Ended],
        "its end is told at once"
    );
    assert!(fixture.sent_turn(302 * MS).is_empty());
    fixture.status.set_publication_revoked();
    assert_eq!(
        heartbeats(&fixture.sent_turn(402 * MS)),
        [StreamState::Revoked]
    );
    assert_eq!(fixture.system.heartbeats_sent.get(), 3);
}

/// A status message is accepted if its position is from half a term behind the sender to one and a
/// half terms ahead, inclusive, as in Aeron 1.52.3 (03 §2.7.1).
#[test]
fn a_status_message_is_accepted_from_half_a_term_behind_to_one_and_a_half_ahead() {
    let half = i64::from(TERM / 2);
    let start = i64::from(TERM) * 3;
    let fixture = Fixture::with(one(), false, settings(), start);
    let is_plausible = |position| fixture.stream.is_plausible(&message(0, position));
    assert!(is_plausible(start - half) && is_plausible(start + 3 * half));
    assert!(!is_plausible(start - half - 32) && !is_plausible(start + 3 * half + 32));
    let mut before_the_first_term = message(0, 0);
    before_the_first_term.consumption_term_id = INITIAL_TERM - 1;
    assert!(!fixture.stream.is_plausible(&before_the_first_term));
}

#[test]
fn a_stream_is_connected_until_its_receivers_time_out_or_leave() {
    let mut fixture = Fixture::connected();
    assert!(fixture.conductor.has_receivers());
    fixture.sent_turn(5_000 * MS - 1);
    assert!(fixture.conductor.has_receivers());
    fixture.sent_turn(5_000 * MS);
    assert!(!fixture.conductor.has_receivers());
    fixture.receive_status(0, 0, 6_000 * MS);
    assert!(fixture.conductor.has_receivers());
    fixture.receive_status(StatusMessage::FLAG_EOS, 0, 6_001 * MS);
    assert!(!fixture.conductor.has_receivers());
    assert!(fixture.conductor.has_unicast_eos());
}

#[test]
fn an_error_counts_once_for_each_receiver_that_was_live() {
    let mut fixture = Fixture::connected();
    assert!(!fixture.stream.on_error(RECEIVER + 1));
    assert!(fixture.stream.on_error(RECEIVER));
    assert!(!fixture.stream.on_error(RECEIVER));
    assert!(!fixture.conductor.has_receivers());
}

/// Only complete frames that were already sent are retransmitted, and a repeated NAK is ignored
/// during the linger time (03 §2.8).
#[test]
fn a_nak_is_answered_with_what_was_sent_and_nothing_more() {
    let mut fixture = Fixture::connected();
    fixture.publish(4, 600);
    fixture.sent_turn(MS);
    fixture.publish(2, 600);
    fixture.nak(1_280, TERM - 1_280, 2 * MS);
    let sends = fixture.turn(2 * MS);
    assert_eq!(
        data(&sends),
        [(1_280, 1_280), (2_560, 1_280)],
        "one again, and one for the first time"
    );
    fixture.land(&sends, true);
    assert_eq!(fixture.system.retransmits_sent.get(), 1);
    assert_eq!(fixture.system.retransmitted_bytes.get(), 1_280);
    fixture.nak(1_280, 640, 3 * MS);
    assert!(data(&fixture.sent_turn(3 * MS)).is_empty());
    fixture.nak(1_280, 640, 13 * MS);
    assert_eq!(data(&fixture.sent_turn(13 * MS)), [(1_280, 640)]);
}

#[test]
fn a_nak_for_no_bytes_a_partial_frame_or_unsent_data_is_not_answered() {
    let mut fixture = Fixture::connected();
    fixture.publish(2, 600);
    fixture.sent_turn(MS);
    for (offset, length) in [(0, 0), (0, 32), (1_280, 640), (TERM - 32, 32)] {
        fixture.nak(offset, length, 2 * MS);
        assert!(
            data(&fixture.sent_turn(2 * MS)).is_empty(),
            "{offset} {length}"
        );
        fixture.sent_turn(20 * MS);
    }
    assert_eq!(fixture.system.retransmits_sent.get(), 0);
}

/// A delayed retransmission is dropped if its data leaves the retransmission window meanwhile,
/// because that data can be cleaned at any moment (03 §2.8).
#[test]
fn a_delayed_retransmission_is_dropped_if_its_data_leaves_the_window() {
    let delayed = SenderSettings {
        retransmit_delay_ns: 5 * MS,
        ..settings()
    };
    for (rounds, resent) in [(2, vec![(0, 640)]), (4, vec![])] {
        let mut fixture = Fixture::with(one(), false, delayed.clone(), 0);
        fixture.turn(0);
        fixture.receive_status(0, 0, 0);
        fixture.publish(1, 608);
        fixture.sent_turn(MS);
        fixture.nak(0, 640, MS);
        for _ in 0..rounds {
            fixture.receive_status(0, fixture.position(), MS);
            fixture.publish(25, 608);
            fixture.sent_turn(MS);
        }
        assert_eq!(fixture.position(), 640 + rounds * 16_000);
        assert_eq!(data(&fixture.sent_turn(7 * MS)), resent);
    }
}

/// A long retransmission spans several duty cycles, and new data is sent alongside it.
#[test]
fn a_long_retransmission_does_not_block_new_data() {
    let mut fixture = Fixture::connected();
    fixture.publish(40, 992);
    while fixture.position() < 40 * 1_024 {
        fixture.sent_turn(MS);
        let position = fixture.position();
        fixture.receive_status(0, position, MS);
    }
    assert_eq!(fixture.position(), 40 * 1_024);
    fixture.receive_status(0, 40 * 1_024, MS);
    fixture.publish(1, 992);
    fixture.nak(0, 40 * 1_024, MS);
    let first = data(&fixture.sent_turn(MS));
    assert_eq!((first.len(), first[32]), (33, (40 * 1_024, 1_024)));
    assert_eq!(data(&fixture.sent_turn(MS)).len(), 8);
    assert_eq!(fixture.system.retransmits_sent.get(), 1);
    assert_eq!(fixture.system.retransmitted_bytes.get(), 40 * 1_024);
}

#[test]
fn a_refused_multicast_send_is_repeated() {
    let target = one();
    let endpoint = |target, group| {
        let mut held_io = HeldNet::new();
        Endpoint::new(ENDPOINT, held_io.socket(), target, group, None, 0)
    };
    assert!(endpoint(target.clone(), true).has_one_target());
    assert!(!endpoint(target, true).is_unicast());
    assert!(!endpoint(SendTarget::Dynamic, true).has_one_target());
}

/// Without destinations, the position still advances up to the sender limit (03 §2.11).
#[test]
fn a_stream_without_destinations_still_advances() {
    let mut fixture = Fixture::with(SendTarget::Manual, true, settings(), 0);
    fixture.receive_status(0, 0, 0);
    fixture.publish(3, 600);
    assert!(fixture.turn(0).is_empty());
    assert_eq!(fixture.position(), 3 * 640);
    let destination = SocketAddr::from(([10, 0, 0, 3], 1));
    fixture
        .endpoint
        .add_destination(9, Some(destination), false, 0);
    fixture.publish(1, 600);
    let sends = fixture.turn(MS);
    assert_eq!(data(&sends), [(3 * 640, 640)]);
    assert_eq!(sends[0].to, Some(destination));
}

/// Spies simulate a connection, but an impossible spy position is ignored (03 §2.3.4).
#[test]
fn spies_alone_advance_the_stream_but_an_impossible_position_is_ignored() {
    let settings = SenderSettings {
        spies_simulate_connection: true,
        ..settings()
    };
    let mut fixture = Fixture::with(one(), false, settings, 0);
    fixture.conductor.set_spies(Some(4_096));
    fixture.sent_turn(0);
    assert_eq!(
        (fixture.position(), fixture.limit.load_acquire()),
        (4_096, 4_096)
    );
    for wrong in [i64::MAX, i64::MIN, 4_100, 4_096 + i64::from(TERM) + 32] {
        fixture.conductor.set_spies(Some(wrong));
        fixture.sent_turn(0);
        assert_eq!(fixture.position(), 4_096);
    }
}

#[test]
fn spies_do_not_wait_for_a_receiver_whose_destination_is_gone() {
    let settings = SenderSettings {
        spies_simulate_connection: true,
        ..settings()
    };
    let mut fixture = Fixture::with(SendTarget::Manual, true, settings, 0);
    fixture.receive_status(0, 0, 0);
    fixture.conductor.set_spies(Some(4_096));
    fixture.turn(MS);
    assert_eq!(fixture.position(), 4_096);
}

/// Clients can write to every counter, so the sender must not rely on counter values.
#[test]
fn corrupted_position_and_limit_counters_do_not_affect_the_sender() {
    let mut fixture = Fixture::connected();
    fixture.position.store_release(i64::MAX);
    fixture.limit.store_release(i64::MIN);
    fixture.publish(1, 600);
    assert_eq!(data(&fixture.sent_turn(MS)), [(0, 640)]);
    assert_eq!(fixture.position(), 640);
}
