//! Tests that kill nodes while a client sends bids to the example auction service (09 §11, §13). No
//! answered bid may be lost, and all nodes must apply the bids in the same order.

use std::{ops::RangeInclusive, time::Duration};

use crate::{
    bidder::{Bidder, sees_no_progress},
    harness::{DEDICATED, Nodes},
};

/// The number of bids that are answered before and after each kill.
const SOME: usize = 400;
const SIZES: RangeInclusive<usize> = 32..=288;

fn follower_of(leader: usize) -> usize {
    (leader + 1) % 3
}

/// Kills one node, checks that the others continue, and restarts the node so that it catches up.
pub(crate) fn kill_one(nodes: &mut Nodes, bidder: &Bidder, id: usize) {
    bidder.resume();
    bidder.await_more(nodes, SOME);
    nodes.kill(id);
    bidder.await_more(nodes, SOME);
    nodes.start_node(id);
    bidder.await_more(nodes, SOME);
    bidder.hold_and_compare(nodes);
}

/// Kills two nodes, and checks that no bid is answered until one of them is restarted.
fn kill_two(nodes: &mut Nodes, bidder: &Bidder, first: usize, second: usize) {
    bidder.resume();
    bidder.await_more(nodes, SOME);
    nodes.kill(first);
    nodes.kill(second);
    // Five seconds is longer than the survivor would need to elect itself wrongly.
    sees_no_progress(bidder, nodes, Duration::from_secs(5));
    nodes.start_node(second);
    bidder.await_more(nodes, SOME);
    nodes.start_node(first);
    bidder.await_more(nodes, SOME);
    bidder.hold_and_compare(nodes);
}

/// The hostname of a member may fail to resolve while the member is down. The other members must
/// still elect a leader and serve.
#[test]
fn a_member_whose_name_does_not_resolve_does_not_block_the_others() {
    let settings = [
        ("absent", "nowhere.invalid"),
        ("cluster", "bootstrap = true"),
    ];
    let nodes = Nodes::start("node-unknown", 2, &settings);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-unknown", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

/// A leader that gets SIGTERM must transfer its leadership first, so that the followers need not
/// wait for a heartbeat timeout.
#[test]
fn a_leader_that_shuts_down_cleanly_is_replaced_at_once() {
    let long = [
        ("cluster", "leader_heartbeat_timeout = \"20s\""),
        ("cluster", "startup_canvass_timeout = \"40s\""),
    ];
    let mut nodes = Nodes::start("node-orderly", 3, &long);
    let leader = nodes.await_first_leader();
    let bidder = Bidder::start("node-orderly", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    nodes.terminate(leader);
    bidder.await_more(&nodes, SOME);
    let next = nodes.log(nodes.await_leader());
    assert!(
        next.contains("CANVASS -> NOMINATE called to lead"),
        "{next}"
    );
    nodes.start_node(leader);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

#[test]
fn five_rounds_of_kills_under_load_lose_nothing_that_was_answered() {
    let mut nodes = Nodes::start("node-kills", 3, &[DEDICATED]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-kills", &nodes, SIZES);
    let leader = nodes.await_leader();
    kill_one(&mut nodes, &bidder, leader);
    let follower = follower_of(nodes.await_leader());
    kill_one(&mut nodes, &bidder, follower);
    let leader = nodes.await_leader();
    kill_one(&mut nodes, &bidder, leader);
    let leader = nodes.await_leader();
    kill_two(&mut nodes, &bidder, leader, follower_of(leader));
    let leader = nodes.await_leader();
    kill_two(
        &mut nodes,
        &bidder,
        follower_of(leader),
        follower_of(leader + 1),
    );
    // Finally, kill all nodes at once.
    for id in 0..3 {
        nodes.kill(id);
    }
    for id in 0..3 {
        nodes.start_node(id);
    }
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    println!(
        "{} bids answered over {} sessions",
        bidder.answered(),
        bidder.sessions()
    );
}
