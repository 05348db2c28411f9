//! Power failures with the default sync level, and around a change of the level (09 §19.4 D).

use taranis_runtime::sim::SimAction;

use super::{
    clean_stops::{is_whole_after_power_cut, record_stop},
    *,
};

/// Returns a cluster that has answered 20 requests, and whose kernels have written everything back.
fn written_back(set: fn(&mut NodeSettings)) -> (Stage, usize) {
    let (mut stage, leader) = Stage::with_settings(set).started();
    stage.call(20);
    stage.settle();
    // The members store their checksums and their commit positions after a delay.
    stage.run_for(1_500_000_000);
    for member in ALL {
        let host = stage.host(member);
        SimAction::WriteBack(host).apply(&mut stage.simulation);
    }
    (stage, leader)
}

#[test]
fn with_the_default_storage_a_power_failure_of_all_members_loses_nothing() {
    let (mut stage, _) = written_back(synced);
    stage.call(20);
    ALL.into_iter().for_each(|it| stage.cut_power(it));
    stage.start_all();
    assert_eq!(stage.count(), 40);
}

#[test]
fn a_member_that_returns_at_a_higher_level_does_not_trust_its_short_log() {
    let (mut stage, leader) = written_back(unsynced);
    let (behind, cut) = ((leader + 1) % 3, (leader + 2) % 3);
    stage.terminate(behind);
    stage.call(2);
    stage.kill(leader);
    stage.cut_power(cut);
    stage.set = synced;
    stage.start_each([behind, cut]);
    stage.run_for(10_000_000_000);
    stage.rejoin(leader);
    assert_eq!(stage.count(), 22);
}

#[test]
fn a_higher_level_counts_only_once_the_member_has_recovered() {
    let (mut stage, _) = written_back(unsynced);
    stage.kill(0);
    stage.kill(1);
    stage.set = synced;
    for _ in 0..2 {
        assert!(!is_whole_after_power_cut(&mut stage, 2));
        stage.run_for(100_000_000);
    }
    stage.start_each([0, 1]);
    stage.settle();
    stage.call(5);
    stage.settle();
    assert!(is_whole_after_power_cut(&mut stage, 2));
}

#[test]
fn a_member_that_is_killed_and_then_syncs_keeps_what_it_had_not_synced() {
    let (mut stage, _) = written_back(unsynced);
    stage.call(20);
    stage.settle();
    ALL.into_iter().for_each(|it| stage.kill(it));
    stage.set = synced;
    for member in ALL {
        stage.start(member);
        assert!(is_whole_after_power_cut(&mut stage, member));
    }
    stage.settle();
    assert_eq!(stage.count(), 40);
}

#[test]
fn a_member_that_returns_at_a_lower_level_trusts_its_synced_run_and_no_later_one() {
    let (mut stage, _) = written_back(synced);
    stage.call(20);
    stage.set = unsynced;
    assert!(is_whole_after_power_cut(&mut stage, 2));
    stage.set = synced;
    assert!(!is_whole_after_power_cut(&mut stage, 2));
}

/// `rejoin` removes that note after a copy has been restored.
#[test]
fn after_a_clean_stop_only_its_record_vouches_for_a_member() {
    let (mut stage, _) = written_back(synced);
    stage.terminate(2);
    record_stop(&mut stage, 2);
    let host = stage.host(2);
    stage.edit_record(2, |it| it.clean_stop.clear());
    SimAction::WriteBack(host).apply(&mut stage.simulation);
    assert!(!is_whole_after_power_cut(&mut stage, 2));
}
