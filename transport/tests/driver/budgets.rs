//! Budgets for the system calls of streams under load. The tests count calls rather than measure
//! time, so that they pass on any machine.

use std::time::Duration;

use taranis_runtime::{
    io::{BackendChoice, Backends, IoWork},
    testing::skip::say,
};
use taranis_transport::{
    client::{ExclusivePublication, Subscription},
    driver::DriverSettings,
};

use super::turns::SteppedDriver;

/// A term length that holds several receiver windows.
const TERM_LENGTH: u64 = 1 << 20;

/// Sends and receives `messages` messages on each stream, and returns the I/O work per 1,000
/// messages.
pub(crate) fn exchange(
    turns: &mut SteppedDriver,
    streams: &mut [(ExclusivePublication, Subscription)],
    messages: usize,
    length: impl Fn(usize) -> usize,
) -> IoWork {
    let before = turns.work();
    let message = [7; 1_376];
    let mut offered = vec![0; streams.len()];
    let mut taken = vec![0; streams.len()];
    while taken.iter().any(|taken| *taken < messages) {
        for (at, (publication, subscription)) in streams.iter_mut().enumerate() {
            while offered[at] < messages
                && publication.offer(&message[..length(offered[at])]).is_ok()
            {
                offered[at] += 1;
            }
            taken[at] += subscription.poll(usize::MAX, |_| {});
        }
        turns.turn();
    }
    let after = turns.work();
    let thousands = (messages * streams.len() / 1_000) as u64;
    IoWork {
        system_calls: (after.system_calls - before.system_calls) / thousands,
        datagrams_sent: (after.datagrams_sent - before.datagrams_sent) / thousands,
        receives: (after.receives - before.receives) / thousands,
        ring_entries: (after.ring_entries - before.ring_entries) / thousands,
        ring_sends: (after.ring_sends - before.ring_sends) / thousands,
        ..IoWork::default()
    }
}

/// Returns the I/O work per 1,000 messages with `streams` streams, first with plain system calls
/// and then with `io_uring` where it is available.
fn costs(streams: i32, socket_offload: bool, length: impl Fn(usize) -> usize) -> [IoWork; 2] {
    [BackendChoice::Plain, BackendChoice::Auto].map(|io| {
        let settings = DriverSettings {
            socket_offload,
            ..SteppedDriver::settings(TERM_LENGTH)
        };
        let mut turns = SteppedDriver::with("budgets", settings, io);
        let loopback = "aeron:udp?endpoint=127.0.0.1:0";
        let mut streams: Vec<_> = (0..streams).map(|_| turns.stream(loopback)).collect();
        exchange(&mut turns, &mut streams, 1_000, &length);
        let work = exchange(&mut turns, &mut streams, 10_000, &length);
        say(&format!("{} streams, {io:?}: {work:?}", streams.len()));
        work
    })
}

fn within(calls: u64, costs: [IoWork; 2]) {
    for work in costs {
        assert!(
            work.system_calls <= calls && work.ring_entries <= calls,
            "{work:?}"
        );
    }
}

/// Messages longer than half an MTU need one datagram each, but 1,000 of them take only a few sends
/// and receives.
#[test]
fn full_datagrams_leave_and_arrive_many_at_a_time() {
    for streams in [1, 10] {
        let costs = costs(streams, true, |_| 1_344);
        within(250, costs);
        for work in costs {
            assert!(
                work.datagrams_sent >= 10 * work.receives.max(work.ring_sends),
                "{work:?}"
            );
        }
    }
}

#[test]
fn small_messages_share_datagrams_that_share_sends() {
    within(12, costs(1, true, |_| 32));
}

#[test]
fn messages_of_any_length_save_every_second_send() {
    within(1_000, costs(1, true, |number| 32 + number * 7_919 % 1_345));
}

#[test]
fn padded_messages_of_any_length_share_their_sends_like_equal_ones() {
    let mut turns = SteppedDriver::with_terms("budgets", TERM_LENGTH);
    let mut streams = [turns.stream("aeron:udp?endpoint=127.0.0.1:0")];
    streams[0].0.set_datagram_padding(true);
    let work = exchange(&mut turns, &mut streams, 10_000, |number| {
        32 + number * 7_919 % 1_345
    });
    say(&format!("{work:?}"));
    assert!(work.system_calls <= 200, "{work:?}");
}

#[test]
fn a_sender_that_keeps_up_gets_no_padding() {
    let mut turns = SteppedDriver::new("budgets");
    let (mut publication, mut subscription) = turns.stream("aeron:udp?endpoint=127.0.0.1:0");
    publication.set_datagram_padding(true);
    for number in 1..=20 {
        assert_eq!(publication.offer(&[7; 992]), Ok(number * 1_024));
        while subscription.poll(1, |_| {}) == 0 {
            turns.turn();
        }
    }
}

#[test]
fn without_offload_each_datagram_leaves_and_arrives_by_itself() {
    for work in costs(1, false, |_| 1_344) {
        assert!(work.receives >= 1_000, "{work:?}");
        assert!(work.system_calls + work.ring_entries >= 2_000, "{work:?}");
    }
}

#[test]
fn empty_sockets_are_not_received_from_without_busy_polling() {
    for io in [BackendChoice::Plain, BackendChoice::Auto] {
        let [asking, trying] = [0, 1].map(Duration::from_micros).map(|busy| {
            let backends = Backends::choose(io).unwrap().busy_polling(busy);
            let mut turns =
                SteppedDriver::on("budgets", SteppedDriver::settings(TERM_LENGTH), &backends);
            let mut streams = [(); 2].map(|()| turns.stream("aeron:udp?endpoint=127.0.0.1:0"));
            exchange(&mut turns, &mut streams, 1_000, |_| 32);
            // Heartbeats are timed and add calls to some duty cycles, so take the minimum.
            let idle = (0..100).map(|_| {
                let before = turns.work();
                turns.turn();
                let after = turns.work();
                after.system_calls + after.ring_entries - before.system_calls - before.ring_entries
            });
            idle.min().unwrap()
        });
        assert!(asking <= 1 && trying >= 4, "{io:?}: {asking}, {trying}");
    }
}

/// The publisher and the receiver zero space just before they write it, so data written two terms ago
/// must still be there.
#[test]
fn the_conductor_zeroes_nothing_of_an_exclusive_publication_or_an_image() {
    let settings = SteppedDriver::settings(TERM_LENGTH);
    let mut turns = SteppedDriver::with("budgets", settings, BackendChoice::Plain);
    let mut streams = [turns.stream("aeron:udp?endpoint=127.0.0.1:0")];
    let term = TERM_LENGTH as usize;
    // Send five and a half terms, so that the first partition holds the data of two terms ago.
    exchange(&mut turns, &mut streams, 11 * term / 2 / 1_024, |_| 992);
    while turns.turn() > 0 {}
    for folder in ["publications", "images"] {
        let is_zero = turns.log_in(folder)[..term].iter().all(|byte| *byte == 0);
        assert!(!is_zero, "{folder}");
    }
}
