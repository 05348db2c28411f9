//! Tests that no session times out while the leader holds its ingress image back (09 §19.4 L 5).

use super::{
    senders::elect_again,
    world::{IPC, SECOND, TERM, World},
};
use crate::consensus::codecs::query::Query;

/// Returns a leader with two sessions on one publication.
fn sharing(test: &str) -> (World, [i64; 2]) {
    let mut world = World::leader(test);
    let ids = [world.open_with_long_terms(), open_another(&mut world)];
    (world, ids)
}

fn open_another(world: &mut World) -> i64 {
    world.request(2);
    world.until("a second session", |world| {
        world.lead();
        world.sessions.open.get(2).map(|session| session.id())
    })
}

/// Sends more than the log takes until it is read.
fn fill_log(world: &mut World, id: i64) {
    (0..100).for_each(|_| world.send(TERM, id, &[1; 1_000]));
    while world.lead() > 0 {}
}

/// Runs a duty cycle in each tenth of a second, and returns which of the sessions are open then.
fn open_after(world: &mut World, seconds: i64, ids: [i64; 2]) -> [bool; 2] {
    for _ in 0..10 * seconds {
        world.time.mono_ns += SECOND / 10;
        world.lead();
    }
    ids.map(|id| world.sessions.open.get(id).is_some_and(|it| it.is_open()))
}

fn drain_log(world: &mut World) {
    for _ in 0..20 {
        world.events();
        world.lead();
    }
}

#[test]
fn a_full_log_suspends_the_timeouts_of_an_image_whenever_it_begins() {
    for silent_seconds in [0, 5, 9] {
        let (mut world, ids) = sharing("sessions-held-log");
        open_after(&mut world, silent_seconds, ids);
        fill_log(&mut world, ids[0]);
        assert_eq!(open_after(&mut world, 60, ids), [true; 2]);
        drain_log(&mut world);
        assert_eq!(open_after(&mut world, 11, ids), [false; 2]);
    }
}

#[test]
fn too_many_queries_suspend_the_timeouts_of_their_image() {
    let (mut world, ids) = sharing("sessions-held-queries");
    for first_id in 0..1_100 {
        world.send_message(&Query {
            cluster_session_id: ids[0],
            first_id,
            log_position: 0,
            service_id: 0,
            is_linearizable: true,
            is_plain: false,
            entries: &[],
        });
    }
    assert_eq!(open_after(&mut world, 30, ids), [true; 2]);
}

#[test]
fn a_session_that_waits_behind_another_after_an_election_stays_open() {
    let (mut world, ids) = sharing("sessions-held-election");
    elect_again(&mut world);
    fill_log(&mut world, ids[0]);
    world.keep_alive(TERM, ids[1]);
    assert_eq!(open_after(&mut world, 30, ids), [true; 2]);
}

#[test]
fn only_the_sender_of_a_message_that_cannot_be_dropped_times_out() {
    let (mut world, ids) = sharing("sessions-held-too-long");
    world.close_egress();
    world.send(TERM, ids[0], &[1; 16 << 10]);
    assert_eq!(open_after(&mut world, 11, ids), [false, true]);
}

#[test]
fn a_dead_session_times_out_beside_an_image_that_is_held_back() {
    let mut world = World::leader("sessions-held-other");
    let dead = world.open(1);
    world.switch_publication(&IPC.replace("64k", "1m"));
    let ids = [open_another(&mut world), dead];
    fill_log(&mut world, ids[0]);
    assert_eq!(open_after(&mut world, 11, ids), [true, false]);
}

#[test]
fn a_dead_session_times_out_between_short_holds_of_its_image() {
    let (mut world, ids) = sharing("sessions-held-briefly");
    for _ in 0..5 {
        fill_log(&mut world, ids[0]);
        drain_log(&mut world);
        open_after(&mut world, 4, ids);
    }
    assert_eq!(open_after(&mut world, 0, ids), [true, false]);
}
