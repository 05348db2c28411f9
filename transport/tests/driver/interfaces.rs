//! Tests of how a channel selects its local network interface (03 §6.3, 04 §1.6).

use std::{
    cell::Cell,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    rc::Rc,
};

use taranis_runtime::sim::{Fate, Settings};
use taranis_transport::command::ErrorCode;

use crate::{
    loss::{STREAM, StreamFixture},
    names::{pass, publish, subscribe},
    refusals::{recorded, refusals},
    world::{SECOND, World},
};

/// The name of the first driver's machine, and the address that it moves to.
const OWN: &str = "own.test";
const MOVED: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 77));
const FIRST: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1));

fn named_world() -> World {
    let mut world = World::new(Settings::seeded(64), 2, |_| {});
    world.simulation.set_name(OWN, &[FIRST]);
    world
}

fn set_addresses(world: &mut World, addresses: &[IpAddr]) {
    world.simulation.move_host(world.drivers[0].host, addresses);
}

#[test]
fn a_publication_sends_from_the_interface_it_chose() {
    let mut world = World::new(Settings::seeded(61), 1, |_| {});
    let both = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    world.simulation.set_name("localhost", &both);
    let aeron = world.drivers[0].aeron.clone();
    for (endpoint, interface, bound) in [
        ("10.0.0.2", "10.0.0.1:21001", "10.0.0.1:21001"),
        ("10.0.0.2", "10.0.0.0:21002/8", "10.0.0.1:21002"),
        ("10.0.0.2", "{eth0}:21003", "10.0.0.1:21003"),
        ("127.0.0.1", "localhost:21004", "127.0.0.1:21004"),
        ("127.0.0.1", "{lo}:21005", "127.0.0.1:21005"),
        ("127.0.0.1", "0.0.0.0:21006", "127.0.0.1:21006"),
        ("[::1]", "[::1]:21007/64", "[::1]:21007"),
        ("[::1]", "localhost:21008", "[::1]:21008"),
        ("[::1]", "{lo}:21009", "[::1]:21009"),
        ("[::1%lo]", "[::1%lo]:21010", "[::1]:21010"),
    ] {
        let channel = format!("aeron:udp?endpoint={endpoint}:20000|interface={interface}");
        let publication = aeron.async_add_exclusive_publication(&channel, STREAM);
        let publication = world.answer(publication.unwrap());
        assert_eq!(publication.local_socket_addresses(), [bound], "{interface}");
    }
}

#[test]
fn a_stream_flows_between_chosen_interfaces() {
    let publish = "aeron:udp?endpoint=10.0.0.2:20000|interface=10.0.0.0/8";
    let subscribe = "aeron:udp?endpoint=10.0.0.2:20000|interface={eth0}";
    let mut line = StreamFixture::new(Settings::seeded(62), publish, subscribe);
    line.exchange(100);
}

#[test]
fn an_unknown_interface_is_refused_with_aerons_error_text() {
    let mut world = World::new(Settings::seeded(63), 1, |_| {});
    for (interface, text) in [
        ("10.9.9.9", "could not find matching interface='10.9.9.9'"),
        (
            "192.168.0.0/16",
            "could not find matching interface='192.168.0.0/16'",
        ),
        (
            "[fd00::9]:1/16",
            "could not find matching interface='[fd00::9]:1/16'",
        ),
        ("{does_not_exist}", "unknown interface does_not_exist"),
    ] {
        let channel = format!("aeron:udp?endpoint=10.0.0.1:20000|interface={interface}");
        for (code, refusal) in refusals(&mut world, &channel) {
            assert_eq!(code, ErrorCode::GenericError);
            assert!(refusal.contains(text), "{refusal}");
        }
    }
    let no_address = "aeron:udp?endpoint=[fd00::2]:20000|interface={eth0}";
    for (_, refusal) in refusals(&mut world, no_address) {
        let text = "no INET6 addresses found on interface eth0";
        assert!(refusal.contains(text), "{refusal}");
    }
    for (code, refusal) in refusals(&mut world, "aeron:udp?endpoint=[fe80::1%none]:20000") {
        assert_eq!(code, ErrorCode::UnknownHost);
        assert!(refusal.contains("unknown interface none"), "{refusal}");
    }
    let no_name = "aeron:udp?endpoint=10.0.0.1:20000|interface=nowhere.test";
    for (code, refusal) in refusals(&mut world, no_name) {
        assert_eq!(code, ErrorCode::UnknownHost);
        assert!(refusal.contains("host=(nowhere.test)"), "{refusal}");
    }
}

#[test]
fn a_publication_follows_the_address_of_its_machine() {
    let unicast = "aeron:udp?endpoint=10.0.0.2:20000";
    let cast = "aeron:udp?control=own.test:21000|control-mode=dynamic";
    for (channel, subscribed) in [
        (&*format!("{unicast}|interface={{eth0}}:21000"), unicast),
        (&format!("{unicast}|interface=10.0.0.0:21000/8"), unicast),
        (&format!("{unicast}|interface={OWN}:21000|tags=5"), unicast),
        (cast, cast),
    ] {
        let mut world = named_world();
        let mut subscription = subscribe(&mut world, 1, subscribed);
        let mut publication = publish(&mut world, 0, channel);
        pass(&mut world, &mut publication, &mut subscription);
        set_addresses(&mut world, &[MOVED]);
        world.simulation.set_name(OWN, &[MOVED]);
        world.run_for(30 * SECOND);
        let bound = publication.local_socket_addresses();
        assert_eq!(bound, ["10.0.0.77:21000"], "{channel}");
        // The former image makes way for a new one only once it has been read to its end.
        world.until(channel, |_| {
            (subscription.poll(10, |_| {}) == 0 && publication.is_connected()).then_some(())
        });
        pass(&mut world, &mut publication, &mut subscription);
        // A second socket could not have that port.
        let mut another = publish(&mut world, 0, channel);
        pass(&mut world, &mut another, &mut subscription);
    }
}

/// The kernel chooses the source address of such a socket once, when it is connected.
#[test]
fn a_publication_to_an_address_gets_a_new_source() {
    let mut world = named_world();
    let publication = publish(&mut world, 0, "aeron:udp?endpoint=10.0.0.2:20000");
    let before = publication.local_socket_addresses();
    world.run_for(12 * SECOND);
    assert_eq!(publication.local_socket_addresses(), before);
    set_addresses(&mut world, &[MOVED]);
    world.run_for(12 * SECOND);
    let bound = publication.local_socket_addresses();
    assert!(bound.concat().starts_with("10.0.0.77:"), "{bound:?}");
}

/// The name changes long after the address, and a wildcard port stays the one that peers were told.
#[test]
fn a_subscription_follows_the_name_of_its_machine() {
    for (channel, destination) in [
        ("aeron:udp?endpoint=own.test:20000|interface={eth0}", None),
        ("aeron:udp?endpoint=own.test:0|tags=5", None),
        (
            "aeron:udp?control-mode=manual|tags=5",
            Some("aeron:udp?endpoint=own.test:20000"),
        ),
    ] {
        let mut world = named_world();
        let mut subscription = subscribe(&mut world, 0, channel);
        if let Some(destination) = destination {
            world.answer(subscription.async_add_destination(destination).unwrap());
        }
        let before = subscription.local_socket_addresses().concat();
        let named = format!("aeron:udp?endpoint={}", before.replace("10.0.0.1", OWN));
        let mut publication = publish(&mut world, 1, &named);
        pass(&mut world, &mut publication, &mut subscription);
        set_addresses(&mut world, &[MOVED]);
        world.run_for(20 * SECOND);
        world.simulation.set_name(OWN, &[MOVED]);
        world.run_for(15 * SECOND);
        let moved = before.replace("10.0.0.1", "10.0.0.77");
        assert_eq!(subscription.local_socket_addresses(), [moved], "{channel}");
        let mut another = subscribe(&mut world, 0, channel);
        pass(&mut world, &mut publication, &mut another);
        if let Some(destination) = destination {
            world.answer(subscription.async_remove_destination(destination).unwrap());
            world.run_for(SECOND);
            assert!(subscription.local_socket_addresses().is_empty());
        }
    }
}

#[test]
fn multicast_sockets_join_again_at_the_new_address() {
    for interface in ["", "|interface={eth0}", "|interface=10.0.0.0/8"] {
        let mut world = named_world();
        let group = |last| format!("aeron:udp?endpoint=224.20.30.{last}:24326{interface}");
        let mut sent = publish(&mut world, 0, &group(39));
        let mut received = subscribe(&mut world, 0, &group(41));
        set_addresses(&mut world, &[MOVED]);
        world.run_for(12 * SECOND);
        let stale = Rc::new(Cell::new(0));
        let counted = stale.clone();
        world.simulation.set_wire(Some(Box::new(move |it| {
            counted.set(counted.get() + usize::from(it.from.ip() == FIRST));
            Fate::Pass
        })));
        let mut subscription = subscribe(&mut world, 1, &group(39));
        pass(&mut world, &mut sent, &mut subscription);
        let mut publication = publish(&mut world, 1, &group(41));
        pass(&mut world, &mut publication, &mut received);
        assert_eq!(stale.get(), 0, "{interface}");
    }
}

#[test]
fn a_socket_stays_while_it_has_a_stream_or_its_address_is_still_right() {
    let (mut world, other) = (named_world(), IpAddr::from([10, 0, 0, 0]));
    let busy = subscribe(&mut world, 0, "aeron:udp?endpoint=own.test:20000");
    let idle = subscribe(&mut world, 0, "aeron:udp?endpoint=own.test:20001");
    let _stream = publish(&mut world, 1, "aeron:udp?endpoint=10.0.0.1:20000");
    let channel = "aeron:udp?endpoint=10.0.0.2:20000|interface={eth0}:21000";
    let unanswered = publish(&mut world, 0, channel);
    set_addresses(&mut world, &[other, FIRST]);
    let (foreign, loopback) = ([10, 0, 0, 2].into(), Ipv4Addr::LOCALHOST.into());
    for (addresses, bound) in [
        (&[other, FIRST][..], "10.0.0.1:20001"),
        (&[foreign], "10.0.0.1:20001"),
        (&[loopback], "10.0.0.1:20001"),
        (&[], "10.0.0.1:20001"),
        (&[other], "10.0.0.0:20001"),
    ] {
        world.simulation.set_name(OWN, addresses);
        world.run_for(12 * SECOND);
        assert_eq!(idle.local_socket_addresses(), [bound], "{addresses:?}");
    }
    assert_eq!(busy.local_socket_addresses(), ["10.0.0.1:20000"]);
    assert_eq!(unanswered.local_socket_addresses(), ["10.0.0.1:21000"]);
    // With encryption, the publication without a receiver is reported.
    let mut log = recorded(&world, 0);
    log.retain(|(_, text)| !text.contains("does not answer the encryption handshake"));
    assert_eq!(log, []);
}

#[test]
fn a_port_that_is_taken_at_the_new_address_is_reported_and_tried_again() {
    let mut world = named_world();
    let moving = subscribe(&mut world, 0, "aeron:udp?endpoint=own.test:20000");
    set_addresses(&mut world, &[MOVED]);
    let obstacle = subscribe(&mut world, 0, "aeron:udp?endpoint=10.0.0.77:20000");
    world.simulation.set_name(OWN, &[MOVED]);
    world.run_for(20 * SECOND);
    let log = format!("{:?}", recorded(&world, 0));
    assert!(log.contains("cannot move to this machine's"), "{log}");
    drop(obstacle);
    world.run_for(12 * SECOND);
    assert_eq!(moving.local_socket_addresses(), ["10.0.0.77:20000"]);
}
