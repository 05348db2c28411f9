//! Tests of name resolution by gossip between drivers (03 §8.3).

use std::cell::Cell;

use taranis_runtime::{
    sim::Settings,
    testing::{FreshDir, free_ports, peer::Peer},
};
use taranis_transport::{
    client::ImageHandlers,
    counters::{SystemCounter, type_id},
    driver::{DriverSettings, NameResolver},
};

use crate::{
    harness::{OurDriver, TIMEOUT, answer, until},
    refusals::recorded,
    rows::{InteropRun, SEED},
    world::{Node, SECOND, World},
};

const STREAM: i32 = 1001;

/// Returns a simulation of gossiping drivers, each with the previous one as its bootstrap
/// neighbour.
pub(crate) fn world(seed: u64, drivers: u8) -> World {
    let number = Cell::new(0);
    let change = |settings: &mut DriverSettings| {
        number.set(number.get() + 1);
        settings.event_log = Some("admin".to_owned());
        settings.name_resolver_supplier = NameResolver::Driver;
        settings.resolver_name = Some(format!("name{}", number.get()));
        settings.resolver_interface = Some("0.0.0.0:8050".to_owned());
        let before = number.get() - 1;
        settings.resolver_bootstrap_neighbor = (before > 0).then(|| format!("driver{before}:8050"));
    };
    World::new(Settings::seeded(seed), drivers, change)
}

/// Returns the value and label of the first counter of type `wanted`.
fn shown(node: &Node, wanted: i32) -> (i64, String) {
    let mut counters = node.aeron.counters().iter();
    let counter = counters.find(|one| one.type_id() == wanted).unwrap();
    (counter.value(), counter.label())
}

#[test]
fn drivers_find_each_other_by_gossiped_names() {
    let mut world = world(91, 3);
    world.until("everybody knows everybody", |nodes| {
        let knows_two = |node| {
            shown(node, type_id::RESOLVER_NEIGHBORS).0 == 2
                && shown(node, type_id::RESOLVER_CACHE).0 == 2
        };
        nodes.iter().all(knows_two).then_some(())
    });
    assert!(world.drivers[0].now_ns() < 6 * SECOND);
    let (_, label) = shown(&world.drivers[0], type_id::RESOLVER_NEIGHBORS);
    assert_eq!(label, "Resolver neighbors: bound 0.0.0.0:8050");
    let (is_there, label) = shown(&world.drivers[1], type_id::RESOLVER_BOOTSTRAP);
    assert_eq!(
        label,
        "Bootstrap neighbor: name=driver1:8050 resolved=10.0.0.1:8050"
    );
    assert_eq!(is_there, 1);

    // The first driver can know the third only through gossip.
    let aeron = &world.drivers[2].aeron;
    let channel = "aeron:udp?endpoint=name3:20000";
    let subscription = aeron.async_add_subscription(channel, STREAM, ImageHandlers::default());
    let mut subscription = world.answer(subscription.unwrap());
    let publication = world.drivers[0]
        .aeron
        .async_add_publication(channel, STREAM);
    let publication = world.answer(publication.unwrap());
    world.until("they are connected", |_| {
        (publication.is_connected() && subscription.is_connected()).then_some(())
    });
    assert_eq!(world.counter(0, SystemCounter::Errors), 0);
}

/// A driver that moves announces its name from the new address, and its peers follow it there.
#[test]
fn a_driver_that_moved_is_followed_by_its_name() {
    let mut world = world(92, 2);
    let channel = "aeron:udp?endpoint=name2:20000";
    let aeron = &world.drivers[1].aeron;
    let anywhere = "aeron:udp?endpoint=0.0.0.0:20000";
    let subscription = aeron.async_add_subscription(anywhere, STREAM, ImageHandlers::default());
    let mut subscription = world.answer(subscription.unwrap());
    world.until("the first knows the second", |nodes| {
        (shown(&nodes[0], type_id::RESOLVER_CACHE).0 == 1).then_some(())
    });
    let publication = world.drivers[0]
        .aeron
        .async_add_publication(channel, STREAM);
    let publication = world.answer(publication.unwrap());
    world.until("they are connected", |_| {
        publication.is_connected().then_some(())
    });
    let host = world.drivers[1].host;
    world.simulation.move_host(host, &[[10, 0, 0, 22].into()]);
    world.until("it is missed", |_| {
        (!publication.is_connected()).then_some(())
    });
    world.until("it is found again", |_| {
        (publication.is_connected() && subscription.is_connected()).then_some(())
    });
    assert_eq!(world.counter(0, SystemCounter::ResolutionChanges), 1);
}

/// A malformed or unresolvable bootstrap neighbour is logged, but does not stop the driver.
#[test]
fn malformed_or_unresolvable_bootstrap_neighbours_are_reported() {
    let change = |settings: &mut DriverSettings| {
        settings.resolver_name = Some("alone".to_owned());
        settings.resolver_interface = Some("10.0.0.1:8050".to_owned());
        settings.resolver_bootstrap_neighbor = Some("just:wrong,nowhere.test:8050".to_owned());
    };
    let mut world = World::new(Settings::seeded(93), 1, change);
    world.run_for(30 * SECOND);
    let lines = recorded(&world, 0);
    let [(1, slip), (1, unknown)] = &lines[..] else {
        panic!("{lines:?}");
    };
    assert!(slip.contains("`just:wrong` is ignored"), "{slip}");
    assert!(unknown.contains("host=(nowhere.test)"), "{unknown}");
}

#[test]
fn a_driver_that_cannot_bind_its_resolver_interface_stops_and_names_it() {
    let change = |settings: &mut DriverSettings| {
        settings.resolver_name = Some("stray".to_owned());
        settings.resolver_interface = Some("10.0.0.99:8050".to_owned());
    };
    let mut world = World::new(Settings::seeded(94), 1, change);
    world.simulation.run_for(SECOND);
    let faults = format!("{:?}", world.simulation.take_faults());
    assert!(
        faults.contains("resolver_interface 10.0.0.99:8050"),
        "{faults}"
    );
}

/// Each driver sends to the other by the name that it learned through gossip.
#[test]
fn a_java_driver_and_ours_know_each_other_by_name() {
    let [theirs, own] = free_ports(2)[..] else {
        panic!("two were asked for");
    };
    let fresh = FreshDir::in_shm("java-gossip");
    let dir = fresh.join("driver");
    let interface = format!("resolver-interface=127.0.0.1:{theirs}");
    let arguments = [dir.to_str().unwrap(), "resolver-name=java", &interface];
    let Some(mut java) = Peer::java("tests/peers/DriverPeer.java", &arguments) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    let driver = OurDriver::start_with("java-gossip-ours", |settings| {
        settings.resolver_name = Some("ours".to_owned());
        settings.resolver_interface = Some(format!("127.0.0.1:{own}"));
        settings.resolver_bootstrap_neighbor = Some(format!("localhost:{theirs}"));
    });
    let mut client = driver.client();
    until(
        "the Java driver has told its name, having heard ours",
        || {
            let mut counters = client.aeron().counters().iter();
            let names = counters.find(|one| one.type_id() == type_id::RESOLVER_CACHE);
            names.filter(|one| one.value() == 1).map(drop)
        },
    );

    let row = InteropRun::begin(1_000);
    let (count, anywhere) = (row.count, "aeron:udp?endpoint=127.0.0.1:0|term-length=1m");
    java.send(&format!("subscribe {anywhere} 1001 {count} {SEED}"))
        .unwrap();
    let channel = answer(&mut java, "SUBSCRIBED").replace("127.0.0.1", "java");
    let mut publication = client.add_exclusive_publication(&channel, 1001).unwrap();
    let bytes = row.send(|message| publication.offer(message));
    assert_eq!(answer(&mut java, "RECEIVED"), format!("{count} {bytes}"));

    let mut subscription = client.add_subscription(anywhere, 1002).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let channel = channel.replace("127.0.0.1", "ours");
    java.send(&format!("publish {channel} 1002 {count} {SEED}"))
        .unwrap();
    let bytes = row.read(&mut subscription);
    assert_eq!(answer(&mut java, "PUBLISHED"), format!("{count} {bytes}"));
}
