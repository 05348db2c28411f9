//! Tests that back up a Taranis cluster and restore members from the backup (09 §18). Client
//! messages are bids to the example auction service.

use std::{fs, ops::RangeInclusive, thread, time::Duration};

use taranis_runtime::testing::FreshDir;
use taranis_transport::counters::type_id;

use crate::{
    backup_node::{BackupNode, restore},
    bidder::Bidder,
    harness::{DataDirs, LONG_TIMEOUTS, Nodes},
    logins::USERS,
    purged_logs,
    restart::restart_all,
    snapshots::{run_admin_command, take_snapshot, taken},
};

const SIZES: RangeInclusive<usize> = 400..=1_200;
const SOME: usize = 300;
const ALL: [usize; 3] = [0, 1, 2];

/// Starts a backup of these nodes.
fn backup_of(test: &str, nodes: &Nodes, more: &[(&str, &str)]) -> BackupNode {
    BackupNode::start(test, &members(nodes), more)
}

/// Returns the `members` line of the nodes' configuration.
pub(crate) fn members(nodes: &Nodes) -> String {
    let node = fs::read_to_string(nodes.config(0)).unwrap();
    let mut lines = node.lines();
    let members = lines.find(|line| line.starts_with("members = "));
    members.unwrap().to_owned()
}

/// Returns the leader's commit position. Call it after the clients have stopped.
pub(crate) fn committed(nodes: &Nodes) -> i64 {
    let leader = nodes.await_leader();
    nodes.counter(leader, type_id::COMMIT_POSITION).unwrap()
}

#[test]
fn a_cluster_that_has_lost_everything_is_restored_from_its_backup() {
    let mut nodes = Nodes::start("backup-all", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("backup-all", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let mut backup = backup_of("backup-all", &nodes, &[]);
    bidder.await_more(&nodes, SOME);
    take_snapshot(&nodes, &ALL, taken(&nodes, 0));
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    backup.await_snapshots(1);
    backup.await_position(committed(&nodes));
    // The backup leaves this state for each of its periodic queries.
    nodes.until("`describe` shows the state BACKING_UP", || {
        let described = run_admin_command(&nodes, "describe", backup.driver_dir()).unwrap();
        described.contains("BACKING_UP").then_some(())
    });
    backup.terminate();
    for id in ALL {
        nodes.kill(id);
        backup.restore(&nodes.data_dirs(id));
    }
    for id in ALL {
        nodes.start_node(id);
    }
    nodes.await_first_leader();
    bidder.hold_and_compare(&nodes);
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    for id in ALL {
        let log = nodes.log(id);
        assert!(log.contains("starts from a snapshot"), "{log}");
    }
    restart_all(&mut nodes);
}

/// A backup that is killed at any point keeps the data it had completed, and resumes from there.
#[test]
#[ignore = "long"]
fn a_member_starts_from_a_backup_that_was_killed_again_and_again() {
    let mut nodes = Nodes::start("backup-killed", 3, &LONG_TIMEOUTS);
    nodes.await_first_leader();
    let bidder = Bidder::start("backup-killed", &nodes, SIZES);
    let mut backup = backup_of("backup-killed", &nodes, &[]);
    for round in 1..=12 {
        bidder.await_more(&nodes, SOME / 4);
        if round % 3 == 0 {
            // Compare only the leader's snapshot count with its own earlier value, because the
            // count of a restarted member begins at 0.
            let leader = nodes.await_leader();
            take_snapshot(&nodes, &[leader], taken(&nodes, leader));
        }
        // Vary the delay, so that kills hit the startup, a copy in progress and the time after it.
        thread::sleep(Duration::from_millis(round * 97 % 700));
        backup.kill();
        if round % 4 == 0 {
            let id = (nodes.await_leader() + 1) % 3;
            nodes.kill(id);
            backup.restore(&nodes.data_dirs(id));
            nodes.start_node(id);
            bidder.await_more(&nodes, SOME);
            bidder.hold_and_compare(&nodes);
            bidder.resume();
        }
        backup.start_again();
    }
    bidder.hold(&nodes);
    backup.await_position(committed(&nodes));
    restart_all(&mut nodes);
}

/// If the members purge log that a stopped backup still needs, the backup starts over from their
/// next snapshot. The backup also purges its own log.
#[test]
#[ignore = "long"]
fn a_backup_that_is_behind_a_purge_starts_over_and_follows_the_current_leader() {
    let mut nodes = Nodes::start("backup-purged", 3, purged_logs::SETTINGS);
    nodes.await_first_leader();
    let bidder = Bidder::start("backup-purged", &nodes, SIZES);
    let settings = [
        ("archive", "segment_file_length = \"64k\""),
        ("backup", "source_type = \"LEADER\""),
        ("backup", "snapshots_kept = 2"),
    ];
    let mut backup = backup_of("backup-purged", &nodes, &settings);
    bidder.await_more(&nodes, SOME);
    take_snapshot(&nodes, &ALL, taken(&nodes, 0));
    backup.await_snapshots(1);
    backup.kill();
    // Wait until the members have purged beyond the backup's position. Their first purge may end
    // before it, and the restarted backup's replay would then hold back the next purge.
    let commits = ALL.map(|id| nodes.counter(id, type_id::COMMIT_POSITION).unwrap());
    let backup_end = commits.into_iter().max().unwrap().unsigned_abs();
    purged_logs::purge(&nodes, &bidder, &ALL);
    nodes.until("all members have purged what the backup needs next", || {
        let starts = ALL.map(|id| purged_logs::log_start_in(&nodes.archive_dir(id)));
        starts.iter().all(|start| *start > backup_end).then_some(())
    });
    backup.start_again();
    backup.await_snapshots(1);
    let first = purged_logs::log_start_in(&backup.archive_dir());
    assert!(first > 0, "it has the log from {first} on");

    // Killing the leader also ends the replay that the backup follows.
    let leader = nodes.await_leader();
    nodes.kill(leader);
    bidder.await_more(&nodes, SOME);
    nodes.start_node(leader);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    purged_logs::purge(&nodes, &bidder, &others);
    bidder.hold_and_compare(&nodes);
    backup.await_position(committed(&nodes));
    nodes.until("the backup has purged its log, too", || {
        (purged_logs::log_start_in(&backup.archive_dir()) > first).then_some(())
    });
    backup.terminate();
    for id in ALL {
        nodes.kill(id);
        backup.restore(&nodes.data_dirs(id));
    }
    for id in ALL {
        nodes.start_node(id);
    }
    nodes.await_first_leader();
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
}

#[test]
fn only_an_authenticated_backup_can_copy_members_that_have_users() {
    let fresh = FreshDir::on_disk("backup-users-file");
    let file = fresh.join("users");
    fs::write(&file, USERS).unwrap();
    let users = format!("users = \"{}\"", file.display());
    let own = ("archive", "credentials = \"node:members\"");
    let more = [
        ("cluster", users.as_str()),
        ("archive", users.as_str()),
        own,
    ];
    let mut nodes = Nodes::start("backup-users", 1, &more);
    nodes.await_first_leader();
    take_snapshot(&nodes, &[0], 0);
    let stranger = ("backup", "credentials = \"ann:guess\"");
    let refused = backup_of("backup-users-refused", &nodes, &[own, stranger]);
    nodes.until("the unauthenticated backup is rejected", || {
        let log = refused.log();
        log.contains("session failed authentication").then_some(())
    });
    assert_eq!(
        refused.counter(type_id::BACKUP_SNAPSHOT_RETRIEVE_COUNT),
        Some(0)
    );
    drop(refused);
    let friend = ("backup", "credentials = \"ann:secret\"");
    let short = ("backup", "initial_replay_start = \"LATEST_SNAPSHOT\"");
    let mut backup = backup_of("backup-users", &nodes, &[own, friend, short]);
    backup.await_snapshots(1);
    backup.await_position(committed(&nodes));
    backup.terminate();
    nodes.kill(0);
    backup.restore(&nodes.data_dirs(0));
    nodes.start_node(0);
    nodes.await_first_leader();
    let log = nodes.log(0);
    assert!(log.contains("starts from a snapshot"), "{log}");
    restart_all(&mut nodes);
}

/// A cluster may be restored from an older backup than the latest one. The running backup must
/// notice that the cluster has a new identity, and keep its copy.
#[test]
#[ignore = "long"]
fn a_backup_keeps_its_copy_if_its_cluster_was_restored_from_an_older_backup() {
    let mut nodes = Nodes::start("backup-older", 3, &LONG_TIMEOUTS);
    nodes.await_first_leader();
    let bidder = Bidder::start("backup-older", &nodes, SIZES);
    let mut backup = backup_of("backup-older", &nodes, &[]);
    let fresh = FreshDir::on_disk("backup-older-copy");
    let older = DataDirs::under(fresh.path());
    for is_first in [true, false] {
        bidder.await_more(&nodes, SOME);
        take_snapshot(&nodes, &ALL, taken(&nodes, 0));
        bidder.hold(&nodes);
        backup.await_snapshots(1);
        backup.await_position(committed(&nodes));
        backup.terminate();
        if is_first {
            backup.restore(&older);
            backup.start_again();
            bidder.resume();
        }
    }
    let newest = committed(&nodes);
    drop(bidder);
    for id in ALL {
        nodes.kill(id);
        restore(&older, &nodes.data_dirs(id));
    }
    for id in ALL {
        nodes.start_node(id);
    }
    nodes.await_first_leader();
    take_snapshot(&nodes, &ALL, taken(&nodes, 0));
    backup.start_again();
    nodes.until("the backup has refused the cluster", || {
        backup
            .log()
            .contains("but this node holds a backup")
            .then_some(())
    });
    backup.terminate();
    for id in ALL {
        nodes.kill(id);
        backup.restore(&nodes.data_dirs(id));
    }
    for id in ALL {
        nodes.start_node(id);
    }
    nodes.await_first_leader();
    assert!(committed(&nodes) >= newest);
    restart_all(&mut nodes);
}
