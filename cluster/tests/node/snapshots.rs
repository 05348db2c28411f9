//! Tests of cluster snapshots (08 §5.4, §7.2; 09 §10.2, §17).

use std::{fs, ops::RangeInclusive, path::Path};

use taranis_transport::counters::type_id;

use crate::{
    bidder::Bidder,
    harness::{Auction, Nodes},
    pauses::signal,
    restart,
};

const SOME: usize = 400;
const SIZES: RangeInclusive<usize> = 32..=288;
/// The stream id of consensus module snapshots.
const MODULE_STREAM: i32 = 107;
/// The length of the frame header and the session header that precede a message in the log.
const HEADERS: usize = 32 + 32;

/// Returns the number of snapshots that a node has taken since it started.
pub(crate) fn taken(nodes: &Nodes, id: usize) -> i64 {
    nodes.counter(id, type_id::SNAPSHOT_COUNT).unwrap_or(0)
}

/// Runs the admin command `taranis cluster ORDER`. Returns its standard output on success, and its
/// standard error on failure.
pub(crate) fn run_admin_command(
    nodes: &Nodes,
    name: &str,
    driver: &Path,
) -> Result<String, String> {
    let mut command = nodes.client_command();
    command.args(["cluster", name, "--dir"]);
    let output = command.arg(driver).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() {
        Ok(text(output.stdout))
    } else {
        Err(text(output.stderr))
    }
}

fn give_command(nodes: &Nodes, name: &str, leader: usize) -> String {
    let output_text = run_admin_command(nodes, name, &nodes.driver_dir(leader));
    output_text.unwrap_or_else(|complaint| panic!("{complaint}\n{}", nodes.logs()))
}

/// Requests a snapshot, and waits until each node in `ids` has taken `before + 1` snapshots.
pub(crate) fn take_snapshot(nodes: &Nodes, ids: &[usize], before: i64) {
    let output_text = give_command(nodes, "snapshot", nodes.await_leader());
    assert!(
        output_text.starts_with("the cluster has taken a snapshot"),
        "{output_text}"
    );
    nodes.until("all have a snapshot", || {
        let have = ids.iter().all(|id| taken(nodes, *id) == before + 1);
        have.then_some(())
    });
}

/// Returns the offset, stream id and length of each frame in a recording's first segment.
fn frames(segment: &[u8]) -> impl Iterator<Item = (usize, i32, usize)> + '_ {
    let word = |at: usize| {
        let bytes = segment.get(at..at + 4)?;
        Some(i32::from_le_bytes(bytes.try_into().unwrap()))
    };
    let mut at = 0;
    std::iter::from_fn(move || {
        let length = usize::try_from(word(at)?).unwrap();
        let begin = at;
        at += length.next_multiple_of(32);
        (length > 0).then(|| (begin, word(begin + 16).unwrap(), length))
    })
}

/// Overwrites the client messages in a node's log up to position `to`, so that replaying them gives
/// a different state.
fn spoil_log(nodes: &Nodes, id: usize, to: i64) {
    let path = nodes.archive_dir(id).join("0-0.rec");
    let mut segment = fs::read(&path).unwrap();
    let messages: Vec<_> = frames(&segment)
        .filter(|(at, _, length)| at + length <= usize::try_from(to).unwrap() && *length > HEADERS)
        // The SBE template id of a session message is 1.
        .filter(|(at, ..)| segment[at + 34] == 1)
        .collect();
    assert!(messages.len() > SOME / 2);
    for (at, _, length) in messages {
        segment[at + HEADERS..at + length].fill(0x55);
    }
    fs::write(&path, segment).unwrap();
}

/// Returns the consensus module snapshots in an archive directory, oldest first.
pub(crate) fn module_snapshots(archive: &Path) -> Vec<Vec<u8>> {
    let files = fs::read_dir(archive)
        .unwrap()
        .map(|file| file.unwrap().path());
    let recordings = files.filter(|path| path.extension().is_some_and(|it| it == "rec"));
    let mut snapshots: Vec<Vec<u8>> = recordings
        .filter_map(|path| {
            let segment = fs::read(path).unwrap();
            let of_module = frames(&segment).filter(|(_, stream, _)| *stream == MODULE_STREAM);
            let pieces = of_module.map(|(at, _, length)| &segment[at + 32..at + length]);
            let snapshot = pieces.collect::<Vec<_>>().concat();
            (!snapshot.is_empty()).then_some(snapshot)
        })
        .collect();
    // Each snapshot starts with a marker, whose log position follows the header and the type id.
    snapshots.sort_by_key(|snapshot| i64::from_le_bytes(snapshot[16..24].try_into().unwrap()));
    snapshots
}

fn restart_all(nodes: &mut Nodes) {
    for id in 0..3 {
        nodes.kill(id);
    }
    for id in 0..3 {
        nodes.start_node(id);
    }
}

#[test]
fn a_cluster_that_is_killed_starts_from_its_snapshot_and_applies_only_what_came_after() {
    let mut nodes = Nodes::start("node-snapshot", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-snapshot", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let position = nodes.await_bids(0)[0].position;
    take_snapshot(&nodes, &[0, 1, 2], 0);
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let before: Vec<Auction> = nodes.await_bids(0);
    // The content of a consensus module's snapshot depends on the log alone.
    let snapshots = [0, 1, 2].map(|id| module_snapshots(&nodes.archive_dir(id)));
    assert_eq!(snapshots[0].len(), 1);
    assert!(snapshots.iter().all(|one| *one == snapshots[0]));
    for id in 0..3 {
        nodes.kill(id);
        // The sector in which the log continues after the snapshot must match its checksum.
        spoil_log(&nodes, id, position / 512 * 512);
    }
    for id in 0..3 {
        nodes.start_node(id);
    }
    assert_eq!(nodes.await_bids(before[0].count), before);
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

#[test]
fn a_node_that_was_down_takes_the_newest_missed_snapshot_while_it_catches_up() {
    let mut nodes = Nodes::start("node-snapshot-down", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-snapshot-down", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let away = (nodes.await_leader() + 1) % 3;
    let there = [(away + 1) % 3, (away + 2) % 3];
    nodes.kill(away);
    for before in 0..2 {
        take_snapshot(&nodes, &there, before);
        bidder.await_more(&nodes, SOME);
    }
    nodes.start_node(away);
    let newest = |id| {
        let (cluster, archive) = (nodes.cluster_dir(id), nodes.archive_dir(id));
        let log = taranis_cluster::replay::RecordedLog::open(cluster, archive).ok()?;
        log.snapshots().pop()
    };
    nodes.until("it has taken the newest", || {
        (newest(away)? == newest(there[0])?).then_some(())
    });
    bidder.hold_and_compare(&nodes);
    // It leaves out the first if it hears of the second in time.
    let [own, one, other] =
        [away, there[0], there[1]].map(|id| module_snapshots(&nodes.archive_dir(id)));
    assert!(one.len() == 2 && one == other);
    assert!(!own.is_empty() && own.iter().all(|it| one.contains(it)));
    restart_all(&mut nodes);
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    for id in 0..3 {
        let log = nodes.log(id);
        assert!(log.contains("starts from a snapshot"), "{log}");
    }
}

/// At file sync level 0, a power cut can preserve a snapshot's recording log entry but lose the end
/// of its recording. The node must then start from the snapshot before it.
#[test]
fn a_node_skips_a_torn_snapshot_and_starts_from_the_previous_one() {
    let mut nodes = Nodes::start("node-snapshot-torn", 1, &[]);
    nodes.await_leader();
    let bidder = Bidder::start("node-snapshot-torn", &nodes, SIZES);
    for before in 0..2 {
        bidder.await_more(&nodes, SOME);
        take_snapshot(&nodes, &[0], before);
    }
    bidder.hold_and_compare(&nodes);
    let before = nodes.await_bids(0);
    nodes.kill(0);
    // Recording 0 is the log. Each snapshot adds the service's recording and then the module's.
    let service = nodes.archive_dir(0).join("3-0.rec");
    let segment = fs::read(&service).unwrap();
    let last = frames(&segment).last().unwrap();
    let torn = [&segment[..last.0], &vec![0; segment.len() - last.0]].concat();
    fs::write(&service, torn).unwrap();
    nodes.start_node(0);
    assert_eq!(nodes.await_bids(before[0].count), before);
    let log = nodes.log(0);
    assert!(log.contains("is passed over: recording 3"), "{log}");
    assert!(log.contains("starts from a snapshot"), "{log}");
    // The log replay passes the snapshot's position and takes the snapshot again.
    nodes.until("the snapshot is taken again", || {
        (taken(&nodes, 0) == 1).then_some(())
    });
}

#[test]
#[ignore = "long"]
fn a_cluster_that_was_shut_down_starts_from_its_end() {
    let mut nodes = Nodes::start("node-shutdown", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-shutdown", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let before = nodes.await_bids(0);
    for (how, snapshots) in [("shutdown", 1), ("abort", 1)] {
        let output_text = give_command(&nodes, how, nodes.await_leader());
        assert!(
            output_text.starts_with("the cluster has ended"),
            "{output_text}"
        );
        for id in 0..3 {
            nodes.await_good_end(id);
            assert_eq!(module_snapshots(&nodes.archive_dir(id)).len(), snapshots);
        }
        for id in 0..3 {
            nodes.start_node(id);
        }
        assert_eq!(nodes.await_bids(before[0].count), before);
    }
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    restart::restart_all(&mut nodes);
}

/// An isolated leader appends a suspend action to its log and is deposed. The next leader's log
/// decides whether the suspension takes effect, and all members must agree on that (09 §12.2).
#[test]
fn a_suspension_during_an_election_applies_to_all_members_or_to_none() {
    let nodes = Nodes::start("node-suspend-alone", 3, &[]);
    let leader = nodes.await_first_leader();
    let bidder = Bidder::start("node-suspend-alone", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold(&nodes);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|id| signal(&nodes, *id, "STOP"));
    let refused = run_admin_command(&nodes, "suspend", &nodes.driver_dir(leader)).unwrap_err();
    assert!(refused.contains("the node stopped leading"), "{refused}");
    others.iter().for_each(|id| signal(&nodes, *id, "CONT"));
    let state = nodes.until("all are in one state", || {
        let state = |id| nodes.counter(id, type_id::CONSENSUS_MODULE_STATE);
        let are_alike = (0..3).all(|id| nodes.has_settled(id) && state(id) == state(0));
        state(0).filter(|_| are_alike)
    });
    if state == 2 {
        give_command(&nodes, "resume", nodes.await_leader());
    }
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

/// A shutdown does not wait forever for an absent member, and that member catches up after the
/// restart.
#[test]
fn an_absent_member_does_not_block_the_shutdown_of_its_cluster() {
    let mut nodes = Nodes::start("node-shutdown-away", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-shutdown-away", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let leader = nodes.await_leader();
    let (away, there) = ((leader + 1) % 3, (leader + 2) % 3);
    nodes.kill(away);
    bidder.await_more(&nodes, SOME);
    bidder.hold(&nodes);
    give_command(&nodes, "shutdown", leader);
    for id in [leader, there] {
        nodes.await_good_end(id);
    }
    for id in 0..3 {
        nodes.start_node(id);
    }
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

#[test]
fn a_suspended_cluster_takes_no_bids_until_it_is_resumed() {
    let nodes = Nodes::start("node-suspend", 3, &[]);
    let leader = nodes.await_first_leader();
    let bidder = Bidder::start("node-suspend", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let output_text = give_command(&nodes, "suspend", leader);
    assert!(
        output_text.starts_with("the cluster is suspended"),
        "{output_text}"
    );
    nodes.until("all are suspended", || {
        let state = |id| nodes.counter(id, type_id::CONSENSUS_MODULE_STATE);
        (0..3).all(|id| state(id) == Some(2)).then_some(())
    });
    let refused = nodes
        .client_command()
        .args(["cluster", "snapshot", "--dir"])
        .arg(nodes.driver_dir(leader))
        .output()
        .unwrap();
    assert_eq!(refused.status.code(), Some(1));
    let complaint = String::from_utf8(refused.stderr).unwrap();
    assert!(
        complaint.contains("the consensus module is SUSPENDED, and needs to be ACTIVE"),
        "{complaint}"
    );
    let output_text = give_command(&nodes, "resume", leader);
    assert!(
        output_text.starts_with("the cluster has resumed"),
        "{output_text}"
    );
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

#[test]
fn snapshots_are_taken_automatically_as_the_log_grows() {
    let settings = [
        ("cluster", "snapshot_log_length = \"64k\""),
        ("cluster", "snapshot_interval = \"1s\""),
    ];
    let nodes = Nodes::start("node-snapshots-due", 3, &settings);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-snapshots-due", &nodes, SIZES);
    nodes.until("all nodes have taken two snapshots", || {
        (0..3).all(|id| taken(&nodes, id) >= 2).then_some(())
    });
    bidder.hold_and_compare(&nodes);
}
