//! Tests of the terms in a member's `recording.log` (09 §19.4 F, R).

use taranis_runtime::sim::Act;

use crate::testkit::sim::scenes::fixtures::stage::{ALL, Stage};

#[test]
fn a_power_cut_loses_no_recording_log_entry_even_if_nothing_else_is_synced() {
    let mut stage = Stage::new(1);
    let leader = stage.start_all();
    stage.kill(leader);
    stage.start(leader);
    stage.settle();
    for member in ALL {
        let before = stage.entries(member);
        stage
            .cluster
            .simulation
            .act(Act::CutPower(stage.cluster.host(member)));
        assert!(before.len() > 1);
        assert_eq!(stage.entries(member), before);
    }
}

#[test]
fn a_start_costs_no_archive_requests_for_the_terms_that_its_snapshot_covers() {
    let [few, many] = [2, 20].map(|terms| {
        let mut stage = Stage::new(1);
        let mut leader = stage.start_all();
        for _ in 0..terms {
            stage.cluster.observer.order_transfer(None).unwrap();
            stage.until("another leads", |it| {
                it.cluster.observer.leader().is_some_and(|it| it != leader)
            });
            leader = stage.settle();
        }
        stage.snapshot(&ALL);
        let follower = (leader + 1) % 3;
        stage.terminate(follower);
        stage.start(follower);
        stage.settle();
        stage.archive_requests(follower)
    });
    assert!(few > 0 && many <= few * 5 / 4, "{few} {many}");
}
