//! Tests of offline replays, and of the commands that decode a log and a snapshot.

use std::{
    fs,
    io::{BufRead as _, BufReader},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::Value;
use taranis_cluster::{
    demo::auction::{Auction, bid::Answer},
    replay::{Comparison, EventKind, Output, RecordedLog, Replay, ReplayError},
    service::{ClusteredService as _, ContainerError},
    testing::ServiceTest,
};
use taranis_runtime::{
    signals::end_with_this_thread,
    testing::{FreshDir, kept},
};

use super::{Adder, Build, SIZES, SOME, on_files, request, start};
use crate::{
    bidder::Bidder,
    harness::Nodes,
    kept::{RELEASED, RELEASED_BIDS},
    remote::{has, run},
    snapshots::{run_admin_command, take_snapshot},
    with_java_members::{program, start_java},
};

fn log_of(nodes: &Nodes, id: usize) -> RecordedLog {
    RecordedLog::open(nodes.cluster_dir(id), nodes.archive_dir(id)).unwrap()
}

/// Returns every file of two directories with its contents.
fn contents(directories: [PathBuf; 2]) -> Vec<(PathBuf, Vec<u8>)> {
    let files = directories
        .into_iter()
        .flat_map(|it| fs::read_dir(it).unwrap());
    let paths = files.map(|file| file.unwrap().path());
    // The lock is a directory.
    let inner = |path: PathBuf| match fs::read_dir(&path) {
        Ok(files) => files.map(|it| it.unwrap().path()).collect(),
        Err(_) => vec![path],
    };
    let mut all: Vec<_> = paths
        .flat_map(inner)
        .map(|it| (it.clone(), fs::read(it).unwrap()))
        .collect();
    all.sort();
    all
}

fn auction_digest(log: &RecordedLog) -> i64 {
    let mut replay = Replay::new(log, Auction::new()).unwrap();
    replay.run(|_| {}).unwrap();
    replay.service().digest().unwrap().cast_signed()
}

/// Checks the stopped members of a cluster that has activated version 2, and has reached `total`.
pub(super) fn check_totals(nodes: &Nodes, total: i64) {
    let files = || contents([nodes.cluster_dir(0), nodes.archive_dir(0)]);
    let (before, log) = (files(), log_of(nodes, 0));
    let mut replay = Replay::new(&log, Adder::of(Build::Versioned)).unwrap();
    let (mut expected, mut activation, mut first) = (0, None, None);
    let applied = replay.run(|step| match step.event.kind {
        EventKind::Version(2) => assert_eq!(activation.replace(step.event.position), None),
        EventKind::Message => {
            expected += 1 + i64::from(activation.is_some());
            first.get_or_insert(step.event.position);
            let [
                Output::Response {
                    session_id,
                    message,
                    ..
                },
            ] = step.outputs
            else {
                panic!("{step:?}");
            };
            assert_eq!(Some(*session_id), step.event.session_id);
            assert_eq!(
                Answer::decode(message).unwrap().bid_id.to_le_bytes(),
                step.event.payload[..8]
            );
        }
        _ => {}
    });
    applied.unwrap();
    assert_eq!(
        (replay.service().total.cast_signed(), expected),
        (total, total)
    );

    let from_snapshot = log.clone().with_snapshot(log.snapshots()[0]);
    let mut replay = Replay::new(&from_snapshot, Adder::of(Build::Versioned)).unwrap();
    replay.run(|_| {}).unwrap();
    assert_eq!(replay.service().total.cast_signed(), total);

    let old_part = log.clone().until_position(activation.unwrap() - 1);
    let versus_old = |log, build| {
        Comparison::of(log, Adder::of(Build::Old), Adder::of(build)).map(|it| it.difference)
    };
    assert_eq!(versus_old(&old_part, Build::Versioned).unwrap(), None);
    let check = |log| Comparison::of(log, Adder::of(Build::Old), Adder::of(Build::Versioned));
    let whole = check(&old_part).unwrap();
    assert_eq!((whole.has_compared_state, whole.activated), (true, Some(2)));
    let empty = log.clone().until_position(0);
    has(&check(&empty).unwrap().to_string(), "no state was compared");
    let difference = versus_old(&old_part, Build::Careless).unwrap().unwrap();
    assert_eq!(
        (Some(difference.event.position), difference.digests),
        (first, [Some(1), Some(2)])
    );
    has(
        &difference.to_string(),
        "the builds differ at log position ",
    );
    for log in [&log, &from_snapshot] {
        let refused = versus_old(log, Build::Versioned).unwrap_err();
        assert!(matches!(
            refused,
            ReplayError::Service(cause) if matches!(cause.downcast_ref(), Some(ContainerError::Version { version: 2, .. }))
        ));
    }

    let test = ServiceTest::new(|| Adder::of(Build::Versioned));
    let replay = Replay::new(&from_snapshot, Adder::of(Build::Versioned)).unwrap();
    let at_snapshot = replay.service().total;
    let tested = test.with_snapshot(&log).unwrap().run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, [7; 24])?;
        let follower = cluster.follower()?;
        cluster.replace_disk(follower)?;
        assert_eq!(
            cluster.query(client, "")?,
            (at_snapshot + 2).to_string().as_bytes()
        );
        Ok(())
    });
    tested.unwrap();
    assert!(files() == before);
}

fn events(nodes: &Nodes, flags: &str) -> Vec<Value> {
    let (out, _) = run(
        nodes,
        on_files(nodes, 0, format!("log --json {flags}").trim()),
        0,
    );
    out.lines()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

#[test]
fn the_commands_decode_a_running_log_and_its_snapshot_and_a_replay_stops_at_a_request() {
    let mut nodes = Nodes::configure("log-command", None, 1, &[]);
    start(&mut nodes, 0, Build::Old);
    nodes.await_leader();
    let bid = |last: &str| format!("{}{last}", "a".repeat(23));
    run(
        &nodes,
        request(&nodes, &format!("--exactly-once {}", bid("1"))),
        0,
    );
    let opened = |it: &Value| it["session_id"].as_i64();
    let next = events(&nodes, "--uncommitted")
        .iter()
        .find_map(opened)
        .unwrap()
        + 1;
    let mut follow = on_files(&nodes, 0, &format!("log --follow --session {next}"));
    end_with_this_thread(&mut follow);
    let mut follow = follow.stdout(Stdio::piped()).spawn().unwrap();
    take_snapshot(&nodes, &[0], 0);
    run(
        &nodes,
        request(&nodes, &format!("{} {}", bid("\u{1b}"), bid("3"))),
        0,
    );
    let mut lines = BufReader::new(follow.stdout.take().unwrap()).lines();
    has(
        &lines.next().unwrap().unwrap(),
        &format!("open session={next}"),
    );
    has(
        &lines.next().unwrap().unwrap(),
        &format!("message session={next} \"{}\"", bid("\\x1b")),
    );
    follow.kill().unwrap();
    follow.wait().unwrap();
    nodes.terminate(0);

    let all = events(&nodes, "");
    let of = |kind: &str| {
        all.iter()
            .filter(|it| it["event"] == kind)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [of("term").len(), of("snapshot").len(), of("message").len()],
        [1, 1, 3]
    );
    assert!(
        !of("other").is_empty() && of("resume").is_empty(),
        "{all:?}"
    );
    let (chosen, last) = (of("message")[1], of("message")[2]);
    let (position, time) = (&chosen["position"], &chosen["time"]);
    assert_eq!(
        events(&nodes, &format!("--from {position} --to {position}")),
        std::slice::from_ref(chosen)
    );
    let at_time = events(&nodes, &format!("--since {time} --until {time}"));
    assert!(at_time.contains(chosen) && at_time.iter().all(|it| it["time"] == *time));
    assert!(events(&nodes, "--until 2001-01-01T00:00:00Z").is_empty());
    has(
        &run(&nodes, on_files(&nodes, 0, "log --since today"), 2).1,
        "expected YYYY-MM-DD",
    );

    let mut replay = Replay::new(&log_of(&nodes, 0), Adder::of(Build::Old)).unwrap();
    replay
        .run_before(last["position"].as_i64().unwrap())
        .unwrap();
    assert_eq!(replay.service().total, 2);
    assert_eq!(
        replay.step().unwrap().unwrap().event.payload,
        bid("3").as_bytes()
    );

    let file = nodes.config(0).with_file_name("pieces");
    let extract = || {
        on_files(
            &nodes,
            0,
            &format!("show-snapshot --json --extract {}", file.display()),
        )
    };
    let shown: Value = serde_json::from_str(&run(&nodes, extract(), 0).0).unwrap();
    assert_eq!(shown[0]["log_position"], of("snapshot")[0]["position"]);
    assert!(
        fs::read(&file)
            .unwrap()
            .starts_with(&[8, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0])
    );
    has(&run(&nodes, extract(), 1).1, "exists");
    has(
        &run(
            &nodes,
            on_files(&nodes, 0, "show-snapshot --position 32"),
            1,
        )
        .1,
        "the snapshots are at",
    );
}

fn flip(path: &Path, at: u64) {
    let file = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(path)
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at).unwrap();
}

#[test]
fn damage_ends_a_replay_with_its_positions_and_uncommitted_entries_are_left_out() {
    let mut nodes = Nodes::start("log-damage", 3, &[]);
    let leader = nodes.await_first_leader();
    let bidder = Bidder::start("log-damage", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let state = nodes.auction(leader).unwrap();
    (0..3)
        .filter(|id| *id != leader)
        .for_each(|id| nodes.terminate(id));
    bidder.resume();
    let is_ahead = || {
        (auction_digest(&log_of(&nodes, leader).with_uncommitted()) != state.digest).then_some(())
    };
    nodes.until("the leader has appended more", is_ahead);
    nodes.terminate(leader);
    assert_eq!(auction_digest(&log_of(&nodes, leader)), state.digest);
    has(
        &run(&nodes, on_files(&nodes, leader, "log"), 0).1,
        "not known to be committed",
    );

    // The byte lies in the payload of the last committed bid, which only the checksums cover.
    let at = state.position - 32;
    flip(
        &nodes.archive_dir(leader).join("0-0.rec"),
        at.cast_unsigned(),
    );
    let mut replay = Replay::new(&log_of(&nodes, leader), Auction::new()).unwrap();
    let mut reached = 0;
    let Err(ReplayError::Damaged { from, to, .. }) = replay.run(|it| reached = it.event.position)
    else {
        panic!("the damage is not found");
    };
    assert!((from..to).contains(&at) && to - from <= 512 && (from - 512..=from).contains(&reached));
    has(
        &run(&nodes, on_files(&nodes, leader, "log"), 1).1,
        &format!("from position {from} to {to}"),
    );
}

#[test]
fn a_purged_member_and_a_backup_of_an_earlier_release_are_replayed_from_a_snapshot() {
    let unpacked = FreshDir::on_disk("replay-kept");
    kept::unpack(RELEASED, unpacked.path()).unwrap();
    for node in ["node0", "backup"] {
        let [cluster, archive] = ["cluster", "archive"].map(|it| unpacked.join(node).join(it));
        let log = RecordedLog::open(cluster, archive).unwrap();
        let newest = *log.snapshots().last().unwrap();
        assert_eq!(
            auction_digest(&log.clone().with_snapshot(newest)),
            RELEASED_BIDS.digest
        );
        if node == "node0" {
            let refused = Replay::new(&log, Auction::new()).err().unwrap().to_string();
            has(&refused, "the log from position 0 to 65536 has been purged");
            has(&refused, &newest.to_string());
            // Nobody may conclude from an empty output that a request has never arrived.
            let flags = [
                ("--from=1,024", 1),
                ("--to=640", 1),
                ("--since=1", 1),
                ("--until=1", 1),
                ("--session=9999", 0),
            ];
            for (flag, code) in flags {
                let mut command = Command::new(env!("CARGO_BIN_EXE_taranis"));
                command
                    .args(["cluster", "log", flag])
                    .current_dir(unpacked.join(node));
                command.args(["--cluster-dir=cluster", "--archive-dir=archive"]);
                let output = command.output().unwrap();
                assert_eq!(output.status.code(), Some(code), "{output:?}");
                has(
                    &String::from_utf8_lossy(&output.stderr),
                    "to 65536 has been purged",
                );
            }
        }
    }
}

#[test]
fn the_directories_of_a_java_member_are_replayed() {
    if program().command().is_none() {
        return;
    }
    let mut nodes = Nodes::configure("replay-java", None, 1, &[]);
    start_java(&mut nodes, 0);
    nodes.await_leader();
    let bidder = Bidder::start("replay-java", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    take_snapshot(&nodes, &[0], 0);
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let digest = nodes.auction(0).unwrap().digest;
    // The files of a running Java member do not say what is committed after its snapshot.
    assert_ne!(auction_digest(&log_of(&nodes, 0)), digest);
    assert_eq!(
        auction_digest(&log_of(&nodes, 0).with_uncommitted()),
        digest
    );
    run_admin_command(&nodes, "shutdown", &nodes.driver_dir(0)).unwrap();
    nodes.await_good_end(0);
    let log = log_of(&nodes, 0);
    assert_eq!(auction_digest(&log), digest);
    assert_eq!(
        auction_digest(&log.clone().with_snapshot(log.snapshots()[0])),
        digest
    );
}
