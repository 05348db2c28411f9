//! Tests that a slow command delays only its own client.

use taranis_runtime::sim::{Delay, Settings};
use taranis_transport::{
    client::{Handlers, ImageHandlers},
    command::CommandBody,
    counters::SystemCounter,
};

use crate::{
    loss::{CHANNEL, STREAM},
    names::{publish, subscribe},
    world::{MS, SECOND, World},
};

/// Returns a simulation in which client 999 waits a second for a name lookup, and the correlation
/// ids of `counters` add-counter commands queued behind it.
fn behind_a_slow_name(counters: usize) -> (World, Vec<i64>) {
    let mut settings = Settings::seeded(116);
    settings.unknown_name = Delay::between(SECOND, SECOND + 1);
    let world = World::new(settings, 1, |_| {});
    let (stream_id, channel) = (STREAM, "aeron:udp?endpoint=nobody.test:20000");
    world.command(0, 999, CommandBody::AddPublication { stream_id, channel });
    let counter = CommandBody::AddCounter {
        type_id: 1001,
        key: b"",
        label: b"",
    };
    let asked = (0..counters)
        .map(|_| world.command(0, 999, counter))
        .collect();
    (world, asked)
}

fn granted(world: &World) -> Vec<i64> {
    let counters = world.drivers[0].aeron.counters().iter();
    counters
        .filter(|one| one.type_id() == 1001)
        .map(|one| one.registration_id())
        .collect()
}

#[test]
fn a_slow_name_holds_up_only_who_asked_for_it() {
    let (mut world, asked) = behind_a_slow_name(3);
    publish(&mut world, 0, CHANNEL);
    assert!(world.drivers[0].now_ns() < 100 * MS);
    assert_eq!(granted(&world), [0_i64; 0]);
    world.run_for(SECOND + 100 * MS);
    assert_eq!(granted(&world), asked);
    assert_eq!(world.counter(0, SystemCounter::FreeFails), 0);
}

#[test]
fn more_commands_than_are_set_aside_keep_their_order() {
    let (mut world, asked) = behind_a_slow_name(1_100);
    world.run_for(2 * SECOND);
    assert_eq!(granted(&world), asked);
}

fn slow_blocking_ops() -> World {
    let mut settings = Settings::seeded(117);
    settings.chore = Delay::between(200 * MS, 250 * MS);
    let mut world = World::new(settings, 1, |_| {});
    world
        .simulation
        .set_name("here.test", &[[10, 0, 0, 1].into()]);
    world.add_client(0, Handlers::default());
    world
}

#[test]
fn what_needs_no_log_passes_one_that_is_being_made() {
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
fn clients_that_ask_for_the_same_at_once_share_it() {
    for channel in [
        "aeron:ipc?term-length=64k",
        "aeron:udp?endpoint=10.0.0.1:20000",
        "aeron:udp?endpoint=here.test:20000",
    ] {
        let mut world = slow_blocking_ops();
        let asked = [0, 1].map(|client| {
            let aeron = &world.drivers[client].aeron;
            let publication = aeron.async_add_publication(channel, STREAM);
            let subscription =
                aeron.async_add_subscription(channel, STREAM, ImageHandlers::default());
            (publication.unwrap(), subscription.unwrap())
        });
        let [first, second] = asked.map(|both| (world.answer(both.0), world.answer(both.1)));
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
fn a_session_is_taken_while_its_log_is_being_made() {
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
    settings.chore = Delay::between(200 * MS, 250 * MS);
    let mut world = World::new(settings, 1, |it| it.timer_interval.0 = 10 * MS as i64);
    let channel = format!("{CHANNEL}|linger=0");
    publish(&mut world, 0, &channel).close();
    let asked_ns = world.simulation.now_ns();
    publish(&mut world, 0, &channel);
    assert!(
        world.simulation.now_ns() - asked_ns < 300 * MS,
        "one blocking operation"
    );
}
