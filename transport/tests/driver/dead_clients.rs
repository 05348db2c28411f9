//! Clients that die without closing, and clients that are only suspended (04 §2.4, §2.8).

use std::{
    mem,
    sync::mpsc::{Receiver, channel},
};

use taranis_runtime::sim::{Act, Settings};
use taranis_transport::{
    client::{ClientError, Handlers, ImageHandlers, Refused},
    command::CommandBody,
    counters::SystemCounter,
    log::layout::METADATA_LENGTH,
};

use crate::{
    loss::{CHANNEL, STREAM, StreamFixture},
    world::{MS, SECOND, World},
};

/// Returns client handlers that forward errors to the returned receiver.
fn reporting() -> (Handlers, Receiver<String>) {
    let (errors, reported) = channel();
    let error = move |error: &ClientError| {
        // The test may already have dropped the receiver.
        let _ = errors.send(error.to_string());
    };
    let handlers = Handlers {
        error: Some(Box::new(error)),
        ..Handlers::default()
    };
    (handlers, reported)
}

/// The point at which a publisher's process dies.
#[derive(Clone, Copy, Debug)]
enum Death {
    /// After writing the frame header, but before the commit.
    WhileItWrites,
    /// After the claim, but before writing the frame header.
    BeforeItWrites,
}

/// The dead publisher's uncommitted frame becomes padding, so that the stream can end (04 §2.8).
#[test]
fn the_stream_of_an_exclusive_publisher_that_died_ends() {
    for death in [Death::WhileItWrites, Death::BeforeItWrites] {
        let mut line = StreamFixture::new(Settings::seeded(1), CHANNEL, CHANNEL);
        line.exchange(10);
        match death {
            Death::WhileItWrites => mem::forget(line.publication.try_claim(100).unwrap()),
            Death::BeforeItWrites => {
                let log = line.world.log_buffer(0, line.publication.registration_id());
                let first_tail = log.len() - METADATA_LENGTH;
                log.word64(first_tail).unwrap().fetch_add(128);
            }
        }
        line.world.drivers[0].is_suspended = true;
        let subscription = &mut line.subscription;
        line.world.until("the stream ends", |_| {
            subscription.poll(10, |_| panic!("nothing was committed"));
            (!subscription.is_connected()).then_some(())
        });
        assert_eq!(line.sent(SystemCounter::ClientTimeouts), 1);
        assert_eq!(line.sent(SystemCounter::UnblockedPublications), 1);
        line.world.run_for(20 * SECOND);
        assert_eq!(line.world.log_buffers(0), 0, "{death:?}");
    }
}

#[test]
fn an_ipc_stream_of_an_exclusive_publisher_that_died_while_it_wrote_ends() {
    let mut world = World::new(Settings::seeded(2), 1, |_| {});
    let reader = world.add_client(0, Handlers::default());
    let aeron = &world.drivers[reader].aeron;
    let subscription = aeron
        .async_add_subscription("aeron:ipc", STREAM, ImageHandlers::default())
        .unwrap();
    let mut subscription = world.answer(subscription);
    let aeron = &world.drivers[0].aeron;
    let publication = aeron
        .async_add_exclusive_publication("aeron:ipc", STREAM)
        .unwrap();
    let mut publication = world.answer(publication);
    world.until("somebody reads", |_| publication.offer(&[1]).ok());
    mem::forget(publication.try_claim(100).unwrap());
    world.drivers[0].is_suspended = true;
    let mut received = 0;
    world.until("the stream ends", |_| {
        received += subscription.poll(10, |_| {});
        (received > 0 && !subscription.is_connected()).then_some(())
    });
    assert_eq!(received, 1);
    world.run_for(2 * SECOND);
    assert_eq!(world.log_buffers(0), 0);
}

/// Wall-clock steps in either direction never make a client time out.
#[test]
fn a_clock_step_makes_no_client_time_out() {
    let mut line = StreamFixture::new(Settings::seeded(3), CHANNEL, CHANNEL);
    for hours in [1, 1, 1, -5].into_iter().cycle().take(100) {
        let host = line.world.drivers[0].host;
        let step = Act::StepEpoch(host, hours * 3_600 * SECOND as i64);
        line.world.simulation.act(step);
        line.world.run_for(130 * MS);
    }
    line.exchange(10);
    assert_eq!(line.sent(SystemCounter::ClientTimeouts), 0);
}

/// A client that was suspended past its timeout gets exactly one error when it resumes.
#[test]
fn a_client_suspended_past_its_timeout_gets_one_error_when_it_resumes() {
    let mut world = World::new(Settings::seeded(4), 1, |_| {});
    let (handlers, errors) = reporting();
    let sleeper = world.add_client(0, handlers);
    let aeron = &world.drivers[sleeper].aeron;
    let publication = aeron.async_add_publication("aeron:ipc", STREAM).unwrap();
    let publication = world.answer(publication);
    world.drivers[sleeper].is_suspended = true;
    world.run_for(15 * SECOND);
    assert_eq!(world.counter(0, SystemCounter::ClientTimeouts), 1);
    assert_eq!(world.log_buffers(0), 0);

    world.drivers[sleeper].is_suspended = false;
    world.run_for(SECOND);
    assert!(matches!(publication.offer(&[1]), Err(Refused::Closed)));
    assert_eq!(errors.try_iter().count(), 1);
    world.run_for(15 * SECOND);
    assert_eq!(errors.try_iter().count(), 0);
    assert_eq!(world.counter(0, SystemCounter::ClientTimeouts), 1);
    assert_eq!(world.counter(0, SystemCounter::Errors), 0);
}

/// After a step of the wall clock, the driver's heartbeat timestamp must follow at once, because
/// Aeron clients consider a driver dead if it is older than their timeout. A freed counter must
/// still be reused only after the usual delay.
#[test]
fn the_heartbeat_follows_a_clock_step_and_the_counter_reuse_delay_is_unaffected() {
    for hours in [1, -1] {
        let mut world = World::of_two(&[]);
        let add = |world: &mut World| {
            let pending = world.drivers[0].aeron.async_add_counter(1001, b"", "any");
            world.answer(pending.unwrap())
        };
        let freed = add(&mut world).id();
        world.run_for(50 * MS);
        let host = world.drivers[0].host;
        world
            .simulation
            .act(Act::StepEpoch(host, hours * 3_600 * SECOND as i64));
        world.run_for(5 * MS);
        let age_ms = world.simulation.now_of(host).epoch_ms() - world.cnc(0).driver_heartbeat_ms();
        assert!((0..=5).contains(&age_ms), "{age_ms}");
        let early = add(&mut world);
        assert_ne!(early.id(), freed);
        world.run_for(SECOND);
        assert_eq!(add(&mut world).id(), freed);
    }
}

/// A client's counters are freed as soon as it closes, because Java's archive refuses to start
/// while a counter with its archive id exists. Static counters have no owner and remain (04 §2.13).
#[test]
fn all_but_static_counters_are_freed_as_soon_as_their_client_closes() {
    let mut world = World::of_two(&[]);
    let (type_id, key, label) = (1001, &b""[..], &b"any"[..]);
    let own = world.command(
        0,
        999,
        CommandBody::AddCounter {
            type_id,
            key,
            label,
        },
    );
    world.command(
        0,
        999,
        CommandBody::AddStaticCounter {
            registration_id: 77,
            type_id,
            key,
            label,
        },
    );
    let find = |world: &World, id| world.drivers[0].aeron.counters().find(type_id, id);
    world.run_for(5 * MS);
    assert!(find(&world, own).is_some());
    world.command(0, 999, CommandBody::ClientClose);
    world.run_for(5 * MS);
    assert_eq!(find(&world, own), None);

    world.run_for(2 * SECOND);
    let stayed = find(&world, 77).unwrap();
    let again = world.drivers[0]
        .aeron
        .async_add_static_counter(type_id, key, "other", 77);
    assert_eq!(world.answer(again.unwrap()).id(), stayed);
}
