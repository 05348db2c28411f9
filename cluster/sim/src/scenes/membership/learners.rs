//! Learners that must not hold the voters up, and learners for which the voters must wait (09 §19.4
//! K 11 and K 13).

use super::*;

#[test]
fn a_paused_learner_that_awaits_its_promotion_does_not_stall_an_only_voter() {
    // The learner waits for member 2, without which the number of voters would be even.
    let mut stage = RosterStage::founded(1, &[0]);
    stage.start(1);
    let added = [1, 2].map(|at| Change::AddVoter(member(at)));
    stage.operator.begin(&added);
    stage.until("the learner follows the live log", |stage| {
        stage.operator.poll(stage.now_ns());
        stage.are_settled(0..2)
    });
    stage.pass(500 * MS);
    stage.call(20);
    let term = stage.term();
    stage.stall(1, 6_000 * MS);
    // The messages fill the log's window several times.
    let longest_ns = stage.call(40).cast_unsigned();
    assert!(longest_ns < 250 * MS, "{longest_ns} ns");
    stage.pass(6_000 * MS);
    stage.start(2);
    stage.settle(&[0, 1, 2], &[]);
    assert_eq!((stage.term(), stage.count(1)), (term, 60));
}

/// Returns a cluster whose voters have restarted after a power failure, which took `lost` committed
/// messages from their logs. Member 3 is a learner that has these and five earlier ones.
fn after_a_power_failure(voters: &[usize], lost: i64) -> RosterStage {
    let mut stage = RosterStage::founded_with(unsynced, 2, voters);
    stage.write_through(0..MACHINES);
    stage.start(3);
    stage.change(&[Change::AddLearner(member(3))]).unwrap();
    stage.call(5);
    stage.settle(voters, &[3]);
    let images: Vec<DiskImage> = voters.iter().map(|at| stage.disk_image(*at)).collect();
    stage.call(lost);
    stage.settle(voters, &[3]);
    voters.iter().for_each(|at| stage.cut_power(*at));
    for (at, image) in voters.iter().zip(images) {
        let is_segment = |path: &Path| path.extension().is_some_and(|it| it == "rec");
        for (path, bytes) in image.iter().filter(|(path, _)| is_segment(path)) {
            stage.write_file(*at, path, bytes);
        }
        stage.start(*at);
    }
    stage
}

#[test]
fn voters_that_have_lost_committed_messages_elect_nobody_while_a_learner_offers_them() {
    for voters in [&[0, 1, 2][..], &[0]] {
        let mut stage = after_a_power_failure(voters, 3);
        stage.pass(3_000 * MS);
        assert_eq!(stage.leader(), None, "{voters:?}");
        assert!(stage.is_alive(3) && stage.count(3) == 8);
        // The operator accepts the loss.
        stage.swap_disk(3, Vec::new());
        stage.await_leader();
        stage.start(3);
        stage.until("the learner is back", |stage| stage.count(3) == 5);
    }
}

#[test]
fn voters_that_have_lost_nothing_are_not_held_up_by_a_running_or_a_stopped_learner() {
    for voters in [&[0, 1, 2][..], &[0]] {
        let mut stage = after_a_power_failure(voters, 0);
        stage.settle(voters, &[3]);
        stage.kill(3);
        voters.iter().for_each(|at| stage.cut_power(*at));
        voters.iter().for_each(|at| stage.start(*at));
        stage.until("they have replayed their logs", |stage| {
            stage.leader().is_some() && voters.iter().all(|at| stage.count(*at) == 5)
        });
    }
}
