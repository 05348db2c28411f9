//! Tests of what a leader's counters tell an operator about an admin command.

use taranis_transport::counters::type_id::{CLUSTER_CONTROL_TOGGLE, CONSENSUS_MODULE_STATE};

use super::*;
use taranis_cluster::module::{COMMAND_OUTCOME, CommandOutcome};

/// `SUSPEND` is also the value of the module state that results from it.
#[test]
fn a_suspension_is_pending_until_it_is_committed() {
    let (mut stage, leader) = Stage::new(1).started();
    stage.snapshot(&[leader]);
    let outcome = |stage: &Stage| {
        stage
            .counter(leader, COMMAND_OUTCOME)
            .map(CommandOutcome::of)
    };
    stage.until("it is done", |it| outcome(it) == Some(CommandOutcome::Done));

    stage.set_wire(|_| Fate::Lose);
    assert!(health::control_toggle(&stage, leader).compare_and_set(NEUTRAL, SUSPEND));
    stage.await_counter(leader, CONSENSUS_MODULE_STATE, SUSPEND);
    stage.run_for(30_000_000);
    assert_eq!(outcome(&stage), Some(CommandOutcome::Pending));
    stage.mend_wire();
    stage.until("it is done", |it| outcome(it) == Some(CommandOutcome::Done));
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
    let answered = stage.committed(leader);
    assert_eq!(stage.snapshots(leader), [0; 0], "it is complete already");
    stage.request_snapshot().unwrap();
    stage.await_counter(leader, CLUSTER_CONTROL_TOGGLE, NEUTRAL);
    let taken = stage.snapshots(leader);
    let are_both = matches!(taken[..], [first, second] if (first..second).contains(&answered));
    assert!(are_both, "{taken:?}, requested at {answered}");
}
