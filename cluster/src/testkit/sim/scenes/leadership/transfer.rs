//! Tests of how soon the next leader serves after a leadership transfer in a cluster without faults
//! (09 §19.4).

use taranis_runtime::sim::Settings;

use crate::{
    node::ThreadingMode,
    testkit::sim::{
        cluster::SimCluster,
        configs,
        scenes::slow_names::{Idle, SECOND_NS},
    },
};

const LOOK_NS: u64 = 100_000;

/// Starts a cluster with the simulator's default settings, and waits for its first election.
fn start(members: usize, seed: u64, mode: ThreadingMode) -> SimCluster {
    let mut cluster = SimCluster::new(Settings::seeded(seed), members);
    for member in 0..members {
        cluster.start(
            member,
            &configs::node(&configs::members(members), member, mode),
            Idle,
        );
    }
    cluster.settle_and_rest(members);
    cluster
}

impl SimCluster {
    fn settle_and_rest(&mut self, members: usize) {
        let until_ns = self.simulation.now_ns() + 30 * SECOND_NS;
        while !self.observer.are_settled(0..members) {
            self.simulation.run_for(SECOND_NS / 10);
            let faults = self.simulation.take_faults();
            assert!(self.simulation.now_ns() < until_ns, "{faults:?}");
        }
        self.simulation.run_for(SECOND_NS);
    }

    /// Waits for the next leader. Returns it, and the time since the previous leader stepped down.
    fn next_leader(&mut self) -> (usize, u64) {
        let until_ns = self.simulation.now_ns() + 10 * SECOND_NS;
        let mut look = |leads: bool| {
            while self.observer.leader().is_some() != leads {
                self.simulation.run_for(LOOK_NS);
                let faults = self.simulation.take_faults();
                assert!(self.simulation.now_ns() < until_ns, "{faults:?}");
            }
            self.simulation.now_ns()
        };
        let (aside_ns, leads_ns) = (look(false), look(true));
        (self.observer.leader().unwrap(), leads_ns - aside_ns)
    }
}

#[test]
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
            assert_eq!(cluster.observer.order_transfer(named), Some(before));
            let (leader, took_ns) = cluster.next_leader();
            assert_eq!(leader, to);
            assert!(
                took_ns < 10_000_000,
                "{members} members, seed {seed}: {took_ns} ns"
            );
            cluster.settle_and_rest(members);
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
        let (leader, took_ns) = cluster.next_leader();
        assert_ne!(leader, before);
        assert!(took_ns < 10_000_000, "seed {seed}: {took_ns} ns");
    }
}
