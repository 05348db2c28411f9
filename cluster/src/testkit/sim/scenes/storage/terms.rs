//! A test that a member's `recording.log` keeps all its terms across a power cut, even if the
//! member syncs nothing else (09 §19.4 F).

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
