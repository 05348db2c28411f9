//! Tests of drivers that get more requests for handshakes than they can serve.

use std::net::SocketAddr;

use taranis_runtime::sim::{Fate, OnWire};
use taranis_transport::counters::type_id;

use super::fixture::{Drivers, Line, Plan, UNICAST};
use crate::world::{MS, SECOND};

/// A second socket of the driver that `UNICAST` leads to.
const OTHER: &str = "aeron:udp?endpoint=10.0.0.2:20001";

/// The number of IP addresses of the host that floods.
const FLOOD_ADDRESSES: u64 = 1_000;

/// Returns a different address of the host that floods for each number.
fn flood_source(number: u64) -> SocketAddr {
    let [low, high, ..] = (number % FLOOD_ADDRESSES).to_le_bytes();
    SocketAddr::from(([10, 1, high, low], 1 + number as u16))
}

/// Returns three drivers, and a line that keeps the socket of `UNICAST` open. For half a second,
/// that socket gets 20,000 copies of message 1 a second, from the addresses that `source` gives.
fn flooded(source: fn(u64) -> SocketAddr) -> (Drivers, Line) {
    let mut drivers = Plan::of(3).start();
    let addresses: Vec<_> = (0..FLOOD_ADDRESSES)
        .map(|it| flood_source(it).ip())
        .collect();
    drivers.world.simulation.add_host("strangers", &addresses);
    let line = drivers.line(2, 1, UNICAST);
    let wire = drivers.take_wire();
    let first = wire.iter().find(|it| it.kind() == 0x83).unwrap();
    for number in 0..10_000 {
        drivers
            .world
            .simulation
            .inject(number * 50_000, source(number), first.to, &first.bytes);
    }
    drivers.world.run_for(50 * MS);
    assert!(drivers.count(1, type_id::HANDSHAKES_DROPPED) > 0);
    (drivers, line)
}

/// Returns the virtual time that the first driver takes to connect to the second.
fn time_to_connect(drivers: &mut Drivers, channel: &str) -> u64 {
    let begun_ns = drivers.world.simulation.now_ns();
    drivers.line(0, 1, channel);
    drivers.world.simulation.now_ns() - begun_ns
}

/// Makes all drivers behave like those that know no cookies.
fn lose_cookies(drivers: &mut Drivers) {
    let wire = |it: &mut OnWire<'_>| match it.bytes[4] {
        0x87 => Fate::Lose,
        _ => Fate::Pass,
    };
    drivers.world.simulation.set_wire(Some(Box::new(wire)));
}

#[test]
fn a_flood_at_one_socket_delays_no_handshake_at_another() {
    // The second flood claims to come from the host that connects.
    let same_host = |number| SocketAddr::from(([10, 0, 0, 1], 1 + number as u16));
    for source in [flood_source, same_host] {
        let (mut drivers, _line) = flooded(source);
        lose_cookies(&mut drivers);
        assert!(time_to_connect(&mut drivers, OTHER) < 20 * MS);
    }
}

#[test]
fn a_cookie_lets_a_real_peer_through_a_flood_from_forged_addresses() {
    let (mut drivers, _line) = flooded(flood_source);
    assert!(time_to_connect(&mut drivers, UNICAST) < 20 * MS);
    let wire = drivers.take_wire();
    let has_cookie = |bytes: &[u8]| bytes[4] == 0x83 && bytes[..4] != [0; 4];
    let proven = wire.iter().find(|it| has_cookie(&it.bytes)).unwrap();

    // The cookie is worth nothing at another address.
    let elsewhere = flood_source(60_000);
    drivers
        .world
        .simulation
        .inject(0, elsewhere, proven.to, &proven.bytes);
    drivers.world.run_for(MS);
    let mut answers = drivers.take_wire();
    answers.retain(|it| it.to == elsewhere);
    let answers: Vec<_> = (answers.iter().map(|it| (it.kind(), it.bytes.len()))).collect();
    assert_eq!(answers, [(0x87, 8)]);
}

#[test]
fn a_peer_that_knows_no_cookies_connects_to_a_flooded_socket_when_there_is_room() {
    let (mut drivers, _line) = flooded(flood_source);
    lose_cookies(&mut drivers);
    assert!(time_to_connect(&mut drivers, UNICAST) < SECOND);
}

#[test]
fn stray_datagrams_on_a_group_do_not_keep_a_sender_out() {
    const GROUP: &str = "aeron:udp?endpoint=224.20.30.39:40456";
    let group = SocketAddr::from(([224, 20, 30, 39], 40_456));
    // The strays come from another host, and then from that of the sender.
    for (host, limit_ns) in [(3, 20 * MS), (1, 500 * MS)] {
        let mut drivers = Plan::of(3).start();
        let _subscription = drivers.world.subscribe(1, GROUP, 2);
        let source = SocketAddr::from(([10, 0, 0, host], 1_000));
        for (second, tag) in (0..3).flat_map(|it| (0..300_u16).map(move |tag| (it, tag))) {
            let stray = [&[0, 0, 0, 0, 0x82, 3][..], &tag.to_le_bytes(), &[0; 16]].concat();
            let after_ns = second * SECOND + u64::from(tag) * 20_000;
            drivers
                .world
                .simulation
                .inject(after_ns, source, group, &stray);
        }
        drivers.world.run_for(10 * MS);
        assert!(drivers.count(1, type_id::HANDSHAKES_DROPPED) > 0);
        assert!(time_to_connect(&mut drivers, GROUP) < limit_ns, "{host}");
    }
}
