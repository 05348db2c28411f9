//! Tests of hostname resolution, and of re-resolution when a peer moves (03 §8).

use std::net::{IpAddr, Ipv6Addr};

use taranis_runtime::sim::{Delay, Settings};
use taranis_transport::{
    client::{ExclusivePublication, ImageHandlers, Subscription},
    counters::{ChannelKey, SystemCounter, type_id},
    driver::{DriverSettings, NameResolver},
};

use crate::{
    refusals::recorded,
    world::{SECOND, World},
};

const STREAM: i32 = 1001;
const NAME: &str = "peer.test";

/// Returns the IP address of a driver's host.
fn address(driver: usize) -> IpAddr {
    [10, 0, 0, driver as u8 + 1].into()
}

/// A hostname with both IPv4 and IPv6 addresses resolves to its first IPv4 address. Many systems
/// list `::1` first for `localhost`, whereas other drivers use the IPv4 address.
#[test]
fn a_name_with_ipv4_and_ipv6_addresses_resolves_to_its_first_ipv4_address() {
    let mut world = World::new(Settings::seeded(81), 1, |_| {});
    let six = IpAddr::from(Ipv6Addr::LOCALHOST);
    let (first, second) = ([127, 0, 0, 1].into(), [10, 0, 0, 1].into());
    for (name, addresses, bound) in [
        ("both.test", &[six, first, second][..], "127.0.0.1:20000"),
        ("six.test", &[six], "[::1]:20000"),
    ] {
        world.simulation.set_name(name, addresses);
        let channel = format!("aeron:udp?endpoint={name}:20000");
        let subscription = subscribe(&mut world, 0, &channel);
        assert_eq!(subscription.local_socket_addresses(), [bound]);
    }
}

pub(crate) fn subscribe(world: &mut World, driver: usize, channel: &str) -> Subscription {
    let aeron = &world.drivers[driver].aeron;
    let pending = aeron.async_add_subscription(channel, STREAM, ImageHandlers::default());
    world.answer(pending.unwrap())
}

pub(crate) fn publish(world: &mut World, driver: usize, channel: &str) -> ExclusivePublication {
    let aeron = &world.drivers[driver].aeron;
    let pending = aeron.async_add_exclusive_publication(channel, STREAM);
    world.answer(pending.unwrap())
}

/// Offers messages until one arrives, because data sent to a peer's old address is lost.
pub(crate) fn pass(
    world: &mut World,
    publication: &mut ExclusivePublication,
    to: &mut Subscription,
) {
    let text = publication.session_id().to_string();
    world.until("a message arrives", |_| {
        let (_, mut has_arrived) = (publication.offer(text.as_bytes()), false);
        to.poll(10, |message| {
            has_arrived |= message.payload == text.as_bytes()
        });
        has_arrived.then_some(())
    });
}

/// Returns a simulation of three drivers in which `NAME` resolves to the second.
fn world(seed: u64) -> World {
    let mut world = World::new(Settings::seeded(seed), 3, |_| {});
    world.simulation.set_name(NAME, &[address(1)]);
    world
}

/// Returns how often re-resolution has changed an address on the first driver.
fn changes(world: &World) -> i64 {
    world.counter(0, SystemCounter::ResolutionChanges)
}

/// The name is re-resolved after 5 s without a status message, and no sooner (03 §2.11).
#[test]
fn a_publication_follows_the_name_of_its_receiver() {
    let mut world = world(82);
    let mut first = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    let mut publication = publish(&mut world, 0, &format!("aeron:udp?endpoint={NAME}:20000"));
    pass(&mut world, &mut publication, &mut first);

    let mut second = subscribe(&mut world, 2, "aeron:udp?endpoint=10.0.0.3:20000");
    world.simulation.set_name(NAME, &[address(2)]);
    world.run_for(10 * SECOND);
    assert_eq!(changes(&world), 0, "somebody who answers is not left");
    pass(&mut world, &mut publication, &mut first);

    drop(first);
    let since_ns = world.drivers[0].now_ns();
    pass(&mut world, &mut publication, &mut second);
    let took_ns = world.drivers[0].now_ns() - since_ns;
    assert!((5 * SECOND..8 * SECOND).contains(&took_ns), "{took_ns}");
    assert_eq!(changes(&world), 1);
}

/// The timeout that triggers re-resolution belongs to the endpoint, not to a publication. An
/// application that keeps replacing its publication therefore still finds its receiver.
#[test]
fn new_publications_do_not_delay_the_re_resolution_of_an_endpoint() {
    let mut world = world(90);
    world.simulation.set_name(NAME, &[[10, 0, 0, 77].into()]);
    let mut subscription = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    let channel = format!("aeron:udp?endpoint={NAME}:20000");
    let mut tries = vec![publish(&mut world, 0, &channel)];
    world.simulation.set_name(NAME, &[address(1)]);
    while !subscription.is_connected() {
        assert!(world.drivers[0].now_ns() < 10 * SECOND);
        tries.push(publish(&mut world, 0, &channel));
        tries.remove(0);
        world.run_for(SECOND);
    }
}

#[test]
fn a_destination_follows_the_name_of_its_receiver() {
    let mut world = world(83);
    let mut first = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    let mut publication = publish(&mut world, 0, "aeron:udp?control-mode=manual");
    let destination = format!("aeron:udp?endpoint={NAME}:20000");
    let added = publication.async_add_destination(&destination);
    world.answer(added.unwrap());
    pass(&mut world, &mut publication, &mut first);

    let mut second = subscribe(&mut world, 2, "aeron:udp?endpoint=10.0.0.3:20000");
    world.simulation.set_name(NAME, &[address(2)]);
    drop(first);
    pass(&mut world, &mut publication, &mut second);
    assert_eq!(changes(&world), 1);

    // The destination is removed by its hostname, whatever that resolves to now.
    world.simulation.set_name(NAME, &[address(1)]);
    let removed = publication.async_remove_destination(&destination);
    world.answer(removed.unwrap());
    world.until("nobody listens", |_| {
        (!publication.is_connected()).then_some(())
    });
}

/// The hostname in `control` is re-resolved, both for a subscription's channel and for an added
/// destination.
#[test]
fn a_subscription_follows_the_name_of_its_sender() {
    let channel =
        format!("aeron:udp?endpoint=10.0.0.1:20000|control={NAME}:21000|control-mode=dynamic");
    for is_manual in [false, true] {
        let mut world = world(84);
        let mut subscription = if is_manual {
            let subscription = subscribe(&mut world, 0, "aeron:udp?control-mode=manual");
            let added = subscription.async_add_destination(&channel);
            world.answer(added.unwrap());
            subscription
        } else {
            subscribe(&mut world, 0, &channel)
        };
        for (sender, expected) in [(1, 0), (2, 1)] {
            let host = address(sender);
            world.simulation.set_name(NAME, &[host]);
            let control = format!("aeron:udp?control={host}:21000|control-mode=dynamic");
            let mut publication = publish(&mut world, sender, &control);
            pass(&mut world, &mut publication, &mut subscription);
            assert_eq!(changes(&world), expected);
        }
    }
}

/// The former machine goes on sending another stream, or another session of the same one.
#[test]
fn only_its_own_streams_keep_a_subscription_at_an_address() {
    let cast = |driver| {
        format!(
            "aeron:udp?control={}:21000|control-mode=dynamic",
            address(driver)
        )
    };
    let named = format!("aeron:udp?endpoint=10.0.0.1:20000|control={NAME}:21000");
    for case in 0..8 {
        let [is_manual, is_other_session, is_busy] = [1, 2, 4].map(|bit| case & bit != 0);
        let mut world = world(100 + case);
        let (other_stream, filter) = match is_other_session {
            true => (STREAM, "|session-id=5"),
            false => (STREAM + 1, ""),
        };
        let mut other = world.publish(1, &cast(1), other_stream);
        let mut its_reader = world.subscribe(1, &cast(1), other_stream);
        let mut subscription = if is_manual {
            let manual = subscribe(
                &mut world,
                0,
                &format!("aeron:udp?control-mode=manual{filter}"),
            );
            world.answer(manual.async_add_destination(&named).unwrap());
            manual
        } else {
            subscribe(&mut world, 0, &format!("{named}{filter}"))
        };
        let mut first = publish(&mut world, 1, &format!("{}{filter}", cast(1)));
        pass(&mut world, &mut first, &mut subscription);
        world.simulation.set_name(NAME, &[address(2)]);
        world.run_for(8 * SECOND);
        assert_eq!(changes(&world), 0, "an idle stream is still a stream");

        drop(first);
        let mut moved = publish(&mut world, 2, &format!("{}{filter}", cast(2)));
        let deadline_ns = world.simulation.now_ns() + 20 * SECOND;
        while !moved.is_connected() {
            assert!(world.simulation.now_ns() < deadline_ns, "case {case}");
            if is_busy {
                other.offer(b"other").unwrap();
                its_reader.poll(10, |_| {});
            }
            subscription.poll(100, |_| {});
            world.run_for(SECOND / 10);
        }
        pass(&mut world, &mut moved, &mut subscription);
    }
}

/// The former machine goes on announcing a subscription to another stream.
#[test]
fn only_its_own_streams_keep_a_publication_at_an_address() {
    let named = format!("aeron:udp?endpoint={NAME}:20000");
    for is_manual in [false, true] {
        let mut world = world(96);
        let old = "aeron:udp?endpoint=10.0.0.2:20000|control=10.0.0.1:21000";
        let _other = world.subscribe(1, old, STREAM + 1);
        let mut first = subscribe(&mut world, 1, old);
        let mut publication = if is_manual {
            let manual = "aeron:udp?control=10.0.0.1:21000|control-mode=manual";
            let publication = publish(&mut world, 0, manual);
            world.answer(publication.async_add_destination(&named).unwrap());
            publication
        } else {
            publish(&mut world, 0, &format!("{named}|interface=10.0.0.1:21000"))
        };
        pass(&mut world, &mut publication, &mut first);

        let mut second = subscribe(&mut world, 2, "aeron:udp?endpoint=10.0.0.3:20000");
        world.simulation.set_name(NAME, &[address(2)]);
        drop(first);
        pass(&mut world, &mut publication, &mut second);
    }
}

/// A channel can share an endpoint by tag even if its hostname resolves to a different address than
/// when the endpoint was created.
#[test]
fn an_endpoint_whose_name_resolves_to_a_new_address_is_found_by_its_tag() {
    let mut world = world(89);
    let named = format!("aeron:udp?endpoint={NAME}:20000|tags=7");
    let mut publication = publish(&mut world, 0, &named);
    let control = format!("control={NAME}:21000|control-mode=dynamic|tags=8");
    let listening = format!("aeron:udp?endpoint=10.0.0.1:20000|{control}");
    let mut subscription = subscribe(&mut world, 0, &listening);
    world.simulation.set_name(NAME, &[address(2)]);
    let mut there = subscribe(&mut world, 2, "aeron:udp?endpoint=10.0.0.3:20000");
    let mut from_there = publish(
        &mut world,
        2,
        "aeron:udp?control=10.0.0.3:21000|control-mode=dynamic",
    );
    pass(&mut world, &mut publication, &mut there);
    pass(&mut world, &mut from_there, &mut subscription);
    assert_eq!(changes(&world), 2);
    for channel in [&named, "aeron:udp?tags=7"] {
        publish(&mut world, 0, channel);
    }
    for channel in [&listening, "aeron:udp?tags=8"] {
        subscribe(&mut world, 0, channel);
    }
}

/// A destination with an unresolvable name is still added, and gets data once the name resolves
/// (03 §2.11).
#[test]
fn a_destination_without_an_address_is_found_later() {
    let mut world = world(85);
    world.simulation.set_name(NAME, &[]);
    let mut subscription = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    let mut publication = publish(&mut world, 0, "aeron:udp?control-mode=manual");
    let destination = format!("aeron:udp?endpoint={NAME}:20000");
    let added = publication.async_add_destination(&destination);
    world.answer(added.unwrap());
    world.run_for(10 * SECOND);
    assert!(!publication.is_connected());

    world.simulation.set_name(NAME, &[address(1)]);
    pass(&mut world, &mut publication, &mut subscription);
    assert_eq!(changes(&world), 1);
}

/// A name that no longer resolves keeps its address. The failure is logged once until the name
/// resolves again (03 §8.5).
#[test]
fn a_lost_name_is_reported_once_and_blocks_no_other_stream() {
    let mut settings = Settings::seeded(86);
    settings.unknown_name = Delay::between(10 * SECOND, 10 * SECOND + 1);
    let mut world = World::new(settings, 3, |_| {});
    world.simulation.set_name(NAME, &[address(1)]);
    world.simulation.set_name("other.test", &[address(2)]);
    let mut subscription = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    let mut publication = publish(&mut world, 0, &format!("aeron:udp?endpoint={NAME}:20000"));
    let other = "aeron:udp?endpoint=other.test:20000";
    let _other = publish(&mut world, 0, other);
    pass(&mut world, &mut publication, &mut subscription);

    drop(subscription);
    for times in 1..3 {
        world.simulation.set_name(NAME, &[]);
        world.run_for(20 * SECOND);
        let lines = recorded(&world, 0);
        let [(count, line)] = &lines[..] else {
            panic!("{lines:?}");
        };
        assert!(line.contains(&format!("endpoint={NAME}:20000")), "{line}");
        assert_eq!(
            (*count, world.counter(0, SystemCounter::Errors)),
            (times, times.into())
        );
        // A slow lookup of the unresolvable name is in progress most of the time, but must not
        // delay other publications.
        for _ in 0..4 {
            let requested_ns = world.drivers[0].now_ns();
            let _again = publish(&mut world, 0, other);
            let took_ns = world.drivers[0].now_ns() - requested_ns;
            assert!(took_ns < SECOND, "{took_ns}");
            world.run_for(7 * SECOND);
        }
        world.simulation.set_name(NAME, &[address(1)]);
        world.run_for(25 * SECOND);
    }
    let mut subscription = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    pass(&mut world, &mut publication, &mut subscription);
    assert_eq!(changes(&world), 0);
    assert!(world.counter(0, SystemCounter::NameResolverMaxTime) >= 10 * SECOND as i64);
    assert!(world.counter(0, SystemCounter::NameResolverTimeThresholdExceeded) > 4);
}

/// An interval of 0 disables re-resolution, so an unresolvable destination is rejected (03 §2.1).
#[test]
fn an_interval_of_zero_disables_re_resolution() {
    let once = |settings: &mut DriverSettings| settings.reresolution_check_interval.0 = 0;
    let mut world = World::new(Settings::seeded(87), 1, once);
    world.simulation.set_name(NAME, &[address(1)]);
    let _publication = publish(&mut world, 0, &format!("aeron:udp?endpoint={NAME}:20000"));
    world.simulation.set_name(NAME, &[address(2)]);
    world.run_for(20 * SECOND);
    assert_eq!(changes(&world), 0);

    let publication = publish(&mut world, 0, "aeron:udp?control-mode=manual");
    let added = publication.async_add_destination("aeron:udp?endpoint=nowhere.test:20000");
    let mut added = added.unwrap();
    let refusal = world.until("a refusal", |_| added.poll().err());
    assert!(
        refusal.to_string().contains("endpoint=nowhere.test:20000"),
        "{refusal}"
    );
}

/// The `csv_table` resolver has two hosts and a counter for each name. The counter's value selects
/// the host to which the name resolves (03 §8.4).
#[test]
fn the_csv_table_resolver_selects_the_host_by_its_counter() {
    let with_table = |settings: &mut DriverSettings| {
        settings.name_resolver_supplier = NameResolver::CsvTable;
        settings.name_resolver_init_args = Some(format!("{NAME},10.0.0.2,10.0.0.3|"));
    };
    let mut world = World::new(Settings::seeded(88), 3, with_table);
    let counters = world.drivers[0].aeron.counters();
    let entry = counters
        .iter()
        .find(|one| one.type_id() == type_id::NAME_ENTRY);
    let entry = entry.unwrap();
    let label = format!(
        "NameEntry{{name='{NAME}', initialResolutionHost='10.0.0.2', reResolutionHost='10.0.0.3'}}"
    );
    assert_eq!(entry.label(), label);
    let channel = NAME.as_bytes();
    assert_eq!(entry.key(), ChannelKey { channel }.encode());
    let choice = world.cnc(0).counter_value(entry.id()).unwrap();

    let channel = format!("aeron:udp?endpoint={NAME}:20000");
    let mut subscriptions = [(1, "10.0.0.2"), (2, "10.0.0.3")]
        .map(|(at, host)| subscribe(&mut world, at, &format!("aeron:udp?endpoint={host}:20000")));
    choice.store_release(-1);
    let aeron = &world.drivers[0].aeron;
    let mut refused = aeron.async_add_publication(&channel, STREAM).unwrap();
    let refusal = world
        .until("a refusal", |_| refused.poll().err())
        .to_string();
    assert!(
        refusal.contains(&format!("Unable to resolve host=({NAME}): (forced)")),
        "{refusal}"
    );

    choice.store_release(0);
    let mut publication = publish(&mut world, 0, &channel);
    pass(&mut world, &mut publication, &mut subscriptions[0]);
    choice.store_release(1);
    let [first, mut second] = subscriptions;
    drop(first);
    pass(&mut world, &mut publication, &mut second);
    assert_eq!(changes(&world), 1);
}

#[test]
fn a_slow_name_does_not_delay_the_re_resolution_of_another() {
    let mut settings = Settings::seeded(91);
    settings.unknown_name = Delay::between(30 * SECOND, 30 * SECOND + 1);
    let mut world = World::new(settings, 2, |_| {});
    let [_absent, mut publication] = ["absent.test", NAME].map(|name| {
        world.simulation.set_name(name, &[address(8)]);
        publish(&mut world, 0, &format!("aeron:udp?endpoint={name}:20000"))
    });
    world.simulation.set_name("absent.test", &[]);
    world.run_for(8 * SECOND);
    let mut subscription = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    world.simulation.set_name(NAME, &[address(1)]);
    pass(&mut world, &mut publication, &mut subscription);
    assert!(world.drivers[0].now_ns() < 11 * SECOND);
}

/// Subscribes to the same port on the second and the third driver.
fn subscribe_both(world: &mut World) -> [Subscription; 2] {
    [1, 2].map(|at| {
        let channel = format!("aeron:udp?endpoint={}:20000", address(at));
        subscribe(world, at, &channel)
    })
}

/// Makes `NAME` resolve to the third driver, and checks that the publication arrives there soon.
fn follows_soon(world: &mut World, publication: &mut ExclusivePublication, to: &mut Subscription) {
    world.simulation.set_name(NAME, &[address(2)]);
    let since_ns = world.drivers[0].now_ns();
    pass(world, publication, to);
    let took_ns = world.drivers[0].now_ns() - since_ns;
    assert!(took_ns < 3 * SECOND, "{took_ns}");
}

#[test]
fn follow_name_leaves_a_receiver_that_answers_at_a_stale_address() {
    let channel = format!("aeron:udp?endpoint={NAME}:20000|follow-name=true");
    for is_manual in [false, true] {
        let mut world = world(92);
        let [mut wrong, mut right] = subscribe_both(&mut world);
        let mut publication = if is_manual {
            let publication = publish(&mut world, 0, "aeron:udp?control-mode=manual");
            world.answer(publication.async_add_destination(&channel).unwrap());
            publication
        } else {
            publish(&mut world, 0, &channel)
        };
        pass(&mut world, &mut publication, &mut wrong);
        // Neither a further address nor a failed lookup is a reason to leave, or to report.
        for addresses in [&[address(2), address(1)][..], &[]] {
            world.simulation.set_name(NAME, addresses);
            world.run_for(2 * SECOND);
        }
        assert_eq!((changes(&world), recorded(&world, 0)), (0, vec![]));
        follows_soon(&mut world, &mut publication, &mut right);
    }
}

#[test]
fn follow_name_holds_on_an_endpoint_that_a_channel_without_it_has_opened() {
    let (mut world, plain) = (world(92), format!("aeron:udp?endpoint={NAME}:20000"));
    let [mut wrong, mut right] = subscribe_both(&mut world);
    let _first = publish(&mut world, 0, &plain);
    let mut publication = publish(&mut world, 0, &format!("{plain}|follow-name=true"));
    pass(&mut world, &mut publication, &mut wrong);
    follows_soon(&mut world, &mut publication, &mut right);
}

#[test]
fn a_publication_leaves_a_receiver_that_has_taken_over_the_address_of_its_own() {
    let mut world = World::new(Settings::seeded(93), 4, |_| {});
    world.simulation.set_name(NAME, &[address(1)]);
    let [mut first, mut moved] = subscribe_both(&mut world);
    let mut publication = publish(&mut world, 0, &format!("aeron:udp?endpoint={NAME}:20000"));
    pass(&mut world, &mut publication, &mut first);
    world.stop(1);
    for (driver, addresses) in [(1, &[][..]), (3, &[address(1)])] {
        let host = world.drivers[driver].host;
        world.simulation.move_host(host, addresses);
    }
    let mut other_subscription = subscribe(&mut world, 3, "aeron:udp?endpoint=10.0.0.2:20000");
    pass(&mut world, &mut publication, &mut other_subscription);
    follows_soon(&mut world, &mut publication, &mut moved);
}

#[test]
fn a_new_publication_does_not_inherit_a_stale_address_at_which_a_receiver_answers() {
    let mut world = world(94);
    let [mut first, mut second] = subscribe_both(&mut world);
    let channel = format!("aeron:udp?endpoint={NAME}:20000");
    let mut old = publish(&mut world, 0, &channel);
    world.run_for(2 * SECOND);
    world.simulation.set_name(NAME, &[address(2), address(1)]);
    let alike = publish(&mut world, 0, &channel);
    assert_eq!(alike.local_socket_addresses(), old.local_socket_addresses());
    world.simulation.set_name(NAME, &[address(2)]);
    let mut new = publish(&mut world, 0, &channel);
    follows_soon(&mut world, &mut new, &mut second);
    pass(&mut world, &mut old, &mut first);
}

#[test]
fn a_publication_to_a_name_reports_the_address_that_it_sends_from() {
    let mut world = world(95);
    let mut subscription = subscribe(&mut world, 1, "aeron:udp?endpoint=10.0.0.2:20000");
    let mut publication = publish(&mut world, 0, &format!("aeron:udp?endpoint={NAME}:20000"));
    pass(&mut world, &mut publication, &mut subscription);
    let image = subscription.image_by_session_id(publication.session_id());
    let source = image.unwrap().info().source_identity().to_owned();
    assert_eq!(publication.local_socket_addresses(), [source]);
}
