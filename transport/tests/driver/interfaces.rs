//! Tests of how a channel selects its local network interface (03 §6.3, 04 §1.6).

use std::net::{Ipv4Addr, Ipv6Addr};

use taranis_runtime::sim::Settings;
use taranis_transport::command::ErrorCode;

use crate::{
    loss::{STREAM, StreamFixture},
    refusals::refusals,
    world::World,
};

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
