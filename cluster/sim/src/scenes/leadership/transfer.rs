//! Tests of how soon the next leader serves after a leadership transfer in a cluster without faults
//! (09 §19.4).

use super::*;
use crate::machine::Operated as _;

const LOOK_NS: u64 = 100_000;

/// Starts a cluster with the simulator's default settings, and waits for its first election.
fn start(members: usize, seed: u64, mode: ThreadingMode) -> SimCluster {
    let mut cluster = SimCluster::new(Settings::seeded(seed), members);
    for member in 0..members {
        let settings = configs::node(&configs::members(members), member, mode);
        cluster.start(member, &settings, Idle);
    }
    settle_and_rest(&mut cluster, members);
    cluster
}

fn settle_and_rest(cluster: &mut SimCluster, members: usize) {
    cluster.watch(100 * MS, 30 * SECOND_NS, |it| it.are_settled(0..members));
    cluster.simulation.run_for(SECOND_NS);
}

/// Waits for the next leader. Returns it, and the time since the previous leader stepped down.
fn next_leader(cluster: &mut SimCluster) -> (usize, u64) {
    cluster.watch(LOOK_NS, 10 * SECOND_NS, |it| it.leader().is_none());
    let aside_ns = cluster.now_ns();
    cluster.watch(LOOK_NS, SECOND_NS, |it| it.leader().is_some());
    (cluster.leader().unwrap(), cluster.now_ns() - aside_ns)
}

#[test]
#[ignore = "long"]
fn the_target_of_a_transfer_leads_within_ten_milliseconds() {
    for (seed, members, mode) in [
        (1, 3, ThreadingMode::OneCore),
        (2, 3, ThreadingMode::Dedicated),
        (3, 5, ThreadingMode::Shared),
    ] {
        let mut cluster = start(members, seed, mode);
        for _ in 0..8 {
            let before = cluster.observer.leader().unwrap();
            let to = (before + 1) % members;
            let named = i32::try_from(to).ok();
            assert_eq!(cluster.observer.request_transfer(named), Some(before));
            let (leader, took_ns) = next_leader(&mut cluster);
            assert_eq!(leader, to);
            assert!(took_ns < 10 * MS, "seed {seed}: {took_ns} ns");
            settle_and_rest(&mut cluster, members);
        }
    }
}

/// A leader that is asked to shut down, as by SIGTERM, must first transfer its leadership, so that
/// another member leads within 10 ms.
#[test]
fn a_leader_hands_over_before_an_orderly_shutdown() {
    for (seed, mode) in [(1, ThreadingMode::OneCore), (2, ThreadingMode::Dedicated)] {
        let mut cluster = start(3, seed, mode);
        let before = cluster.observer.leader().unwrap();
        cluster.machines[before].terminate();
        let (leader, took_ns) = next_leader(&mut cluster);
        assert_ne!(leader, before);
        assert!(took_ns < 10 * MS, "seed {seed}: {took_ns} ns");
    }
}
