//! Tests in which members' processes are suspended for longer than every timeout of the cluster.

use super::*;

/// The number of heartbeat intervals in the leader heartbeat timeout that the [`Stage`] fixture
/// sets.
const INTERVALS: usize = 6;

#[test]
fn a_cluster_that_was_paused_as_a_whole_keeps_its_leader_and_its_sessions() {
    let mut stage = Stage::with_service(|_| Box::new(Ledger::default()));
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(1_000_000_000);
    let leader = stage.start_all();
    let load = Load::start(&mut stage, 32..=288, 20);
    load.pause(&mut stage);
    let before = stage.elections();

    // In each round, another member resumes first, and finds no messages from the others.
    for first in ALL {
        for member in ALL {
            let late_ns = if member == first { 0 } else { 100 * MS };
            stage.stall(member, 2 * SECOND_NS + late_ns);
        }
        stage.run_for(3 * SECOND_NS);
        assert_eq!(stage.elections(), before, "member {first} resumed first");
    }
    load.await_more(&mut stage, 20);
    load.pause_and_compare(&mut stage);
    let timed_out = stage.counter(leader, type_id::CLUSTER_CLIENT_TIMEOUTS);
    assert_eq!((load.sessions(), timed_out), (1, Some(0)));
}

/// The client's publication is disconnected after 5 s, but no other leader will ever be announced.
#[test]
fn a_busy_client_keeps_its_session_through_a_pause_that_disconnects_its_publication() {
    let mut stage = Stage::with_service(|_| Box::new(Ledger::default()));
    stage.set = |settings| settings.cluster.context.session_timeout = Nanos(10_000_000_000);
    stage.set_client = |settings| {
        settings.driver.publication_connection_timeout = Nanos(1_000_000_000);
        settings.driver.image_liveness_timeout = Nanos(10_000_000_000);
    };
    stage.start_all();
    let load = Load::start(&mut stage, 32..=288, 20);
    let before = stage.elections();
    (0..3).for_each(|member| stage.stall(member, 3 * SECOND_NS));
    stage.run_for(9 * SECOND_NS);
    load.await_more(&mut stage, 20);
    load.pause_and_compare(&mut stage);
    assert_eq!((load.sessions(), stage.elections()), (1, before));
}

#[test]
fn a_candidate_that_was_paused_reads_its_votes_before_its_ballot_times_out() {
    let (mut stage, old) = Stage::new(1).started();
    let term = stage.state(old).term;
    stage.kill(old);
    let has_voted = |stage: &Stage| {
        let mut members = ALL.into_iter();
        members.find(|member| stage.is_in(*member, Code::FollowerBallot))
    };
    let until_ns = stage.now_ns() + SECOND_NS;
    while has_voted(&stage).is_none() && stage.now_ns() < until_ns {
        stage.run_for(MS / 50);
    }
    let voter = has_voted(&stage).unwrap();
    let candidate = 3 - old - voter;
    assert!(stage.is_in(candidate, Code::CandidateBallot));
    stage.stall(candidate, SECOND_NS);
    stage.stall(voter, SECOND_NS + 10 * MS);
    stage.await_leader();
    let shown = stage.state(candidate);
    assert!(shown.is_leader() && shown.term == term + 1, "{shown:?}");
}

#[test]
fn a_follower_that_stalls_again_and_again_keeps_a_live_leader_and_notices_a_dead_one() {
    let (mut stage, leader) = Stage::new(1).started();
    let follower = (leader + 1) % 3;
    let stutter = |stage: &mut Stage| {
        stage.stall(follower, 400 * MS);
        stage.run_for(401 * MS);
    };
    let before = stage.elections();
    (0..2 * INTERVALS).for_each(|_| stutter(&mut stage));
    assert_eq!(stage.elections(), before);

    stage.kill(leader);
    // Kill the other follower too, so that only the stalling follower can begin the election.
    stage.kill((leader + 2) % 3);
    (0..=INTERVALS).for_each(|_| stutter(&mut stage));
    assert!(!stage.is_in(follower, Code::Closed));
}

/// Before it lost its disk, the wiped member may have helped to elect another leader, which is out
/// of reach now. It therefore joins the old leader only after waiting so long that a leader without
/// a quorum must have stepped down. A leader that was paused during that wait had no chance to step
/// down, so the member must not join it when it resumes.
#[test]
fn a_leader_that_resumes_without_a_quorum_does_not_let_a_wiped_member_join_09_19_4_d() {
    let (mut stage, leader) = Stage::new(1).started();
    let (wiped, absent) = ((leader + 1) % 3, (leader + 2) % 3);
    stage.call(1);
    stage.kill(absent);
    stage.replace_disk(wiped);
    stage.await_counter(wiped, type_id::ELECTION_STATE, Code::Canvass as i64);
    stage.run_for(120 * MS);
    assert_eq!(stage.leader(), Some(leader));

    stage.stall(leader, 2 * SECOND_NS);
    for _ in 0..3_000 {
        stage.run_for(MS);
        assert!(stage.is_in(wiped, Code::Canvass));
    }
    assert_eq!(stage.leader(), None);
}
