//! Tests of what a leader's counters tell an operator about an admin command.

use taranis_runtime::{config::Bytes, sim::Fate};
use taranis_transport::counters::type_id::{CLUSTER_CONTROL_TOGGLE, CONSENSUS_MODULE_STATE};

use super::fixtures::stage::Stage;
use crate::module::{ORDER_OUTCOME, OrderOutcome};

const NEUTRAL: i64 = 1;
/// The value of the control toggle that suspends the cluster, and of the resulting module state.
const SUSPEND: i64 = 2;

#[test]
fn a_suspension_is_pending_until_it_is_committed() {
    let mut stage = Stage::new(1);
    let leader = stage.start_all();
    stage.snapshot(&[leader]);
    let outcome = |stage: &Stage| stage.counter(leader, ORDER_OUTCOME).map(OrderOutcome::of);
    stage.until("it is done", |it| outcome(it) == Some(OrderOutcome::Done));

    stage
        .cluster
        .simulation
        .set_wire(Some(Box::new(|_| Fate::Lose)));
    let counters = stage.counters(leader);
    let toggle = counters
        .iter()
        .find(|it| it.type_id() == CLUSTER_CONTROL_TOGGLE);
    let toggle = counters.atomic(toggle.unwrap().id()).unwrap();
    assert!(toggle.compare_and_set(NEUTRAL, SUSPEND));
    stage.until("it is appended", |stage| {
        stage.counter(leader, CONSENSUS_MODULE_STATE) == Some(SUSPEND)
    });
    stage.cluster.run_for(30_000_000);
    assert_eq!(outcome(&stage), Some(OrderOutcome::Pending));
    stage.cluster.simulation.set_wire(None);
    stage.until("it is done", |it| outcome(it) == Some(OrderOutcome::Done));
}

#[test]
fn a_snapshot_that_began_before_a_snapshot_command_does_not_complete_it() {
    let mut stage = Stage::new(1);
    stage.pieces = 2_000;
    stage.set = |settings| settings.cluster.context.snapshot_log_length = Bytes(64 << 10);
    let leader = stage.start_all();
    // The scheduled snapshot begins as soon as the last of these messages is in the log.
    stage.call(16);
    stage.call(1);
    let answered = stage
        .cluster
        .observer
        .shown(leader)
        .unwrap()
        .commit_position;
    assert_eq!(stage.snapshots(leader), [], "it is complete already");
    stage.cluster.observer.order_snapshot().unwrap();
    stage.until("the order is done", |stage| {
        stage.counter(leader, CLUSTER_CONTROL_TOGGLE) == Some(NEUTRAL)
    });
    let taken = stage.snapshots(leader);
    let are_both = matches!(taken[..], [first, second] if (first..second).contains(&answered));
    assert!(are_both, "{taken:?}, ordered at {answered}");
}
