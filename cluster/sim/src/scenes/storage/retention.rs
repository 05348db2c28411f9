//! What a leader keeps for members that are behind, and which recordings a member deletes
//! (09 §19.4 S).

use super::*;

const INSTALL: &str = "its snapshot is copied";

/// Starts a cluster. Returns its fixture, a follower, and the other members with the leader first.
fn start() -> (Stage, usize, [usize; 2]) {
    let mut stage =
        Stage::with_settings(|it| it.cluster.context.purge_wait_timeout = Nanos(600_000_000_000));
    stage.pieces = 20;
    let leader = stage.start_all();
    (stage, (leader + 1) % 3, [leader, (leader + 2) % 3])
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
    stage.until("the member has copied the snapshot", |it| {
        messages.count(Some(member), INSTALL) > 0 && !it.snapshots(member).is_empty()
    });
    stage.set_links_between(&[member], &others, Act::Cut);
    // Stay cut off for longer than the five seconds after which the leader's connection to the
    // member times out.
    stage.run_for(6 * SECOND_NS);
    stage.purge(&others);
    assert_leader_waits(&stage, others);

    stage.set_links_between(&[member], &others, Act::Heal);
    stage.settle();
    assert_eq!(messages.count(Some(member), INSTALL), 1);
    stage.until("the leader purges", |it| {
        it.snapshots(others[0]) == it.snapshots(others[1])
    });
}

#[test]
fn a_member_that_waits_for_its_service_at_the_start_holds_the_purge_back() {
    let (mut stage, member, others) = start();
    stage.purge(&ALL);
    stage.terminate(member);
    stage.start_without_service(member);
    stage.run_for(6 * SECOND_NS);
    stage.purge(&others);
    assert_leader_waits(&stage, others);

    let messages = Messages::capture();
    stage.restart(member);
    stage.settle();
    assert_eq!(messages.count(Some(member), INSTALL), 0);
}

#[test]
fn a_member_that_is_down_does_not_hold_the_purge_back() {
    let (mut stage, member, others) = start();
    stage.purge(&ALL);
    stage.kill(member);
    stage.purge(&others);
    stage.until("the leader purges", |it| {
        it.snapshots(others[0]) == it.snapshots(others[1])
    });
}

#[test]
fn a_member_deletes_the_recordings_of_a_snapshot_that_a_kill_interrupted() {
    let (mut stage, member, _) = start();
    stage.call(5);
    stage.snapshot(&ALL);
    stage.call(5);
    stage.begin_snapshot();
    let host = stage.host(member);
    let recording = stage.cluster.simulation.run_until(SECOND_NS, |simulation| {
        !leaked_recordings(simulation, host, None).is_empty()
    });
    recording.unwrap();
    stage.kill(member);
    assert_ne!(stage.leaks(member), [""; 0]);

    stage.rejoin(member);
    stage.await_no_leaks(member);
    // The deletion must have spared the complete snapshots, so that the member can start from one.
    stage.restart(member);
    stage.settle();
    assert_eq!(stage.snapshots(member).len(), 2);
}

#[test]
fn a_member_that_has_lost_its_recording_log_keeps_its_old_snapshots() {
    let (mut stage, member, _) = start();
    stage.call(5);
    stage.snapshot(&ALL);
    stage.kill(member);
    for file in stage.list(member, "cluster") {
        stage.remove_file(member, &data("cluster").join(file.name));
    }
    stage.rejoin(member);
    stage.snapshot(&ALL);
    stage.run_for(SECOND_NS);
    let old = [(0, 100), (1, 106), (2, 107)];
    let old = old.map(|(id, stream)| format!("recording {id} of stream {stream}"));
    assert_eq!(stage.leaks(member), old);
}
