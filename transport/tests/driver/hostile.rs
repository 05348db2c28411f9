//! Datagrams that no correct peer sends, injected into a live stream (03 §1.11, §2.7, §2.8).

use std::{cell::Cell, net::SocketAddr, rc::Rc};

use taranis_runtime::sim::{Fate, OnWire, Settings};
use taranis_transport::{
    counters::SystemCounter,
    frame::{
        DataDatagram, DataHeader, ErrorFrame, Frame, GroupTag, Heartbeat, Nak, ResolutionEntry,
        ResolutionWriter, Rttm, Setup, StatusMessage, StreamState,
    },
};

use crate::{
    loss::{CHANNEL, STREAM, StreamFixture},
    rogue,
    world::World,
};

const TERM: i32 = 64 * 1024;
/// A multi-destination channel. Its socket is not connected, so any host can reach the sender.
const PUBLISH: &str = "aeron:udp?control=10.0.0.1:21000|control-mode=manual";

/// A live stream, and the addresses of its two ends.
struct Target {
    line: StreamFixture,
    sender: SocketAddr,
    receiver: SocketAddr,
    session_id: i32,
    initial_term_id: i32,
}

/// Returns a stream that has sent four and a half terms.
fn target(seed: u64) -> Target {
    let world = World::new(Settings::seeded(seed), 2, |_| {});
    let mut line = StreamFixture::open(world, PUBLISH, CHANNEL);
    let added = line.publication.async_add_destination(CHANNEL).unwrap();
    line.world.answer(added);
    line.connected();
    let seen = watch_source(&mut line);
    line.exchange(400);
    let (sender, initial_term_id) = seen.get().expect("data was sent");
    Target {
        sender,
        receiver: SocketAddr::from(([10, 0, 0, 2], 20_000)),
        session_id: line.publication.session_id(),
        initial_term_id,
        line,
    }
}

/// Captures the source address and term id of the next data frame on the wire.
fn watch_source(line: &mut StreamFixture) -> Rc<Cell<Option<(SocketAddr, i32)>>> {
    let from = Rc::new(Cell::new(None));
    let seen = Rc::clone(&from);
    line.world
        .simulation
        .set_wire(Some(Box::new(move |on_wire: &mut OnWire<'_>| {
            if let (Ok(Frame::Data(data)), None) = (Frame::decode(on_wire.bytes), seen.get()) {
                seen.set(Some((on_wire.from, data.header().term_id)));
            }
            Fate::Pass
        })));
    from
}

impl Target {
    /// Has a simulated third host send `datagrams` while the stream continues, and checks that no
    /// message is lost.
    fn attack(&mut self, datagrams: Vec<(SocketAddr, Vec<u8>)>) {
        let rogue = rogue::start(&mut self.line.world, datagrams);
        self.line.exchange(300);
        let simulation = &mut self.line.world.simulation;
        simulation
            .run_until(60_000_000_000, |simulation| !simulation.is_alive(rogue))
            .unwrap();
        self.line.world.run_for(2_000_000);
        self.line.exchange(300);
    }

    fn position(&self) -> i64 {
        self.line.publication.position()
    }

    fn place(&self, position: i64) -> (i32, i32) {
        let term = i64::from(TERM);
        let count = i32::try_from(position.div_euclid(term)).unwrap();
        let offset = i32::try_from(position.rem_euclid(term)).unwrap();
        (self.initial_term_id.wrapping_add(count), offset / 32 * 32)
    }

    fn status_message(&self, position: i64, window: i32) -> StatusMessage {
        let (consumption_term_id, consumption_term_offset) = self.place(position);
        StatusMessage {
            flags: 0,
            session_id: self.session_id,
            stream_id: STREAM,
            consumption_term_id,
            consumption_term_offset,
            receiver_window: window,
            receiver_id: 666,
            group_tag: GroupTag::Absent,
        }
    }

    fn nak(&self, position: i64, length: i32) -> Nak {
        let (term_id, term_offset) = self.place(position);
        Nak {
            session_id: self.session_id,
            stream_id: STREAM,
            term_id,
            term_offset,
            length,
        }
    }

    fn data(&self, position: i64) -> Vec<u8> {
        let (term_id, term_offset) = self.place(position);
        let mut bytes = vec![9; 128];
        for at in [0, 64] {
            let header = self.header(term_id, term_offset + at);
            header.encode(&mut bytes[at as usize..]).unwrap();
        }
        bytes
    }

    fn header(&self, term_id: i32, term_offset: i32) -> DataHeader {
        DataHeader {
            frame_length: 64,
            flags: DataHeader::FLAGS_UNFRAGMENTED,
            is_padding: false,
            term_offset,
            session_id: self.session_id,
            stream_id: STREAM,
            term_id,
            reserved_value: 0,
        }
    }

    fn setup(&self, session_id: i32) -> Setup {
        Setup {
            flags: 0,
            term_offset: 0,
            session_id,
            stream_id: STREAM,
            initial_term_id: self.initial_term_id,
            active_term_id: self.initial_term_id,
            term_length: TERM,
            mtu_length: 1_408,
            ttl: 0,
        }
    }

    /// Returns a valid frame of every type that a sender receives.
    fn to_sender(&self) -> Vec<Vec<u8>> {
        let sm = self.status_message(self.position(), 4_096);
        let tagged = StatusMessage {
            group_tag: GroupTag::Present(3),
            ..sm
        };
        let error = ErrorFrame {
            session_id: self.session_id,
            stream_id: STREAM,
            receiver_id: 666,
            group_tag: None,
            error_code: 13,
            text: b"no",
        };
        let mut response_setup = vec![20, 0, 0, 0, 0, 0, 0x0B, 0];
        response_setup.resize(20, 1);
        vec![
            written(|out| sm.encode(out)),
            written(|out| tagged.encode(out)),
            written(|out| self.nak(0, 64).encode(out)),
            written(|out| error.encode(out)),
            written(|out| self.rttm().encode(out)),
            response_setup,
            resolution(),
        ]
    }

    /// Returns a valid frame of every type that a receiver receives.
    fn to_receiver(&self) -> Vec<Vec<u8>> {
        let (term_id, term_offset) = self.place(self.position());
        let heartbeat = Heartbeat {
            session_id: self.session_id,
            stream_id: STREAM,
            term_id,
            term_offset,
            state: StreamState::Ended,
        };
        let padding = DataHeader {
            is_padding: true,
            ..self.header(term_id, term_offset)
        };
        vec![
            self.data(self.position()),
            written(|out| padding.encode(out)),
            resolution(),
            written(|out| heartbeat.encode(out)),
            written(|out| self.setup(self.session_id).encode(out)),
            written(|out| self.rttm().encode(out)),
        ]
    }

    fn rttm(&self) -> Rttm {
        Rttm {
            flags: Rttm::FLAG_REPLY,
            session_id: self.session_id,
            stream_id: STREAM,
            echo_timestamp_ns: 1,
            reception_delta_ns: 0,
            receiver_id: 0,
        }
    }
}

fn written<E: std::fmt::Debug>(encode: impl FnOnce(&mut [u8]) -> Result<usize, E>) -> Vec<u8> {
    let mut bytes = vec![0; 256];
    let length = encode(&mut bytes).unwrap();
    bytes.truncate(length);
    bytes
}

fn resolution() -> Vec<u8> {
    written(|out| {
        let mut writer = ResolutionWriter::new(out);
        let entry = ResolutionEntry {
            is_self: true,
            udp_port: 8_050,
            age_in_ms: 0,
            address: [10, 0, 0, 99].into(),
            name: b"rogue",
        };
        assert!(writer.add(&entry)?);
        writer.finish()
    })
}

/// Returns whether a datagram consists of complete data frames. A datagram that was truncated
/// exactly between two frames does.
fn is_whole(bytes: &[u8]) -> bool {
    DataDatagram::decode(bytes).is_ok_and(|data| data.walk(TERM).is_ok())
}

/// Frames that are truncated, or have a wrong version, type or length, are counted as invalid
/// packets and have no other effect.
#[test]
fn cut_off_frames_are_counted_one_by_one_and_the_stream_goes_on() {
    let mut target = target(1);
    let spoilt = |frame: &Vec<u8>| {
        let cuts = (0..frame.len()).map(|len| frame[..len].to_vec());
        let mut spoilt: Vec<Vec<u8>> = cuts.filter(|cut| !is_whole(cut)).collect();
        for (at, value) in [(4, 1), (6, 0x33), (3, 0x80)] {
            let mut frame = frame.clone();
            frame[at] = value;
            spoilt.push(frame);
        }
        spoilt
    };
    let (sender, receiver) = (target.sender, target.receiver);
    let to_sender: Vec<_> = target.to_sender().iter().flat_map(spoilt).collect();
    let to_receiver: Vec<_> = target.to_receiver().iter().flat_map(spoilt).collect();
    let (at_sender, at_receiver) = (to_sender.len() as i64, to_receiver.len() as i64);
    let to_sender = to_sender.into_iter().map(|bytes| (sender, bytes));
    let to_receiver = to_receiver.into_iter().map(|bytes| (receiver, bytes));
    target.attack(to_sender.chain(to_receiver).collect());
    assert_eq!(target.line.sent(SystemCounter::InvalidPackets), at_sender);
    assert_eq!(target.line.got(SystemCounter::InvalidPackets), at_receiver);
    assert_eq!(target.line.sent(SystemCounter::RetransmittedBytes), 0);
    assert_eq!(target.line.sent(SystemCounter::ErrorFramesReceived), 0);
}

/// A status message whose position is far from the sender position is rejected, and one with
/// impossible values counts as invalid (03 §2.7.1).
#[test]
fn status_messages_with_implausible_positions_do_not_move_the_limit() {
    let mut target = target(2);
    let (position, term) = (target.position(), i64::from(TERM));
    // These positions stay out of range however far the sender advances during the test.
    let rejected = [
        position + 24 * term,
        position + 30 * term,
        position - 2 * term,
    ];
    let mut datagrams: Vec<Vec<u8>> = rejected
        .iter()
        .map(|position| written(|out| target.status_message(*position, 4_096).encode(out)))
        .collect();
    let good = written(|out| target.status_message(position, 4_096).encode(out));
    for (at, value) in [
        (24, -1),
        (24, TERM / 2 + 32),
        (20, 33),
        (20, TERM),
        (20, -32),
    ] {
        let mut bytes = good.clone();
        bytes[at..at + 4].copy_from_slice(&i32::to_le_bytes(value));
        datagrams.push(bytes);
    }
    let sender = target.sender;
    target.attack(datagrams.into_iter().map(|bytes| (sender, bytes)).collect());
    let line = &target.line;
    assert_eq!(line.sent(SystemCounter::StatusMessagesRejected), 3);
    assert_eq!(line.sent(SystemCounter::InvalidPackets), 5);
}

/// Only data that has been sent and is still in the log is retransmitted (03 §2.8).
#[test]
fn naks_for_unsent_or_expired_data_are_not_answered() {
    let mut target = target(3);
    let position = target.position();
    let mut datagrams = vec![
        written(|out| target.nak(0, 1_024).encode(out)),
        written(|out| {
            target
                .nak(position + 40 * i64::from(TERM), 1_024)
                .encode(out)
        }),
        written(|out| target.nak(position - 4_096, 0).encode(out)),
    ];
    let good = written(|out| target.nak(0, 64).encode(out));
    for (at, value) in [(24, -1), (24, TERM + 32), (20, TERM), (20, 16), (20, -32)] {
        let mut bytes = good.clone();
        bytes[at..at + 4].copy_from_slice(&i32::to_le_bytes(value));
        datagrams.push(bytes);
    }
    let sender = target.sender;
    target.attack(datagrams.into_iter().map(|bytes| (sender, bytes)).collect());
    let line = &target.line;
    assert_eq!(line.sent(SystemCounter::RetransmittedBytes), 0);
    assert_eq!(line.sent(SystemCounter::NakMessagesReceived), 3);
    assert_eq!(line.sent(SystemCounter::InvalidPackets), 5);
}

/// Lengths, offsets and second frames that point outside the term or the datagram are invalid
/// (03 §1.11.2).
#[test]
fn data_and_setups_that_fit_no_term_are_counted_and_dropped() {
    let mut target = target(4);
    // Use a position ahead of the stream, so that if a bad frame were wrongly accepted, the
    // subscriber would read it and fail the test.
    let good = target.data(target.position() + 2_048);
    let mut datagrams = Vec::new();
    for (at, value) in [
        (0, 16),
        (0, -1),
        (0, i32::MAX),
        (0, 96),
        (8, 48),
        (8, -32),
        (8, TERM),
        (64, 0),
        (64, 31),
        (64, i32::MAX),
        (64, 96),
        (72, 0),
    ] {
        let mut bytes = good.clone();
        bytes[at..at + 4].copy_from_slice(&i32::to_le_bytes(value));
        datagrams.push(bytes);
    }
    let setup = written(|out| target.setup(target.session_id + 1).encode(out));
    for (at, value) in [
        (8, 16),
        (8, TERM),
        (28, 3),
        (28, TERM / 2),
        (28, TERM + 1),
        (32, 0),
        (32, 1_400),
        (32, 65_536),
        (28, i32::MIN),
    ] {
        let mut bytes = setup.clone();
        bytes[at..at + 4].copy_from_slice(&i32::to_le_bytes(value));
        datagrams.push(bytes);
    }
    let (receiver, count) = (target.receiver, datagrams.len() as i64);
    target.attack(
        datagrams
            .into_iter()
            .map(|bytes| (receiver, bytes))
            .collect(),
    );
    assert_eq!(target.line.got(SystemCounter::InvalidPackets), count);
    assert_eq!(target.line.got(SystemCounter::NakMessagesSent), 0);
    assert_eq!(target.line.subscription.images().len(), 1);
}

/// Sends frames of every type with random bytes changed. They use other session and stream ids, so
/// that none can pass for a frame of the live stream.
#[test]
fn random_datagrams_do_not_harm_the_stream() {
    let mut target = target(5);
    let mut rng = fastrand::Rng::with_seed(5);
    let mut bases = target.to_sender();
    bases.extend(target.to_receiver());
    for base in &mut bases {
        // Replace the live stream's session and stream ids, wherever the frame has them.
        let live = target.session_id.to_le_bytes();
        let at = base.windows(4).position(|window| window == live);
        if let Some(at) = at {
            base[at..at + 4].copy_from_slice(&(!target.session_id).to_le_bytes());
            base[at + 4..at + 8].copy_from_slice(&0x5A5A_5A5A_i32.to_le_bytes());
        }
    }
    let (mut at_sender, mut at_receiver) = (0, 0);
    let datagrams = (0..many())
        .map(|_| {
            let mut bytes = bases[rng.usize(..bases.len())].clone();
            for _ in 0..rng.usize(1..4) {
                let at = rng.usize(..bytes.len());
                bytes[at] = rng.u8(..);
            }
            bytes.truncate(rng.usize(..bytes.len() * 2));
            // Count the frames that an endpoint can recognise as invalid without knowing the
            // stream.
            let frame = Frame::decode(&bytes);
            if rng.bool() {
                let is_bad =
                    matches!(&frame, Ok(Frame::StatusMessage(sm)) if sm.check(None).is_err());
                at_sender += i64::from(frame.is_err() || is_bad);
                (target.sender, bytes)
            } else {
                let is_bad = matches!(&frame, Ok(Frame::Setup(setup)) if setup.check().is_err());
                at_receiver += i64::from(frame.is_err() || is_bad);
                (target.receiver, bytes)
            }
        })
        .collect();
    target.attack(datagrams);
    assert!(at_sender > 0 && at_receiver > 0);
    assert_eq!(target.line.sent(SystemCounter::InvalidPackets), at_sender);
    assert_eq!(target.line.got(SystemCounter::InvalidPackets), at_receiver);
    assert_is_unharmed(&mut target.line);
}

/// Asserts that the sender retransmitted only for the real receiver's NAKs, and that the
/// subscription still has one image.
fn assert_is_unharmed(line: &mut StreamFixture) {
    let naks_sent = line.got(SystemCounter::NakMessagesSent);
    assert!(line.sent(SystemCounter::RetransmitsSent) <= naks_sent);
    assert_eq!(line.subscription.images().len(), 1);
}

/// Returns the number of datagrams in a seeded run, which is higher in optimised builds.
fn many() -> usize {
    if cfg!(debug_assertions) {
        5_000
    } else {
        200_000
    }
}

/// Corrupts a valid frame by truncating it or giving it an invalid version, type or length.
fn spoilt(frame: &[u8], rng: &mut fastrand::Rng) -> Vec<u8> {
    let mut bytes = frame.to_vec();
    match rng.u8(..4) {
        0 => bytes.truncate(rng.usize(..bytes.len())),
        1 => bytes[4] = rng.u8(1..),
        2 => bytes[7] = rng.u8(1..),
        _ => bytes[3] = rng.u8(0x80..),
    }
    if is_whole(&bytes) {
        bytes.truncate(31);
    }
    bytes
}

/// Frames that have the live stream's session and stream ids, but are corrupt or have far-off
/// positions, only increment the matching system counter.
#[test]
fn forged_frames_of_the_live_stream_do_not_get_in() {
    let mut target = target(6);
    let mut rng = fastrand::Rng::with_seed(6);
    let (to_sender, to_receiver) = (target.to_sender(), target.to_receiver());
    let term = i64::from(TERM);
    let live = target.position() / term;
    let mut counts = [0; 5];
    let datagrams = (0..many())
        .map(|_| {
            let kind = rng.usize(..counts.len());
            counts[kind] += 1;
            // These positions stay out of range throughout the test, and are far from a term's end.
            let mut somewhere = |terms| rng.i64(terms) * term + 32 * rng.i64(0..term / 64);
            let ahead = somewhere(live + 24..live + 1_000);
            let behind = somewhere(0..live - 2);
            match kind {
                0 => (
                    target.sender,
                    spoilt(rng.choice(&to_sender).unwrap(), &mut rng),
                ),
                1 => (
                    target.receiver,
                    spoilt(rng.choice(&to_receiver).unwrap(), &mut rng),
                ),
                2 => {
                    let message = target.status_message(ahead, 4_096);
                    (target.sender, written(|out| message.encode(out)))
                }
                3 => (target.receiver, target.data(ahead)),
                _ => (target.receiver, target.data(behind)),
            }
        })
        .collect();
    target.attack(datagrams);
    let line = &mut target.line;
    let counted = [
        line.sent(SystemCounter::InvalidPackets),
        line.got(SystemCounter::InvalidPackets),
        line.sent(SystemCounter::StatusMessagesRejected),
    ];
    assert_eq!(counted, counts[..3]);
    // The real stream adds some over-runs and under-runs of its own.
    assert!(line.got(SystemCounter::FlowControlOverRuns) >= counts[3]);
    assert!(line.got(SystemCounter::FlowControlUnderRuns) >= counts[4]);
    assert_is_unharmed(line);
}
