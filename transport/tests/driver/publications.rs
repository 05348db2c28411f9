//! Tests of publications that are added twice, by another client or by mistake (04 §2.6).

use taranis_runtime::{config::Nanos, sim::Settings};
use taranis_transport::{
    client::{Handlers, ImageHandlers, Publication},
    command::CommandBody,
    counters::{SystemCounter, type_id},
};

use crate::world::{MS, SECOND, World};

fn publish(world: &mut World, node: usize, channel: &str) -> Publication {
    let aeron = &world.drivers[node].aeron;
    let pending = aeron.async_add_publication(channel, 1);
    world.answer(pending.unwrap())
}

/// A second client can share a publication that has advanced. The position in its channel is
/// compared with the publication's initial position, not the current one.
#[test]
fn a_publication_with_an_initial_position_can_be_shared_after_it_has_advanced() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let aeron = &world.drivers[0].aeron;
    let subscription = aeron.async_add_subscription("aeron:ipc", 1, ImageHandlers::default());
    let _subscription = world.answer(subscription.unwrap());
    let channel = "aeron:ipc?term-length=64k|init-term-id=7|term-id=9|term-offset=64";
    let publication = publish(&mut world, 0, channel);
    world.until("a message is taken", |_| publication.offer(&[1]).ok());
    let other = world.add_client(0, Handlers::default());
    let shared = publish(&mut world, other, channel);
    assert_eq!(shared.session_id(), publication.session_id());
}

/// A second add command with a correlation id that is already in use must be rejected, and must
/// leak no log buffer, counter or socket.
#[test]
fn a_publication_whose_correlation_id_is_taken_is_refused() {
    let mut world = World::new(Settings::seeded(2), 1, |settings| {
        settings.timer_interval = Nanos(10 * MS as i64);
    });
    let in_use = |world: &World| world.drivers[0].aeron.counters().iter().count();
    let before = in_use(&world);
    for channel in ["aeron:udp?endpoint=10.0.0.1:20000|linger=0", "aeron:ipc"] {
        let body = CommandBody::AddExclusivePublication {
            stream_id: 1,
            channel,
        };
        let correlation_id = world.command(0, 77, body);
        world.command_as(0, 77, correlation_id, body);
    }
    world.run_for(10 * MS);
    assert_eq!(world.log_buffers(0), 2);
    world.command(0, 77, CommandBody::ClientClose);
    world.run_for(2 * SECOND);
    assert_eq!(world.log_buffers(0), 0);
    assert_eq!(in_use(&world), before);
    assert_eq!(world.counter(0, SystemCounter::Errors), 2);
}

/// The window of a shared IPC publication is half a term while an Aeron client uses it, and
/// otherwise the whole 64 KiB term. Client 77 does not identify itself as a Taranis client, so it
/// counts as an Aeron client.
#[test]
fn an_ipc_window_is_half_a_term_while_an_aeron_client_publishes() {
    let mut world = World::of_two(&[("timer_interval", "10ms")]);
    let (stream_id, channel) = (1, "aeron:ipc?term-length=64k");
    let _subscription = world.subscribe(0, channel, stream_id);
    world.command(0, 77, CommandBody::AddPublication { stream_id, channel });
    let shared = publish(&mut world, 0, channel);
    let own = world.publish(0, channel, stream_id);
    world.run_for(30 * MS);
    assert_eq!(shared.available_window(), Some(32 * 1024));
    assert_eq!(own.available_window(), Some(64 * 1024));
    world.command(0, 77, CommandBody::ClientClose);
    world.run_for(30 * MS);
    assert_eq!(shared.available_window(), Some(64 * 1024));
}

#[test]
fn the_socket_of_a_publication_is_closed_when_its_counters_are_gone() {
    let mut world = World::of_two(&[("timer_interval", "10ms")]);
    let channel = "aeron:udp?endpoint=10.0.0.2:20000|linger=0|session-id=7";
    world.publish(0, channel, 1).close();
    let is_open = world.until("its limit is gone", |nodes| {
        let has = |id| {
            nodes[0]
                .aeron
                .counters()
                .iter()
                .any(|it| it.type_id() == id)
        };
        (!has(type_id::PUBLISHER_LIMIT)).then(|| has(type_id::SEND_CHANNEL_STATUS))
    });
    assert!(!is_open);
    assert_eq!(world.publish(0, channel, 1).session_id(), 7);
}
