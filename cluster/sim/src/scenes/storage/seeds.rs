//! Tests of logs that an operator has started anew (seeded) from a snapshot, and of members that
//! lack that snapshot (09 §19.4 S 5).

use super::*;
use taranis_cluster::storage::recording_log::{layout, offline_edits};

/// Returns a running cluster that has taken a snapshot after three messages.
fn lived() -> Stage {
    let (mut stage, _) = Stage::new(1).started();
    stage.call(3);
    stage.snapshot(&ALL);
    stage
}

fn seed(stage: &mut Stage, member: usize) {
    stage.kill(member);
    let mut entries = stage.entries(member);
    offline_edits::seed(&mut entries).unwrap();
    stage.write_file(member, &recording_log(), &layout::image(&entries));
}

#[test]
fn blank_members_and_backups_get_the_seed_snapshot_until_the_start_of_the_log_is_purged() {
    let mut stage = lived();
    ALL.into_iter().for_each(|member| seed(&mut stage, member));
    // Wipe member 0, which would win the election if all logs ranked equally. Without the seed
    // snapshot, it must not lead.
    stage.wipe(0);
    assert_ne!(stage.start_all(), 0);
    assert_eq!(stage.count(), 3);

    (0..3).for_each(|_| stage.snapshot(&ALL));
    stage.restart(2);
    let leader = stage.settle();
    stage.replace_disk(leader);
    stage.settle();
    assert_eq!((stage.count(), stage.snapshots(leader)[0]), (3, 0));

    stage.back_up();
    assert_eq!(stage.snapshots(BACKUP)[0], 0);

    stage.call(20);
    (0..3).for_each(|_| stage.snapshot(&ALL));
    stage.until("the seed goes", |stage| stage.snapshots(0)[0] > 0);
}

#[test]
fn a_follower_that_was_seeded_without_its_leader_stops_with_an_error() {
    let mut stage = lived();
    let follower = (stage.settle() + 1) % 3;
    seed(&mut stage, follower);
    stage.start(follower);
    stage.until("it ends", |stage| !stage.is_alive(follower));
    let faults = format!("{:?}", stage.take_faults());
    assert!(faults.contains("which leads, was not"), "{faults}");
}
