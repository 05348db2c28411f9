//! Members return to their cluster after they have missed a part of the log or lost their disks
//! (09 §12, §13, §19.4 D and S).

use super::*;

/// The number of messages between two steps of a test.
const MESSAGES: usize = 100;

/// The base positions of the segment files of a member's first recording, which is its log.
fn log_segments(stage: &Stage, member: usize) -> Vec<i64> {
    let files = stage.list(member, "archive");
    let base_in = |name: &str| name.strip_prefix("0-")?.strip_suffix(".rec")?.parse().ok();
    files.iter().filter_map(|it| base_in(&it.name)).collect()
}

/// Two members with empty disks must not start a new log while the third has the data.
#[test]
fn two_wiped_members_elect_no_leader_and_copy_the_log_when_the_third_returns() {
    const WIPED: [usize; 2] = [1, 2];
    let mut stage = Stage::with_service(|_| Box::new(Ledger::default()));
    stage.set = |settings| settings.cluster.context.startup_canvass_timeout = Nanos(2_000_000_000);
    stage.start_all();
    let load = Load::start(&mut stage, 32..=288, MESSAGES);
    load.pause_and_compare(&mut stage);
    ALL.into_iter().for_each(|member| stage.terminate(member));
    assert_eq!(stage.take_faults(), [], "a member did not end cleanly");
    for member in WIPED {
        assert_ne!(log_segments(&stage, member), [0; 0]);
        stage.wipe(member);
        assert_eq!(log_segments(&stage, member), [0; 0]);
        stage.start(member);
    }
    let both_canvass = |stage: &Stage| WIPED.iter().all(|at| stage.is_in(*at, Code::Canvass));
    stage.until("both members canvass", |stage| both_canvass(stage));

    // Watch for eight seconds that neither member leads. Members with their data would elect a
    // leader after one startup canvass timeout, which is two seconds here.
    for _ in 0..8 * 100 {
        stage.run_for(SECOND_NS / 100);
        for member in WIPED {
            let role = stage.counter(member, type_id::CLUSTER_NODE_ROLE);
            assert_ne!(role, Some(Role::Leader as i64), "member {member} leads");
            assert!(stage.is_alive(member), "member {member} has stopped");
        }
    }
    assert!(both_canvass(&stage));

    stage.start(0);
    load.await_more(&mut stage, MESSAGES);
    load.pause_and_compare(&mut stage);
}

#[test]
fn a_follower_that_missed_two_terms_copies_them_from_the_leaders_archive() {
    let mut stage = Stage::with_service(|_| Box::new(Ledger::default()));
    let follower = (stage.start_all() + 1) % 3;
    let load = Load::start(&mut stage, 2_000..=6_000, MESSAGES);
    let terms = |stage: &Stage, member| stage.entries(member).len();
    let known = terms(&stage, follower);
    stage.kill(follower);
    for _ in 0..2 {
        let leader = stage.await_leader();
        load.await_more(&mut stage, MESSAGES);
        stage.restart(leader);
        load.await_more(&mut stage, MESSAGES);
    }
    let leader = stage.await_leader();
    let begun = terms(&stage, leader);
    assert!(begun >= known + 2, "fewer than two terms began");

    let messages = Messages::capture();
    stage.start(follower);
    load.await_more(&mut stage, MESSAGES);
    stage.await_counter(follower, type_id::ELECTION_STATE, Code::Closed as i64);
    load.pause_and_compare(&mut stage);
    messages.assert_logged(Some(follower), "FOLLOWER_LOG_REPLICATION");
}

#[test]
fn a_member_that_was_down_during_a_purge_replaces_its_log_with_the_leaders_snapshot() {
    let (mut stage, leader) = Stage::with_service(|_| Box::new(Ledger::default())).started();
    let (absent, present) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    let load = Load::start(&mut stage, 400..=1_200, MESSAGES);
    stage.kill(absent);
    let old_segments = log_segments(&stage, absent);
    assert!(old_segments.contains(&0), "{old_segments:?}");
    for _ in 0..3 {
        load.await_more(&mut stage, 2 * MESSAGES);
        stage.snapshot(&present);
    }
    stage.until("the log of the absent member is purged", |stage| {
        let start = |member| log_segments(stage, member).into_iter().min();
        let last = old_segments.iter().copied().max();
        present.into_iter().all(|member| start(member) > last)
    });

    assert_eq!(stage.snapshots(absent), [0; 0]);
    let messages = Messages::capture();
    stage.start(absent);
    load.await_more(&mut stage, MESSAGES);
    load.pause_and_compare(&mut stage);
    messages.assert_logged(Some(absent), "its snapshot is copied");
    assert_eq!(stage.snapshots(absent).pop(), stage.snapshots(leader).pop());
    assert!(!log_segments(&stage, absent).contains(&0));

    // Check that the member counts towards a quorum again: the cluster must serve without the old
    // leader.
    load.await_more(&mut stage, 1);
    stage.kill(leader);
    load.await_more(&mut stage, MESSAGES);
    stage.start(leader);
    load.pause_and_compare(&mut stage);
}
