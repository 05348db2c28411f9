//! Tests that all archive requests that could write to the log have ended before the member looks
//! up its stop position (09 §12.1).

use taranis_transport::client::ExclusivePublication;

use super::world::World;
use crate::{
    consensus::protocol::Outcome,
    module::{
        channels::Tags,
        components::tasks::{JoinLog, Prepare, Replicate, Task},
    },
};

const END: i64 = 1_024;
const FOREIGN_END: i64 = 1_536;

/// Restarts the election, which abandons work in progress and looks up the end of the log.
fn restart_election(world: &mut World) -> Task {
    Task::Prepare(Prepare::new(&mut world.needs()))
}

/// Asserts that no remaining request can write beyond the log end that this member has found.
fn assert_quiet(world: &mut World) {
    world.archive.extend_active_recording(FOREIGN_END);
    let recorded = world.recording.recorded().position();
    assert_eq!((recorded, world.archive.stop_position), (END, END));
}

fn replicate() -> Task {
    Task::Replicate(Replicate::new(1, 9, FOREIGN_END))
}

/// Returns the task of a new leader whose archive has yet to record its log publication.
fn lead(world: &mut World) -> Task {
    let log = world
        .aeron
        .async_add_exclusive_publication("aeron:ipc?term-length=64k", 100);
    let log: ExclusivePublication = world.turns.wait(log.unwrap());
    let tags = Tags {
        channel: 1,
        entity: 2,
    };
    world.leader_log.open(log, tags, Vec::new());
    Task::JoinLog(JoinLog::as_leader(7, END))
}

#[test]
fn a_replication_that_the_archive_has_not_acknowledged_ends_with_its_election() {
    let mut world = World::new("order-copy", END);
    world.archive.is_stalled = true;
    let mut copy = replicate();
    world.many_turns(&mut copy);
    drop(copy);
    let mut prepare = restart_election(&mut world);
    world.many_turns(&mut prepare);
    world.archive.is_stalled = false;
    assert_eq!(world.finish(&mut prepare), Outcome::Done);
    assert_quiet(&mut world);
}

#[test]
fn a_recording_that_the_archive_has_not_acknowledged_ends_with_its_election() {
    let mut world = World::new("order-extend", END);
    world.archive.is_stalled = true;
    let mut join = lead(&mut world);
    world.many_turns(&mut join);
    drop(join);
    let mut prepare = restart_election(&mut world);
    world.many_turns(&mut prepare);
    world.archive.is_stalled = false;
    assert_eq!(world.finish(&mut prepare), Outcome::Done);
    assert_quiet(&mut world);
}

/// The archive acknowledges a recording request once its subscription exists, and may report an
/// error for it later. That error must fail the leader's task.
#[test]
fn a_late_refusal_of_the_recording_fails_the_task_of_the_leader() {
    let mut world = World::new("order-late", END);
    let mut join = lead(&mut world);
    world.until(&mut join, |world| !world.archive.recordings.is_empty());
    world.many_turns(&mut join);
    let (correlation_id, _) = world.archive.recordings[0];
    world
        .archive
        .refuse_late(correlation_id, "no counter is left");
    assert_eq!(world.finish(&mut join), Outcome::Failed);
    let fault = world.faults.drain().last().unwrap().to_string();
    assert!(fault.contains("no counter is left"), "{fault}");
}

/// Followers do not replace a leader that still sends heartbeats, so a leader whose archive is
/// silent must give up by itself.
#[test]
fn a_leader_gives_up_when_its_archive_does_not_answer() {
    let mut world = World::new("order-silent", END);
    world.archive.is_stalled = true;
    let mut join = lead(&mut world);
    world.many_turns(&mut join);
    world.ahead_ns = 11_000_000_000;
    assert_eq!(world.finish(&mut join), Outcome::Failed);
    let fault = world.faults.drain().last().unwrap().to_string();
    assert!(fault.contains("has not begun to record"), "{fault}");
}
