//! Streams between two of our drivers over links that lose datagrams (03 §2.8, §4.7, §4.8).
#![expect(
    clippy::disallowed_methods,
    reason = "an environment variable sets the length of the long run"
)]

use std::{cell::RefCell, rc::Rc};

use taranis_runtime::{
    sim::{Fate, OnWire, Settings},
    testing::skip::say,
};
use taranis_transport::{
    client::{ExclusivePublication, ImageHandlers, Subscription},
    counters::SystemCounter,
    frame::{DataHeader, Frame},
};

use crate::world::{MS, World};

/// A unicast channel to the second driver.
pub(crate) const CHANNEL: &str = "aeron:udp?endpoint=10.0.0.2:20000";
pub(crate) const STREAM: i32 = 1001;

/// The number of messages in a full-length run.
const MANY: u64 = 1_000_000;
/// The number of messages in the shorter runs.
const SOME: u64 = 10_000;
/// The maximum number of messages per `exchange`, so that each stays within the simulation's
/// timeout.
const STRETCH: u64 = 10_000;

/// Returns the value of `TARANIS_LOSSY_MESSAGES`, or by default a hundredth of [`MANY`].
fn many() -> u64 {
    std::env::var("TARANIS_LOSSY_MESSAGES").map_or(MANY / 100, |count| count.parse().unwrap())
}

/// A stream from the first driver to the second.
pub(crate) struct StreamFixture {
    pub(crate) world: World,
    pub(crate) publication: ExclusivePublication,
    pub(crate) subscription: Subscription,
    offered: u64,
    received: u64,
    is_lossless: bool,
}

/// Returns the message with this number. It has 8 to 1,500 bytes, so some messages need two
/// fragments.
fn message(number: u64) -> Vec<u8> {
    let random = number.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(17);
    let mut bytes = vec![random as u8; 8 + (random % 1_493) as usize];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    bytes
}

impl StreamFixture {
    pub(crate) fn new(settings: Settings, publish: &str, subscribe: &str) -> Self {
        let is_lossless = settings.link.loss_ppm == 0 && settings.link.reorder_ppm == 0;
        let mut line = Self::open(World::new(settings, 2, |_| {}), publish, subscribe);
        line.is_lossless = is_lossless;
        line.connected();
        line
    }

    /// Adds the subscription and the publication, without waiting for them to connect.
    pub(crate) fn open(mut world: World, publish: &str, subscribe: &str) -> Self {
        let subscription = world.drivers[1]
            .aeron
            .async_add_subscription(subscribe, STREAM, ImageHandlers::default())
            .unwrap();
        let subscription = world.answer(subscription);
        let publication = world.drivers[0]
            .aeron
            .async_add_exclusive_publication(publish, STREAM)
            .unwrap();
        let publication = world.answer(publication);
        Self {
            world,
            publication,
            subscription,
            offered: 0,
            received: 0,
            is_lossless: false,
        }
    }

    pub(crate) fn connected(&mut self) {
        let (publication, subscription) = (&self.publication, &mut self.subscription);
        self.world.until("both ends are connected", |_| {
            (publication.is_connected() && subscription.is_connected()).then_some(())
        });
    }

    /// Sends `count` more messages and reads them all, in order.
    pub(crate) fn exchange(&mut self, count: u64) {
        let goal = self.received + count;
        let Self {
            world,
            publication,
            subscription,
            offered,
            received,
            ..
        } = self;
        world.until("all messages arrived", |_| {
            while *offered < goal {
                match publication.offer(&message(*offered)) {
                    Ok(_) => *offered += 1,
                    Err(refused) => {
                        assert!(refused.is_temporary(), "message {offered}: {refused}");
                        break;
                    }
                }
            }
            subscription.poll(64, |fragment| {
                assert!(fragment.payload == message(*received), "message {received}");
                *received += 1;
            });
            (*received == goal).then_some(())
        });
        if self.is_lossless {
            assert_eq!(self.got(SystemCounter::FlowControlOverRuns), 0);
        }
    }

    pub(crate) fn sent(&self, counter: SystemCounter) -> i64 {
        self.world.counter(0, counter)
    }

    pub(crate) fn got(&self, counter: SystemCounter) -> i64 {
        self.world.counter(1, counter)
    }
}

#[test]
fn every_message_arrives_in_order_while_every_tenth_datagram_is_lost() {
    for seed in [1, 2] {
        let mut settings = Settings::seeded(seed);
        settings.link.loss_ppm = 100_000;
        let mut line = StreamFixture::new(settings, CHANNEL, CHANNEL);
        let mut left = if seed == 1 { many() } else { SOME };
        let whole = left;
        while left > 0 {
            let stretch = left.min(STRETCH);
            line.exchange(stretch);
            left -= stretch;
        }
        say(&format!(
            "two drivers at 10 % loss, seed {seed}: {whole} messages in order (a full run has {MANY}), {} NAKs, {} retransmissions",
            line.got(SystemCounter::NakMessagesSent),
            line.sent(SystemCounter::RetransmitsSent),
        ));
        assert!(line.got(SystemCounter::NakMessagesSent) > 0);
        assert!(line.sent(SystemCounter::RetransmitsSent) > 0);
        assert_eq!(line.sent(SystemCounter::InvalidPackets), 0);
        assert_eq!(line.got(SystemCounter::InvalidPackets), 0);
    }
}

#[test]
fn lost_repeated_and_overtaken_datagrams_and_full_sockets_change_nothing() {
    let mut settings = Settings::seeded(3);
    settings.link.loss_ppm = 50_000;
    settings.link.duplicate_ppm = 100_000;
    settings.link.reorder_ppm = 100_000;
    settings.sockets.refused_ppm = 20_000;
    let mut line = StreamFixture::new(settings, CHANNEL, CHANNEL);
    line.exchange(SOME);
    assert!(line.sent(SystemCounter::ShortSends) > 0);
    assert_eq!(line.got(SystemCounter::InvalidPackets), 0);
}

/// Streams work whether or not either end supports GSO or GRO, and when a socket accepts only part
/// of a batch.
#[test]
fn streams_work_with_and_without_gso_and_gro() {
    const ALL: u32 = 1_000_000;
    for (without_segments, joined) in [(ALL, 0), (ALL, ALL), (0, 0), (0, ALL)] {
        let mut settings = Settings::seeded(21);
        settings.link.loss_ppm = 100_000;
        settings.sockets.without_segments_ppm = without_segments;
        settings.sockets.joined_ppm = joined;
        settings.sockets.default_buffer_bytes = 32 * 1024;
        let mut line = StreamFixture::new(settings, CHANNEL, CHANNEL);
        line.exchange(SOME / 4);
        assert_eq!(line.got(SystemCounter::InvalidPackets), 0);
    }
}

/// CUBIC congestion control with measured round-trip times delivers everything despite loss
/// (03 §5).
#[test]
fn cubic_congestion_control_delivers_everything_despite_loss() {
    let mut settings = Settings::seeded(22);
    settings.link.loss_ppm = 50_000;
    let world = World::new(settings, 2, |driver| driver.cubic_measure_rtt = true);
    let mut line = StreamFixture::open(world, CHANNEL, &format!("{CHANNEL}|cc=cubic"));
    line.connected();
    let shown = |line: &StreamFixture, label: &str| {
        let mut counters = line.world.drivers[1].aeron.counters().iter();
        let found = counters.find(|one| one.label().starts_with(label));
        found.map(|counter| counter.value())
    };
    assert_eq!(shown(&line, "rcv-cc-cubic-wnd"), Some(10 * 1_408));
    line.exchange(SOME / 4);
    let window = shown(&line, "rcv-cc-cubic-wnd").unwrap();
    assert!(
        (1_408..128 * 1_024).contains(&window) && window % 1_408 == 0,
        "{window}"
    );
    assert!(shown(&line, "rcv-cc-cubic-rtt").is_some_and(|ns| ns > 0));
    assert_eq!(line.got(SystemCounter::InvalidPackets), 0);
}

/// Returns the headers of the data and padding frames in a datagram.
fn frames(bytes: &[u8]) -> Vec<DataHeader> {
    let mut frames = Vec::new();
    let mut at = 0;
    while let Some(header) = bytes
        .get(at..)
        .and_then(|rest| DataHeader::decode(rest).ok())
    {
        if header.frame_length < 32 {
            break;
        }
        at += (header.frame_length as usize).next_multiple_of(32);
        frames.push(header);
    }
    frames
}

/// A predicate that selects the frames to drop, given a frame's header and its term count.
type Drops = fn(&DataHeader, i32) -> bool;

/// Drops each datagram that carries a selected frame for the first time. Returns the term ids and
/// offsets of the dropped frames.
fn lose_once(line: &mut StreamFixture, drops: Drops) -> Rc<RefCell<Vec<(i32, i32)>>> {
    let lost = Rc::new(RefCell::new(Vec::new()));
    let noted = Rc::clone(&lost);
    let mut first_term = None;
    line.world
        .simulation
        .set_wire(Some(Box::new(move |on_wire: &mut OnWire<'_>| {
            let (mut lost, mut fate) = (noted.borrow_mut(), Fate::Pass);
            // Record every selected frame of a dropped datagram, not only the first.
            for frame in frames(on_wire.bytes) {
                let first = *first_term.get_or_insert(frame.term_id);
                let place = (frame.term_id, frame.term_offset);
                if drops(&frame, frame.term_id.wrapping_sub(first)) && !lost.contains(&place) {
                    lost.push(place);
                    fate = Fate::Lose;
                }
            }
            fate
        })));
    lost
}

const TERM: i32 = 64 * 1024;

fn is_last_data(frame: &DataHeader, term: i32) -> bool {
    let end = frame.term_offset + (frame.frame_length + 31) / 32 * 32;
    // Less than one MTU remains after the frame, so padding or the end of the term follows.
    term == 0 && !frame.is_padding && end > TERM - 1_408
}

fn is_padding(frame: &DataHeader, term: i32) -> bool {
    term == 0 && frame.is_padding
}

fn is_first_of_next(frame: &DataHeader, term: i32) -> bool {
    term == 1 && frame.term_offset == 0
}

/// The frames around the end of a term are each lost once. The stream recovers promptly, with few
/// NAKs.
#[test]
fn losing_the_frames_around_a_terms_end_does_not_stop_the_stream() {
    let cases: [(&str, Drops, usize); 4] = [
        ("the last data frame of a term", is_last_data, 1),
        ("the padding of a term", is_padding, 1),
        ("the first frame of the next term", is_first_of_next, 1),
        (
            "all three",
            |frame, term| {
                is_last_data(frame, term)
                    || is_padding(frame, term)
                    || is_first_of_next(frame, term)
            },
            2,
        ),
    ];
    for (case, drops, at_least) in cases {
        let mut line = StreamFixture::new(Settings::seeded(14), CHANNEL, CHANNEL);
        let lost = lose_once(&mut line, drops);
        let begun = line.world.simulation.now_ns();
        line.exchange(200);
        let took = line.world.simulation.now_ns() - begun;
        assert!(
            lost.borrow().len() >= at_least,
            "{case}: {:?}",
            lost.borrow()
        );
        assert!(took < 100 * MS, "{case}: {took} ns of virtual time");
        let naks = line.got(SystemCounter::NakMessagesSent);
        // One loss can cause several NAKs. After a retransmission the sender ignores NAKs for that
        // range for 10 ms, and the receiver meanwhile repeats its NAK once per duty cycle.
        assert!((1..=20).contains(&naks), "{case}: {naks} NAKs");
        assert_eq!(line.got(SystemCounter::InvalidPackets), 0, "{case}");
        assert_eq!(line.sent(SystemCounter::InvalidPackets), 0, "{case}");
    }
}

/// A receiver that returns to a connected stream must ask for its SETUP.
#[test]
fn a_lost_request_for_a_setup_is_repeated_with_the_next_heartbeats() {
    let mut line = StreamFixture::new(Settings::seeded(16), CHANNEL, CHANNEL);
    line.exchange(10);
    // As after a kill, the sender is not told that the receiver has gone.
    let wire = |_: &mut OnWire<'_>| Fate::Lose;
    line.world.simulation.set_wire(Some(Box::new(wire)));
    drop(line.subscription);
    line.world.run_for(1_500 * MS);
    let requests = Rc::new(RefCell::new(0));
    let count = Rc::clone(&requests);
    let wire = move |datagram: &mut OnWire<'_>| {
        let is_status = matches!(Frame::decode(datagram.bytes), Ok(Frame::StatusMessage(_)));
        *count.borrow_mut() += u32::from(is_status);
        if is_status && *count.borrow() == 1 {
            Fate::Lose
        } else {
            Fate::Pass
        }
    };
    line.world.simulation.set_wire(Some(Box::new(wire)));
    let begun = line.world.simulation.now_ns();
    line.subscription = line.world.subscribe(1, CHANNEL, STREAM);
    line.connected();
    let took = line.world.simulation.now_ns() - begun;
    assert!(*requests.borrow() > 1);
    assert!(took < 400 * MS, "{took} ns of virtual time");
}

/// An unreliable stream sends no NAKs. Gaps are filled when they are detected, and only the lost
/// data is missing.
#[test]
fn an_unreliable_stream_misses_what_was_lost_and_no_more() {
    let unreliable = format!("{CHANNEL}|reliable=false|tether=false");
    let mut line = StreamFixture::new(Settings::seeded(15), CHANNEL, &unreliable);
    let lost = Rc::new(RefCell::new(0_u64));
    lose_at_random(&mut line, 150, 3_000, &lost);
    let (count, mut offered, mut seen) = (SOME, 0_u64, Vec::new());
    let (publication, subscription) = (&mut line.publication, &mut line.subscription);
    let mut offered_ns = Vec::new();
    let mut worst = 0;
    line.world.until("what was not lost arrived", |nodes| {
        let now = nodes[0].now_ns();
        let mut message = [0; 130];
        message[..8].copy_from_slice(&offered.to_le_bytes());
        // Offer a message every 50 microseconds, which is 20,000 a second.
        if offered < count && offered_ns.last().is_none_or(|last| now >= last + 50_000) {
            match publication.offer(&message) {
                Ok(_) => {
                    offered_ns.push(now);
                    offered += 1;
                }
                Err(refused) => assert!(refused.is_temporary(), "{refused}"),
            }
        }
        subscription.poll(64, |fragment| {
            let number = u64::from_le_bytes(fragment.payload[..8].try_into().unwrap());
            worst = worst.max(now - offered_ns[number as usize]);
            seen.push(number);
        });
        let all = seen.len() as u64 + *lost.borrow() == count;
        (offered == count && all).then_some(())
    });
    assert!(seen.is_sorted_by(|a, b| a < b));
    assert!(*lost.borrow() > 0);
    assert!(worst < 20 * MS, "{worst} ns");
    assert_eq!(line.got(SystemCounter::NakMessagesSent), 0);
    assert_eq!(line.sent(SystemCounter::RetransmitsSent), 0);
    assert!(line.got(SystemCounter::LossGapFills) > 0);
}

/// Randomly drops `ppm` parts per million of the data datagrams, and counts their messages in
/// `lost`.
fn lose_at_random(line: &mut StreamFixture, seed: u64, ppm: u32, lost: &Rc<RefCell<u64>>) {
    let (mut rng, lost) = (fastrand::Rng::with_seed(seed), Rc::clone(lost));
    line.world
        .simulation
        .set_wire(Some(Box::new(move |on_wire: &mut OnWire<'_>| {
            let frames = frames(on_wire.bytes);
            if frames.is_empty() || rng.u32(..1_000_000) >= ppm {
                return Fate::Pass;
            }
            *lost.borrow_mut() += frames.iter().filter(|frame| !frame.is_padding).count() as u64;
            Fate::Lose
        })));
}

/// A NAK is delayed by the channel's `nak-delay` (03 §4.8).
#[test]
fn a_channels_nak_delay_is_kept() {
    let mut took = Vec::new();
    for delay in ["1us", "20ms"] {
        let subscribe = format!("{CHANNEL}|nak-delay={delay}");
        let mut line = StreamFixture::new(Settings::seeded(48), CHANNEL, &subscribe);
        line.exchange(1);
        let mut is_lost = false;
        let wire = move |on_wire: &mut OnWire<'_>| {
            if is_lost || frames(on_wire.bytes).is_empty() {
                return Fate::Pass;
            }
            is_lost = true;
            Fate::Lose
        };
        line.world.simulation.set_wire(Some(Box::new(wire)));
        let begun = line.world.simulation.now_ns();
        line.exchange(20);
        took.push(line.world.simulation.now_ns() - begun);
    }
    assert!(took[0] < 10 * MS, "{took:?}");
    assert!(took[1] > 20 * MS, "{took:?}");
}

/// A sender counts only the header of padding against the window, so the padding may end beyond it.
#[test]
fn a_lossless_link_to_a_slow_subscriber_has_no_over_run() {
    for (term_length, reliable) in [("64k", true), ("64k", false), ("256k", true)] {
        let channel = format!("{CHANNEL}|term-length={term_length}|mtu=8k|reliable={reliable}");
        let mut line = StreamFixture::new(Settings::seeded(22), &channel, &channel);
        let (publication, subscription) = (&mut line.publication, &mut line.subscription);
        let (mut offered, mut received) = (0, 0);
        let length = |number: usize| 100 + number * 7_919 % [7_900, 900, 900, 900][number % 4];
        while received < 1_000 {
            while offered < 1_000 && publication.offer(&vec![0; length(offered)]).is_ok() {
                offered += 1;
            }
            subscription.poll(1, |message| {
                assert_eq!(
                    message.payload.len(),
                    length(received),
                    "message {received}"
                );
                received += 1;
            });
            // Heartbeats follow a pause.
            line.world
                .run_for(if received % 7 == 0 { 120 * MS } else { MS });
        }
        assert_eq!(line.got(SystemCounter::FlowControlOverRuns), 0, "{channel}");
        assert_eq!(line.got(SystemCounter::NakMessagesSent), 0, "{channel}");
    }
}
