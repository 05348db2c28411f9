//! Tests of members that lost either their archive directory or their cluster files (09 §19.4 D).

use std::fs;

use crate::{
    restart::restart_all,
    {bidder::Bidder, harness::Nodes},
};

const SOME: usize = 300;

/// Kills a node under load, calls `delete` and restarts the node. Returns the node's log.
fn lose(nodes: &mut Nodes, bidder: &Bidder, id: usize, delete: impl Fn()) -> String {
    bidder.resume();
    bidder.await_more(nodes, SOME);
    nodes.kill(id);
    delete();
    nodes.start_node(id);
    bidder.await_more(nodes, SOME);
    bidder.hold_and_compare(nodes);
    nodes.log(id)
}

/// A member that has lost its archive or its recording log reports the loss with the paths of both.
/// It then recovers as it does from a total loss.
#[test]
#[ignore = "long"]
fn a_member_that_lost_only_its_archive_or_only_its_own_files_says_so_and_heals() {
    let mut nodes = Nodes::start("node-half", 3, &[]);
    let id = (nodes.await_first_leader() + 1) % 3;
    let bidder = Bidder::start("node-half", &nodes, 32..=288);
    let (archive, cluster) = (nodes.archive_dir(id), nodes.cluster_dir(id));
    let log = cluster.join("recording.log");
    let both = [archive.display().to_string(), log.display().to_string()];

    let node_log = lose(&mut nodes, &bidder, id, || {
        fs::remove_dir_all(&archive).unwrap();
    });
    let line = node_log
        .lines()
        .find(|line| line.contains("has lost its log"));
    let line = line.unwrap_or_else(|| panic!("{node_log}"));
    assert!(both.iter().all(|path| line.contains(path)), "{line}");

    let node_log = lose(&mut nodes, &bidder, id, || fs::remove_file(&log).unwrap());
    let line = node_log
        .lines()
        .find(|line| line.contains("lost its own files"));
    let line = line.unwrap_or_else(|| panic!("{node_log}"));
    assert!(both.iter().all(|path| line.contains(path)), "{line}");

    // The member restarts from the data that it replicated, and reports no further loss.
    let node_log = lose(&mut nodes, &bidder, id, || {});
    assert_eq!(node_log.matches("has lost its").count(), 2, "{node_log}");

    // Lose the archive again. The log's recording id is not 0 now, but it will be 0 in the new
    // archive. The recording log must not end up with both ids.
    lose(&mut nodes, &bidder, id, || {
        fs::remove_dir_all(&archive).unwrap();
    });
    lose(&mut nodes, &bidder, id, || {});
    restart_all(&mut nodes);
}
