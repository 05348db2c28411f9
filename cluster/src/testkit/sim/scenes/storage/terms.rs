//! Tests of the terms in a member's `recording.log` (09 §19.4 F, R).

use super::*;

#[test]
fn a_power_cut_loses_no_recording_log_entry_even_if_nothing_else_is_synced() {
    let (mut stage, leader) = Stage::new(1).started();
    stage.restart(leader);
    stage.settle();
    for member in ALL {
        let before = stage.entries(member);
        let host = stage.host(member);
        stage.act(Act::CutPower(host));
        assert!(before.len() > 1);
        assert_eq!(stage.entries(member), before);
    }
}

#[test]
fn a_start_costs_no_archive_requests_for_the_terms_that_its_snapshot_covers() {
    let [few, many] = [2, 20].map(|terms| {
        let (mut stage, mut leader) = Stage::new(1).started();
        for _ in 0..terms {
            stage.order_transfer(None).unwrap();
            stage.until("another leads", |it| {
                it.leader().is_some_and(|at| at != leader)
            });
            leader = stage.settle();
        }
        stage.snapshot(&ALL);
        let follower = (leader + 1) % 3;
        stage.terminate(follower);
        stage.rejoin(follower);
        stage.archive_requests(follower)
    });
    assert!(few > 0 && many <= few * 5 / 4, "{few} {many}");
}
