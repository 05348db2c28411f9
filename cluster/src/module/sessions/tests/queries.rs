//! Tests of which queries the ingress accepts.

use super::world::{IPC, World};
use crate::consensus::codecs::query::Query;

fn ask(world: &mut World, cluster_session_id: i64, first_id: i64) {
    world.send_message(&Query {
        cluster_session_id,
        first_id,
        log_position: 0,
        service_id: 0,
        is_linearizable: true,
        is_plain: true,
        entries: &[0; 4],
    });
    world.lead();
    world.turn();
}

/// Removes the accepted batches, and returns their first ids.
fn accepted(world: &mut World) -> Vec<i64> {
    let mut ids = Vec::new();
    while let Some(batch) = world.sessions.queries.take() {
        assert!(!batch.head.is_plain && batch.head.log_position > 0);
        ids.push(batch.head.first_id);
        world.sessions.queries.give_back(batch);
    }
    ids
}

#[test]
fn a_leader_takes_queries_only_from_the_publication_of_an_open_session() {
    let mut world = World::leader("sessions-queries");
    let id = world.open(7);
    world.events();
    ask(&mut world, id + 1, 1);
    world.switch_publication(IPC);
    ask(&mut world, id, 2);
    world.swap_streams();
    ask(&mut world, id, 3);
    assert_eq!(accepted(&mut world), [3]);
    assert_eq!(world.events(), []);
}

#[test]
fn queries_beyond_the_limit_stay_in_their_image() {
    let mut world = World::leader("sessions-query-limit");
    let id = world.open(7);
    (0..1_030).for_each(|number| ask(&mut world, id, number));
    assert_eq!(accepted(&mut world), Vec::from_iter(0..1_024));
    world.lead();
    assert_eq!(accepted(&mut world), Vec::from_iter(1_024..1_030));
}
