//! Tests that coalesced datagrams produce the same image as individual ones, whatever they contain.

use proptest::prelude::*;
use taranis_runtime::io::Run;

use super::image_tests::{FIRST, Fixture, datagram, source};
use crate::frame::{DataDatagram, Heartbeat, StreamState};

/// The next event on the simulated wire.
#[derive(Clone, Debug)]
enum Next {
    /// `count` datagrams of the stream, each with one message of `length` bytes.
    Data { length: usize, count: usize },
    /// A datagram that is lost.
    Lost { length: usize },
    /// A duplicate of an earlier datagram.
    Again { back: usize },
    /// A datagram with one byte changed. The stream continues as if it were intact.
    Forged { length: usize, at: usize, byte: u8 },
    /// A heartbeat whose position is some frames ahead.
    Heartbeat { ahead: i64 },
}

fn next() -> impl Strategy<Value = Next> {
    let length = prop_oneof![4 => Just(1_000_usize), 2 => Just(0_usize), 1 => 0_usize..1_300];
    prop_oneof![
        6 => (length.clone(), 1_usize..12).prop_map(|(length, count)| Next::Data { length, count }),
        1 => length.clone().prop_map(|length| Next::Lost { length }),
        1 => (1_usize..20).prop_map(|back| Next::Again { back }),
        2 => (length, 0_usize..64, any::<u8>())
            .prop_map(|(length, at, byte)| Next::Forged { length, at, byte }),
        1 => (0_i64..4).prop_map(|ahead| Next::Heartbeat { ahead }),
    ]
}

/// Returns the datagrams that a sequence of wire events produces, in order of arrival.
fn wire(plan: &[Next]) -> Vec<Vec<u8>> {
    let (mut position, mut wire) = (0, Vec::<Vec<u8>>::new());
    let mut frame = |length: usize| {
        let bytes = datagram(position, &[length]);
        position += bytes.len() as i64;
        bytes
    };
    for next in plan {
        match *next {
            Next::Data { length, count } => wire.extend((0..count).map(|_| frame(length))),
            Next::Lost { length } => drop(frame(length)),
            Next::Again { back } => {
                if let Some(old) = wire.len().checked_sub(back) {
                    wire.push(wire[old].clone());
                }
            }
            Next::Forged { length, at, byte } => {
                let mut bytes = frame(length);
                let at = at % bytes.len();
                bytes[at] = byte;
                wire.push(bytes);
            }
            Next::Heartbeat { ahead } => {
                let here = frame(0);
                let header = *DataDatagram::decode(&here).unwrap().header();
                let mut bytes = vec![0; Heartbeat::LENGTH];
                let heartbeat = Heartbeat {
                    session_id: header.session_id,
                    stream_id: header.stream_id,
                    term_id: header.term_id,
                    term_offset: header.term_offset + 32 * ahead as i32,
                    state: StreamState::Open,
                };
                heartbeat.encode(&mut bytes).unwrap();
                wire.extend([bytes, here]);
            }
        }
    }
    wire
}

/// Coalesces adjacent datagrams as the kernel does: all have the same length, except that the last
/// may be shorter.
fn joined(wire: &[Vec<u8>]) -> Vec<(Vec<u8>, usize)> {
    let mut runs: Vec<(Vec<u8>, usize)> = Vec::new();
    for datagram in wire {
        match runs.last_mut() {
            Some((bytes, segment))
                if bytes.len() % *segment == 0
                    && datagram.len() <= *segment
                    && bytes.len() + datagram.len() <= 65_000 =>
            {
                bytes.extend(datagram);
            }
            _ => runs.push((datagram.clone(), datagram.len())),
        }
    }
    runs
}

impl Fixture {
    /// Processes a buffer of coalesced datagrams as the receiver does, and returns the number of
    /// pieces that it was split into.
    fn take(&mut self, bytes: &[u8], segment: usize) -> usize {
        let socket = self.socket();
        let from = source(FIRST);
        let mut left = Some(Run {
            socket,
            from,
            bytes,
            segment,
        });
        let mut pieces = 0;
        while let Some(run) = left {
            let taken = match DataDatagram::decode(run.first().bytes) {
                Ok(data) => self.receive_run(&data, &run),
                Err(_) => run.first().bytes.len(),
            };
            pieces += 1;
            left = run.behind(taken);
        }
        pieces
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn coalesced_datagrams_build_the_same_image_as_single_ones(
        plan in prop::collection::vec(next(), 1..16),
        promises in prop::collection::vec(0_i64..1_000, 0..4),
    ) {
        let wire = wire(&plan);
        let (mut together, mut alone) = (Fixture::advertised(), Fixture::advertised());
        for (bytes, segment) in joined(&wire) {
            together.take(&bytes, segment);
            for datagram in bytes.chunks(segment) {
                alone.take(datagram, datagram.len());
            }
            prop_assert_eq!(together.seen(), alone.seen());
        }
        // Advance the window, and deliver all datagrams again.
        for window_update in promises {
            for fixture in [&mut together, &mut alone] {
                fixture.window_update(window_update * 32);
                fixture.turn(0);
            }
            for (bytes, segment) in joined(&wire) {
                together.take(&bytes, segment);
                for datagram in bytes.chunks(segment) {
                    alone.take(datagram, datagram.len());
                }
            }
            prop_assert_eq!(together.seen(), alone.seen());
        }
        prop_assert!(together.log_bytes() == alone.log_bytes());
    }
}

/// Contiguous datagrams are inserted with a single copy.
#[test]
fn contiguous_datagrams_are_inserted_with_one_copy() {
    let plan = [
        Next::Data {
            length: 1_000,
            count: 20,
        },
        Next::Data {
            length: 10,
            count: 1,
        },
    ];
    let mut fixture = Fixture::advertised();
    let runs = joined(&wire(&plan));
    assert_eq!(runs.len(), 1);
    assert_eq!(fixture.take(&runs[0].0, runs[0].1), 1);
    // The second time, the datagrams are duplicates and are handled individually.
    assert_eq!(fixture.take(&runs[0].0, runs[0].1), 21);
}
