//! Tests of multicast channels (03 §6.1, §6.2).

#![expect(
    clippy::disallowed_types,
    reason = "plain sockets probe loopback multicast before a driver is started"
)]

use std::{
    cell::RefCell,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket},
    rc::Rc,
    time::Duration,
};

use taranis_runtime::{
    sim::{Fate, OnWire, Settings},
    testing::{ports::free_ports, skip::left_out},
};
use taranis_transport::{
    client::ImageHandlers, command::ErrorCode, counters::SystemCounter, frame::Frame,
};

use crate::{
    groups::Group,
    harness::{OurDriver, until},
    loss::{STREAM, StreamFixture},
    refusals::refusals,
    world::{SECOND, World},
};

const FOUR: &str = "aeron:udp?endpoint=224.20.30.39:40456";
const SIX: &str = "aeron:udp?endpoint=[ff02::1:39]:40456";

/// Returns a simulation whose hosts have both IPv4 and IPv6 addresses.
fn world(settings: Settings, drivers: u8) -> World {
    let mut world = World::new(settings, drivers, |_| {});
    for (node, number) in world.drivers.iter().zip(1..) {
        let ips = [
            IpAddr::from([10, 0, 0, number]),
            Ipv6Addr::new(0xfd00, 0, 0, 0, 0, 0, 0, number.into()).into(),
        ];
        world.simulation.move_host(node.host, &ips);
    }
    world
}

#[test]
fn all_members_of_a_group_get_every_message_while_datagrams_are_lost() {
    for channel in [FOUR, SIX] {
        let mut settings = Settings::seeded(71);
        settings.link.loss_ppm = 50_000;
        let publish = format!("{channel}|fc=min,g:/3");
        let mut group = Group::over(world(settings, 4), &publish, |_| channel.to_owned());
        group.exchange(3_000, &[0, 1, 2]);
        let retransmits = group.world.counter(0, SystemCounter::RetransmitsSent);
        assert!(retransmits > 0);
        for driver in 0..4 {
            let invalid = group.world.counter(driver, SystemCounter::InvalidPackets);
            assert_eq!(invalid, 0);
        }
    }
}

/// The default flow control strategy for multicast is `max`, so a stalled receiver must not hold up
/// the stream (03 §3.3).
#[test]
fn a_multicast_stream_follows_its_fastest_receiver_by_default() {
    let mut group = Group::over(world(Settings::seeded(72), 3), FOUR, |_| FOUR.to_owned());
    group.exchange(10, &[0, 1]);
    // The second receiver stops reading from here on.
    group.exchange(2_000, &[0]);
}

/// When all receivers lose a datagram, only a few send a NAK. The others get the retransmission
/// before their random NAK delay ends (03 §4.8).
#[test]
fn few_of_many_members_ask_for_what_all_have_lost() {
    let publish = format!("{FOUR}|fc=min,g:/8");
    let mut group = Group::over(world(Settings::seeded(73), 9), &publish, |_| {
        FOUR.to_owned()
    });
    group.exchange(10, &[0, 1, 2, 3, 4, 5, 6, 7]);
    let (lost, mut number) = (Rc::new(RefCell::new(0)), 0);
    let count = Rc::clone(&lost);
    let wire = move |on_wire: &mut OnWire<'_>| match Frame::decode(on_wire.bytes) {
        Ok(Frame::Data(_)) => {
            number += 1;
            if number % 20 != 0 {
                return Fate::Pass;
            }
            *count.borrow_mut() += 1;
            Fate::Lose
        }
        _ => Fate::Pass,
    };
    group.world.simulation.set_wire(Some(Box::new(wire)));
    group.exchange(2_000, &[0, 1, 2, 3, 4, 5, 6, 7]);
    let naks_sent: i64 = (1..9)
        .map(|driver| group.world.counter(driver, SystemCounter::NakMessagesSent))
        .sum();
    let lost: i64 = *lost.borrow();
    assert!(lost > 0 && naks_sent > 0);
    assert!(
        naks_sent < 8 * lost / 2,
        "{naks_sent} NAKs of 8 for {lost} losses"
    );
}

/// Status messages go to the multicast control address, which is the data address plus one
/// (03 §6.1).
#[test]
fn members_answer_to_the_group_behind_the_senders() {
    let mut line = StreamFixture::open(world(Settings::seeded(74), 2), FOUR, FOUR);
    let answers = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&answers);
    let wire = move |on_wire: &mut OnWire<'_>| {
        if let Ok(Frame::StatusMessage(_)) = Frame::decode(on_wire.bytes) {
            seen.borrow_mut().push(on_wire.to);
        }
        Fate::Pass
    };
    line.world.simulation.set_wire(Some(Box::new(wire)));
    line.connected();
    line.exchange(100);
    let control: SocketAddr = "224.20.30.40:40456".parse().unwrap();
    let answers = answers.borrow();
    assert!(!answers.is_empty() && answers.iter().all(|to| *to == control));
}

#[test]
fn groups_that_share_a_port_are_separate_streams() {
    let other = "aeron:udp?endpoint=224.20.30.41:40456";
    let mut line = StreamFixture::open(world(Settings::seeded(75), 2), FOUR, FOUR);
    let non_member = line.world.drivers[1].aeron.clone();
    let non_member = non_member.async_add_subscription(other, STREAM, ImageHandlers::default());
    let mut non_member = line.world.answer(non_member.unwrap());
    line.connected();
    line.exchange(100);
    assert!(non_member.images().is_empty());
}

/// Spies and multi-destination subscriptions can read a multicast stream (04 §2.9, 03 §4.12).
#[test]
fn a_multicast_stream_is_read_by_spies_and_by_multi_destination_subscriptions() {
    let manual = "aeron:udp?control-mode=manual";
    let mut line = StreamFixture::open(world(Settings::seeded(78), 2), FOUR, manual);
    let added = line.subscription.async_add_destination(FOUR).unwrap();
    line.world.answer(added);
    let spy = line.world.drivers[0].aeron.clone();
    let channel = format!("aeron-spy:{FOUR}");
    let spy = spy.async_add_subscription(&channel, STREAM, ImageHandlers::default());
    let mut spy = line.world.answer(spy.unwrap());
    line.connected();
    line.exchange(10);
    line.world.until("the spy has read, too", |_| {
        (spy.poll(10, |_| {}) > 0).then_some(())
    });
    let removed = line.subscription.async_remove_destination(FOUR).unwrap();
    line.world.answer(removed);
    line.world.run_for(20 * SECOND);
    assert!(!line.publication.is_connected());
}

/// Multicast receivers detect the end of a stream and remove its image (03 §2.10, §4.9).
#[test]
fn a_groups_stream_ends_with_its_publication() {
    let mut line = StreamFixture::open(world(Settings::seeded(76), 2), FOUR, FOUR);
    line.connected();
    line.exchange(10);
    line.publication.close();
    line.world.run_for(20 * SECOND);
    assert!(line.subscription.images().is_empty());
}

/// A multicast channel needs an odd data address and an interface of the same IP family (04 §1.6,
/// §1.8).
#[test]
fn an_even_group_address_or_an_interface_of_another_family_is_refused() {
    let mut world = World::new(Settings::seeded(77), 1, |_| {});
    for (channel, text) in [
        (
            "aeron:udp?endpoint=224.20.30.38:40456",
            "Multicast data address must be odd",
        ),
        (
            "aeron:udp?endpoint=[ff02::1:39]:40456|interface=127.0.0.1",
            "could not find matching interface='127.0.0.1'",
        ),
    ] {
        for (code, refusal) in refusals(&mut world, channel) {
            assert_eq!(code, ErrorCode::GenericError);
            assert!(refusal.contains(text), "{refusal}");
        }
    }
}

#[test]
fn two_drivers_of_one_machine_are_members_of_one_group() {
    let groups = [
        IpAddr::from(Ipv4Addr::new(224, 20, 30, 43)),
        Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 0x43).into(),
    ];
    for channel in groups.into_iter().filter_map(group_of_this_machine) {
        let [sender, receiver] = ["group-sends", "group-receives"].map(OurDriver::start);
        let (mut sending, mut receiving) = (sender.client(), receiver.client());
        // The sender's own driver also subscribes to the group.
        let mut members = [&mut sending, &mut receiving]
            .map(|client| client.add_subscription(&channel, 1001).unwrap());
        let publish = format!("{channel}|fc=min,g:/2");
        let mut publication = sending.add_exclusive_publication(&publish, 1001).unwrap();
        let (mut offered, mut received) = (0_u32, [0_u32; 2]);
        until("all members have all messages", || {
            while offered < 5_000 && publication.offer(&offered.to_le_bytes()).is_ok() {
                offered += 1;
            }
            for (member, number) in members.iter_mut().zip(&mut received) {
                member.poll(64, |message| {
                    assert_eq!(message.payload, number.to_le_bytes());
                    *number += 1;
                });
            }
            (received == [5_000; 2]).then_some(())
        });
    }
}

/// Returns a multicast channel on the loopback interface, with a free port.
///
/// Calls [`left_out`] and returns `None` if that interface cannot carry the group, as in containers
/// without a multicast route.
pub(crate) fn group_of_this_machine(group: IpAddr) -> Option<String> {
    let port = free_ports(1)[0];
    let carried = carries(SocketAddr::new(group, port));
    if let Err(why) = carried {
        left_out(&format!("loopback carries no {group}: {why}"));
        return None;
    }
    let interface = match group {
        IpAddr::V4(_) => "localhost",
        IpAddr::V6(_) => "[::1]",
    };
    let endpoint = SocketAddr::new(group, port);
    Some(format!(
        "aeron:udp?endpoint={endpoint}|interface={interface}|term-length=1m"
    ))
}

/// Checks that a datagram sent to `group` over the loopback interface arrives. The sending socket
/// is bound to the loopback address, so the datagram goes nowhere else.
fn carries(group: SocketAddr) -> io::Result<()> {
    const LOOPBACK: u32 = 1;
    let (member, sender, to) = match group.ip() {
        IpAddr::V4(ip) => {
            let member = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, group.port()))?;
            member.join_multicast_v4(&ip, &Ipv4Addr::LOCALHOST)?;
            (member, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?, group)
        }
        IpAddr::V6(ip) => {
            let member = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, group.port()))?;
            member.join_multicast_v6(&ip, LOOPBACK)?;
            let to = SocketAddrV6::new(ip, group.port(), 0, LOOPBACK);
            (
                member,
                UdpSocket::bind((Ipv6Addr::LOCALHOST, 0))?,
                to.into(),
            )
        }
    };
    member.set_read_timeout(Some(Duration::from_secs(5)))?;
    sender.send_to(b"here", to)?;
    member.recv_from(&mut [0; 8]).map(drop)
}
