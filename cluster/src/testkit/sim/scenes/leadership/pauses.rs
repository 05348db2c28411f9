//! Tests in which members' processes are suspended for longer than every timeout of the cluster.

use taranis_runtime::{config::Nanos, sim::Act};
use taranis_transport::counters::type_id;

use crate::{
    consensus::election::Code,
    testkit::sim::scenes::{
        fixtures::{
            ledger::{Ledger, Load},
            stage::{ALL, Stage},
        },
        slow_names::SECOND_NS,
    },
};

const MS: u64 = 1_000_000;
/// The number of heartbeat intervals in the leader heartbeat timeout that the [`Stage`] fixture
/// sets.
const INTERVALS: usize = 6;

/// Suspends a member's process for `ns` nanoseconds from now.
pub(crate) fn stall(stage: &mut Stage, member: usize, ns: u64) {
    let process = stage.cluster.machines[member].process.unwrap();
    stage.cluster.simulation.act(Act::Stall(process, ns));
}

/// How many elections each member has begun.
pub(super) fn elections(stage: &Stage) -> [Option<i64>; 3] {
    ALL.map(|member| stage.counter(member, type_id::ELECTION_COUNT))
}

pub(crate) fn is_in(stage: &Stage, member: usize, state: Code) -> bool {
    stage.counter(member, type_id::ELECTION_STATE) == Some(state as i64)
}

#[test]
fn a_cluster_that_was_paused_as_a_whole_keeps_its_leader_and_its_sessions() {
    let mut stage = Stage::new(1);
    stage.service = |_| Box::new(Ledger::default());
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(1_000_000_000);
    let leader = stage.start_all();
    let load = Load::start(&mut stage, 32..=288);
    load.await_more(&mut stage, 20);
    load.pause(&mut stage);
    let before = elections(&stage);

    // In each round, another member resumes first, and finds no messages from the others.
    for first in ALL {
        for member in ALL {
            let late_ns = if member == first { 0 } else { 100 * MS };
            stall(&mut stage, member, 2 * SECOND_NS + late_ns);
        }
        stage.cluster.run_for(3 * SECOND_NS);
        assert_eq!(elections(&stage), before, "member {first} resumed first");
    }
    load.await_more(&mut stage, 20);
    load.pause_and_compare(&mut stage);
    let timed_out = stage.counter(leader, type_id::CLUSTER_CLIENT_TIMEOUTS);
    assert_eq!((load.sessions(), timed_out), (1, Some(0)));
}

/// The client's publication is disconnected after 5 s, but no other leader will ever be announced.
#[test]
fn a_busy_client_keeps_its_session_through_a_pause_that_disconnects_its_publication() {
    let mut stage = Stage::new(1);
    stage.service = |_| Box::new(Ledger::default());
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(10_000_000_000);
    stage.set_client = |settings| {
        settings.driver.publication_connection_timeout = Nanos(1_000_000_000);
        settings.driver.image_liveness_timeout = Nanos(10_000_000_000);
    };
    stage.start_all();
    let load = Load::start(&mut stage, 32..=288);
    load.await_more(&mut stage, 20);
    let before = elections(&stage);
    ALL.into_iter()
        .for_each(|member| stall(&mut stage, member, 3 * SECOND_NS));
    stage.cluster.run_for(9 * SECOND_NS);
    load.await_more(&mut stage, 20);
    load.pause_and_compare(&mut stage);
    assert_eq!((load.sessions(), elections(&stage)), (1, before));
}

#[test]
fn a_candidate_that_was_paused_reads_its_votes_before_its_ballot_times_out() {
    let mut stage = Stage::new(1);
    let old = stage.start_all();
    let term = stage.cluster.observer.shown(old).unwrap().term;
    stage.kill(old);
    let has_voted = |stage: &Stage| {
        let mut members = ALL.into_iter();
        members.find(|member| is_in(stage, *member, Code::FollowerBallot))
    };
    let until_ns = stage.cluster.now_ns() + SECOND_NS;
    while has_voted(&stage).is_none() && stage.cluster.now_ns() < until_ns {
        stage.cluster.run_for(MS / 50);
    }
    let voter = has_voted(&stage).unwrap();
    let candidate = 3 - old - voter;
    assert!(is_in(&stage, candidate, Code::CandidateBallot));
    stall(&mut stage, candidate, SECOND_NS);
    stall(&mut stage, voter, SECOND_NS + 10 * MS);
    stage.until("a member leads", |stage| {
        stage.cluster.observer.leader().is_some()
    });
    let shown = stage.cluster.observer.shown(candidate).unwrap();
    assert!(shown.is_leader() && shown.term == term + 1, "{shown:?}");
}

#[test]
fn a_follower_that_stalls_again_and_again_keeps_a_live_leader_and_notices_a_dead_one() {
    let mut stage = Stage::new(1);
    let leader = stage.start_all();
    let follower = (leader + 1) % 3;
    let stutter = |stage: &mut Stage| {
        stall(stage, follower, 400 * MS);
        stage.cluster.run_for(401 * MS);
    };
    let before = elections(&stage);
    (0..2 * INTERVALS).for_each(|_| stutter(&mut stage));
    assert_eq!(elections(&stage), before);

    stage.kill(leader);
    // Kill the other follower too, so that only the stalling follower can begin the election.
    stage.kill((leader + 2) % 3);
    (0..=INTERVALS).for_each(|_| stutter(&mut stage));
    assert!(!is_in(&stage, follower, Code::Closed));
}

/// Before it lost its disk, the wiped member may have helped to elect another leader, which is out
/// of reach now. It therefore joins the old leader only after waiting so long that a leader without
/// a quorum must have stepped down. A leader that was paused during that wait had no chance to step
/// down, so the member must not join it when it resumes.
#[test]
fn a_leader_that_resumes_without_a_quorum_does_not_let_a_wiped_member_join_09_19_4_d() {
    let mut stage = Stage::new(1);
    let leader = stage.start_all();
    let (wiped, absent) = ((leader + 1) % 3, (leader + 2) % 3);
    stage.call(1);
    stage.kill(absent);
    stage.replace_disk(wiped);
    stage.until("the wiped member canvasses", |stage| {
        is_in(stage, wiped, Code::Canvass)
    });
    stage.cluster.run_for(120 * MS);
    assert_eq!(stage.cluster.observer.leader(), Some(leader));

    stall(&mut stage, leader, 2 * SECOND_NS);
    for _ in 0..3_000 {
        stage.cluster.run_for(MS);
        assert!(is_in(&stage, wiped, Code::Canvass));
    }
    assert_eq!(stage.cluster.observer.leader(), None);
}
