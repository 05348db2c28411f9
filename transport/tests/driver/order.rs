//! Tests that a slow lookup delays only the commands that depend on it, and that any other slow
//! command delays only its own client.

use taranis_runtime::sim::{Delay, Settings};
use taranis_transport::{
    client::{Handlers, ImageHandlers},
    command::CommandBody,
    counters::{SystemCounter, type_id},
};

use crate::{
    loss::{CHANNEL, STREAM},
    names::{publish, subscribe},
    world::{MS, SECOND, World},
};

const CLIENT: i64 = 999;
const SLOW: &str = "aeron:udp?endpoint=slow.test:20000";
const HERE: &str = "aeron:udp?endpoint=here.test:20000";
const COUNTER: CommandBody<'_> = CommandBody::AddCounter {
    type_id: 1001,
    key: b"",
    label: b"",
};

/// Returns a simulation in which the lookup of any name but `here.test` takes a second.
fn slow_names() -> World {
    let mut settings = Settings::seeded(116);
    settings.unknown_name = Delay::between(SECOND, SECOND + 1);
    let mut world = World::new(settings, 1, |_| {});
    world
        .simulation
        .set_name("here.test", &[[10, 0, 0, 1].into()]);
    world
}

/// Lets the lookup of `slow.test` that is in progress succeed, and waits for it.
fn end_slow_lookup(world: &mut World) {
    world
        .simulation
        .set_name("slow.test", &[[10, 0, 0, 1].into()]);
    world.run_for(SECOND + 100 * MS);
}

fn add_publication(world: &World, channel: &str) -> i64 {
    let stream_id = STREAM;
    let add = CommandBody::AddExclusivePublication { stream_id, channel };
    world.command(0, CLIENT, add)
}

/// Returns the values of the driver's counters of one type.
fn values(world: &World, type_id: i32) -> Vec<i64> {
    let counters = world.drivers[0].aeron.counters().iter();
    let of_type = counters.filter(|one| one.type_id() == type_id);
    of_type.map(|one| one.value()).collect()
}

fn granted(world: &World) -> Vec<i64> {
    let counters = world.drivers[0].aeron.counters().iter();
    counters
        .filter(|one| one.type_id() == 1001)
        .map(|one| one.registration_id())
        .collect()
}

#[test]
fn a_slow_name_delays_only_the_commands_that_need_it() {
    let mut world = slow_names();
    add_publication(&world, SLOW);
    let correlation_ids: Vec<_> = (0..3).map(|_| world.command(0, CLIENT, COUNTER)).collect();
    add_publication(&world, HERE);
    publish(&mut world, 0, HERE);
    world.run_for(50 * MS);
    assert!(world.drivers[0].now_ns() < 200 * MS);
    assert_eq!(
        (granted(&world), world.log_buffers(0)),
        (correlation_ids, 2)
    );
    world.run_for(SECOND);
    assert_eq!(world.counter(0, SystemCounter::Errors), 1);
    assert_eq!(world.counter(0, SystemCounter::FreeFails), 0);
}

#[test]
fn a_name_that_has_resolved_before_overtakes_any_number_of_slow_ones() {
    let mut world = slow_names();
    subscribe(&mut world, 0, HERE);
    for number in 0..1_100 {
        add_publication(&world, &format!("aeron:udp?endpoint=slow{number}.test:1"));
    }
    publish(&mut world, 0, HERE);
    assert!(world.drivers[0].now_ns() < 500 * MS);
}

#[test]
fn a_command_waits_for_the_slow_one_that_it_refers_to() {
    let mut world = slow_names();
    let removed = add_publication(&world, &format!("{SLOW}|linger=0"));
    let remove = CommandBody::RemovePublication {
        registration_id: removed,
        revoke: false,
    };
    world.command(0, CLIENT, remove);
    add_publication(&world, "aeron:udp?endpoint=slow.test:20001|tags=7,8");
    add_publication(&world, "aeron:udp?tags=7");
    add_publication(&world, &format!("{CHANNEL}|session-id=tag:8"));
    let counter = world.command(0, CLIENT, COUNTER);
    world.run_for(100 * MS);
    assert_eq!((granted(&world), world.log_buffers(0)), (vec![counter], 0));
    end_slow_lookup(&mut world);
    world.run_for(5 * SECOND);
    assert_eq!(world.counter(0, SystemCounter::Errors), 0);
    assert_eq!(world.log_buffers(0), 3);
}

#[test]
fn only_the_commands_for_one_destination_wait_for_each_other() {
    for removed in [SLOW, "aeron:udp?endpoint=10.0.0.1:20000"] {
        let mut world = slow_names();
        let publication = publish(&mut world, 0, "aeron:udp?control-mode=manual");
        let slow = publication.async_add_destination(SLOW).unwrap();
        let mut removal = publication.async_remove_destination(removed).unwrap();
        let other = publication.async_add_destination("aeron:udp?endpoint=here.test:20001");
        world.answer(other.unwrap());
        assert!(world.drivers[0].now_ns() < 200 * MS);
        assert!(removal.poll().unwrap().is_none());
        end_slow_lookup(&mut world);
        world.answer(slow);
        world.answer(removal);
        assert_eq!(values(&world, type_id::MDC_DESTINATIONS), [1]);
    }
}

#[test]
fn a_subscription_frees_its_port_while_one_of_its_destinations_is_looked_up() {
    let mut world = slow_names();
    let subscription = subscribe(&mut world, 0, "aeron:udp?control-mode=manual");
    world.answer(subscription.async_add_destination(HERE).unwrap());
    let _slow = subscription.async_add_destination(SLOW).unwrap();
    drop(subscription);
    subscribe(&mut world, 0, HERE);
    assert!(world.drivers[0].now_ns() < 500 * MS);
    end_slow_lookup(&mut world);
    assert_eq!(world.counter(0, SystemCounter::Errors), 0);
}

#[test]
fn a_client_closes_without_waiting_for_its_lookups() {
    let mut world = slow_names();
    world.command(0, CLIENT, COUNTER);
    add_publication(&world, SLOW);
    world.command(0, CLIENT, CommandBody::ClientClose);
    world.run_for(100 * MS);
    assert_eq!(granted(&world), [0_i64; 0]);
    end_slow_lookup(&mut world);
    assert_eq!(world.log_buffers(0), 0);
    assert_eq!(world.counter(0, SystemCounter::FreeFails), 0);
}

#[test]
fn commands_beyond_the_limit_of_deferred_ones_keep_their_order() {
    let mut world = slow_blocking_ops();
    add_publication(&world, "aeron:ipc?term-length=64k");
    let add = |_| world.command(0, CLIENT, COUNTER);
    let correlation_ids: Vec<_> = (0..1_100).map(add).collect();
    world.run_for(100 * MS);
    assert_eq!(granted(&world), [0_i64; 0]);
    world.run_for(2 * SECOND);
    assert_eq!(granted(&world), correlation_ids);
}

fn slow_blocking_ops() -> World {
    let mut settings = Settings::seeded(117);
    settings.blocking_op = Delay::between(200 * MS, 250 * MS);
    let mut world = World::new(settings, 1, |_| {});
    world
        .simulation
        .set_name("here.test", &[[10, 0, 0, 1].into()]);
    world.add_client(0, Handlers::default());
    world
}

#[test]
fn a_command_that_needs_no_log_buffer_overtakes_one_that_is_creating_one() {
    let mut world = slow_blocking_ops();
    let mut slow = world.drivers[0]
        .aeron
        .async_add_publication("aeron:ipc?term-length=64k", STREAM)
        .unwrap();
    world.run_for(MS);
    let mut subscription = subscribe(&mut world, 1, "aeron:ipc");
    assert!(slow.poll().unwrap().is_none());
    let _publication = world.answer(slow);
    world.until("they meet", |_| subscription.is_connected().then_some(()));
}

#[test]
fn clients_that_add_the_same_publication_at_once_share_it() {
    for channel in [
        "aeron:ipc?term-length=64k",
        "aeron:udp?endpoint=10.0.0.1:20000",
        "aeron:udp?endpoint=here.test:20000",
    ] {
        let mut world = slow_blocking_ops();
        let pending = [0, 1].map(|client| {
            let aeron = &world.drivers[client].aeron;
            let publication = aeron.async_add_publication(channel, STREAM);
            let subscription =
                aeron.async_add_subscription(channel, STREAM, ImageHandlers::default());
            (publication.unwrap(), subscription.unwrap())
        });
        let [first, second] = pending.map(|both| (world.answer(both.0), world.answer(both.1)));
        assert_eq!(first.0.session_id(), second.0.session_id(), "{channel}");
        assert_eq!(world.counter(0, SystemCounter::Errors), 0, "{channel}");
    }
}

#[test]
fn another_stream_is_added_while_a_log_is_being_made() {
    for channel in ["aeron:ipc?term-length=64k", CHANNEL] {
        let mut world = slow_blocking_ops();
        let add = |world: &World, client: usize, stream_id| {
            let aeron = &world.drivers[client].aeron;
            aeron.async_add_publication(channel, stream_id).unwrap()
        };
        let _first = world.answer(add(&world, 0, 1));
        let mut slow = add(&world, 0, 2);
        world.run_for(MS);
        world.answer(add(&world, 1, 1));
        assert!(slow.poll().unwrap().is_none(), "{channel}");
        world.answer(slow);
    }
}

#[test]
fn a_session_id_is_reserved_while_its_log_buffer_is_being_created() {
    for channel in ["aeron:ipc?term-length=64k", CHANNEL] {
        let mut world = slow_blocking_ops();
        let (stream_id, channel) = (STREAM, &*format!("{channel}|session-id=7"));
        for client_id in [998, 999] {
            world.command(
                0,
                client_id,
                CommandBody::AddExclusivePublication { stream_id, channel },
            );
        }
        world.run_for(SECOND);
        assert_eq!(world.log_buffers(0), 1, "{channel}");
        assert_eq!(world.counter(0, SystemCounter::Errors), 1, "{channel}");
    }
}

#[test]
fn a_socket_stays_for_a_publication_whose_log_is_being_made() {
    let mut settings = Settings::seeded(118);
    settings.blocking_op = Delay::between(200 * MS, 250 * MS);
    let mut world = World::new(settings, 1, |it| it.timer_interval.0 = 10 * MS as i64);
    let channel = format!("{CHANNEL}|linger=0");
    publish(&mut world, 0, &channel).close();
    let requested_ns = world.simulation.now_ns();
    publish(&mut world, 0, &channel);
    assert!(
        world.simulation.now_ns() - requested_ns < 300 * MS,
        "one blocking operation"
    );
}
