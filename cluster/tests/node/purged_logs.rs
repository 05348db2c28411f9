//! Tests of log purging after snapshots, and of members that lack the purged part (09 §19.4 S).
//! Client messages are bids to the example auction service.

use std::{fs, ops::RangeInclusive, path::Path};

use crate::{
    bidder::Bidder,
    harness::Nodes,
    restart::restart_all,
    snapshots::{take_snapshot, taken},
};

/// The range of bid lengths. Several dozen such bids fill a log segment.
const SIZES: RangeInclusive<usize> = 400..=1_200;
const SOME: usize = 300;
/// Settings for purging in which flow control waits for the slowest follower. Otherwise a follower
/// that is descheduled for a moment is overrun, and abandons a snapshot that these tests expect of
/// every member. A dead follower then stops commits for a second, which must be less than the heartbeat
/// timeout, or the leader may step down.
pub(crate) const SETTINGS: &[(&str, &str)] = &{
    let [segments, log, kept, delay] =
        purging("log_channel = \"aeron:udp?term-length=64k|fc=min,t:1s\"");
    let heartbeat = ("cluster", "leader_heartbeat_timeout = \"2s\"");
    let canvass = ("cluster", "startup_canvass_timeout = \"4s\"");
    [segments, log, heartbeat, canvass, kept, delay]
};
/// The same settings for members that do not purge.
pub(crate) const UNPURGED: &[(&str, &str)] = SETTINGS.split_at(4).0;

/// Returns settings with which members keep two snapshots and purge at once. The log channel must
/// have terms of 64 KiB.
pub(crate) const fn purging(log_channel: &str) -> [(&str, &str); 4] {
    [
        ("archive", "segment_file_length = \"64k\""),
        ("cluster", log_channel),
        ("cluster", "snapshots_kept = 2"),
        ("cluster", "purge_delay = \"0ns\""),
    ]
}

/// Returns the base position of the oldest segment of a node's log, which is its longest recording.
pub(crate) fn log_start(nodes: &Nodes, id: usize) -> u64 {
    log_start_in(&nodes.archive_dir(id))
}

/// Returns the base position of the oldest segment of the log in an archive directory. The log is
/// the longest recording there.
pub(crate) fn log_start_in(archive: &Path) -> u64 {
    let files = fs::read_dir(archive).unwrap();
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let segments: Vec<(u64, u64)> = names
        .filter_map(|name| {
            let (recording, base) = name.strip_suffix(".rec")?.split_once('-')?;
            Some((recording.parse().ok()?, base.parse().ok()?))
        })
        .collect();
    let newest = segments.iter().max_by_key(|(_, base)| *base).unwrap().0;
    let of_log = segments
        .iter()
        .filter(|(recording, _)| *recording == newest);
    of_log.map(|(_, base)| *base).min().unwrap()
}

/// Bids and takes snapshots until these nodes have purged their logs. They must start with equal
/// snapshot counts.
pub(crate) fn purge(nodes: &Nodes, bidder: &Bidder, ids: &[usize]) {
    let before: Vec<u64> = ids.iter().map(|id| log_start(nodes, *id)).collect();
    for _ in 0..3 {
        bidder.await_more(nodes, SOME);
        let taken_before = taken(nodes, ids[0]);
        take_snapshot_of(nodes, ids, taken_before);
    }
    nodes.until("all have purged their logs", || {
        let mut all = ids.iter().zip(&before);
        all.all(|(id, before)| log_start(nodes, *id) > *before)
            .then_some(())
    });
}

fn take_snapshot_of(nodes: &Nodes, ids: &[usize], before: i64) {
    nodes.until("all nodes have the same snapshot count", || {
        ids.iter()
            .all(|id| taken(nodes, *id) == before)
            .then_some(())
    });
    take_snapshot(nodes, ids, before);
}

#[test]
#[ignore = "long"]
fn a_node_that_is_wiped_after_a_purge_recovers_from_the_snapshot_and_the_log_tail() {
    let mut nodes = Nodes::start("node-purged-wiped", 3, SETTINGS);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-purged-wiped", &nodes, SIZES);
    purge(&nodes, &bidder, &[0, 1, 2]);
    for role in ["follower", "leader"] {
        let leader = nodes.await_leader();
        let id = if role == "leader" {
            leader
        } else {
            (leader + 1) % 3
        };
        nodes.kill(id);
        nodes.wipe(id);
        bidder.await_more(&nodes, SOME);
        nodes.start_node(id);
        bidder.await_more(&nodes, SOME);
        bidder.hold_and_compare(&nodes);
        let log = nodes.log(id);
        assert!(log.contains("its snapshot is copied"), "{log}");
        assert!(log.contains("starts from a snapshot"), "{log}");
        // The leader is killed next.
        nodes.until("it can vote", || nodes.can_vote(id).then_some(()));
        bidder.resume();
    }
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
}
