//! Tests of members on separate hosts, which reach each other by IP address (09 §12, §13) or by
//! hostname (03 §8.5).

use std::time::{Duration, Instant};

use crate::{bidder::Bidder, harness::Nodes, hosts::Hosts};

const SOME: usize = 300;

/// Members must be able to replicate from each other's archives. The response address that one
/// archive gives another must be reachable from the other host, which `localhost` is not.
#[test]
fn members_on_separate_hosts_recover_from_a_kill_a_missed_term_and_a_lost_disk() {
    let Some(hosts) = Hosts::make("hosts", 4) else {
        return;
    };
    let mut nodes = Nodes::start_on(hosts, "hosts", &[]);
    let away = (nodes.await_first_leader() + 1) % 3;
    let bidder = Bidder::start("hosts", &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    nodes.kill(away);
    let leader = nodes.await_leader();
    bidder.await_more(&nodes, SOME);
    nodes.kill(leader);
    nodes.start_node(leader);
    bidder.await_more(&nodes, SOME);
    nodes.start_node(away);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);

    bidder.resume();
    nodes.kill(away);
    nodes.wipe(away);
    nodes.start_node(away);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

/// The leader's machine refuses the followers' datagrams, but no more than its ICMP rate limit
/// allows. No timeout is short enough to end the wait instead.
#[test]
fn a_crashed_leader_is_replaced_without_a_timeout() {
    let never = [
        ("cluster", "leader_heartbeat_timeout = \"1000s\""),
        ("cluster", "startup_canvass_timeout = \"2000s\""),
    ];
    for (test, are_named) in [("crash", false), ("crash-n", true)] {
        let Some(hosts) = Hosts::make(test, 4) else {
            return;
        };
        let hosts = if are_named { hosts.named() } else { hosts };
        let mut nodes = Nodes::start_on(hosts, test, &never);
        let leader = nodes.await_first_leader();
        let bidder = Bidder::start(test, &nodes, 32..=288);
        bidder.await_more(&nodes, SOME);
        nodes.kill(leader);
        bidder.await_more(&nodes, SOME);
        assert_ne!(nodes.await_leader(), leader);
    }
}

/// A recreated container keeps its hostname but gets a new IP address. Such a member must rejoin
/// within 15 seconds.
#[test]
fn a_member_that_restarts_with_another_address_rejoins_within_15_seconds() {
    let Some(hosts) = Hosts::make("moved", 4) else {
        return;
    };
    let mut nodes = Nodes::start_on(hosts.named(), "moved", &[]);
    let leader = nodes.await_first_leader();
    let moved = (leader + 1) % 3;
    let bidder = Bidder::start("moved", &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    nodes.kill(moved);
    nodes.readdress(moved);
    nodes.start_node(moved);
    let started = Instant::now();
    nodes.until("the member is back", || {
        nodes.has_settled(moved).then_some(())
    });
    let took = started.elapsed();
    assert!(took < Duration::from_secs(15), "{took:?}\n{}", nodes.logs());
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);

    // With the leader down, the quorum needs the moved member.
    bidder.resume();
    nodes.kill(leader);
    bidder.await_more(&nodes, SOME);
    nodes.start_node(leader);
    bidder.hold_and_compare(&nodes);
}
