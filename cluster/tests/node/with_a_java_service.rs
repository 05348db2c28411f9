//! Tests of Aeron's service container and client with our consensus module (08 §1.5–§1.7, 09 §14).

use std::path::Path;

use taranis_runtime::testing::peer::Peer;

use crate::{
    harness::{Nodes, TIMEOUT},
    snapshots::run_admin_command,
    with_a_java_client::{BIDS, await_line, bidder, row},
};

fn service(nodes: &Nodes) -> Option<Peer> {
    service_on(&nodes.driver_dir(0), &nodes.cluster_dir(0))
}

pub(crate) fn service_on(driver: &Path, cluster: &Path) -> Option<Peer> {
    service_as(0, driver, cluster)
}

pub(crate) fn service_as(id: i32, driver: &Path, cluster: &Path) -> Option<Peer> {
    let (driver, cluster) = (driver.to_str().unwrap(), cluster.to_str().unwrap());
    let arguments = [driver, cluster, &id.to_string()];
    Peer::java("tests/peers/ServicePeer.java", &arguments)
}

/// Waits until the service has received its timers and its own messages for `messages` client
/// messages. Each must arrive once, in order and not early.
pub(crate) fn await_own(java: &mut Peer, messages: usize) {
    let last = format!("TIMERS {messages}");
    loop {
        let line = java.line(TIMEOUT).unwrap();
        assert!(!line.starts_with("WRONG"), "{line}");
        if line == last {
            return;
        }
    }
}

#[test]
fn our_module_feeds_a_java_service_and_replays_the_log_to_it_after_a_restart() {
    // The driver would not notice a killed service during the test, so the kernel must tell.
    let more = [
        ("cluster", "service = \"none\""),
        ("driver", "client_liveness_timeout = \"1000s\""),
        ("driver", "publication_unblock_timeout = \"2000s\""),
    ];
    let mut nodes = Nodes::start("node-java-service", 1, &more);
    nodes.until("there is a driver", || nodes.counter(0, 0));
    let Some(mut java) = service(&nodes) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    assert_eq!(nodes.await_leader(), 0);
    let done = await_line(&mut bidder(&nodes).unwrap(), "DONE");
    row("java-to-a-java-service-on-ours-and-back", &done);
    await_own(&mut java, BIDS);
    // Stop the container cleanly, because the mark file of a killed one blocks Aeron's next
    // container for a while.
    java.finish(TIMEOUT).unwrap();
    let gone = "Aeron client in service closed unexpectedly: serviceId=0";
    let before = nodes.await_end(0).matches(gone).count();
    assert_ne!(before, 0, "{}", nodes.log(0));
    nodes.start_node(0);
    let mut java = nodes.until("there is a driver", || {
        nodes.counter(0, 0)?;
        service(&nodes)
    });
    java.ready(TIMEOUT).unwrap();
    // The log is replayed, and none of its timers fires a second time.
    await_own(&mut java, BIDS);
    await_line(&mut bidder(&nodes).unwrap(), "DONE");
    await_own(&mut java, 2 * BIDS);
    // A consensus module that has lost its service must stop, because the member would apply
    // nothing.
    java.kill().unwrap();
    assert!(nodes.await_end(0).matches(gone).count() > before);
}

/// Each service receives all client messages and its own timers and messages, and recovers from its
/// own part of the snapshot (08 §5.5).
#[test]
#[ignore = "long"]
fn two_java_services_are_served_by_one_module_of_ours_and_start_again_from_its_snapshot() {
    let more = ["service = \"none\"", "service_count = 2"].map(|line| ("cluster", line));
    let mut nodes = Nodes::start("node-java-services", 1, &more);
    let services = |nodes: &Nodes| {
        nodes.until("there is a driver", || nodes.counter(0, 0));
        let (driver, cluster) = (nodes.driver_dir(0), nodes.cluster_dir(0));
        Some([
            service_as(0, &driver, &cluster)?,
            service_as(1, &driver, &cluster)?,
        ])
    };
    let Some(mut java) = services(&nodes) else {
        return;
    };
    for service in &mut java {
        assert_eq!(service.ready(TIMEOUT).unwrap(), "0");
    }
    nodes.await_leader();
    let done = await_line(&mut bidder(&nodes).unwrap(), "DONE");
    row("java-to-two-java-services-on-ours-and-back", &done);
    for service in &mut java {
        await_own(service, BIDS);
    }
    run_admin_command(&nodes, "shutdown", &nodes.driver_dir(0)).unwrap();
    nodes.await_good_end(0);
    drop(java);

    nodes.start_node(0);
    let mut java = services(&nodes).unwrap();
    for service in &mut java {
        assert_eq!(service.ready(TIMEOUT).unwrap(), BIDS.to_string());
    }
    nodes.await_leader();
    await_line(&mut bidder(&nodes).unwrap(), "DONE");
    for service in &mut java {
        await_own(service, 2 * BIDS);
    }
}
