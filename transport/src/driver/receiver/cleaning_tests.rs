//! Tests that an image whose terms are zeroed just ahead of arriving frames behaves like one whose
//! terms are zeroed well in advance, as in Aeron.

use proptest::prelude::*;

use super::image_tests::{FIRST, Fixture, TERM, datagram};
use crate::frame::StreamState;

/// The length of every data frame in these tests.
const FRAME: i64 = 64;
const TERM_LENGTH: i64 = TERM as i64;
/// The position from which the terms still hold frames of the log's previous rotation.
const SECOND_ROUND: i64 = 3 * TERM_LENGTH;

/// An event in the life of an image. `from` is an offset from the high-water mark, in frames.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// A datagram of `count` data frames arrives.
    Data { from: i64, count: i64 },
    /// The header of a padding frame of `count` frames arrives.
    Padding { from: i64, count: i64 },
    /// A heartbeat arrives.
    Heartbeat { from: i64 },
    /// The conductor reports the first gap.
    ReportGap,
    /// The subscriber reads all complete frames, and the window moves.
    Read,
}

fn event() -> impl Strategy<Value = Event> {
    let (from, count) = (-6_i64..4, 1_i64..8);
    prop_oneof![
        6 => (from.clone(), count.clone()).prop_map(|(from, count)| Event::Data { from, count }),
        1 => (from.clone(), count)
            .prop_map(|(from, count)| Event::Padding { from, count }),
        1 => from.prop_map(|from| Event::Heartbeat { from }),
        2 => Just(Event::ReportGap),
        1 => Just(Event::Read),
    ]
}

/// Returns an image whose subscriber has read an unbroken stream up to `end`.
fn image_at(end: i64, reliable: bool) -> Fixture {
    let mut image = Fixture::with(reliable);
    for position in (0..end).step_by(1024) {
        image.data(position, &[32; 16]);
        image.window_update(position + 1024);
        image.turn(0);
    }
    image
}

/// Returns the offset of a position in the log.
fn offset_of(position: i64) -> usize {
    (position % SECOND_ROUND) as usize
}

/// Returns the bytes that a reader or a gap scan can reach from `from` on.
fn reachable(image: &Fixture, from: i64) -> Vec<[u8; 32]> {
    let read = |position| {
        let mut bytes = [0; 32];
        image.log.read(offset_of(position), &mut bytes).unwrap();
        bytes
    };
    (from..=image.highest()).step_by(32).map(read).collect()
}

fn apply(image: &mut Fixture, event: Event) {
    let highest = image.highest();
    let place = |from: i64, count: i64| {
        let position = highest + from * FRAME;
        let left = (TERM_LENGTH - position % TERM_LENGTH) / FRAME;
        (position, count.min(left))
    };
    match event {
        Event::Data { from, count } => {
            let (position, count) = place(from, count);
            image.data(position, &vec![32; count as usize]);
        }
        Event::Padding { from, count } => {
            let (position, count) = place(from, count);
            let mut bytes = datagram(position, &[(count * FRAME) as usize - 32]);
            bytes[6] = 0;
            bytes.truncate(32);
            image.receive(&bytes, FIRST, 0);
        }
        Event::Heartbeat { from } => image.heartbeat(place(from, 0).0, StreamState::Open, FIRST),
        Event::ReportGap => {
            if let Some(gap) = image.scanner.scan(image.conductor.complete(), highest).gap {
                image.conductor.report_gap(gap);
            }
        }
        Event::Read => image.window_update(image.conductor.complete()),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    /// Readers and gap scans must see the same bytes as in a reference image that is zeroed
    /// everywhere ahead of its frames, as in Aeron's driver.
    #[test]
    #[cfg_attr(miri, ignore = "slow: whole terms, frame by frame")]
    fn frames_of_the_previous_round_are_never_reachable(
        events in prop::collection::vec(event(), 1..40),
        reliable in any::<bool>(),
        start in prop_oneof![Just(SECOND_ROUND), Just(SECOND_ROUND + TERM_LENGTH - 1024)],
    ) {
        let (mut image, mut oracle) = (image_at(start, reliable), image_at(start, reliable));
        oracle.log.zero(offset_of(start), TERM as usize).unwrap();
        for event in events {
            apply(&mut image, event);
            apply(&mut oracle, event);
            prop_assert_eq!(image.turn(0), oracle.turn(0));
            prop_assert_eq!(image.highest(), oracle.highest());
            prop_assert_eq!(image.conductor.complete(), oracle.conductor.complete());
            prop_assert!(reachable(&image, start) == reachable(&oracle, start), "{event:?}");
        }
    }
}

#[test]
#[cfg_attr(miri, ignore = "slow: whole terms, frame by frame")]
fn a_retransmission_that_begins_with_a_known_frame_leaves_a_gap() {
    let mut image = image_at(SECOND_ROUND, false);
    image.data(SECOND_ROUND, &[32]);
    image.data(SECOND_ROUND, &[32, 32]);
    assert_eq!(image.highest(), SECOND_ROUND + 2 * FRAME);
    apply(&mut image, Event::ReportGap);
    image.turn(0);
    assert_eq!(image.conductor.complete(), image.highest());
    assert_eq!(reachable(&image, image.highest()), [[0; 32]]);
}

/// A late datagram that begins inside a gap that was filled with padding must be dropped, even
/// though it extends past the gap. A subscriber waits at the end of the padding. If the datagram
/// were copied, the subscriber could see a new frame's length there while the payload is still that
/// of an old frame.
#[test]
fn a_late_datagram_that_begins_inside_a_filled_gap_is_not_copied() {
    let mut image = image_at(1024, false);
    apply(&mut image, Event::Heartbeat { from: 2 });
    apply(&mut image, Event::ReportGap);
    image.turn(0);
    let filled_to = image.conductor.complete();
    apply(&mut image, Event::Data { from: -1, count: 2 });
    assert_eq!(reachable(&image, filled_to), [[0; 32]; 3]);
}
