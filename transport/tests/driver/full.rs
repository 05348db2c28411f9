//! Tests of resource exhaustion: sockets, destinations and counters.

use taranis_runtime::{
    config::Nanos,
    io::{net::SOCKETS_PER_AGENT, open_files},
    sim::Settings,
    testing::{free_ports, skip::left_out},
};
use taranis_transport::{
    client::{Aeron, ClientError, Handlers, ImageHandlers, Pending},
    cnc::layout::COUNTER_VALUE_LENGTH,
    command::CommandBody,
    counters::SystemCounter,
};

use crate::{
    harness::{OurDriver, until},
    loss::StreamFixture,
    refusals::recorded,
    world::{MS, World},
};

/// Adds resources until the driver rejects one. Returns the added resources and the error message.
fn fill<T>(
    world: &mut World,
    ask: impl Fn(&Aeron, usize) -> Result<Pending<T>, ClientError>,
) -> (Vec<T>, String) {
    let aeron = world.drivers[0].aeron.clone();
    let mut all = Vec::new();
    loop {
        let mut pending = ask(&aeron, all.len()).unwrap();
        let answer = world.until("an answer", |_| match pending.poll() {
            Ok(None) => None,
            Ok(Some(done)) => Some(Ok(done)),
            Err(error) => Some(Err(error.to_string())),
        });
        match answer {
            Ok(done) => all.push(done),
            Err(text) => return (all, text),
        }
    }
}

/// A socket beyond an agent's limit is rejected with an error, and can be added once another is
/// closed.
///
/// This test uses real sockets, because the simulator visits each socket in each duty cycle, which
/// is slow.
#[test]
fn a_socket_beyond_the_limit_of_an_agent_is_refused() {
    const DESTINATIONS: usize = 128;
    let limit = usize::from(SOCKETS_PER_AGENT);
    if open_files::limit() < 10_000 {
        return left_out("this needs a hard limit of 10,000 open files");
    }
    let driver = OurDriver::start("all-sockets");
    let mut client = driver.client();
    let port = free_ports(1)[0];
    let channel = |at: usize| format!("aeron:udp?endpoint=127.1.{}.{}:{port}", at / 256, at % 256);
    let mut subscriptions = Vec::new();
    for first in (0..limit).step_by(DESTINATIONS) {
        let manual = format!("aeron:udp?control-mode=manual|tags={first}");
        let subscription = client.add_subscription(&manual, 1).unwrap();
        let add = |at| subscription.async_add_destination(&channel(at)).unwrap();
        for added in (first..first + DESTINATIONS).map(add).collect::<Vec<_>>() {
            client.wait(added).unwrap();
        }
        subscriptions.push(subscription);
    }
    let refusal = client.add_subscription(&channel(limit), 1).unwrap_err();
    let text = refusal.to_string();
    assert!(text.contains("the receiver has 8192 sockets"), "{text}");
    let removed = subscriptions[0].async_remove_destination(&channel(0));
    client.wait(removed.unwrap()).unwrap();
    until("there is room for one more", || {
        client.add_subscription(&channel(limit), 1).ok()
    });
}

/// Destinations are limited because each datagram and each status message goes to all of them in
/// one duty cycle, whose send queue is bounded.
#[test]
fn a_destination_beyond_the_limit_is_refused() {
    let manual = "aeron:udp?control-mode=manual";
    let world = World::new(Settings::seeded(3), 2, |_| {});
    let mut line = StreamFixture::open(world, manual, manual);
    let way = |at: usize| format!("aeron:udp?endpoint=10.0.0.2:{}", 20_000 + at);

    let subscription = &line.subscription;
    let add = |_: &Aeron, at| subscription.async_add_destination(&way(at));
    let (added, text) = fill(&mut line.world, add);
    assert_eq!(added.len(), 128);
    assert!(text.contains("has 128 destinations"), "{text}");
    let publication = &line.publication;
    let add = |_: &Aeron, at| publication.async_add_destination(&way(at));
    let (added, text) = fill(&mut line.world, add);
    assert_eq!(added.len(), 128);
    assert!(text.contains("has 128 destinations"), "{text}");

    line.connected();
    line.exchange(100);
    for again in 0..2 {
        let removed = line.publication.async_remove_destination(&way(again));
        line.world.answer(removed.unwrap());
        let removed = line.subscription.async_remove_destination(&way(again));
        line.world.answer(removed.unwrap());
        let added = line.subscription.async_add_destination(&way(200 + again));
        line.world.answer(added.unwrap());
        let added = line.publication.async_add_destination(&way(200 + again));
        line.world.answer(added.unwrap());
    }
    line.exchange(100);
}

fn world_that_reuses_counters() -> World {
    World::new(Settings::seeded(2), 1, |settings| {
        settings.counters_free_to_reuse_timeout = Nanos(0);
        settings.timer_interval = Nanos(10 * MS as i64);
    })
}

fn in_use(aeron: &Aeron) -> usize {
    aeron.counters().iter().count()
}

/// Allocates all remaining counters, and returns their registration ids.
fn take_counters(world: &mut World) -> Vec<i64> {
    let aeron = world.drivers[0].aeron.clone();
    let all = world.cnc(0).counters_values().len() / COUNTER_VALUE_LENGTH;
    let counter = CommandBody::AddCounter {
        type_id: 2_000,
        key: &[],
        label: b"one of many",
    };
    // The first command registers the client, which may allocate a heartbeat counter too.
    let mut counters = vec![world.command(0, aeron.client_id(), counter)];
    world.run_for(MS);
    counters.extend((in_use(&aeron)..=all).map(|_| world.command(0, aeron.client_id(), counter)));
    world.until("there is no counter left", |nodes| {
        (nodes[0].system(SystemCounter::Errors) == 1).then_some(())
    });
    counters.pop();
    counters
}

#[test]
fn a_reader_that_finds_no_counter_is_reported_and_joins_when_there_is_one() {
    let mut world = world_that_reuses_counters();
    let (ipc, udp) = (
        "aeron:ipc?term-length=64k",
        "aeron:udp?endpoint=10.0.0.1:20000",
    );
    let _publications = [ipc, udp].map(|channel| world.publish(0, channel, 1));
    let mut counters = take_counters(&mut world);
    let _readers = [ipc, &format!("aeron-spy:{udp}")].map(|channel| {
        let mut reader = world.subscribe(0, channel, 1);
        world.run_for(30 * MS);
        assert!(!reader.is_connected());
        let (_, text) = recorded(&world, 0).pop().unwrap();
        assert!(text.contains(channel), "{text}");
        let registration_id = counters.pop().unwrap();
        let client_id = world.drivers[0].aeron.client_id();
        world.command(0, client_id, CommandBody::RemoveCounter { registration_id });
        world.run_for(30 * MS);
        assert!(reader.is_connected());
        reader
    });
}

/// A resource that needs several counters either gets all of them or leaks none.
#[test]
fn a_request_that_fails_for_lack_of_counters_leaks_none() {
    let mut world = world_that_reuses_counters();
    let aeron = world.drivers[0].aeron.clone();
    let mut counters = take_counters(&mut world);

    let newcomer = world.add_client(0, Handlers::default());
    let newcomer = world.drivers[newcomer].aeron.clone();
    let mut is_known = false;
    let mut is_there = [false; 3];
    while is_there.contains(&false) {
        let registration_id = counters.pop().unwrap();
        let body = CommandBody::RemoveCounter { registration_id };
        world.command(0, aeron.client_id(), body);
        world.run_for(MS);
        for (at, is_there) in is_there.iter_mut().enumerate() {
            let before = in_use(&aeron);
            *is_there = ask_for(at, &newcomer, &mut world);
            world.run_for(100 * MS);
            let heartbeat = usize::from(*is_there && !is_known);
            is_known |= *is_there;
            assert_eq!(in_use(&aeron), before + heartbeat, "{at}: {is_there}");
            assert_eq!(world.log_buffers(0), 0);
        }
    }
}

/// Adds the kind of resource that the index `at` selects, drops it immediately, and returns whether
/// adding it succeeded.
fn ask_for(at: usize, aeron: &Aeron, world: &mut World) -> bool {
    let channel = "aeron:udp?endpoint=10.0.0.1:20000|linger=0";
    match at {
        0 => is_given(world, aeron.async_add_publication("aeron:ipc", 1)),
        1 => is_given(world, aeron.async_add_publication(channel, 1)),
        _ => {
            let handlers = ImageHandlers::default();
            is_given(world, aeron.async_add_subscription(channel, 1, handlers))
        }
    }
}

fn is_given<T>(world: &mut World, pending: Result<Pending<T>, ClientError>) -> bool {
    let mut pending = pending.unwrap();
    world.until("an answer", |_| match pending.poll() {
        Ok(None) => None,
        Ok(Some(_)) => Some(true),
        Err(_) => Some(false),
    })
}
