//! Tests of Aeron's Java cluster client against our nodes.

use taranis_runtime::testing::peer::Peer;

use crate::{
    harness::{Nodes, TIMEOUT},
    transfers::transfer,
};

pub(crate) const BIDS: usize = 10_000;

pub(crate) fn bidder(nodes: &Nodes) -> Option<Peer> {
    // Put the directory next to the nodes' directories, so that it is deleted with them even if the
    // peer crashes.
    let driver_dir = nodes.driver_dir(0).with_file_name("java-client");
    let driver_dir = driver_dir.to_str().unwrap();
    let bids = BIDS.to_string();
    let mut bidder = Peer::java(
        "tests/peers/BidderPeer.java",
        &[&nodes.ingress_endpoints, &bids, driver_dir],
    )?;
    bidder.ready(TIMEOUT).unwrap();
    Some(bidder)
}

/// Reads the peer's output until a line starts with `beginning`, and returns the rest of that line.
pub(crate) fn await_line(bidder: &mut Peer, beginning: &str) -> String {
    loop {
        let line = bidder.line(TIMEOUT).unwrap();
        if let Some(rest) = line.strip_prefix(beginning) {
            return rest.trim().to_owned();
        }
    }
}

pub(crate) fn row(direction: &str, done: &str) {
    let (messages, bytes) = done.split_once(' ').unwrap();
    assert_eq!(messages, BIDS.to_string());
    println!(
        "peer-row: peer=java-cluster-client direction={direction} transport=udp messages={messages} bytes={bytes}"
    );
}

#[test]
fn one_node_answers_every_bid_of_a_java_client_in_order() {
    let mut nodes = Nodes::start("node-java-one", 1, &[]);
    assert_eq!(nodes.await_leader(), 0);
    let Some(mut bidder) = bidder(&nodes) else {
        return;
    };
    row(
        "java-to-one-of-ours-and-back",
        &await_line(&mut bidder, "DONE"),
    );
    let before = nodes.await_bids(BIDS as i64);
    assert_eq!(before[0].count, BIDS as i64);
    // After a restart, the service replays the log in the same order.
    nodes.terminate(0);
    nodes.start_node(0);
    assert_eq!(nodes.await_bids(BIDS as i64), before);
}

#[test]
fn a_java_client_on_the_leaders_driver_needs_no_network_09_6_1() {
    let allowed = [("cluster", "ingress_ipc_allowed = true")];
    let nodes = Nodes::start("node-java-ipc", 1, &allowed);
    nodes.await_leader();
    let (driver, bids) = (nodes.driver_dir(0), BIDS.to_string());
    let arguments = ["ipc", &bids, driver.to_str().unwrap()];
    let Some(mut bidder) = Peer::java("tests/peers/BidderPeer.java", &arguments) else {
        return;
    };
    bidder.ready(TIMEOUT).unwrap();
    await_line(&mut bidder, "DONE");
    assert_eq!(nodes.await_bids(BIDS as i64)[0].count, BIDS as i64);
}

/// Aeron's `ClusterTool` must find a Taranis node through its mark file, read its files and control
/// it (08 §2.2, §7.1).
#[test]
fn aerons_tool_finds_a_node_of_ours() {
    let nodes = Nodes::start("node-java-tool", 1, &[]);
    nodes.await_leader();
    let directory = nodes.cluster_dir(0);
    let arguments = [directory.to_str().unwrap()];
    let Some(mut tool) = Peer::java("tests/peers/ToolPeer.java", &arguments) else {
        return;
    };
    assert_eq!(tool.ready(TIMEOUT).unwrap(), nodes.pid(0).to_string());
    let mut output_text = Vec::new();
    while output_text.last().is_none_or(|line| line != "END") {
        output_text.push(tool.line(TIMEOUT).unwrap());
    }
    let output_text = output_text.join("\n");
    for expected in [
        "CONSENSUS_MODULE",
        "leadershipTermId=0",
        "leaderMemberId=0, memberId=0, activeMembers=[",
        "suspended: true",
        "resumed: true",
        "snapshot: true",
        "Consensus Module State: nextSessionId=1 ",
        "Consensus Module Snapshot End: memberId=0 ",
    ] {
        assert!(output_text.contains(expected), "{output_text}");
    }
}

/// During a leadership transfer, our leaders send messages that the Java client does not know. The
/// client must still follow the new leader and get every answer.
#[test]
fn a_java_client_follows_a_leadership_that_is_handed_over() {
    let nodes = Nodes::start("node-java-transfers", 3, &[]);
    nodes.await_first_leader();
    let Some(mut bidder) = bidder(&nodes) else {
        return;
    };
    await_line(&mut bidder, "AT 1000");
    let leader = nodes.await_leader();
    let (is_done, output_text) = transfer(&nodes, leader, &((leader + 1) % 3).to_string());
    assert!(is_done, "{output_text}\n{}", nodes.logs());
    row("java-across-a-hand-over", &await_line(&mut bidder, "DONE"));
    assert_eq!(nodes.await_bids(BIDS as i64)[0].count, BIDS as i64);
}

#[test]
fn a_java_client_survives_a_leader_that_is_killed_and_every_node_has_every_bid_once() {
    let mut nodes = Nodes::start("node-java-three", 3, &[]);
    let leader = nodes.await_first_leader();
    let Some(mut bidder) = bidder(&nodes) else {
        return;
    };
    await_line(&mut bidder, "AT 5000");
    nodes.kill(leader);
    await_line(&mut bidder, "AT 7000");
    for follower in (0..3).filter(|id| *id != leader) {
        // A subscriber of the old leader's log keeps its endpoint open. The follower must still
        // have been able to bind the addresses for the new log.
        let log = nodes.log(follower);
        assert!(!log.contains("Address already in use"), "{log}");
    }
    nodes.start_node(leader);
    row(
        "java-to-three-of-ours-and-back",
        &await_line(&mut bidder, "DONE"),
    );
    let auctions = nodes.await_bids(BIDS as i64);
    assert!(
        auctions.iter().all(|auction| *auction == auctions[0]),
        "{auctions:?}"
    );
    assert_eq!(auctions[0].count, BIDS as i64);
}
