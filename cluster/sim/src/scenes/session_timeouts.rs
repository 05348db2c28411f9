//! A session's timeout counts the time in which the leader reads the ingress, and only that.

use super::*;
use taranis_cluster::module::transfer_toggle;

/// Starts a cluster with a session timeout of a second, and a client that has fallen silent.
fn start() -> (Stage, usize) {
    let mut stage =
        Stage::with_settings(|it| it.cluster.context.session_timeout = Nanos(1_000_000_000));
    let leader = stage.start_all();
    stage.call(1);
    (stage, leader)
}

fn timeouts(stage: &Stage, leader: usize) -> i64 {
    let counter = stage.counter(leader, type_id::CLUSTER_CLIENT_TIMEOUTS);
    counter.unwrap()
}

#[track_caller]
fn assert_times_out_despite(interruption: fn(&mut Stage, usize)) {
    let (mut stage, leader) = start();
    for _ in 0..5 {
        stage.run_for(SECOND_NS * 3 / 10);
        interruption(&mut stage, leader);
    }
    assert_eq!(timeouts(&stage, leader), 1);
}

#[test]
fn a_dead_session_times_out_between_frequent_snapshots() {
    assert_times_out_despite(|stage, _| stage.snapshot(&ALL));
}

#[test]
fn a_dead_session_times_out_between_frequent_suspensions() {
    assert_times_out_despite(|stage, leader| {
        for toggle in [SUSPEND, RESUME] {
            command(stage, leader, toggle);
            stage.run_for(SECOND_NS / 20);
        }
    });
}

#[test]
fn a_dead_session_times_out_between_refused_transfers() {
    assert_times_out_despite(|stage, leader| command(stage, leader, transfer_toggle(Some(7))));
}

#[test]
fn a_suspension_does_not_count_towards_the_timeout() {
    let (mut stage, leader) = start();
    command(&stage, leader, SUSPEND);
    stage.run_for(2 * SECOND_NS);
    command(&stage, leader, RESUME);
    stage.run_for(SECOND_NS * 8 / 10);
    assert_eq!(timeouts(&stage, leader), 0);
    stage.run_for(SECOND_NS * 4 / 10);
    assert_eq!(timeouts(&stage, leader), 1);
}
