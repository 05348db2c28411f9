//! Runs the example service in a separate process, next to a node without a built-in service.

use std::{env, process::Child};

use taranis_cluster::{
    demo::auction::Auction,
    node::{NodeBuilder, NodeSettings},
};

use crate::{
    bidder::Bidder,
    harness::{Nodes, SETTINGS, start_child},
    snapshots::run_admin_command,
};

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_is_a_service() {
    let settings = env::var(SETTINGS).unwrap();
    let (aeron_dir, cluster_dir) = settings.split_once('\n').unwrap();
    let settings = NodeSettings::default()
        .with_aeron_dir(aeron_dir)
        .with_cluster_dir(cluster_dir);
    let settings = settings.with_env().unwrap();
    let mut builder = NodeBuilder::new().unwrap();
    builder
        .add_service(&settings, Box::new(Auction::new()))
        .unwrap();
    let reason = builder.run(&settings.process).unwrap().wait().unwrap();
    println!("ended by {} {}", reason.by, reason.why);
}

fn start(nodes: &Nodes) -> Child {
    let directories = [nodes.driver_dir(0), nodes.cluster_dir(0)];
    let directories = directories.map(|dir| dir.display().to_string());
    let test = "with_a_service_of_its_own::child_that_is_a_service";
    start_child(test, &directories.join("\n"))
}

/// Waits for the service process. Returns whether it exited successfully, and its output.
fn ended(service: Child) -> (bool, String) {
    let output = service.wait_with_output().unwrap();
    let stdout = String::from_utf8(output.stdout).unwrap();
    (output.status.success(), stdout)
}

#[test]
fn a_separate_service_stops_with_its_node_and_reports_whether_the_stop_was_clean() {
    let mut nodes = Nodes::start("node-own-service", 1, &[("cluster", "service = \"none\"")]);
    let service = start(&nodes);
    assert_eq!(nodes.await_leader(), 0);
    let bidder = Bidder::start("node-own-service", &nodes, 32..=288);
    bidder.await_more(&nodes, 500);
    bidder.hold_and_compare(&nodes);
    nodes.terminate(0);
    let (is_good, stdout) = ended(service);
    assert!(is_good && stdout.contains("ended the service"), "{stdout}");

    nodes.start_node(0);
    let service = start(&nodes);
    bidder.resume();
    bidder.await_more(&nodes, 500);
    bidder.hold_and_compare(&nodes);
    nodes.kill(0);
    let (is_good, stdout) = ended(service);
    assert!(!is_good, "{stdout}");

    nodes.start_node(0);
    let service = start(&nodes);
    nodes.await_leader();
    run_admin_command(&nodes, "shutdown", &nodes.driver_dir(0)).unwrap();
    nodes.await_good_end(0);
    let (is_good, stdout) = ended(service);
    assert!(is_good && stdout.contains("ended the service"), "{stdout}");
}
