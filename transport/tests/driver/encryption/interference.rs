//! Tests with a simulated network that alters, reflects, replays and invents datagrams.

use std::net::SocketAddr;

use taranis_runtime::sim::{Fate, OnWire};
use taranis_transport::counters::{SystemCounter, type_id};

use super::fixture::{Drivers, Plan, STREAM, Sent, UNICAST};
use crate::world::{MS, SECOND};

/// The counters of the frames that have got through to Aeron's protocol.
const ACCEPTED: [SystemCounter; 5] = [
    SystemCounter::BytesReceived,
    SystemCounter::StatusMessagesReceived,
    SystemCounter::NakMessagesReceived,
    SystemCounter::ErrorFramesReceived,
    SystemCounter::InvalidPackets,
];

/// Delivers datagrams, slowly enough for no socket buffer to overflow.
pub(super) fn deliver(drivers: &mut Drivers, datagrams: impl IntoIterator<Item = Sent>) {
    let mut after_ns = 0;
    for Sent { from, to, bytes } in datagrams {
        after_ns += 20_000;
        drivers.world.simulation.inject(after_ns, from, to, &bytes);
    }
    drivers.world.run_for(after_ns + MS);
}

/// Returns the number of datagrams that the drivers have dropped and counted.
fn dropped(drivers: &Drivers) -> i64 {
    let types = [
        type_id::AUTHENTICATION_FAILURES,
        type_id::REPLAYED_DATAGRAMS,
        type_id::UNKNOWN_LINK_DATAGRAMS,
        type_id::PLAIN_DATAGRAMS_DROPPED,
    ];
    let of = |driver| types.map(|it| drivers.count(driver, it));
    of(0).into_iter().chain(of(1)).sum()
}

#[test]
fn replayed_reflected_altered_and_truncated_datagrams_are_counted_and_change_nothing() {
    let mut drivers = Plan::of(2).start();
    let mut line = drivers.line(0, 1, UNICAST);
    drivers.exchange(&mut line, 30, 1_000);
    drivers.world.run_for(10 * MS);
    let (sealed, handshake): (Vec<_>, Vec<_>) = drivers
        .take_wire()
        .into_iter()
        .partition(|it| it.kind() == 0x81);
    // From here on, only the injected datagrams arrive.
    let cut = Box::new(|_: &mut OnWire<'_>| Fate::Lose);
    drivers.world.simulation.set_wire(Some(cut));
    let accepted =
        |drivers: &Drivers| [0, 1].map(|at| ACCEPTED.map(|it| drivers.world.counter(at, it)));
    let (before, mut rng) = (accepted(&drivers), fastrand::Rng::with_seed(1));
    let mut variants = |sent: &Sent| {
        let mut all = [(); 5].map(|()| sent.clone());
        (all[1].from, all[1].to) = (sent.to, sent.from);
        all[2].bytes[rng.usize(..sent.bytes.len())] ^= 1 << rng.u8(..8);
        all[3].bytes.truncate(rng.usize(1..sent.bytes.len()));
        all[4].bytes[..4].fill(0xff);
        all
    };
    deliver(&mut drivers, sealed.iter().flat_map(&mut variants));
    assert_eq!(dropped(&drivers), 5 * sealed.len() as i64);
    assert!(drivers.count(1, type_id::REPLAYED_DATAGRAMS) >= 30);
    for _ in 0..4 {
        deliver(&mut drivers, handshake.iter().flat_map(&mut variants));
    }
    assert_eq!(accepted(&drivers), before);
    assert_eq!(
        [0, 1].map(|it| drivers.count(it, type_id::HANDSHAKES)),
        [1, 1]
    );

    // No replay window has moved, not even for the counter 2³² − 1.
    drivers.world.simulation.set_wire(None);
    drivers.exchange(&mut line, 30, 1_000);
    assert_eq!(drivers.world.counter(1, SystemCounter::NakMessagesSent), 0);
    drivers.world.run_for(SECOND);
    assert!(drivers.count(1, type_id::LINK_FAILURES) >= 30);
}

#[test]
fn a_whole_conversation_replayed_to_a_restarted_receiver_makes_no_image() {
    let mut drivers = Plan::of(2).start();
    let mut line = drivers.line(0, 1, UNICAST);
    drivers.exchange(&mut line, 10, 100);
    let recorded = drivers.take_wire();
    drivers.restart(0);
    drivers.restart(1);
    let mut subscription = drivers.world.subscribe(1, UNICAST, STREAM);
    for sent in recorded {
        deliver(&mut drivers, [sent]);
    }
    assert!(drivers.count(1, type_id::UNKNOWN_LINK_DATAGRAMS) > 0);
    assert_eq!(drivers.count(1, type_id::HANDSHAKES), 0);
    assert_eq!(drivers.world.counter(1, SystemCounter::BytesReceived), 0);
    assert!(!subscription.is_connected());
}

#[test]
fn a_handshake_survives_the_loss_or_the_alteration_of_each_of_its_messages() {
    for (kind, fate) in [0x83, 0x84, 0x85, 0x81]
        .into_iter()
        .flat_map(|it| [(it, Fate::Lose), (it, Fate::Pass)])
    {
        let mut drivers = Plan::of(2).start();
        let mut is_done = false;
        drivers
            .world
            .simulation
            .set_wire(Some(Box::new(move |it: &mut OnWire<'_>| {
                if it.bytes[4] != kind || std::mem::replace(&mut is_done, true) {
                    return Fate::Pass;
                }
                it.bytes[20] ^= 1;
                fate
            })));
        let begun_ns = drivers.world.simulation.now_ns();
        drivers.line(0, 1, UNICAST);
        assert!(
            drivers.world.simulation.now_ns() - begun_ns < 20 * MS,
            "{kind:x} {fate:?}"
        );
    }
}

#[test]
fn a_stream_loses_nothing_in_floods_of_handshakes_and_hints_and_no_answer_amplifies() {
    const EACH: u64 = 3_000;
    let mut drivers = Plan::of(3).start();
    let mut line = drivers.line(0, 1, UNICAST);
    let wire = drivers.take_wire();
    let find = |kind| wire.iter().find(|it| it.kind() == kind).unwrap().clone();
    let (first, third) = (find(0x83), find(0x85));
    let hint = [&[0, 0, 0, 0, 0x86], &third.bytes[5..8]].concat();
    let unknown_source = |number| SocketAddr::from(([10, 0, 0, 3], 1_000 + number as u16));
    // Each kind arrives 10,000 times a second.
    for number in 0..EACH {
        let (simulation, after_ns) = (&mut drivers.world.simulation, number * 100_000);
        simulation.inject(after_ns, unknown_source(number), first.to, &first.bytes);
        simulation.inject(after_ns, unknown_source(EACH), first.to, &[0x81; 24]);
        simulation.inject(after_ns, first.to, first.from, &hint);
    }
    for _ in 0..30 {
        drivers.exchange(&mut line, 5, 1_000);
        drivers.world.run_for(10 * MS);
    }
    assert_eq!(drivers.world.counter(1, SystemCounter::NakMessagesSent), 0);
    assert!((2..=5).contains(&drivers.count(0, type_id::HANDSHAKES)));
    let mut answers = drivers.take_wire();
    answers.retain(|it| it.to.ip() == unknown_source(0).ip());
    let (hints, seconds): (Vec<_>, Vec<_>) =
        answers.iter().partition(|it| it.to == unknown_source(EACH));
    assert!((1..=31).contains(&hints.len()) && hints.iter().all(|it| it.bytes.len() == 8));
    let (cookies, seconds): (Vec<&Sent>, Vec<_>) =
        seconds.into_iter().partition(|it| it.kind() == 0x87);
    assert!(cookies.iter().all(|it| it.bytes.len() == 8));
    assert!(cookies.len() + seconds.len() <= EACH as usize);
    assert!(seconds.iter().all(|it| it.bytes.len() == first.bytes.len()));
    // The half-open handshakes are replaced at most once in this time.
    assert!((256..=512).contains(&seconds.len()), "{}", seconds.len());
    let dropped = drivers.count(1, type_id::HANDSHAKES_DROPPED);
    assert!(dropped as usize + seconds.len() >= EACH as usize);
}
