//! Tests of datagram loss and cut links.

use taranis_runtime::{io::Durability, sim::Act};

use crate::scenario::{Scenario, settings};

#[test]
fn records_arrive_whole_and_in_order_under_ten_per_cent_loss() {
    for seed in 0..5 {
        let mut settings = settings(seed);
        settings.link.loss_ppm = 100_000;
        let mut scenario = Scenario::new(settings, Durability::Taken, None);
        scenario.finish();
    }
}

#[test]
fn nothing_arrives_over_a_cut_link_until_it_heals() {
    let mut scenario = Scenario::new(settings(1), Durability::Taken, None);
    let [source, store, _] = scenario.hosts;
    scenario.simulation.act(Act::Cut(source, store));
    scenario.simulation.run_for(50_000_000);
    assert_eq!(scenario.kept(0), 0);
    assert!(scenario.kept(1) > 0);
    scenario.simulation.act(Act::Heal(source, store));
    scenario.finish();
}
