//! What a leader keeps for members that are behind, and which recordings a member deletes
//! (09 §19.4 S).

use std::path::Path;

use taranis_runtime::{config::Nanos, sim::Act};

use crate::testkit::sim::{
    checks::leaks::leaked_recordings,
    configs::DATA_DIR,
    scenes::{
        fixtures::{
            messages::Messages,
            stage::{ALL, Stage},
        },
        slow_names::SECOND_NS,
    },
};

const INSTALL: &str = "its snapshot is copied";

/// Starts a cluster. Returns its fixture, a follower, and the other members with the leader first.
fn start() -> (Stage, usize, [usize; 2]) {
    let mut stage = Stage::new(1);
    stage.set = |settings| settings.cluster.context.purge_patience = Nanos(600_000_000_000);
    stage.pieces = 20;
    let leader = stage.start_all();
    (stage, (leader + 1) % 3, [leader, (leader + 2) % 3])
}

fn act_between(stage: &mut Stage, member: usize, others: [usize; 2], is_cut: bool) {
    let act = if is_cut { Act::Cut } else { Act::Heal };
    let hosts = ALL.map(|at| stage.cluster.host(at));
    for other in others {
        stage
            .cluster
            .simulation
            .act(act(hosts[member], hosts[other]));
        stage
            .cluster
            .simulation
            .act(act(hosts[other], hosts[member]));
    }
}

fn leaks(stage: &Stage, member: usize) -> Vec<String> {
    leaked_recordings(&stage.cluster.simulation, stage.cluster.host(member), None)
}

/// Asserts that the leader still has an older snapshot that the follower `other` has already
/// purged.
#[track_caller]
fn assert_leader_waits(stage: &Stage, [leader, other]: [usize; 2]) {
    let oldest = |member| stage.snapshots(member)[0];
    assert!(oldest(leader) < oldest(other), "the leader has purged");
}

#[test]
fn a_member_that_falls_silent_while_it_installs_a_snapshot_needs_only_that_one() {
    let (mut stage, member, others) = start();
    stage.purge(&ALL);
    let messages = Messages::capture();
    stage.replace_disk(member);
    stage.until("the member has copied the snapshot", |stage| {
        messages.count(Some(member), INSTALL) > 0 && !stage.snapshots(member).is_empty()
    });
    act_between(&mut stage, member, others, true);
    // Stay cut off for longer than the five seconds after which the leader's connection to the
    // member times out.
    stage.cluster.run_for(6 * SECOND_NS);
    stage.purge(&others);
    assert_leader_waits(&stage, others);

    act_between(&mut stage, member, others, false);
    stage.settle();
    assert_eq!(messages.count(Some(member), INSTALL), 1);
    stage.until("the leader purges", |stage| {
        stage.snapshots(others[0]) == stage.snapshots(others[1])
    });
}

#[test]
fn a_member_that_waits_for_its_service_at_the_start_holds_the_purge_back() {
    let (mut stage, member, others) = start();
    stage.purge(&ALL);
    stage.terminate(member);
    let settings = stage.settings(member);
    let started =
        stage.cluster.machines[member].start(&mut stage.cluster.simulation, &settings, |builder| {
            builder.add_driver(&settings)?;
            builder.add_archive(&settings)?;
            builder.add_member(&settings, None)
        });
    started.unwrap();
    stage.cluster.run_for(6 * SECOND_NS);
    stage.purge(&others);
    assert_leader_waits(&stage, others);

    let messages = Messages::capture();
    stage.kill(member);
    stage.start(member);
    stage.settle();
    assert_eq!(messages.count(Some(member), INSTALL), 0);
}

#[test]
fn a_member_that_is_down_does_not_hold_the_purge_back() {
    let (mut stage, member, others) = start();
    stage.purge(&ALL);
    stage.kill(member);
    stage.purge(&others);
    stage.until("the leader purges", |stage| {
        stage.snapshots(others[0]) == stage.snapshots(others[1])
    });
}

#[test]
fn a_member_deletes_the_recordings_of_a_snapshot_that_a_kill_interrupted() {
    let (mut stage, member, _) = start();
    stage.call(5);
    stage.snapshot(&ALL);
    stage.call(5);
    stage.until("a snapshot is ordered", |stage| {
        stage.cluster.observer.order_snapshot().is_some()
    });
    let host = stage.cluster.host(member);
    let recording = stage.cluster.simulation.run_until(SECOND_NS, |simulation| {
        !leaked_recordings(simulation, host, None).is_empty()
    });
    recording.unwrap();
    stage.kill(member);
    assert_ne!(leaks(&stage, member), [""; 0]);

    stage.start(member);
    stage.settle();
    stage.until("the recordings are deleted", |stage| {
        leaks(stage, member).is_empty()
    });
    // The deletion must have spared the complete snapshots, so that the member can start from one.
    stage.kill(member);
    stage.start(member);
    stage.settle();
    assert_eq!(stage.snapshots(member).len(), 2);
}

#[test]
fn a_member_that_has_lost_its_recording_log_keeps_its_old_snapshots() {
    let (mut stage, member, _) = start();
    stage.call(5);
    stage.snapshot(&ALL);
    stage.kill(member);
    let (host, directory) = (
        stage.cluster.host(member),
        Path::new(DATA_DIR).join("cluster"),
    );
    for file in stage.cluster.simulation.list(host, &directory).unwrap() {
        let path = directory.join(file.name);
        stage.cluster.simulation.remove_file(host, &path).unwrap();
    }
    stage.start(member);
    stage.settle();
    stage.snapshot(&ALL);
    stage.cluster.run_for(SECOND_NS);
    let old = [(0, 100), (1, 106), (2, 107)];
    let old = old.map(|(id, stream)| format!("recording {id} of stream {stream}"));
    assert_eq!(leaks(&stage, member), old);
}
