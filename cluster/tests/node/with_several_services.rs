//! Tests of nodes with three services that run at different speeds (08 §5.5; 09 §9, §10).

use std::{env, fs, process::Child, time::Duration};

use taranis_cluster::{
    admin::local::recording_log,
    node::{Flag, NodeBuilder, NodeError, NodeSettings},
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
};

use crate::{
    auction::Auction,
    bidder::Bidder,
    harness::{Nodes, SETTINGS, start_child},
    snapshots::{run_admin_command, take_snapshot},
    tally::{Tally, TallyCounts},
};

const SOME: usize = 400;
const IDS: [i32; 3] = [0, 1, 2];
const CHILD: &str = "with_several_services::child_that_has_services";

/// A service that fails to start.
struct FailingService;

impl ClusteredService for FailingService {
    fn on_start(&mut self, _: &mut Cluster<'_>) -> Result<(), ServiceError> {
        Err("its state is gone".into())
    }

    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }
}

/// Creates the service with this id. Service 0 also runs the example auction, which answers
/// clients, and service 1 is slow.
fn service(id: i32) -> Box<dyn ClusteredService> {
    let pace = Duration::from_micros(if id == 1 { 300 } else { 0 });
    let auction: Option<Box<dyn ClusteredService>> = match id {
        0 => Some(Box::new(Auction::new())),
        _ => None,
    };
    Box::new(Tally::new(auction, pace))
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_has_services() -> Result<(), NodeError> {
    let settings = env::var(SETTINGS).unwrap();
    let (ids, flags) = settings.split_once('\n').unwrap();
    let flags = flags.lines().map(|text| Flag::parse(text).unwrap());
    let settings = NodeSettings::load(&[], |_| None, &flags.collect::<Vec<_>>()).unwrap();
    let mut builder = NodeBuilder::new().unwrap();
    for id in ids.split(' ') {
        let (id, service): (i32, _) = match id.strip_prefix('!') {
            Some(id) => (id.parse().unwrap(), Box::new(FailingService) as _),
            None => (id.parse().unwrap(), service(id.parse().unwrap())),
        };
        builder.add_service_as(&settings, id, service).unwrap();
    }
    builder.run(&settings.process)?.wait().map(drop)
}

/// Starts one process with a node's services. `ids` lists their ids, separated by spaces, and a `!`
/// before an id makes that service fail to start.
pub(crate) fn start_services(nodes: &Nodes, node: usize, ids: &str) -> Child {
    nodes.until("there is a driver", || nodes.counter(node, 0));
    let (driver, cluster) = (nodes.driver_dir(node), nodes.cluster_dir(node));
    let (driver, cluster) = (driver.display(), cluster.display());
    start_child(
        CHILD,
        &format!("{ids}\ndriver.dir={driver}\ncluster.dir={cluster}"),
    )
}

pub(crate) fn end(service: &mut Option<Child>) {
    if let Some(mut service) = service.take() {
        service.kill().unwrap();
        service.wait().unwrap();
    }
}

struct Services(Vec<Option<Child>>);

impl Services {
    fn start(nodes: &Nodes) -> Self {
        Self(
            (0..3)
                .map(|node| Some(start_services(nodes, node, "0 1 2")))
                .collect(),
        )
    }

    fn kill(&mut self, nodes: &mut Nodes, node: usize) {
        nodes.kill(node);
        end(&mut self.0[node]);
    }

    fn start_again(&mut self, nodes: &mut Nodes, node: usize) {
        nodes.start_node(node);
        self.0[node] = Some(start_services(nodes, node, "0 1 2"));
    }
}

impl Drop for Services {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(end);
    }
}

/// Waits until all services on all nodes have the same state and no pending timers or messages.
fn compare(nodes: &Nodes, bidder: &Bidder) {
    let count = i64::try_from(bidder.answered()).unwrap();
    nodes.until("all services have the same state", || {
        let mut all = Vec::new();
        for node in 0..3 {
            let counters = nodes.counters(node)?;
            for id in IDS {
                all.push(TallyCounts::of(&counters, id)?);
            }
        }
        let are_there = all.iter().all(|one| *one == all[0]);
        (are_there && all[0].left == 0 && all[0].count >= count).then_some(())
    });
}

#[test]
#[ignore = "long"]
fn three_services_per_node_agree_across_kills_and_start_from_their_snapshots() {
    let more = ["service = \"none\"", "service_count = 3"].map(|line| ("cluster", line));
    let mut nodes = Nodes::start("node-three-services", 3, &more);
    let mut services = Services::start(&nodes);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-three-services", &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    let leader = nodes.await_leader();
    services.kill(&mut nodes, leader);
    bidder.await_more(&nodes, SOME);
    services.start_again(&mut nodes, leader);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    compare(&nodes, &bidder);

    bidder.resume();
    // Take a snapshot while service messages and timers are pending.
    take_snapshot(&nodes, &[0, 1, 2], 0);
    bidder.await_more(&nodes, SOME);
    for node in 0..3 {
        let entries = recording_log(&nodes.cluster_dir(node)).unwrap().to_text();
        let snapshots = entries.lines().filter(|line| line.starts_with("SNAPSHOT"));
        let ids: Vec<&str> = snapshots
            .filter_map(|line| line.split_whitespace().nth(7))
            .collect();
        assert_eq!(ids, ["2", "1", "0", "-1"], "{entries}");
    }
    let described = run_admin_command(&nodes, "describe", &nodes.driver_dir(0)).unwrap();
    let rows = described
        .lines()
        .skip_while(|line| !line.starts_with("service_id"));
    assert_eq!(rows.count(), 4, "{described}");

    (0..3).for_each(|node| services.kill(&mut nodes, node));
    (0..3).for_each(|node| services.start_again(&mut nodes, node));
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    compare(&nodes, &bidder);
    for node in 0..3 {
        let log = nodes.log(node);
        assert!(log.contains("starts from a snapshot"), "{log}");
    }

    // Even the slow services reach the shutdown position before their node exits.
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    drop(bidder);
    let leader = nodes.await_leader();
    run_admin_command(&nodes, "shutdown", &nodes.driver_dir(leader)).unwrap();
    for (node, services) in services.0.iter_mut().enumerate() {
        nodes.await_good_end(node);
        let output = services.take().unwrap().wait_with_output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        let status = output.status;
        assert!(
            status.success(),
            "services of node {node}: {status}: {stdout}"
        );
    }
}

#[test]
fn a_service_that_fails_to_start_or_dies_is_named_and_ends_its_node() {
    let more = [
        ("cluster", "service = \"none\""),
        ("cluster", "service_count = 3"),
        ("driver", "client_liveness_timeout = \"2s\""),
    ];
    let mut nodes = Nodes::start("node-lost-service", 1, &more);
    // The third service never starts. The second one's failure must be reported without waiting for
    // it.
    let mut others = Some(start_services(&nodes, 0, "0"));
    let mut failing = Some(start_services(&nodes, 0, "!1"));
    let log = nodes.await_end(0);
    assert!(log.contains("service=1 failed to start"), "{log}");
    end(&mut failing);
    end(&mut others);

    nodes.start_node(0);
    let mut others = Some(start_services(&nodes, 0, "0 1"));
    let mut third = Some(start_services(&nodes, 0, "2"));
    nodes.await_leader();
    end(&mut third);
    let log = nodes.await_end(0);
    let gone = "Aeron client in service closed unexpectedly: serviceId=2";
    assert!(log.contains(gone), "{log}");
    end(&mut others);
}

/// The snapshot has no state for the new service, so the node must replay the whole log.
#[test]
fn a_new_service_replays_the_log_from_the_beginning() {
    let mut nodes = Nodes::start("node-new-service", 1, &[]);
    nodes.await_leader();
    let bidder = Bidder::start("node-new-service", &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    take_snapshot(&nodes, &[0], 0);
    bidder.await_more(&nodes, SOME);
    nodes.kill(0);
    let config = fs::read_to_string(nodes.config(0)).unwrap();
    fs::write(nodes.config(0), config + "service_count = 2\n").unwrap();
    nodes.start_node(0);
    let mut new = Some(start_services(&nodes, 0, "1"));
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let answered = i64::try_from(bidder.answered()).unwrap();
    nodes.until("the new service has caught up", || {
        let shown = TallyCounts::of(&nodes.counters(0)?, 1)?;
        (shown.count >= answered && shown.left == 0).then_some(())
    });
    let log = nodes.log(0);
    assert!(log.contains("all of service_count=2 services"), "{log}");
    nodes.kill(0);
    end(&mut new);
}
