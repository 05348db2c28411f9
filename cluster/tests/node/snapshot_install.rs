//! Tests of members that lost their disk or were down for a long time (09 §12, §13, §19.4 D).
//! Client messages are bids to the example auction service.

use std::ops::RangeInclusive;

use crate::{
    restart::restart_all,
    {bidder::Bidder, harness::Nodes},
};

const SOME: usize = 300;
/// Log segments of one 1 MiB term, so that these tests write many segments. Shorter terms would
/// make the tests unreliable: a follower that stalls for a heartbeat timeout no longer limits flow
/// control, and loses the stream once it is a term behind.
const SMALL_SEGMENTS: &[(&str, &str)] = &[("archive", "segment_file_length = \"1m\"")];
/// The range of bid lengths. A few hundred such bids fill a log segment.
const LONG_BIDS: RangeInclusive<usize> = 2_000..=6_000;

/// Kills a node under load, deletes its data and restarts it.
fn wipe(nodes: &mut Nodes, bidder: &Bidder, id: usize) {
    bidder.resume();
    bidder.await_more(nodes, SOME);
    nodes.kill(id);
    bidder.await_more(nodes, SOME);
    nodes.wipe(id);
    nodes.start_node(id);
    bidder.await_more(nodes, SOME);
    bidder.hold_and_compare(nodes);
    // The service has all bids before the catch-up ends, but only then does the member count again.
    nodes.until("it can vote", || nodes.can_vote(id).then_some(()));
}

#[test]
fn a_member_whose_disk_was_wiped_heals_by_itself() {
    let mut nodes = Nodes::start("node-wiped", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-wiped", &nodes, 32..=288);
    let follower = (nodes.await_leader() + 1) % 3;
    wipe(&mut nodes, &bidder, follower);
    let leader = nodes.await_leader();
    wipe(&mut nodes, &bidder, leader);
    // Recovered members count towards the quorum: the two that were wiped continue without the
    // third.
    let steady = (0..3).find(|id| *id != follower && *id != leader);
    let steady = steady.unwrap_or_else(|| (leader + 1) % 3);
    bidder.resume();
    nodes.kill(steady);
    bidder.await_more(&nodes, SOME);
    nodes.start_node(steady);
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
}

#[test]
#[ignore = "long"]
fn a_follower_that_missed_several_log_segments_catches_up_under_load() {
    let mut nodes = Nodes::start("node-away", 3, SMALL_SEGMENTS);
    let follower = (nodes.await_first_leader() + 1) % 3;
    let bidder = Bidder::start("node-away", &nodes, LONG_BIDS);
    bidder.await_more(&nodes, SOME);
    nodes.kill(follower);
    bidder.await_more(&nodes, 4 * SOME);
    nodes.start_node(follower);
    bidder.await_more(&nodes, SOME);
    nodes.until("the follower is out of its election", || {
        nodes.has_settled(follower).then_some(())
    });
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let segments = nodes.log_segments(follower);
    assert!(segments > 4, "only {segments} segments: nothing shown");
}
