//! Tests of one image's packet handling and duty cycle, with its sends captured by the test.

use std::net::SocketAddr;

use taranis_runtime::{
    io::{Run, Socket, net::remaining_sends},
    mem::{Region, Word64},
    testing::held::HeldNet,
};

use super::{
    connections::ControlSender,
    endpoint::{Destination, Endpoint},
    image::{Image, ReceiveOutcome},
    source::Source,
};
use crate::{
    driver::{
        delegates::{ReceiveEndpointId, ReceiverSeed, ReceiverSettings},
        encryption::{Outlet, Peer},
        image_state::{ConductorImageState, WindowUpdate, image_state},
        network_counters::ReceiverSystem,
    },
    frame::{
        DataDatagram, DataHeader, Frame, Heartbeat, Nak, StreamState, limits::MAX_ERROR_TEXT_LENGTH,
    },
    log::{
        Constants, Gap, GapScanner, Kind, LogBuffer, Status,
        layout::{PAGE_SIZE_MIN, log_length},
    },
};

pub(super) const TERM: i32 = 64 * 1024;
const INITIAL_TERM: i32 = -3;
const WINDOW: i32 = 32 * 1024;
const MS: i64 = 1_000_000;
const SM_TIMEOUT: i64 = 200 * MS;
/// The ids of the destination on which the image was created, and of a second destination.
pub(super) const FIRST: i64 = 1;
const SECOND: i64 = 2;

pub(super) struct Fixture {
    held_io: HeldNet,
    endpoint: Endpoint,
    image: Image,
    pub(super) conductor: ConductorImageState,
    system: ReceiverSystem,
    high_water_mark: Word64,
    status: Status,
    pub(super) scanner: GapScanner,
    pub(super) log: Region,
    socket: Socket,
}

pub(super) fn source(destination: i64) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 1_000 + destination as u16))
}

/// Returns the source of the frames that arrive on a destination from its usual address.
fn usual(destination: i64) -> Source {
    Source {
        destination,
        control: source(destination),
    }
}

/// Returns the conductor's handle to a new image on `log`, and the data from which the receiver
/// creates that image. `words` holds its `rcv-hwm` and `rcv-naks-sent` counters.
pub(super) fn seed(
    log: Region,
    words: &Region,
    reliable: bool,
) -> (ConductorImageState, ReceiverSeed) {
    let (conductor, state) = image_state(0, 0).unwrap();
    let seed = ReceiverSeed {
        endpoint: ReceiveEndpointId(1),
        correlation_id: 42,
        session_id: 5,
        stream_id: 6,
        log,
        state,
        high_water_mark: words.word64(0).unwrap(),
        naks_sent: words.word64(8).unwrap(),
        source: usual(FIRST),
        peer: None,
        settings: ReceiverSettings {
            reliable,
            is_group: false,
            nak_delay_ns: 0,
            max_window: WINDOW,
            status_message_timeout_ns: SM_TIMEOUT,
            liveness_timeout_ns: 10_000 * MS,
            measures_every_ns: None,
        },
    };
    (conductor, seed)
}

impl Fixture {
    fn new() -> Self {
        Self::with(true)
    }

    pub(super) fn with(reliable: bool) -> Self {
        let constants = Constants {
            kind: Kind::Image,
            session_id: 5,
            stream_id: 6,
            initial_term_id: INITIAL_TERM,
            ..Constants::default()
        };
        let log = Region::heap(log_length(TERM, PAGE_SIZE_MIN));
        let buffer = LogBuffer::create(log.clone(), constants, 0).unwrap();
        let words = Region::heap(16);
        let (conductor, seed) = seed(log.clone(), &words, reliable);
        let mut held_io = HeldNet::new();
        let mut endpoint = Endpoint::new(ReceiveEndpointId(1), 99, None);
        for destination in [FIRST, SECOND] {
            let destination = Destination::new(destination, held_io.socket(), None, 0);
            endpoint.add_destination(&mut Outlet::new(&mut held_io.net, None), destination, 0);
        }
        Self {
            socket: held_io.socket(),
            held_io,
            endpoint,
            image: Image::new(seed, 0).unwrap(),
            conductor,
            system: ReceiverSystem::for_test(),
            high_water_mark: words.word64(0).unwrap(),
            status: buffer.status().clone(),
            scanner: buffer.gap_scanner(),
            log,
        }
    }

    /// Returns an image that has advertised its first window.
    pub(super) fn advertised() -> Self {
        let mut fixture = Self::new();
        fixture.window_update(0);
        fixture.turn(0);
        fixture
    }

    pub(super) fn window_update(&mut self, position: i64) {
        let window = WINDOW;
        self.conductor
            .window_update(WindowUpdate { position, window });
    }

    /// Runs one duty cycle, and returns the frames sent with their addresses.
    pub(super) fn turn(&mut self, now_ns: i64) -> Vec<(Vec<u8>, SocketAddr)> {
        let mut control_sender = ControlSender {
            net: Outlet::new(&mut self.held_io.net, None),
            destinations: &self.endpoint.destinations,
            receiver_id: self.endpoint.receiver_id,
            group_tag: None,
            system: &self.system,
        };
        self.image.turn(&mut control_sender, now_ns);
        let sends = self.held_io.take_sends();
        sends
            .into_iter()
            .map(|send| (send.bytes, send.to.unwrap()))
            .collect()
    }

    /// Fills the send queue until only `frames` slots remain.
    fn leave_room(&mut self, frames: usize) {
        let socket = self.held_io.socket();
        let net = &mut self.held_io.net;
        while remaining_sends(net) > frames {
            socket.send_copy(net, &[0], Some(source(FIRST))).unwrap();
        }
    }

    /// Delivers one datagram to the image.
    pub(super) fn receive(
        &mut self,
        bytes: &[u8],
        destination: i64,
        now_ns: i64,
    ) -> ReceiveOutcome {
        self.receive_from(bytes, usual(destination), now_ns)
    }

    fn receive_from(&mut self, bytes: &[u8], source: Source, now_ns: i64) -> ReceiveOutcome {
        let datagram = DataDatagram::decode(bytes).unwrap();
        let run = Run {
            socket: self.socket(),
            from: source.control,
            bytes,
            segment: bytes.len(),
        };
        let system = &self.system;
        match self.image.receive(&datagram, &run, source, system, now_ns) {
            ReceiveOutcome::Joined(taken) if taken == bytes.len() => ReceiveOutcome::Taken,
            received => received,
        }
    }

    /// Delivers a run of coalesced datagrams to the image, and returns the number of bytes
    /// consumed. Invalid datagrams are counted.
    pub(super) fn receive_run(&mut self, first: &DataDatagram<'_>, run: &Run<'_>) -> usize {
        let system = &self.system;
        match self.image.receive(first, run, usual(FIRST), system, 0) {
            ReceiveOutcome::Joined(taken) => return taken,
            ReceiveOutcome::Taken => {}
            ReceiveOutcome::Invalid => {
                system.invalid_packets.increment();
            }
        }
        first.bytes().len()
    }

    /// Returns a socket on which the image receives.
    pub(super) fn socket(&self) -> Socket {
        self.socket
    }

    /// Returns the high-water mark and the contiguous position, and the counts of over-runs,
    /// under-runs, invalid packets and heartbeats.
    pub(super) fn seen(&self) -> ([i64; 2], [i64; 4]) {
        let system = &self.system;
        let counters = [
            &system.over_runs,
            &system.under_runs,
            &system.invalid_packets,
            &system.heartbeats_received,
        ];
        // The contiguous position that the receiver publishes must match a gap scan.
        assert_eq!(self.conductor.complete(), self.rebuilt());
        let positions = [self.highest(), self.rebuilt()];
        (positions, counters.map(|counter| counter.get()))
    }

    /// Returns the contents of the image's log buffer.
    pub(super) fn log_bytes(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.log.len()];
        self.log.read(0, &mut bytes).unwrap();
        bytes
    }

    pub(super) fn data(&mut self, position: i64, lengths: &[usize]) -> ReceiveOutcome {
        self.receive(&datagram(position, lengths), FIRST, 0)
    }

    pub(super) fn heartbeat(&mut self, position: i64, state: StreamState, destination: i64) {
        let bytes = heartbeat(position, state);
        assert_eq!(self.receive(&bytes, destination, 0), ReceiveOutcome::Taken);
    }

    pub(super) fn highest(&self) -> i64 {
        self.high_water_mark.load_acquire()
    }

    fn rebuilt(&self) -> i64 {
        self.scanner.scan(0, self.highest()).position
    }
}

fn heartbeat(position: i64, state: StreamState) -> [u8; 32] {
    let mut bytes = [0; 32];
    let heartbeat = Heartbeat {
        session_id: 5,
        stream_id: 6,
        term_id: INITIAL_TERM + (position / i64::from(TERM)) as i32,
        term_offset: (position % i64::from(TERM)) as i32,
        state,
    };
    heartbeat.encode(&mut bytes).unwrap();
    bytes
}

/// Returns a datagram of data frames with these payload lengths.
pub(super) fn datagram(position: i64, lengths: &[usize]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for length in lengths {
        let at = bytes.len();
        let header = DataHeader {
            frame_length: 32 + *length as i32,
            flags: DataHeader::FLAGS_UNFRAGMENTED,
            is_padding: false,
            term_offset: (position % i64::from(TERM)) as i32 + at as i32,
            session_id: 5,
            stream_id: 6,
            term_id: INITIAL_TERM + (position / i64::from(TERM)) as i32,
            reserved_value: 0,
        };
        bytes.resize(at + (32 + length).next_multiple_of(32), 7);
        header.encode(&mut bytes[at..]).unwrap();
    }
    bytes
}

fn status_messages(sent_frames: &[(Vec<u8>, SocketAddr)]) -> Vec<(i32, i32, bool)> {
    let frames = sent_frames
        .iter()
        .map(|(bytes, _)| Frame::decode(bytes).unwrap());
    frames
        .filter_map(|frame| match frame {
            Frame::StatusMessage(one) => Some((
                one.consumption_term_offset,
                one.receiver_window,
                one.is_end_of_stream(),
            )),
            _ => None,
        })
        .collect()
}

/// A status message is sent as soon as the window is published, and again after the status message
/// timeout (03 §4.7).
#[test]
fn a_status_message_is_sent_at_once_and_repeated_after_the_timeout() {
    let mut fixture = Fixture::new();
    assert!(fixture.turn(0).is_empty(), "nothing is promised yet");
    fixture.window_update(0);
    let sent_frames = fixture.turn(0);
    assert_eq!(status_messages(&sent_frames), [(0, WINDOW, false)]);
    assert_eq!(sent_frames[0].1, source(FIRST));
    assert!(fixture.turn(SM_TIMEOUT).is_empty());
    assert_eq!(status_messages(&fixture.turn(SM_TIMEOUT + 1)).len(), 1);
    fixture.window_update(8_192);
    fixture.conductor.signal_eos();
    let sent_frames = fixture.turn(SM_TIMEOUT + 2);
    assert_eq!(status_messages(&sent_frames), [(8_192, WINDOW, true)]);
    assert_eq!(fixture.system.status_messages_sent.get(), 3);
}

/// Over-runs and under-runs are counted, and do not move the high-water mark (03 §4.6).
#[test]
fn over_runs_and_under_runs_are_counted_and_dropped() {
    let mut fixture = Fixture::advertised();
    let half = i64::from(TERM / 2);
    fixture.data(half - 64, &[32]);
    assert_eq!(
        (fixture.highest(), fixture.system.over_runs.get()),
        (half, 0)
    );
    fixture.data(half - 32, &[32]);
    fixture.data(i64::from(TERM) * 9, &[32]);
    assert_eq!(
        (fixture.highest(), fixture.system.over_runs.get()),
        (half, 2)
    );
    fixture.window_update(4_096);
    fixture.turn(0);
    fixture.data(4_064, &[0]);
    assert_eq!(fixture.system.under_runs.get(), 1);
    fixture.data(half, &[32]);
    assert_eq!(fixture.highest(), half + 64);
    assert_eq!(fixture.system.over_runs.get(), 2);
}

/// The whole datagram is validated, and no part of an invalid one is used (03 §1.11.2, rule 2).
#[test]
fn a_datagram_with_a_bad_second_frame_is_dropped_whole() {
    let mut fixture = Fixture::advertised();
    let mut bytes = datagram(0, &[100, 100]);
    bytes[160..164].copy_from_slice(&16_i32.to_le_bytes());
    assert_eq!(fixture.receive(&bytes, FIRST, 0), ReceiveOutcome::Invalid);
    let mut bytes = datagram(0, &[100, 100]);
    bytes[168..172].copy_from_slice(&0_i32.to_le_bytes());
    assert_eq!(fixture.receive(&bytes, FIRST, 0), ReceiveOutcome::Invalid);
    let bytes = &datagram(0, &[100, 100])[..288];
    assert_eq!(fixture.receive(bytes, FIRST, 0), ReceiveOutcome::Invalid);
    let past_the_end = datagram(i64::from(TERM) - 32, &[32]);
    assert_eq!(
        fixture.receive(&past_the_end, FIRST, 0),
        ReceiveOutcome::Invalid
    );
    assert_eq!((fixture.highest(), fixture.rebuilt()), (0, 0));
    assert_eq!(fixture.data(0, &[100, 100]), ReceiveOutcome::Taken);
    assert_eq!((fixture.highest(), fixture.rebuilt()), (320, 320));
}

#[test]
fn a_frame_of_a_term_before_the_initial_one_is_dropped_silently() {
    let mut fixture = Fixture::advertised();
    let mut bytes = datagram(0, &[32]);
    bytes[20..24].copy_from_slice(&(INITIAL_TERM - 1).to_le_bytes());
    assert_eq!(fixture.receive(&bytes, FIRST, 0), ReceiveOutcome::Taken);
    assert_eq!(fixture.highest(), 0);
}

#[test]
fn padding_counts_in_full_although_only_its_header_is_sent() {
    let mut fixture = Fixture::advertised();
    let mut bytes = datagram(0, &[0]);
    bytes[..4].copy_from_slice(&4_096_i32.to_le_bytes());
    bytes[6] = 0;
    assert_eq!(fixture.receive(&bytes, FIRST, 0), ReceiveOutcome::Taken);
    assert_eq!((fixture.highest(), fixture.rebuilt()), (4_096, 4_096));
}

#[test]
fn a_heartbeat_advances_the_high_water_mark_and_reveals_a_gap() {
    let mut fixture = Fixture::advertised();
    fixture.data(0, &[32]);
    fixture.heartbeat(1_024, StreamState::Open, FIRST);
    assert_eq!((fixture.highest(), fixture.rebuilt()), (1_024, 64));
    assert_eq!(fixture.system.heartbeats_received.get(), 1);
    assert!(!fixture.conductor.is_end_of_stream());
}

/// The stream ends once every source, including added destinations, has signalled the end. It ends
/// at the furthest of their positions (03 §4.6.4, §4.12).
#[test]
fn the_stream_ends_when_every_source_has_signalled_its_end() {
    let mut fixture = Fixture::advertised();
    fixture.image.add_destination(SECOND, None, 0);
    fixture.heartbeat(64, StreamState::Ended, FIRST);
    assert!(!fixture.conductor.is_end_of_stream());
    fixture.heartbeat(96, StreamState::Ended, SECOND);
    assert!(fixture.conductor.is_end_of_stream());
    assert_eq!(fixture.status.end_of_stream_position(), 96);
    assert!(fixture.image.is_end_of_stream());
    assert!(!fixture.status.is_publication_revoked());
}

#[test]
fn a_removed_source_does_not_delay_the_end_of_the_stream() {
    let mut fixture = Fixture::advertised();
    fixture.image.add_destination(SECOND, None, 0);
    fixture.heartbeat(64, StreamState::Ended, FIRST);
    fixture.image.remove_destination(SECOND, 0);
    fixture.heartbeat(64, StreamState::Ended, FIRST);
    assert!(fixture.conductor.is_end_of_stream());
}

#[test]
fn a_revoked_publication_ends_its_image_and_is_counted_once() {
    let mut fixture = Fixture::advertised();
    fixture.heartbeat(64, StreamState::Revoked, FIRST);
    fixture.heartbeat(64, StreamState::Revoked, FIRST);
    assert!(fixture.status.is_publication_revoked());
    assert_eq!(fixture.system.images_revoked.get(), 1);
}

/// Status messages go neither to sources that have been silent for 5 s, nor to those whose address
/// is still unknown (03 §4.5).
#[test]
fn only_live_sources_are_answered() {
    let mut fixture = Fixture::advertised();
    fixture.image.add_destination(SECOND, None, 0);
    let to = |sent_frames: Vec<(Vec<u8>, SocketAddr)>| {
        sent_frames
            .into_iter()
            .map(|(_, to)| to)
            .collect::<Vec<_>>()
    };
    fixture.window_update(64);
    assert_eq!(to(fixture.turn(MS)), [source(FIRST)]);
    let bytes = datagram(64, &[32]);
    fixture.receive(&bytes, SECOND, 4_999 * MS);
    fixture.window_update(128);
    assert_eq!(
        to(fixture.turn(4_999 * MS)),
        [source(FIRST), source(SECOND)]
    );
    assert_eq!(fixture.status.active_transport_count(), 2);
    fixture.window_update(192);
    assert_eq!(to(fixture.turn(5_000 * MS)), [source(SECOND)]);
}

/// A destination with a control address gets status messages as soon as it is added, until it has
/// been silent for the timeout (03 §4.5).
#[test]
fn an_added_destination_gets_status_messages_until_it_times_out() {
    let mut fixture = Fixture::advertised();
    let control = Some(source(SECOND));
    fixture.image.add_destination(SECOND, control, MS);
    fixture.window_update(64);
    assert_eq!(fixture.turn(MS).len(), 2);
    assert_eq!(fixture.status.active_transport_count(), 1);
    let bytes = datagram(64, &[32]);
    fixture.receive(&bytes, FIRST, 5_001 * MS);
    fixture.window_update(128);
    assert_eq!(fixture.turn(5_001 * MS).len(), 1);
    assert_eq!(fixture.system.short_sends.get(), 0);
}

/// A SETUP keeps its source alive and counts it as an active transport (03 §4.5).
#[test]
fn a_setup_keeps_a_source_alive() {
    let mut fixture = Fixture::advertised();
    fixture.image.refresh(usual(SECOND), MS);
    fixture.window_update(64);
    assert_eq!(fixture.turn(MS).len(), 2);
    assert_eq!(fixture.status.active_transport_count(), 2);
}

#[test]
fn a_reported_gap_causes_one_nak() {
    let mut fixture = Fixture::advertised();
    let gap = Gap {
        term_id: INITIAL_TERM,
        term_offset: 64,
        length: 128,
    };
    fixture.conductor.report_gap(gap);
    let sent_frames = fixture.turn(MS);
    let nak = Nak {
        session_id: 5,
        stream_id: 6,
        term_id: INITIAL_TERM,
        term_offset: 64,
        length: 128,
    };
    assert_eq!(Frame::decode(&sent_frames[0].0), Ok(Frame::Nak(nak)));
    assert!(fixture.turn(MS).is_empty());
    assert_eq!(fixture.system.naks_sent.get(), 1);
}

/// An unreliable stream fills a gap instead of sending a NAK, unless data has arrived in the gap
/// (03 §4.8).
#[test]
fn an_unreliable_image_fills_gaps_and_sends_no_nak() {
    let mut fixture = Fixture::with(false);
    fixture.window_update(0);
    fixture.turn(0);
    fixture.data(0, &[32]);
    fixture.data(192, &[32]);
    let gap = |term_offset, length| Gap {
        term_id: INITIAL_TERM,
        term_offset,
        length,
    };
    fixture.conductor.report_gap(gap(64, 192));
    assert!(fixture.turn(MS).is_empty());
    assert_eq!(
        (fixture.rebuilt(), fixture.system.loss_gap_fills.get()),
        (64, 0)
    );
    fixture.conductor.report_gap(gap(64, 128));
    assert!(fixture.turn(MS).is_empty());
    assert_eq!(
        (fixture.rebuilt(), fixture.system.loss_gap_fills.get()),
        (256, 1)
    );
    assert_eq!(fixture.conductor.complete(), 256);
}

/// A rejected image accepts no data, and sends the reason to every source once per status message
/// timeout (03 §4.10).
#[test]
fn a_rejected_image_sends_the_reason_and_accepts_no_data() {
    let mut fixture = Fixture::advertised();
    // Use the longest possible reason, which need not be UTF-8.
    let reason = [0xE9; MAX_ERROR_TEXT_LENGTH];
    fixture.image.reject(reason.into(), MS);
    assert_eq!(fixture.data(0, &[32]), ReceiveOutcome::Taken);
    assert_eq!(fixture.highest(), 0);
    fixture.window_update(64);
    let sent_frames = fixture.turn(MS);
    assert_eq!(sent_frames.len(), 1);
    let Ok(Frame::Error(error)) = Frame::decode(&sent_frames[0].0) else {
        panic!("{sent_frames:?}");
    };
    assert_eq!((error.error_code, error.text), (13, &reason[..]));
    assert!(error.group_tag.is_none());
    assert!(fixture.turn(MS + SM_TIMEOUT).is_empty());
    assert_eq!(fixture.turn(MS + SM_TIMEOUT + 1).len(), 1);
    assert_eq!(fixture.system.errors_sent.get(), 2);
}

/// If a session has two images, only the newer one sends frames (03 §4.4.7).
#[test]
fn an_image_that_was_replaced_is_silent() {
    let mut fixture = Fixture::advertised();
    fixture.image.silence();
    fixture.window_update(64);
    assert!(fixture.turn(10 * SM_TIMEOUT).is_empty());
}

/// A status message or NAK that does not fit in the send queue is sent in a later duty cycle. Room
/// for one of them must be enough, because with very many sources the queue never has room for
/// both.
#[test]
fn a_status_message_and_a_nak_that_find_the_send_queue_full_are_sent_later() {
    let mut fixture = Fixture::advertised();
    fixture.leave_room(0);
    fixture.window_update(64);
    fixture.conductor.report_gap(Gap {
        term_id: INITIAL_TERM,
        term_offset: 64,
        length: 32,
    });
    let mut sent_frames = Vec::new();
    for room in [0, 1, 1] {
        fixture.leave_room(room);
        fixture.turn(MS);
        let system = &fixture.system;
        sent_frames.push((system.status_messages_sent.get(), system.naks_sent.get()));
    }
    assert_eq!(sent_frames, [(1, 0), (2, 0), (2, 1)]);
    assert_eq!(fixture.system.short_sends.get(), 0);
}

#[test]
fn a_corrupted_high_water_mark_is_corrected() {
    let mut fixture = Fixture::advertised();
    fixture.high_water_mark.store_release(i64::MAX);
    fixture.data(0, &[32]);
    assert_eq!(fixture.highest(), 64);
}

#[test]
fn a_repeated_setup_is_answered_at_once_while_no_data_has_arrived() {
    let mut fixture = Fixture::advertised();
    assert!(fixture.turn(MS).is_empty());
    fixture.image.refresh(usual(FIRST), 2 * MS);
    assert_eq!(fixture.turn(2 * MS).len(), 1);
    assert!(fixture.turn(3 * MS).is_empty());
}

/// A sender whose port a NAT has changed gets no status messages, so its image must time out.
#[test]
fn heartbeats_from_another_address_keep_an_image_alive_only_if_they_are_authenticated() {
    let mut fixture = Fixture::advertised();
    let moved = Source {
        destination: FIRST,
        control: source(SECOND),
    };
    for (now_ns, peer, expected_ns) in [(MS, None, 0), (2 * MS, Some(Peer::SAMPLE), 2 * MS)] {
        assert!(fixture.image.admits(moved, peer));
        fixture.receive_from(&heartbeat(0, StreamState::Open), moved, now_ns);
        assert_eq!(fixture.conductor.last_packet_ns(), expected_ns);
    }
    assert_eq!(fixture.turn(SM_TIMEOUT + 3 * MS)[0].1, moved.control);
}
