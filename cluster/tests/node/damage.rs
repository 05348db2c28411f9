//! Tests of members with damaged files. `TARANIS_DAMAGE_OFFSETS` sets the number of offsets at which
//! each file is damaged.

use std::{
    env, fs,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use taranis_cluster::node::{Flag, NodeBuilder, NodeSettings};
use taranis_runtime::mem::dir_lock::LOCK_FILE_NAME;

use crate::{
    bidder::Bidder,
    harness::{Auction, Nodes, TIMEOUT},
    remote::{ANN, Users, await_status, has, run, start_with, tool},
    snapshots::{run_admin_command, take_snapshot},
};

const SETTINGS: &[(&str, &str)] = &[("archive", "segment_file_length = \"1m\"")];
const BIDS: usize = 50;

/// Flips one bit in place, and returns the former byte.
pub(crate) fn flip(path: &Path, offset: usize) -> u8 {
    let byte = fs::read(path).unwrap()[offset];
    put(path, offset, byte ^ (1 << (offset % 8)));
    byte
}

fn put(path: &Path, offset: usize, byte: u8) {
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[byte], offset as u64).unwrap();
    file.sync_data().unwrap();
}

/// Returns the `n`th of a series of offsets that spread evenly over a file, without the zeros at
/// its end. Returns `None` if the file is empty, or the member has deleted it.
fn offset_in(path: &Path, n: usize) -> Option<usize> {
    let bytes = fs::read(path).ok()?;
    let last = bytes.iter().rposition(|byte| *byte != 0);
    let used = last.map_or(bytes.len(), |at| at + 1);
    (used > 0).then_some(used * (n * 40_503 % 65_536) / 65_536)
}

fn files_of(nodes: &Nodes, id: usize) -> Vec<PathBuf> {
    let directories = [nodes.archive_dir(id), nodes.cluster_dir(id)];
    let entries = directories.iter().flat_map(|it| fs::read_dir(it).unwrap());
    let mut files: Vec<_> = entries.map(|it| it.unwrap().path()).collect();
    // Each start after damage saves the error log, in a file that no process reads.
    files.retain(|it| !it.to_str().unwrap().ends_with("-error.log"));
    files.sort();
    files
}

/// Starts a member. It must either reach `expected` and pass a scrub, or exit with a failure, in
/// which case this returns what it has logged.
fn start(nodes: &mut Nodes, id: usize, expected: Auction) -> Result<(), String> {
    let (logged, deadline) = (nodes.log(id).len(), Instant::now() + TIMEOUT);
    let is_expected = |it: Auction| (it.count, it.digest) == (expected.count, expected.digest);
    nodes.start_node(id);
    while !(nodes.has_settled(id) && nodes.auction(id).is_some_and(is_expected)) {
        if nodes.has_ended(id) {
            let log = nodes.await_end(id).split_off(logged);
            // If the killed owner's id is damaged, a start succeeds once its heartbeat is stale.
            if !log.lines().last().unwrap().contains("active mark file") {
                return Err(log);
            }
            thread::sleep(Duration::from_secs(1));
            nodes.start_node(id);
        }
        assert!(
            Instant::now() < deadline,
            "node {id} neither exits nor reaches {expected:?}\n{}",
            nodes.logs()
        );
        thread::sleep(Duration::from_millis(10));
    }
    local(nodes, id, "cluster scrub --timeout 60", 0);
    Ok(())
}

/// Runs `taranis WORDS` on a node's driver, asserts its exit status, and returns its output.
#[track_caller]
fn local(nodes: &Nodes, id: usize, words: &str, status: i32) -> String {
    let mut command = nodes.client_command();
    command
        .args(words.split(' '))
        .arg("--aeron-dir")
        .arg(nodes.driver_dir(id));
    run(nodes, command, status).0
}

fn damage_each_file(test: &str, stop: fn(&mut Nodes, usize), mut n: usize) {
    let offsets: usize = env::var("TARANIS_DAMAGE_OFFSETS").map_or(1, |it| it.parse().unwrap());
    let mut nodes = Nodes::start(test, 3, SETTINGS);
    let id = (nodes.await_first_leader() + 1) % 3;
    let bidder = Bidder::start(test, &nodes, 32..=288);
    bidder.await_more(&nodes, BIDS);
    take_snapshot(&nodes, &[0, 1, 2], 0);
    bidder.await_more(&nodes, BIDS);
    bidder.hold_and_compare(&nodes);
    let expected = nodes.auction(id).unwrap();
    stop(&mut nodes, id);
    for _ in 0..offsets {
        n += 1;
        let count = files_of(&nodes, id).len();
        assert!(count >= 10, "{:?}", files_of(&nodes, id));
        for index in 0..count {
            // List the files again, because a snapshot that is replaced gets new ones.
            let files = files_of(&nodes, id);
            let path = &files[index % files.len()];
            let Some(offset) = offset_in(path, n + index) else {
                continue;
            };
            println!("damaging byte {offset} of {}", path.display());
            let byte = flip(path, offset);
            if let Err(log) = start(&mut nodes, id, expected) {
                has(&log, path.file_name().unwrap().to_str().unwrap());
                println!("the member has refused the file");
                put(path, offset, byte);
                start(&mut nodes, id, expected).unwrap();
            }
            stop(&mut nodes, id);
        }
    }
    start(&mut nodes, id, expected).unwrap();
    bidder.resume();
    bidder.await_more(&nodes, BIDS);
    bidder.hold_and_compare(&nodes);
}

#[test]
#[ignore = "long"]
fn a_stopped_member_heals_or_names_the_damaged_file() {
    damage_each_file("damage-stopped", Nodes::terminate, 0);
}

#[test]
#[ignore = "long"]
fn a_killed_member_heals_or_names_the_damaged_file() {
    damage_each_file("damage-killed", Nodes::kill, 1_000);
}

fn assert_metrics(nodes: &Nodes, id: usize, expected: [i64; 3]) {
    let text = local(nodes, id, "stat --prometheus", 0);
    let value = |name: &str| -> i64 {
        let start = format!("taranis_archive_{name}{{");
        let line = text.lines().find(|it| it.starts_with(&start)).unwrap();
        line.rsplit_once(' ').unwrap().1.parse().unwrap()
    };
    let names = [
        "damage_found_bytes_total",
        "damage_repaired_bytes_total",
        "damaged_bytes",
    ];
    assert_eq!(names.map(value), expected);
    assert!(value("last_scrub_timestamp_seconds") > 0);
}

fn figures(row: &Value) -> [i64; 3] {
    ["found_bytes", "repaired_bytes", "damaged_bytes"].map(|it| row[it].as_i64().unwrap_or(-1))
}

#[test]
fn a_scrub_finds_damage_and_the_tools_report_it() {
    let users = Users::new("damage-scrub");
    let mut nodes = Nodes::configure("damage-scrub", None, 3, SETTINGS);
    (0..3).for_each(|id| start_with(&mut nodes, id, &users.setting("admins")));
    nodes.await_first_leader();
    let bidder = Bidder::start("damage-scrub", &nodes, 32..=288);
    bidder.await_more(&nodes, 4 * BIDS);
    bidder.hold_and_compare(&nodes);
    drop(bidder);
    let logs = [0, 1, 2].map(|id| nodes.archive_dir(id).join("0-0.rec"));
    let remote =
        |credentials, words, status| run(&nodes, tool(&nodes, 0, credentials, words), status).0;
    let rows = |text: String| serde_json::from_str::<Vec<Value>>(&text).unwrap();

    flip(&logs[1], 1_000);
    let own = rows(local(&nodes, 1, "cluster scrub --json --timeout 60", 0));
    assert_eq!(figures(&own[0]), [512, 512, 0]);
    assert_metrics(&nodes, 1, [512, 512, 0]);
    has(&remote("", "scrub --member 0", 1), "a user in admin.users");
    flip(&logs[0], 2_000);
    let one = rows(remote(ANN, "scrub --member 0 --json --timeout 60", 0));
    assert_eq!((one.len(), figures(&one[0])), (1, [512, 512, 0]));
    let all = rows(remote(ANN, "scrub --json --timeout 60", 0));
    assert_eq!(figures(&all[2]), [0, 0, 0]);

    // Without a good copy, the damage stays, and the member goes on serving.
    for log in &logs {
        flip(log, 3_000);
    }
    local(&nodes, 2, "cluster scrub --timeout 1", 1);
    let status = await_status(&nodes, 2, "the damage is a warning", |rows| {
        rows[2]["health"] == "warning" && figures(&rows[2]) == [512, 0, 512]
    });
    assert!(status[2]["healthy"] == true && status[2]["scrub_age_ms"].is_i64());
    assert_metrics(&nodes, 2, [512, 0, 512]);
    let health = nodes.until("the damaged member is healthy", || {
        let mut command = nodes.client_command();
        let output = command
            .args(["health", "--aeron-dir"])
            .arg(nodes.driver_dir(2))
            .output()
            .unwrap();
        output.status.success().then_some(output.stdout)
    });
    has(&String::from_utf8(health).unwrap(), "keep its files");

    nodes.terminate(2);
    assert!(run_admin_command(&nodes, "scrub", &nodes.driver_dir(2)).is_err());
    let mut verify = nodes.client_command();
    verify.args(["archive", "verify"]).arg(nodes.archive_dir(2));
    let (found, _) = run(&nodes, verify, 1);
    has(&found, "0-0.rec");
    has(&found, "The recording stays valid");
}

#[test]
fn a_member_does_not_start_without_checksums() {
    let mut nodes = Nodes::configure("damage-unchecked", None, 1, SETTINGS);
    start_with(&mut nodes, 0, "[integrity]\nchecksums = false");
    has(
        &nodes.await_end(0),
        "integrity.checksums=`false` is invalid",
    );
}

#[test]
fn an_application_that_skips_the_check_of_its_settings_gets_no_archive_without_checksums() {
    let nodes = Nodes::configure("damage-unchecked-builder", None, 1, SETTINGS);
    let files = [nodes.config(0).to_owned()];
    for (key, value) in [
        ("integrity.checksums", "false"),
        ("archive.record_checksum", "none"),
    ] {
        let flags = [&format!("{key}={value}"), "archive.file_sync_level=1"];
        let flags = flags.map(|text| Flag::parse(text).unwrap());
        let settings = NodeSettings::load(&files, |_| None, &flags).unwrap();
        let mut builder = NodeBuilder::without_signals();
        builder.add_driver(&settings).unwrap();
        let refused = builder.add_archive(&settings).unwrap_err().to_string();
        has(&refused, &format!("{key}=`{value}` is invalid"));
        assert!(!nodes.archive_dir(0).join("archive.catalog").exists());
    }
}

#[test]
fn a_member_that_an_application_adds_without_checksums_is_refused_before_it_writes_its_state() {
    let nodes = Nodes::configure("damage-unchecked-member", None, 1, SETTINGS);
    let files = [nodes.config(0).to_owned()];
    let settings = NodeSettings::load(&files, |_| None, &[]).unwrap();
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.add_archive(&settings).unwrap();
    let flags = [Flag::parse("integrity.checksums=false").unwrap()];
    let settings = NodeSettings::load(&files, |_| None, &flags).unwrap();
    let refused = builder.add_member(&settings, None).unwrap_err().to_string();
    has(&refused, "integrity.checksums=`false` is invalid");
    let files = fs::read_dir(nodes.cluster_dir(0)).unwrap();
    let names = Vec::from_iter(files.map(|it| it.unwrap().file_name()));
    assert_eq!(names, [LOCK_FILE_NAME]);
}
