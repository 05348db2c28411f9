//! Tests of `taranis cluster` on a node's files and control toggle, compared with Aeron's
//! `ClusterTool` (08 §7.1, §7.2; 09 §4.3, §17.4–§17.6).

use std::{fs, ops::RangeInclusive, path::Path, process::Command};

use taranis_cluster::{
    node::NodeSettings,
    storage::recording_log::layout::{self, Entry, FILE_NAME},
};
use taranis_runtime::testing::peer::{Peer, needs_aeron};
use taranis_transport::counters::type_id;

use crate::{
    bidder::Bidder,
    harness::{LONG_TIMEOUTS, Nodes, TIMEOUT},
    restart::restart_all,
    snapshots::{take_snapshot, taken},
};

const SOME: usize = 100;
const SIZES: RangeInclusive<usize> = 32..=288;
const STORED_COMMIT_AT: usize = 96;
const STANDBY_SNAPSHOTS_RECEIVED: i32 = 232;

/// Runs `taranis cluster`, asserts that it exits with `status`, and returns its output.
#[track_caller]
fn ours(arguments: &str, dir: &Path, status: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_taranis"));
    command
        .arg("cluster")
        .args(arguments.split(' '))
        .arg("--dir")
        .arg(dir);
    let output = command.output().unwrap();
    let output_text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(
        output.status.code(),
        Some(status),
        "{arguments}: {output_text}"
    );
    output_text
}

#[track_caller]
fn has(output_text: &str, expected: &str) {
    assert!(
        output_text.contains(expected),
        "`{expected}` is not in: {output_text}"
    );
}

struct Java(Peer);

impl Java {
    fn on(driver: &Path) -> Option<Self> {
        let mut peer = Peer::java("tests/peers/OperatorPeer.java", &[driver.to_str().unwrap()])?;
        peer.ready(TIMEOUT).unwrap();
        Some(Self(peer))
    }

    fn run(&mut self, command: &str) -> String {
        self.0.send(command).unwrap();
        let lines = std::iter::repeat_with(|| self.0.line(TIMEOUT).unwrap());
        lines.take_while(|line| line != "END").collect()
    }

    fn tool(&mut self, command: &str, dir: &Path) -> String {
        self.run(&format!("{command} {}", dir.display()))
    }
}

/// Returns the recording log's entries for valid consensus module snapshots.
fn snapshots(dir: &Path) -> Vec<Entry> {
    let mut entries = layout::entries(&fs::read(dir.join(FILE_NAME)).unwrap()).unwrap();
    entries.retain(|entry| entry.is_valid_snapshot() && entry.service_id == -1);
    entries
}

/// Asserts that `taranis cluster` and Aeron's `ClusterTool` make the same changes to an unsorted
/// recording log.
fn compare_changes(java: &mut Java, dir: &Path) {
    let file = fs::read(dir.join(FILE_NAME)).unwrap();
    let reversed = file
        .chunks(layout::ALIGNMENT)
        .rev()
        .collect::<Vec<_>>()
        .concat();
    for command in ["sort", "invalidate", "seed"] {
        let [own, theirs] = ["ours", "theirs"].map(|whose| {
            let copy = dir.with_file_name(format!("{command}-{whose}"));
            fs::create_dir(&copy).unwrap();
            fs::write(copy.join(FILE_NAME), &reversed).unwrap();
            copy
        });
        let flags = if command == "seed" {
            "--json --accept-loss"
        } else {
            "--json"
        };
        // A power cut during an earlier attempt would leave this file.
        fs::write(own.join("recording.log.tmp"), [7; 1000]).unwrap();
        has(
            &ours(&format!("{command} {flags}"), &own, 0),
            "\"changed\": true",
        );
        java.tool(command, &theirs);
        assert_eq!(
            ours("recording-log", &own, 0),
            ours("recording-log", &theirs, 0),
            "{command}"
        );
        if command != "invalidate" {
            has(
                &ours(&format!("{command} {flags}"), &own, 0),
                "\"changed\": false",
            );
        }
        assert_eq!(fs::read(own.join("recording.log.bak")).unwrap(), reversed);
    }
}

#[test]
fn files_are_read_and_changed_as_by_aerons_tool_but_not_changed_while_a_node_runs() {
    let mut nodes = Nodes::start("node-tools", 1, &LONG_TIMEOUTS);
    let dir = nodes.cluster_dir(0);
    let archive = format!("--json --archive-dir {}", nodes.archive_dir(0).display());
    let (plan, repair) = (
        format!("recovery-plan {archive}"),
        format!("repair {archive}"),
    );
    (0..2).for_each(|before| take_snapshot(&nodes, &[0], before));
    let [older, newer] = snapshots(&dir).try_into().unwrap();
    let in_use = format!("in use by pid {}", nodes.pid(0));
    for command in ["sort", "invalidate", "seed", &repair] {
        has(&ours(command, &dir, 1), &in_use);
    }
    // Imitate a running Aeron node, which has no lock file but a link file to a fresh mark file.
    let linked = dir.with_file_name("linked");
    fs::create_dir(&linked).unwrap();
    fs::write(linked.join(FILE_NAME), []).unwrap();
    has(&ours("seed", &linked, 1), "names no valid snapshot");
    fs::write(linked.join("cluster-mark.lnk"), dir.to_str().unwrap()).unwrap();
    has(&ours("seed", &linked, 1), &in_use);

    let Some(mut java) = Java::on(&nodes.driver_dir(0)) else {
        return;
    };
    compare_changes(&mut java, &dir);
    let (own, theirs) = (ours(&plan, &dir, 0), java.tool("plan", &dir));
    for (key, their_key, value) in [
        ("last_leadership_term_id", "lastLeadershipTermId", 0),
        ("appended_log_position", "appendedLogPosition", -1),
        ("recording_id", "recordingId", newer.recording_id),
        ("start_position", "startPosition", newer.log_position),
    ] {
        has(&own, &format!("\"{key}\": {value},"));
        has(&theirs, &format!("{their_key}={value},"));
    }

    java.run(&format!("purge {}", newer.recording_id));
    nodes.kill(0);
    has(
        &ours(&plan, &dir, 0),
        &format!("\"start_position\": {},", older.log_position),
    );
    let whole = fs::read(dir.join(FILE_NAME)).unwrap();
    fs::write(dir.join(FILE_NAME), [&whole[..], &[7; 20]].concat()).unwrap();
    has(
        &ours(&repair, &dir, 0),
        &format!("[{{\"log_position\": {}}}]", newer.log_position),
    );
    assert_eq!(fs::read(dir.join(FILE_NAME)).unwrap().len(), whole.len());
    assert_eq!(snapshots(&dir), [older]);
    nodes.start_node(0);
    nodes.await_leader();
    has(
        &ours("errors --check", &dir, 0),
        "service 0:\n0 distinct errors",
    );

    // `seed` makes the node begin a new log from its latest snapshot. With that snapshot
    // invalidated, the node must refuse to start, because it would have no state.
    nodes.terminate(0);
    let entries = fs::read(dir.join(FILE_NAME)).unwrap();
    has(&ours("seed", &dir, 1), "Add --accept-loss");
    assert_eq!(fs::read(dir.join(FILE_NAME)).unwrap(), entries);
    ours("seed --accept-loss", &dir, 0);
    ours("invalidate", &dir, 0);
    has(&ours(&plan, &dir, 0), "\"can_start\": false");
    nodes.start_node(0);
    has(
        &nodes.await_end(0),
        "no valid snapshot is there to start from",
    );
}

#[test]
#[ignore = "long"]
fn a_seeded_cluster_keeps_its_state_in_a_log_of_another_term_length() {
    let mut nodes = Nodes::start("node-seeded", 3, &LONG_TIMEOUTS);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-seeded", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let old_log = nodes.await_bids(1)[0].position;
    ours("shutdown", &nodes.driver_dir(nodes.await_leader()), 0);
    for id in 0..3 {
        nodes.await_good_end(id);
        ours("seed --accept-loss", &nodes.cluster_dir(id), 0);
        let config = fs::read_to_string(nodes.config(id)).unwrap();
        fs::write(
            nodes.config(id),
            config.replace("term-length=1m", "term-length=256k"),
        )
        .unwrap();
    }
    (0..3).for_each(|id| nodes.start_node(id));
    let follower = (nodes.await_first_leader() + 1) % 3;
    // The stored commit position must not be the old log's. With that, the member would consider
    // itself damaged and refuse to truncate the new log (09 §19.4 X).
    let state = fs::read(nodes.cluster_dir(follower).join("node-state.dat")).unwrap();
    let commit = i64::from_le_bytes(*state[STORED_COMMIT_AT..].first_chunk().unwrap());
    assert!(commit < old_log, "{commit} of {old_log}");
    nodes.kill(follower);
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    nodes.start_node(follower);
    bidder.hold_and_compare(&nodes);
    // The wiped member must copy the leader's snapshot, because replaying only the new log would
    // give it a different state.
    nodes.kill(follower);
    nodes.wipe(follower);
    nodes.start_node(follower);
    bidder.hold_and_compare(&nodes);
    has(&nodes.log(follower), "its snapshot is copied");
    restart_all(&mut nodes);
}

/// A follower whose snapshot was deleted must notice that, and be able to copy one from a standby
/// node. The archives of the two other members stand in for those of standby nodes.
#[test]
fn a_follower_finds_that_its_snapshot_is_lost_and_copies_that_of_a_standby_node() {
    let accepts = [("cluster", "accept_standby_snapshots = true")];
    let mut nodes = Nodes::start("node-standby", 3, &[&LONG_TIMEOUTS[..], &accepts].concat());
    let leader = nodes.await_first_leader();
    let (id, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let (driver, dir) = (nodes.driver_dir(id), nodes.cluster_dir(id));
    ours("leader --check", &nodes.driver_dir(leader), 0);
    assert_eq!(ours("leader --check", &driver, 1), format!("{leader}\n"));
    has(
        &ours("standby-snapshot --json", &nodes.driver_dir(leader), 0),
        "\"done\": \"the log asks standby nodes",
    );
    let bidder = Bidder::start("node-standby", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    take_snapshot(&nodes, &[0, 1, 2], 0);
    assert_eq!(
        ours("validate", &driver, 0),
        "the recording log is validated\n"
    );
    let [own] = snapshots(&dir).try_into().unwrap();

    let Some(mut java) = Java::on(&driver) else {
        return;
    };
    java.run(&format!("purge {}", own.recording_id));
    if needs_aeron("1.51.0", "ClusterTool's validate-recording-log") {
        has(&java.tool("validate", &dir), "applied successfully");
    } else {
        ours("validate", &driver, 0);
    }
    nodes.until("it is invalid", || snapshots(&dir).is_empty().then_some(()));
    let lost = format!("logPosition={} is marked as invalid", own.log_position);
    nodes.until("it is said", || {
        ours("errors", &dir, 0).contains(&lost).then_some(())
    });
    let warning = format!("WARN - the snapshot at {lost}");
    has(&ours("errors --check --json", &dir, 0), &warning);
    has(&java.tool("errors", &dir), &lost);

    let settings = NodeSettings::load(&[nodes.config(id).to_owned()], |_| None, &[]).unwrap();
    let members = settings.cluster.context.members.unwrap();
    let member = |id: usize| members.get(id as i32).unwrap();
    let consensus = &member(id).consensus;
    assert_eq!(java.run(&format!("heartbeat {consensus}")), "heartbeat 7");
    let mut tell = |of: usize, shift: i64, count: i64| {
        let (archive, files) = (&member(of).archive, nodes.cluster_dir(of));
        java.run(&format!(
            "standby {consensus} {archive} {} {shift}",
            files.display()
        ));
        nodes.until("it is noted", || {
            (nodes.counter(id, STANDBY_SNAPSHOTS_RECEIVED)? == count).then_some(())
        });
    };
    tell(third, 100, 1);
    has(
        &ours("replicate-standby-snapshot", &driver, 1),
        "has failed",
    );
    tell(leader, 0, 2);
    has(
        &ours("replicate-standby-snapshot", &driver, 0),
        "has a new snapshot",
    );
    has(
        &ours("replicate-standby-snapshot", &driver, 0),
        "has copied nothing",
    );
    assert_eq!(taken(&nodes, id), 2);
    let [copy] = snapshots(&dir).try_into().unwrap();
    has(
        &java.tool("plan", &dir),
        &format!("recordingId={},", copy.recording_id),
    );
    drop(java);

    nodes.terminate(id);
    nodes.start_node(id);
    nodes.until("the node accepts admin commands", || {
        (nodes.counter(id, type_id::NODE_CONTROL_TOGGLE)? == 1).then_some(())
    });
    bidder.hold_and_compare(&nodes);
    has(&nodes.log(id), "starts from a snapshot");
}

/// The followers are dead and never receive the abort, so they would continue when restarted. The
/// command must therefore report a failure.
#[test]
fn an_abort_that_no_majority_confirms_fails() {
    let soon = [("cluster", "termination_timeout = \"200ms\"")];
    let mut nodes = Nodes::start("node-abort-alone", 3, &[&LONG_TIMEOUTS[..], &soon].concat());
    let leader = nodes.await_first_leader();
    // After the snapshot, the leader's whole log is committed, so the leader can reach the abort
    // position without its followers.
    take_snapshot(&nodes, &[0, 1, 2], 0);
    (1..3).for_each(|step| nodes.kill((leader + step) % 3));
    has(
        &ours("abort", &nodes.driver_dir(leader), 1),
        "no majority confirmed the end",
    );
}
