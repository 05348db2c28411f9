//! Members at sync level 0 that lose their page cache after an orderly stop (09 §19.4 D).

use super::*;
use taranis_cluster::storage::node_state::CleanStop;

/// Does what a node does after its agents have closed.
pub(super) fn record_stop(stage: &mut Stage, member: usize) {
    let host = stage.host(member);
    let place = stage.simulation.place("stop", host);
    let clean_stop = CleanStop::of(&data("cluster"), Some(&data("archive")));
    clean_stop.unwrap().record(&mut *place.disk());
}

/// Cuts the power, starts the member, and returns whether it trusts its data.
pub(super) fn is_whole_after_power_cut(stage: &mut Stage, member: usize) -> bool {
    stage.cut_power(member);
    stage.start(member);
    let host = stage.host(member);
    let place = stage.simulation.place("look", host);
    let state = node_state::inspect(&*place.disk(), &data("cluster"));
    !state.unwrap().unwrap().1.impaired
}

#[test]
fn two_members_that_stopped_cleanly_elect_a_leader_without_the_third() {
    let (mut stage, _) = Stage::with_settings(unsynced).started();
    stage.call(20);
    stage.terminate(0);
    stage.call(20);
    for member in [1, 2] {
        stage.terminate(member);
        record_stop(&mut stage, member);
    }
    for member in [1, 2] {
        assert!(is_whole_after_power_cut(&mut stage, member));
    }
    stage.until("they have all messages", |stage| {
        stage.leader().is_some() && [1, 2].map(|it| stage.count_of(it)) == [40; 2]
    });
}

#[test]
fn a_clean_stop_counts_for_one_start_only() {
    for seed in 0..4 {
        let mut stage = Stage::new(seed);
        stage.set = unsynced;
        stage.start_all();
        stage.call(5);
        stage.terminate(2);
        record_stop(&mut stage, 2);
        assert!(is_whole_after_power_cut(&mut stage, 2));
        // The power fails before anything that the member writes from now on is synced.
        assert!(!is_whole_after_power_cut(&mut stage, 2));
    }
}

#[test]
fn a_stop_is_not_clean_while_the_log_is_unsynced_or_the_member_is_recovering() {
    let (mut stage, _) = Stage::with_settings(unsynced).started();
    stage.call(5);
    stage.kill(2);
    record_stop(&mut stage, 2);
    stage.kill(1);
    stage.kill(0);
    assert!(!is_whole_after_power_cut(&mut stage, 2));
    stage.run_for(100_000_000);
    stage.terminate(2);
    record_stop(&mut stage, 2);
    assert!(stage.record_on(2).unwrap().clean_stop.is_empty());
}
