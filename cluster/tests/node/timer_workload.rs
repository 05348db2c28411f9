//! Tests of timers and service messages on node processes that are killed (09 §8, §9).

use std::{env, process::Child};

use taranis_cluster::node::{Flag, NodeBuilder, NodeSettings};
use taranis_sim::{TimerWorkload, TimerWorkloadCounters, TimerWorkloadState};

use crate::{
    auction::Auction,
    bidder::Bidder,
    harness::{Nodes, SETTINGS, start_child},
};

const SOME: usize = 2_000;

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_is_a_service() {
    be_a_service(|timer_workload| timer_workload);
}

/// Runs the example auction service until its node stops. A `TimerWorkload` wraps it, and adds a
/// timer and a service message for each client message. `set` configures that wrapper.
pub(crate) fn be_a_service(set: impl Fn(TimerWorkload) -> TimerWorkload) {
    let settings = env::var(SETTINGS).unwrap();
    let flags = settings.lines().map(|text| Flag::parse(text).unwrap());
    let settings = NodeSettings::load(&[], |_| None, &flags.collect::<Vec<_>>()).unwrap();
    let mut builder = NodeBuilder::new().unwrap();
    let service = set(TimerWorkload::around(Box::new(Auction::new())));
    builder.add_service(&settings, Box::new(service)).unwrap();
    builder.run(&settings.process).unwrap().wait().unwrap();
}

/// Nodes whose services run in separate processes.
struct Cluster {
    nodes: Nodes,
    services: Vec<Option<Child>>,
}

impl Cluster {
    fn start(test: &str) -> Self {
        let nodes = Nodes::start(test, 3, &[("cluster", "service = \"none\"")]);
        let mut cluster = Self {
            nodes,
            services: vec![None, None, None],
        };
        (0..3).for_each(|id| cluster.start_service(id));
        cluster
    }

    fn start_service(&mut self, id: usize) {
        let child = start_service(&self.nodes, id, "timer_workload::child_that_is_a_service");
        self.services[id] = Some(child);
    }

    fn kill(&mut self, id: usize) {
        self.nodes.kill(id);
        if let Some(mut service) = self.services[id].take() {
            service.kill().unwrap();
            service.wait().unwrap();
        }
    }

    fn start_again(&mut self, id: usize) {
        self.nodes.start_node(id);
        self.start_service(id);
    }

    fn done(&self) -> [TimerWorkloadState; 3] {
        timer_workload_done(&self.nodes)
    }
}

/// Starts the child test `test` as a node's service. It first waits for the node's driver, because
/// the service would take a killed driver's leftover files for a driver that has just died.
pub(crate) fn start_service(nodes: &Nodes, id: usize, test: &str) -> Child {
    nodes.until("there is a driver", || nodes.counter(id, 0));
    let (driver, cluster) = (nodes.driver_dir(id), nodes.cluster_dir(id));
    let settings = format!(
        "driver.dir={}\ncluster.dir={}",
        driver.display(),
        cluster.display()
    );
    start_child(test, &settings)
}

/// Waits until no member has pending timer work, and returns each member's workload state.
pub(crate) fn timer_workload_done(nodes: &Nodes) -> [TimerWorkloadState; 3] {
    [0, 1, 2].map(|id| {
        nodes.until("a node's timer workload is done", || {
            let shown = TimerWorkloadCounters::find(&nodes.counters(id)?)?.shown();
            (shown.done > 0 && shown.left == 0).then_some(shown)
        })
    })
}

impl Drop for Cluster {
    fn drop(&mut self) {
        (0..3).for_each(|id| self.kill(id));
    }
}

#[test]
fn every_timer_fires_once_and_every_message_arrives_once_across_kills() {
    let mut cluster = Cluster::start("node-tasks");
    cluster.nodes.await_first_leader();
    let bidder = Bidder::start("node-tasks", &cluster.nodes, 32..=288);
    for _ in 0..2 {
        bidder.resume();
        bidder.await_more(&cluster.nodes, SOME);
        let leader = cluster.nodes.await_leader();
        cluster.kill(leader);
        bidder.await_more(&cluster.nodes, SOME);
        cluster.start_again(leader);
        bidder.await_more(&cluster.nodes, SOME);
        bidder.hold_and_compare(&cluster.nodes);
        let done = cluster.done();
        assert!(done.iter().all(|one| *one == done[0]), "{done:?}");
    }

    // Timers that expire while the whole cluster is down fire after the restart.
    bidder.resume();
    bidder.await_more(&cluster.nodes, SOME);
    (0..3).for_each(|id| cluster.kill(id));
    (0..3).for_each(|id| cluster.nodes.start_node(id));
    (0..3).for_each(|id| cluster.start_service(id));
    bidder.await_more(&cluster.nodes, SOME);
    bidder.hold_and_compare(&cluster.nodes);
    let done = cluster.done();
    assert!(done.iter().all(|one| *one == done[0]), "{done:?}");
    assert!(done[0].done >= bidder.answered() as i64 * 7 / 8, "{done:?}");
}
