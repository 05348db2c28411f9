//! Scripted runs for the rules whose absence random walks find too rarely. Each script must lose
//! acknowledged data with the flaw, and nothing without it.

use super::{
    Flaw,
    faults::{fail_power, roster_of},
    node::{Rosters, member},
};
use crate::model_test::{
    disk::Disk,
    world::{ROUND_NS, World},
};
use taranis_cluster::consensus::{protocol::Code, roster::Change, rules::Rules};

/// Runs until `holds` is true, or for 300 rounds. Without its flaw, a script may not get that far.
fn until(world: &mut World, mut holds: impl FnMut(&mut World) -> bool) {
    let end = world.round + 300;
    while world.round < end && !holds(world) {
        world.run_round();
    }
}

fn pass(world: &mut World, rounds: u64) {
    (0..rounds).for_each(|_| world.run_round());
}

/// Connects the members within each group, and cuts all other links.
fn split(world: &mut World, groups: &[&[usize]]) {
    for from in 0..world.members.len() {
        for to in 0..world.members.len() {
            let is_up = groups
                .iter()
                .any(|it| it.contains(&from) && it.contains(&to));
            world.network.cut(from, to, !is_up);
        }
    }
}

fn leader_among(world: &World, members: &[usize]) -> Option<usize> {
    let leads = |at: &usize| world.members[*at].leads();
    members.iter().copied().find(leads)
}

fn voters_on(world: &World, index: usize) -> usize {
    roster_of(&world.members[index]).map_or(0, |roster| roster.voters().count())
}

/// Has a leader change its voters to `count`, and returns as soon as that is on its disk.
fn change(world: &mut World, leader: usize, changes: &[Change], count: usize) {
    until(world, |world| {
        Rosters::request(world, leader, changes);
        voters_on(world, leader) == count
    });
}

fn id_of(index: usize) -> i32 {
    i32::try_from(index).unwrap() + 1
}

/// Starts five nodes, of which the first `voters` have a roster and follow the very first.
fn begin(voters: usize, flaw: Option<Flaw>) -> World {
    let mut world = World::new(5, Rules::Strict, 1);
    world.rosters.insert(Rosters::default()).flaw = flaw;
    for index in 0..5 {
        let node = &mut world.members[index];
        node.settings
            .members
            .retain(|id| *id < id_of(voters) || *id == id_of(index));
        if index < voters {
            node.disk = Disk::with_log(&[(0, 0)], if index == 0 { 200 } else { 100 });
        }
        world.start(index);
    }
    pass(&mut world, 100);
    assert_eq!(
        (leader_among(&world, &[0]), voters_on(&world, 1)),
        (Some(0), voters)
    );
    world
}

fn assert_is_needed(flaw: Flaw, voters: usize, script: impl Fn(&mut World)) {
    for planted in [None, Some(flaw)] {
        let mut world = begin(voters, planted);
        script(&mut world);
        let violation = world.history.violation;
        assert_eq!(violation.is_some(), planted.is_some(), "{violation:?}");
    }
}

/// Grows from three voters to five while the members `stale` receive no roster, and then gives the
/// old roster and the new one a majority each.
fn outgrow(world: &mut World, stale: &[usize]) {
    for index in stale {
        world.members[*index].hears_no_roster_until = u64::MAX;
    }
    let added = [3, 4].map(|index| Change::AddVoter(member(id_of(index))));
    change(world, 0, &added, 5);
    world.append_one_in = 0;
    pass(world, 20);
    split(world, &[&[0, 3, 4], &[1, 2]]);
    world.append_one_in = 2;
    pass(world, 150);
}

#[test]
fn a_member_votes_only_for_a_candidate_with_its_own_stamp_09_19_4_k4() {
    assert_is_needed(Flaw::VotesAcrossStamps, 3, |world| outgrow(world, &[2]));
}

#[test]
fn a_leader_changes_only_a_roster_that_a_majority_has_reported_09_19_4_k7() {
    assert_is_needed(Flaw::ReportsAcrossStamps, 3, |world| {
        outgrow(world, &[1, 2])
    });
}

/// Two leaders each remove a different one of four voters. The majorities of the two rosters need
/// not overlap, so the first leader's must never come into force again.
#[test]
fn a_new_leaders_stamp_ends_the_unfinished_change_of_an_earlier_one_09_19_4_k5() {
    assert_is_needed(Flaw::VersionBeatsTerm, 4, |world| {
        world.rosters.as_mut().unwrap().fails_transfers = true;
        change(world, 0, &[0, 3].map(|at| Change::Demote(id_of(at))), 3);
        split(world, &[&[1, 2, 3]]);
        // The new roster is lost on its way.
        (1..4).for_each(|index| world.members[index].hears_no_roster_until = world.round + 5);
        until(world, |world| leader_among(world, &[1, 2, 3]).is_some());
        let second = leader_among(world, &[1, 2, 3]).unwrap();
        let behind = if second == 1 { 2 } else { 1 };
        let rest: Vec<_> = (1..4).filter(|index| *index != behind).collect();
        // The second leader begins with the unreachable voter, and one member misses that.
        world.members[behind].hears_no_roster_until = u64::MAX;
        until(world, |world| voters_on(world, second) == 3);
        split(world, &[&rest]);
        pass(world, 60);
        world.members[behind].hears_no_roster_until = 0;
        world.network.cut(0, behind, false);
        pass(world, 20);
        world.network.cut(behind, 0, false);
        pass(world, 150);
    });
}

/// A voter elects a new leader, loses its power, and then meets the old leader first.
#[test]
fn a_vote_outlives_a_power_failure_09_19_4_k1() {
    assert_is_needed(Flaw::VotesNotSynced, 3, |world| {
        world.append_one_in = 0;
        pass(world, 10);
        split(world, &[&[1, 2]]);
        let be_patient = |world: &mut World, index: usize| {
            world.members[index].settings.leader_heartbeat_timeout_ns = 1_000 * ROUND_NS;
        };
        be_patient(world, 0);
        let winner = |world: &World| {
            let mut changed = world.changed.iter();
            changed.find_map(|(at, code)| (*code == Code::LeaderLogReplication).then_some(*at))
        };
        until(world, |world| winner(world).is_some());
        let winner = winner(world).unwrap();
        let voter = 3 - winner;
        be_patient(world, winner);
        split(world, &[&[0, voter]]);
        fail_power(world, voter);
        world.start(voter);
        world.append_one_in = 2;
        pass(world, 100);
        split(world, &[&[winner, voter]]);
        pass(world, 100);
    });
}

/// A voter loses data in a power failure. The only other copy is on the disk of a voter that runs on
/// empty directories for a while, and is then stopped.
#[test]
fn a_blank_node_counts_as_an_empty_log_only_while_it_runs_09_19_4_k9() {
    assert_is_needed(Flaw::HelloKept, 3, |world| {
        split(world, &[&[0, 2]]);
        pass(world, 40);
        world.kill(0, false);
        let kept = world.members[1].disk.log.blocks.len();
        let disk = &mut world.members[0].disk;
        disk.log.blocks.truncate(kept);
        disk.entry.iter_mut().for_each(|it| it.impaired = true);
        world.wipe(2);
        [0, 2].into_iter().for_each(|index| world.start(index));
        pass(world, 40);
        world.kill(2, false);
        pass(world, 20);
        split(world, &[&[0, 1]]);
        pass(world, 150);
    });
}
