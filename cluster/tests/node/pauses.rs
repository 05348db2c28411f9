//! Tests that pause nodes briefly, as an overloaded hypervisor does (09 §11). Leaders repeatedly
//! time out, resume as stale leaders and are deposed.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use taranis_runtime::cycle::Rng;

use crate::{bidder::Bidder, harness::Nodes};

const SOME: usize = 400;

pub(crate) fn signal(nodes: &Nodes, id: usize, name: &str) {
    let pid = nodes.pid(id).to_string();
    let sent = Command::new("kill").args(["-s", name, &pid]).status();
    assert!(sent.unwrap().success());
}

pub(crate) fn pass(nodes: &Nodes, ms: u64) {
    let until = Instant::now() + Duration::from_millis(ms);
    nodes.until("time passes", || (Instant::now() > until).then_some(()));
}

/// Pauses one or two random nodes, for up to two seconds each.
fn pause(nodes: &Nodes, rng: &mut Rng) {
    let first = rng.usize(..3);
    let second = (first + rng.usize(1..3)) % 3;
    let both = rng.usize(..3) == 0;
    let paused = if both { &[first, second][..] } else { &[first] };
    for id in paused {
        signal(nodes, *id, "STOP");
    }
    for id in paused {
        pass(nodes, rng.u64(..2_000));
        signal(nodes, *id, "CONT");
    }
}

fn pauses(test: &str, how_long: Duration) {
    let nodes = Nodes::start(test, 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start(test, &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    let end = Instant::now() + how_long;
    let mut rng = Rng::with_seed(7);
    while Instant::now() < end {
        pause(&nodes, &mut rng);
        pass(&nodes, rng.u64(..1_500));
    }
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

#[test]
fn a_cluster_whose_nodes_are_paused_repeatedly_loses_nothing_and_keeps_serving() {
    pauses("node-pauses", Duration::from_secs(10));
}

#[test]
#[ignore = "a soak of five minutes"]
fn soak_of_pauses() {
    pauses("node-pauses-soak", Duration::from_secs(300));
}
