//! Tests that suspend a node's second service process. The other services keep serving, and the
//! suspended one eventually catches up.

use std::process::{Child, Command};

use crate::{
    bidder::Bidder,
    harness::{LONG_TIMEOUTS, Nodes},
    purged_logs::{log_start_in, purging},
    snapshots::take_snapshot,
    tally::TallyCounts,
    with_several_services::{end, start_services},
};

const SOME: usize = 400;
/// Enough client messages to fill more than half a term buffer, at which point a suspended service
/// that was still subscribed to the live log would block it.
const MANY: usize = 4_000;

/// The second service of each node, each in a separate process.
struct SecondServices(Vec<Option<Child>>);

impl SecondServices {
    fn signal(&self, nodes: &[usize], name: &str) {
        for child in nodes.iter().filter_map(|node| self.0[*node].as_ref()) {
            let pid = child.id().to_string();
            let sent = Command::new("kill").args(["-s", name, &pid]).status();
            assert!(sent.unwrap().success());
        }
    }
}

impl Drop for SecondServices {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(end);
    }
}

fn start(test: &str, more: &[(&str, &str)]) -> (Nodes, SecondServices) {
    let own = [
        ("cluster", "service_count = 2"),
        // A suspended process sends no heartbeats, so keep the driver from timing out its client.
        ("driver", "client_liveness_timeout = \"120s\""),
        ("driver", "publication_unblock_timeout = \"130s\""),
    ];
    let nodes = Nodes::start(test, 3, &[&own, more].concat());
    let second = (0..3).map(|node| Some(start_services(&nodes, node, "1")));
    let second = SecondServices(second.collect());
    nodes.await_first_leader();
    (nodes, second)
}

fn await_all(nodes: &Nodes, bidder: &Bidder) {
    let answered = i64::try_from(bidder.answered()).unwrap();
    nodes.until("the second services have caught up", || {
        let shown: Option<Vec<_>> = (0..3)
            .map(|node| TallyCounts::of(&nodes.counters(node)?, 1))
            .collect();
        let shown = shown?;
        let are_there = shown.iter().all(|one| *one == shown[0]);
        (are_there && shown[0].left == 0 && shown[0].count >= answered).then_some(())
    });
}

#[test]
#[ignore = "long"]
fn a_new_leader_serves_while_one_service_is_stalled() {
    let test = "node-stopped-service";
    let (mut nodes, mut second) = start(test, &[]);
    let bidder = Bidder::start(test, &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    let leader = nodes.await_leader();
    second.signal(&[0, 1, 2], "STOP");
    nodes.kill(leader);
    end(&mut second.0[leader]);
    bidder.await_more(&nodes, MANY);
    let next = nodes.await_leader();
    let log = nodes.log(next);
    assert!(log.contains("goes on without serviceId=1"), "{log}");
    second.signal(&[0, 1, 2], "CONT");
    nodes.start_node(leader);
    second.0[leader] = Some(start_services(&nodes, leader, "1"));
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    await_all(&nodes, &bidder);
}

#[test]
fn a_leader_does_not_purge_log_that_a_live_member_lacks() {
    let test = "node-purge-waits";
    let settings = purging("log_channel = \"aeron:udp?term-length=64k\"");
    let (mut nodes, mut second) = start(test, &[&settings[..], &LONG_TIMEOUTS].concat());
    let leader = nodes.await_leader();
    let (behind, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    second.signal(&[behind], "STOP");
    let bidder = Bidder::start(test, &nodes, 400..=1_200);
    bidder.await_more(&nodes, SOME / 4);
    bidder.hold(&nodes);
    (0..2).for_each(|before| take_snapshot(&nodes, &others, before));
    nodes.until("the leader waits", || {
        nodes
            .log(leader)
            .contains("keeps its log for a member")
            .then_some(())
    });
    let archives = [0, 1, 2].map(|id| nodes.archive_dir(id));
    let has_purged = |id: usize| log_start_in(&archives[id]) > 0;
    nodes.until("who does not know of it purges", || {
        has_purged(others[1]).then_some(())
    });
    assert!(!has_purged(leader), "{}", nodes.logs());
    nodes.kill(behind);
    end(&mut second.0[behind]);
    nodes.start_node(behind);
    second.0[behind] = Some(start_services(&nodes, behind, "1"));
    bidder.hold_and_compare(&nodes);
    nodes.until("the leader purges", || has_purged(leader).then_some(()));
    let has_installed = nodes.log(behind).contains("its snapshot is copied");
    assert!(!has_installed, "{}", nodes.logs());
}
