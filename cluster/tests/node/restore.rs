//! Tests of `taranis cluster restore`, and of a node that would run the example on another log.

use std::{
    collections::BTreeMap,
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    process::Command,
};

use taranis_cluster::replay::{Event, EventKind, RecordedLog};

use crate::{
    bidder::Bidder,
    harness::{Nodes, TIMEOUT},
    purged_logs::{SETTINGS, UNPURGED, purge},
    restart::restart_all,
    snapshots::{take_snapshot, taken},
    with_a_java_service::service_on,
};

const SIZES: RangeInclusive<usize> = 400..=1_200;
const SOME: usize = 200;

/// Runs the command on a member's files, and returns its status and all of its output.
fn restore(nodes: &Nodes, id: usize, flags: &str, into: &Path) -> (Option<i32>, String) {
    let mut command = nodes.command(id);
    command
        .args(["cluster", "restore", "--config"])
        .arg(nodes.config(id));
    let output = command
        .args(flags.split(' '))
        .arg("--into")
        .arg(into)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).unwrap())
}

fn files_of(nodes: &Nodes, id: usize) -> BTreeMap<PathBuf, Vec<u8>> {
    let dirs = [nodes.cluster_dir(id), nodes.archive_dir(id)];
    let paths = dirs.iter().flat_map(|it| fs::read_dir(it).unwrap());
    let paths = paths.map(|it| it.unwrap().path()).filter(|it| it.is_file());
    paths
        .map(|it| (it.clone(), fs::read(it).unwrap()))
        .collect()
}

/// Returns the messages after the snapshot at `from`.
fn messages_after(log: &RecordedLog, from: i64) -> Vec<Event> {
    let (mut events, mut messages) = (
        log.clone().with_snapshot(from).events().unwrap(),
        Vec::new(),
    );
    while let Some(event) = events.read().unwrap() {
        messages.extend((event.kind == EventKind::Message).then(|| event.clone()));
    }
    messages
}

fn install(nodes: &Nodes, id: usize, restored: &Path) {
    nodes.wipe(id);
    for (name, dir) in [
        ("cluster", nodes.cluster_dir(id)),
        ("archive", nodes.archive_dir(id)),
    ] {
        let mut copy = Command::new("cp");
        fs::create_dir_all(&dir).unwrap();
        copy.arg("-aT").arg(restored.join(name)).arg(dir);
        assert!(copy.status().unwrap().success());
    }
}

#[test]
#[ignore = "long"]
fn a_cluster_goes_back_to_before_a_request_and_keeps_its_old_directories_out() {
    let mut nodes = Nodes::start("restore", 3, UNPURGED);
    nodes.await_first_leader();
    let bidder = Bidder::start("restore", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    take_snapshot(&nodes, &[0, 1, 2], taken(&nodes, 0));
    let bids = nodes.auction(0).unwrap().count;
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    // A later term and a later snapshot are dropped.
    let leader = nodes.await_leader();
    nodes.terminate(leader);
    nodes.start_node(leader);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    nodes.until("it has settled", || nodes.has_settled(leader).then_some(()));
    let source = nodes.await_leader();
    take_snapshot(&nodes, &[source], taken(&nodes, source));
    drop(bidder);
    (0..3).for_each(|id| nodes.kill(id));

    let log = RecordedLog::open(nodes.cluster_dir(source), nodes.archive_dir(source)).unwrap();
    let snapshots = log.snapshots();
    let messages = messages_after(&log, snapshots[0]);
    let (into, before) = (
        nodes.config(0).with_file_name("restored"),
        files_of(&nodes, source),
    );
    let flags = format!("--before {}", messages[100].position);
    let (status, text) = restore(&nodes, source, &flags, &into);
    let dropped = format!(
        "of which {} are messages\n  the first of them  {} ",
        messages.len() - 100,
        messages[100].position
    );
    assert!(
        status == Some(1) && text.replace(',', "").contains(&dropped) && !into.exists(),
        "{text}"
    );
    assert!(text.contains("snapshots          1\n"), "{text}");
    let (status, text) = restore(&nodes, source, "--before 99999999 --accept-loss", &into);
    assert!(
        status == Some(1) && text.contains("before the chosen point"),
        "{text}"
    );
    let flags = flags + " --accept-loss";
    // A new volume counts as empty.
    fs::create_dir_all(into.join("lost+found")).unwrap();
    let (status, text) = restore(&nodes, source, &flags, &into);
    assert_eq!(status, Some(0), "{text}");
    assert!(files_of(&nodes, source) == before, "the source has changed");
    for target in [into.clone(), nodes.archive_dir(source).join("inside")] {
        let (status, text) = restore(&nodes, source, &flags, &target);
        assert!(
            status == Some(1) && text.contains("expected a new directory"),
            "{text}"
        );
    }
    let restored = RecordedLog::open(into.join("cluster"), into.join("archive")).unwrap();
    assert_eq!(
        (restored.snapshots(), restored.uncommitted_length()),
        (vec![snapshots[0]], 0)
    );
    assert_eq!(messages_after(&restored, snapshots[0]), messages[..100]);

    // The operator forgets one member, whose longer log must not win.
    (0..2).for_each(|id| install(&nodes, id, &into));
    (0..3).for_each(|id| nodes.start_node(id));
    nodes.until("the old member is refused", || {
        nodes.log(0).contains("messages are dropped").then_some(())
    });
    nodes.kill(2);
    install(&nodes, 2, &into);
    nodes.start_node(2);
    assert_eq!(nodes.await_bids(bids + 100)[0].count, bids + 100);
    restart_all(&mut nodes);
}

#[test]
fn a_running_member_is_restored_to_a_time_unless_that_part_of_its_log_is_purged() {
    let nodes = Nodes::start("restore-time", 3, SETTINGS);
    let id = nodes.await_first_leader();
    let bidder = Bidder::start("restore-time", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    purge(&nodes, &bidder, &[0, 1, 2]);
    let into = nodes.config(0).with_file_name("restored");
    let (status, text) = restore(&nodes, id, "--to 1024 --accept-loss", &into);
    assert!(status == Some(1) && text.contains("purged"), "{text}");

    let open = || RecordedLog::open(nodes.cluster_dir(id), nodes.archive_dir(id)).unwrap();
    let snapshot = *open().snapshots().last().unwrap();
    let messages = nodes.until("its files show later messages to be committed", || {
        Some(messages_after(&open(), snapshot)).filter(|it| it.len() > 20)
    });
    let time = messages[10].time;
    nodes.until("a later time is committed", || {
        (messages_after(&open(), snapshot).last()?.time > time).then_some(())
    });
    let (status, text) = restore(&nodes, id, &format!("--until {time} --accept-loss"), &into);
    assert_eq!(status, Some(0), "{text}");
    let restored = RecordedLog::open(into.join("cluster"), into.join("archive")).unwrap();
    let mut expected = messages_after(&open(), snapshot);
    expected.retain(|it| it.time <= time);
    assert_eq!(messages_after(&restored, snapshot), expected);
}

#[test]
fn the_example_does_not_run_where_a_java_service_has() {
    let mut nodes = Nodes::start("example-on-java", 1, &[("cluster", "service = \"none\"")]);
    nodes.until("there is a driver", || nodes.counter(0, 0));
    let Some(mut java) = service_on(&nodes.driver_dir(0), &nodes.cluster_dir(0)) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    nodes.await_leader();
    // Its files show the term's first entry to be committed after a moment.
    let into = nodes.config(0).with_file_name("restored");
    nodes.until("it can be restored", || {
        (restore(&nodes, 0, "--to 96 --accept-loss", &into).0 == Some(0)).then_some(())
    });
    nodes.kill(0);
    for is_restored in [false, true] {
        if is_restored {
            install(&nodes, 0, &into);
        }
        let mut command = nodes.command(0);
        command.args(["node", "--set", "cluster.service=auction", "--config"]);
        let output = command.arg(nodes.config(0)).output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(2) && text.contains("another service has used"),
            "{text}"
        );
    }
}
