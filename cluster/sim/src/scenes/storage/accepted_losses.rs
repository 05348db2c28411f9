//! Every accepted loss makes a new cluster (09 §19.4 I 12).

use super::{
    missing_files::{
        ANSWERED, ARCHIVE, BOTH, accept_loss, assert_has_everything, serving, start_without, swap,
        take,
    },
    *,
};
use taranis_cluster::{consensus::identity::Identity, node::stopped_member::Edit};

fn identity_of(stage: &SimCluster, at: usize) -> Option<Identity> {
    stage.record_on(at)?.ownership.claim.confirmed()
}

/// Returns the one identity that all members have.
#[track_caller]
fn common_identity(stage: &SimCluster) -> Identity {
    let all = ALL.map(|at| identity_of(stage, at));
    assert_eq!(all, [all[0]; 3]);
    all[0].unwrap()
}

#[test]
fn the_next_leader_draws_one_identity_and_the_best_log_wins() {
    for (wrong, selection, count) in [
        (&ALL[..2], BOTH, ANSWERED),
        (&ALL[1..], ARCHIVE, ANSWERED),
        (&ALL, ARCHIVE, 0),
    ] {
        let mut stage = serving();
        let former = common_identity(&stage);
        start_without(&mut stage, wrong, selection);
        stage.assert_no_leader(SECOND_NS);
        wrong.iter().for_each(|at| accept_loss(&mut stage, *at));
        stage.settle();
        stage.pass(1_500 * MS);
        let renewed = common_identity(&stage);
        assert_eq!((renewed == former, stage.count()), (false, count));
        // The acceptance is used up.
        start_without(&mut stage, &[], BOTH);
        stage.settle();
        assert_eq!(common_identity(&stage), renewed);
    }
}

#[test]
fn a_member_that_accepts_a_loss_and_finds_a_leader_changes_nothing() {
    let mut stage = serving();
    let (identity, leader) = (common_identity(&stage), stage.settle());
    let member = (leader + 1) % 3;
    stage.kill(member);
    take(&mut stage, member, ARCHIVE);
    stage.run_offline(member, &Edit::AcceptLoss);
    stage.start(member);
    assert_has_everything(&mut stage);
    stage.pass(100 * MS);
    stage.restart(leader);
    assert_has_everything(&mut stage);
    assert_eq!(common_identity(&stage), identity);
}

#[test]
fn a_kill_during_the_renewal_leaves_one_cluster() {
    for delay_us in (0..12).map(|it| it * 400) {
        let mut stage = serving();
        let former = common_identity(&stage);
        start_without(&mut stage, &ALL[1..], ARCHIVE);
        stage.pass(500 * MS);
        [1, 2]
            .into_iter()
            .for_each(|at| accept_loss(&mut stage, at));
        // The states of a leader come after those of a ballot.
        stage.step_until("member 0 has won", |it| {
            it.counter(0, type_id::ELECTION_STATE)
                .is_some_and(|it| it >= 5)
        });
        stage.run_for(delay_us * 1_000);
        stage.kill(0);
        stage.start(0);
        assert_has_everything(&mut stage);
        assert_ne!(common_identity(&stage), former, "{delay_us}");
    }
}

#[test]
fn a_roster_gets_the_new_identity() {
    let mut stage = RosterStage::founded(1, &ALL);
    stage.call(5);
    stage.settle(&ALL, &[]);
    let former = common_identity(&stage);
    stage.kill_each(ALL);
    for at in [1, 2] {
        take(&mut stage, at, ARCHIVE);
    }
    stage.start_each(ALL);
    stage.assert_no_leader(SECOND_NS);
    for at in [1, 2] {
        stage.kill(at);
        stage.run_offline(at, &Edit::AcceptLoss);
        stage.start(at);
    }
    for _ in 0..2 {
        stage.settle(&ALL, &[]);
        let renewed = common_identity(&stage);
        assert_eq!(
            (renewed == former, ALL.map(|at| stage.count(at))),
            (false, [5; 3])
        );
        stage.kill_each(ALL);
        stage.start_each(ALL);
        assert_eq!(stage.roster(0).unwrap().identity, renewed);
    }
}

#[test]
fn members_from_an_image_rejoin_but_elect_nobody_before_the_loss_is_accepted() {
    let mut stage = serving();
    let identity = common_identity(&stage);
    stage.kill_each(ALL);
    let images = ALL.map(|at| take(&mut stage, at, BOTH));
    let restore = |stage: &mut Stage, at: usize| drop(swap(stage, at, BOTH, images[at].clone()));
    ALL.into_iter().for_each(|at| restore(&mut stage, at));
    stage.start_all();
    stage.call(5);
    for (wrong, count) in [(&ALL[2..], ANSWERED + 5), (&ALL, ANSWERED)] {
        stage.kill_each(ALL);
        for &at in wrong {
            restore(&mut stage, at);
            stage.run_offline(at, &Edit::Rejoin);
        }
        stage.start_each(ALL);
        if wrong == ALL {
            stage.assert_no_leader(2 * SECOND_NS);
            wrong.iter().for_each(|at| accept_loss(&mut stage, *at));
        }
        stage.settle();
        assert_eq!(stage.count(), count);
        assert_eq!(common_identity(&stage) == identity, wrong != ALL);
    }
}
