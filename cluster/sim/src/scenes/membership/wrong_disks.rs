//! Nodes that start on empty directories or on an old disk, and what the members remember about
//! them (09 §19.4 K 9 and K 12).

use super::*;

/// Returns three voters that have applied five messages, their leader, and the two followers.
fn serving(seed: u64) -> (RosterStage, usize, [usize; 2]) {
    serving_with(synced, seed)
}

fn serving_with(set: fn(&mut NodeSettings), seed: u64) -> (RosterStage, usize, [usize; 2]) {
    let mut stage = RosterStage::founded_with(set, seed, &ALL);
    stage.write_through(0..MACHINES);
    stage.call(5);
    let leader = stage.settle(&ALL, &[]);
    (stage, leader, [(leader + 1) % 3, (leader + 2) % 3])
}

/// Runs a node on empty directories for `ns`, and leaves it stopped with its own disk.
fn run_unmounted(stage: &mut RosterStage, at: usize, ns: u64) {
    let own = stage.swap_disk(at, Vec::new());
    stage.start(at);
    stage.pass(ns);
    stage.swap_disk(at, own);
}

#[test]
fn a_voter_that_boots_with_its_old_disk_after_a_power_failure_does_not_block_an_election() {
    for set in SYNC_LEVELS {
        let (mut stage, _, [at, _]) = serving_with(set, 1);
        let old = stage.swap_disk(at, Vec::new());
        stage.start(at);
        stage.settle(&ALL, &[]);
        stage.call(5);
        stage.settle(&ALL, &[]);
        ALL.into_iter().for_each(|at| stage.cut_power(at));
        stage.swap_disk(at, old);
        stage.start_each(ALL);
        stage.settle(&ALL, &[]);
        assert_eq!(ALL.map(|at| stage.count(at)), [10; 3]);
    }
}

#[test]
fn a_leader_forgets_a_process_that_briefly_ran_on_empty_directories() {
    let (mut stage, leader, followers @ [at, _]) = serving(2);
    let before = stage.roster(leader).unwrap().entries;
    run_unmounted(&mut stage, at, 300 * MS);
    stage.start(at);
    stage.settle(&ALL, &[]);
    stage.kill(at);
    stage.pass(1_500 * MS);
    assert_eq!(stage.roster(leader).unwrap().entries, before);
    stage.kill(leader);
    stage.start(at);
    stage.until("the two elect a leader", |stage| {
        stage.leader().is_some_and(|it| followers.contains(&it))
    });
}

#[test]
fn a_brief_run_on_empty_directories_after_a_long_stop_leaves_the_roster_unchanged() {
    let (mut stage, leader, [at, _]) = serving(3);
    let before = stage.roster(leader).unwrap().entries;
    stage.kill(at);
    stage.pass(1_000 * MS);
    run_unmounted(&mut stage, at, 300 * MS);
    stage.pass(1_000 * MS);
    assert_eq!(stage.roster(leader).unwrap().entries, before);
}

/// `force` leaves the same state as this: a new cluster with one voter, and an old member that
/// still lists the address of the blank node.
#[test]
fn a_blank_node_joins_a_new_cluster_whether_or_not_an_old_member_goes_on_running() {
    for is_stopped in [true, false] {
        let (mut stage, _, _) = serving(5);
        stage.swap_disk(0, Vec::new());
        stage.replace_disk(2);
        stage.pass(1_000 * MS);
        if is_stopped {
            stage.kill(1);
        }
        // The identity depends on the founder's machine.
        stage.found(&[3]);
        stage.configured = vec![3];
        stage.start(3);
        stage.until("the new cluster has a leader", |it| it.is_settled(3));
        stage.operator.begin(&[Change::AddVoter(member(2))]);
        stage.until("the blank node votes", |stage| {
            stage.operator.poll(stage.now_ns());
            stage.roster(2).is_some_and(|it| it.voters().eq([3, 2]))
        });
        assert!(stage.is_alive(2));
    }
}

/// Returns a static cluster in which members 0 and 1 have the roster's setting, and member 2 has
/// lost its disk before it got the setting. Member 2 is stopped.
fn turning_on(set: fn(&mut NodeSettings), seed: u64) -> RosterStage {
    let mut stage = RosterStage::new(seed, &ALL);
    stage.set = set;
    stage.write_through(0..MACHINES);
    stage.run_static();
    for at in 0..2 {
        stage.restart(at);
        stage.until("it is back", |it| it.are_settled(0..3));
        stage.pass(100 * MS);
    }
    stage.swap_disk(2, Vec::new());
    stage
}

#[test]
fn a_member_that_loses_its_disk_before_the_first_roster_returns_as_a_learner_first() {
    let mut stage = turning_on(synced, 6);
    stage.start(2);
    stage.until("it has a roster", |stage| stage.roster(2).is_some());
    assert!(!stage.roster(2).unwrap().entry(2).unwrap().is_voter);
    stage.settle(&ALL, &[]);
    assert_eq!(stage.count(2), 5);
}

#[test]
fn a_blank_member_blocks_no_election_after_a_power_failure_before_the_first_roster() {
    for set in SYNC_LEVELS {
        let mut stage = turning_on(set, 7);
        (0..2).for_each(|at| stage.cut_power(at));
        stage.start_each(ALL);
        let blank = stage.stored_on(2).unwrap();
        stage.settle(&ALL, &[]);
        assert!(stage.roster(0).unwrap().names(2, blank.incarnation));
        assert_eq!(ALL.map(|at| stage.count(at)), [5; 3]);
    }
}
