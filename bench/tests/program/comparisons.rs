//! Runs short comparisons of every kind. The tests do not assert which system is faster.

use std::{
    env, fs,
    os::unix::fs::symlink,
    process::{Command, Stdio},
};

use taranis_runtime::testing::{
    FreshDir, TIMEOUT,
    skip::{left_out, skipped},
};

use crate::{parts, program, text};

/// With the benchmark's timeouts, a pause of this machine would cause an election.
const LONG_TIMEOUTS: [&str; 3] = [
    "--set=cluster.leader_heartbeat_timeout=10s",
    "--set=cluster.election_timeout=5s",
    "--set=cluster.startup_canvass_timeout=20s",
];

/// Runs one quick round of the given scenarios, and returns the tables and the JSON.
fn compared(fresh: &FreshDir, rows: &[&str], has_peers: bool) -> (String, String) {
    let json = fresh.join("result.json");
    let mut command = Command::new(program());
    command
        .arg("compare")
        .args(rows)
        .args(["--quick", "--rounds", "1", "--timeout", "90", "--json"])
        .arg(&json)
        .arg("--svg")
        .arg(fresh.join("charts"))
        .stdin(Stdio::null());
    if !has_peers {
        command
            .env("TARANIS_AERON_JAR", "/nowhere")
            .env_remove("TARANIS_REQUIRE_PEERS")
            .env_remove("TARANIS_C_DRIVER");
    }
    let output = command.output().unwrap();
    let (tables, complaint) = (text(&output.stdout), text(&output.stderr));
    // The reasons come first, because a summary of failed tests shows only the first lines.
    let failures: Vec<_> = tables
        .lines()
        .filter(|it| it.starts_with("Failed"))
        .collect();
    assert!(output.status.success(), "{failures:?}\n{complaint}{tables}");
    let json = fs::read_to_string(json).unwrap();
    assert_eq!(json.matches('{').count(), json.matches('}').count());
    (tables, json)
}

#[test]
fn drivers_are_measured_beside_bare_sockets() {
    let fresh = FreshDir::on_disk("compare-drivers");
    let (tables, json) = compared(
        &fresh,
        &["udp-1344", "udp-sizes", "udp-rtt", "ipc-32-64k"],
        false,
    );
    for title in [
        "UDP, 1,344 B",
        "UDP, 32 to 1,376 B at random",
        "IPC, 32 B, terms of 64 KiB",
    ] {
        assert_eq!(
            tables.matches(&format!("| {title} ")).count(),
            2,
            "{tables}"
        );
    }
    assert!(
        json.contains("\"udp-rtt\":{\"taranis\":{\"p50_ns\":["),
        "{json}"
    );
    assert!(json.contains("\"taranis with poll_fragments\":{"), "{json}");
    assert!(
        json.contains("\"bare sockets\":{\"messages_per_s\":["),
        "{json}"
    );
}

#[test]
fn an_archive_records_and_replays() {
    let fresh = FreshDir::on_disk("compare-archive");
    let rows = [
        "archive-record",
        "archive-1000",
        "archive-replay",
        "archive-replay-disk",
        "archive-in-place",
        "archive-names",
    ];
    let (tables, json) = compared(&fresh, &rows, false);
    // A scenario with a target is in a third table.
    let count = tables.matches("| archive: recording, 1,344 B ").count();
    assert_eq!(count, 3, "{tables}");
    assert_eq!(
        json.matches("\"taranis\":{\"messages_per_s\":[").count(),
        4,
        "{json}"
    );
    assert!(json.contains("\"archive-1000\":{\"taranis\":{"), "{json}");
    assert!(has_figure(&json, "archive-names", "p50_ns"), "{json}");
    assert!(
        json.contains("\"archive-in-place\":{\"taranis\":{"),
        "{json}"
    );
}

#[test]
#[ignore = "long"]
fn clusters_are_measured_at_a_fixed_rate_under_a_flood_and_after_a_kill() {
    let fresh = FreshDir::on_disk("compare-cluster");
    let rows = [
        "cluster-1000",
        "cluster-flood",
        "reads-1000",
        "reads-flood",
        "exactly-once-flood",
        "cluster-cpu-idle",
        "durable-1000",
    ];
    let (_, json) = compared(&fresh, &[&rows[..], &LONG_TIMEOUTS].concat(), false);
    assert_eq!(json.matches("\"taranis\":{").count(), rows.len(), "{json}");
    assert_eq!(json.matches("\"bare machine\":{").count(), 5, "{json}");
    assert_eq!(
        json.matches("\"taranis with plain writes\":{").count(),
        3,
        "{json}"
    );
    let rows = [
        "window-flood",
        "typed-flood",
        "cluster-tail",
        "slow-client",
        "output-live",
        "output-catch-up",
        "output-consumers",
        "gateways-connect",
    ];
    let (_, json) = compared(&fresh, &[&rows[..], &LONG_TIMEOUTS].concat(), false);
    assert_eq!(json.matches("\"taranis\":{").count(), rows.len(), "{json}");
    let (_, json) = compared(&fresh, &["cluster-outage"], false);
    assert_eq!(json.matches("\"taranis\":{").count(), 1, "{json}");
}

#[test]
#[ignore = "long"]
fn a_distant_learner_and_a_membership_change_are_measured_beside_their_references() {
    let fresh = FreshDir::on_disk("compare-roster");
    let arguments = [
        "learner-far",
        "change-replace",
        // With the benchmark's timeouts, a pause of this machine would cause an election.
        "--set=cluster.leader_heartbeat_timeout=10s",
        "--set=cluster.election_timeout=5s",
        "--set=cluster.startup_canvass_timeout=20s",
    ];
    let (_, json) = compared(&fresh, &arguments, false);
    assert_eq!(json.matches("\"taranis\":{").count(), 2, "{json}");
    for reference in ["taranis with no learner", "taranis during a transfer"] {
        assert!(json.contains(reference), "{json}");
    }
}

#[test]
#[ignore = "long"]
fn scenarios_at_production_size_are_measured_on_a_small_scale() {
    let fresh = FreshDir::on_disk("compare-scale");
    let rows = [
        "follower-returns",
        "large-snapshot",
        "new-member",
        "tenfold-sessions",
    ];
    let (_, json) = compared(&fresh, &[&rows[..], &LONG_TIMEOUTS].concat(), false);
    for (row, figure) in rows
        .into_iter()
        .zip(["offered_per_s", "p99_ns", "cpu_ns", "cpu_ns"])
    {
        assert!(has_figure(&json, row, figure), "{row}: {json}");
    }
    assert_eq!(json.matches("\"peak_bytes\":[").count(), 4, "{json}");
}

#[cfg(feature = "encryption")]
#[test]
#[ignore = "long"]
fn encryption_is_measured_beside_this_build_without_it() {
    let fresh = FreshDir::on_disk("compare-encryption");
    let arguments = [
        "encrypted-1344",
        "encrypted-1344-one-thread",
        "encrypted-cluster-flood",
        // With the benchmark's timeouts, a pause of this machine would cause an election.
        "--set=cluster.leader_heartbeat_timeout=10s",
        "--set=cluster.election_timeout=5s",
        "--set=cluster.startup_canvass_timeout=20s",
    ];
    let (_, json) = compared(&fresh, &arguments, false);
    for label in ["taranis", "taranis without encryption"] {
        assert_eq!(
            json.matches(&format!("\"{label}\":{{")).count(),
            3,
            "{json}"
        );
    }
    assert_eq!(json.matches("\"bare ").count(), 2, "{json}");
    assert!(
        has_figure(&json, "encrypted-1344-one-thread", "allocations"),
        "{json}"
    );
}

#[test]
#[ignore = "long"]
fn other_drivers_are_measured_beside_ours() {
    let fresh = FreshDir::on_disk("compare-peers");
    let (tables, json) = compared(&fresh, &["udp-32", "udp-rtt"], true);
    if !json.contains("Java driver, Java client") {
        return skipped("no Java driver was measured: see above what is missing");
    }
    assert_eq!(
        tables.matches("| Java driver, our client ").count(),
        2,
        "{tables}"
    );
}

#[test]
fn the_c_driver_is_found_where_the_manual_installs_it() {
    let fresh = FreshDir::on_disk("compare-c-driver");
    let folder = fresh.join("target/c-driver/bin");
    fs::create_dir_all(&folder).unwrap();
    // `echo` stands in for the C driver. It prints its arguments instead of READY, which is
    // reported as its failure.
    symlink("/bin/echo", folder.join("aeronmd")).unwrap();
    let output = Command::new(program())
        .args(["compare", "udp-32", "--quick", "--rounds", "1"])
        .current_dir(fresh.path())
        .env_remove("TARANIS_C_DRIVER")
        .env_remove("TARANIS_REQUIRE_PEERS")
        .env("TARANIS_AERON_JAR", "/nowhere")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let complaint = text(&output.stderr);
    let expected = "the C driver: expected a line that begins with READY, got \"--dir ";
    assert!(complaint.contains(expected), "{complaint}");
}

/// Returns whether this build has a figure in a scenario.
fn has_figure(json: &str, row: &str, figure: &str) -> bool {
    let json: serde_json::Value = serde_json::from_str(json).unwrap();
    !json["rows"][row]["taranis"][figure].is_null()
}

/// Returns the verdict on the first target of a scenario.
fn verdict(json: &str, row: &str) -> String {
    let json: serde_json::Value = serde_json::from_str(json).unwrap();
    let mut targets = json["targets"].as_array().unwrap().iter();
    let target = targets.find(|target| target["row"] == row).unwrap();
    target["verdict"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "long"]
fn invoked_drivers_and_members_are_compared_with_their_floors() {
    let fresh = FreshDir::on_disk("compare-invoked");
    let rows = [
        "udp-rtt-invoked",
        "udp-1344-invoked",
        "member-ipc",
        "member-ipc-profile",
        "member-stalls",
        "members-one-thread",
        "leader-own-core",
    ];
    let arguments = [&rows[..], &["--set", "driver.socket_so_rcvbuf=256k"]].concat();
    let (tables, json) = compared(&fresh, &arguments, false);
    assert_eq!(json.matches("\"taranis\":{").count(), rows.len(), "{json}");
    let floors = json.matches("\"bare machine\":{").count();
    assert_eq!(floors, rows.len(), "{json}");
    assert!(tables.contains("| p50 ≤ 1.50 × floor "), "{tables}");
    assert!(has_figure(&json, "member-stalls", "blocks"), "{json}");
    let options = "spinning; driver.socket_so_rcvbuf=256k";
    assert!(tables.contains(options), "{tables}");
}

#[test]
fn failovers_are_measured_at_the_default_timeouts_with_hostnames_and_when_idle() {
    let fresh = FreshDir::on_disk("compare-failovers");
    let rows = ["failover-names", "failover-idle"];
    let (tables, json) = compared(&fresh, &rows, false);
    for row in rows {
        assert!(has_figure(&json, row, "p50_ns"), "{tables}");
    }
}

#[test]
fn latency_is_drawn_against_the_rate() {
    let fresh = FreshDir::on_disk("compare-rates");
    compared(&fresh, &["default-10k"], false);
    let svg = fs::read_to_string(fresh.join("charts/latency-by-rate.svg")).unwrap();
    assert!(
        svg.contains("Taranis p99") && svg.contains("<circle"),
        "{svg}"
    );
    assert!(!svg.contains("Java"), "{svg}");
    assert!(!fresh.join("charts/unsynced-latency-by-rate.svg").exists());
}

#[test]
#[ignore = "long"]
fn the_defaults_are_measured_beside_their_floors() {
    let fresh = FreshDir::on_disk("compare-defaults");
    let rows = [
        "default-member-ipc",
        "each-default-flood",
        "default-failover",
    ];
    let (_, json) = compared(&fresh, &[&rows[..], &LONG_TIMEOUTS].concat(), false);
    for label in ["taranis", "bare machine"] {
        let count = json.matches(&format!("\"{label}\":{{")).count();
        assert_eq!(count, rows.len(), "{json}");
    }
}

#[test]
fn nothing_that_syncs_is_measured_in_memory() {
    let shm = FreshDir::in_shm("compare-memory");
    let in_memory = |command: &mut Command| {
        let output = command
            .env("TMPDIR", shm.path())
            .stdin(Stdio::null())
            .output();
        let (output, expected) = (output.unwrap(), "is on tmpfs; expected a TMPDIR on a disk");
        let complaint = text(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{complaint}");
        assert!(complaint.contains(expected), "{complaint}");
    };
    for row in [
        "default-flood",
        "default-member-ipc",
        "durable-1000",
        "synced-1-1000-xfs",
    ] {
        in_memory(Command::new(program()).args(["compare", row]));
    }
    let member = parts::member(&shm, 0, "0,a:1,a:2,a:3,a:0,a:4");
    in_memory(parts::taranis("node").args(&member[..4]).arg("1"));
}

/// The baseline is a script that notes its arguments, and ends.
#[test]
#[ignore = "long"]
fn a_baseline_is_told_every_guarantee_and_the_settings_of_its_scenario() {
    let fresh = FreshDir::on_disk("compare-guarantees");
    let script = "#!/bin/sh\necho taranis 0; echo \"$@\" >> \"$0.log\"";
    let mut shell = Command::new("sh");
    shell.args(["-c", "echo \"$0\" > old && chmod +x old", script]);
    assert!(shell.current_dir(fresh.path()).status().unwrap().success());
    Command::new(program())
        .args(["compare", "archive-record", "failover", "default-failover"])
        .args(["--quick", "--rounds=1", "--timeout=1", "--baseline"])
        .arg(fresh.join("old"))
        .env("TARANIS_AERON_JAR", "/nowhere")
        .env_remove("TARANIS_REQUIRE_PEERS")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let log = fs::read_to_string(fresh.join("old.log")).unwrap();
    let keys = [
        "archive.file_sync_level=",
        "archive.catalog_file_sync_level=",
        "archive.record_checksum=",
        "integrity.checksums=",
        "cluster.leader_heartbeat_timeout=",
    ];
    let servers = log.lines().filter(|it| *it != "--version");
    // The last value of a setting counts.
    let mut found: Vec<_> = servers
        .map(|line| keys.map(|key| line.rsplit(' ').find_map(|it| it.strip_prefix(key))))
        .map(|values| values.map(|it| it.unwrap_or("-")).join(" "))
        .collect();
    found.dedup();
    let expected = [
        "1 1 CRC-32C true -",
        "0 0  true 10s",
        "1 1 CRC-32C true 10s",
    ];
    assert_eq!(found, expected, "{log}");
}

#[test]
fn another_binary_is_measured_as_the_baseline() {
    let taranis = program().with_file_name("taranis");
    if !taranis.exists() {
        return skipped("the baseline needs `taranis`, which `cargo test --workspace` builds");
    }
    let fresh = FreshDir::on_disk("compare-baseline");
    let rows = ["node-cycle", "ipc-batch-64k"];
    // The baseline lacks the service of `typed-flood`, but this build must still be measured.
    let more = ["typed-flood", "--baseline", taranis.to_str().unwrap()];
    let arguments = [&rows[..], &more].concat();
    let (_, json) = compared(&fresh, &arguments, false);
    assert_eq!(json.matches("\"baseline\":{").count(), rows.len(), "{json}");
    let verdict = verdict(&json, "typed-flood");
    assert!(verdict == "met" || verdict == "missed", "{json}");
}

#[cfg(feature = "encryption")]
#[test]
#[ignore = "long"]
fn production_clusters_are_measured_beside_a_baseline_and_their_floor() {
    let (fresh, taranis) = (
        FreshDir::on_disk("compare-production"),
        program().with_file_name("taranis"),
    );
    let rows = ["synced-1-1000-xfs", "synced-3-flood-ext4"];
    let arguments = [&rows[..], &["--baseline", taranis.to_str().unwrap()]].concat();
    let (_, json) = compared(&fresh, &arguments, false);
    if !rows.iter().any(|row| json.contains(row)) {
        return left_out("loop devices are not allowed");
    }
    assert_eq!(json.matches("\"bare machine\":{").count(), 2, "{json}");
    assert_eq!(json.matches("\"baseline\":{").count(), 2, "{json}");
    assert_eq!(json.matches("\"taranis\":{").count(), 2, "{json}");
}

#[cfg(feature = "encryption")]
#[test]
#[ignore = "long"]
fn the_flushes_of_a_commit_are_counted() {
    let fresh = FreshDir::on_disk("compare-flushes");
    let (_, json) = compared(&fresh, &["flushes-output"], false);
    if !json.contains("flushes-output") {
        return left_out("loop devices are not allowed");
    }
    assert!(
        has_figure(&json, "flushes-output", "flushes_per_message"),
        "{json}"
    );
}

#[test]
fn the_last_release_survives_a_flood_as_the_baseline() {
    let Some(release) = env::var_os("TARANIS_RELEASED_BINARY") else {
        return left_out("TARANIS_RELEASED_BINARY is not set; `.ci/run upgrade` sets it");
    };
    let fresh = FreshDir::on_disk("compare-release");
    // A debug build is too slow to fill an egress and a queue of the default lengths. A shell
    // writes the wrapper, because a file that this process had open could be busy in a child.
    let wrapper = "#!/bin/sh\nAERON_CLUSTER_EGRESS_CHANNEL='aeron:udp?term-length=64k' \
                   TARANIS_OUTPUT_SESSION_QUEUE_LENGTH=1k exec \"$RELEASE\" \"$@\" $FLAGS";
    let mut shell = Command::new("sh");
    shell.args(["-c", "echo \"$0\" > release && chmod +x release", wrapper]);
    assert!(shell.current_dir(fresh.path()).status().unwrap().success());
    let output = Command::new(program())
        .args(["compare", "cluster-1000", "cluster-flood", "--quick"])
        .args(["--rounds=1", "--timeout=90", "--baseline"])
        .arg(fresh.join("release"))
        .arg("--json")
        .arg(fresh.join("result.json"))
        .args(LONG_TIMEOUTS)
        .env("RELEASE", release)
        .env("FLAGS", LONG_TIMEOUTS.join(" "))
        .env("TARANIS_AERON_JAR", "/nowhere")
        .env_remove("TARANIS_REQUIRE_PEERS")
        .env_remove("TARANIS_OMISSIONS")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    let json = fs::read_to_string(fresh.join("result.json")).unwrap();
    assert_eq!(json.matches("\"baseline\":{").count(), 2, "{json}");
}

/// The scenarios themselves have thousands of streams and sessions, which takes a test too long.
#[test]
fn idle_streams_and_sessions_are_opened_before_a_measurement() {
    let udp = "channel=aeron:udp?endpoint=127.0.0.1:0";
    for command in [
        format!("one-thread-rtt {udp} idle=20"),
        format!("driver-cycles {udp} idle=20"),
        "sessions idle=40".to_owned(),
    ] {
        let (shm, disk) = (
            FreshDir::in_shm("bench-idle"),
            FreshDir::on_disk("bench-idle"),
        );
        let mut part = parts::taranis("client");
        part.args([shm.join("aeron"), disk.join("files")]);
        let mut client = parts::ready(part);
        client
            .send(&format!("{command} warmup_ms=10 steady_ms=50"))
            .unwrap();
        assert_eq!(client.line(TIMEOUT).unwrap(), "STEADY");
        let result = client.line(TIMEOUT).unwrap();
        assert!(result.starts_with("DONE messages="), "{command}: {result}");
    }
}

/// Runs a comparison that must fail, and returns its tables. Shell scripts stand in for the C driver and
/// client, and run `answer` for each command.
fn failed_beside_a_stand_in(answer: &str, arguments: &[&str]) -> String {
    let fresh = FreshDir::on_disk("compare-stand-in");
    let script = format!("#!/bin/sh\necho READY; while read x; do {answer}; done");
    // A shell writes them, because a file that this process had open for writing could be busy in
    // another test's child.
    let write = "echo \"$0\" > aeronmd; cp aeronmd aeronc; chmod +x aeronmd aeronc";
    let mut shell = Command::new("sh");
    shell.args(["-c", write, &script]).current_dir(fresh.path());
    assert!(shell.status().unwrap().success());
    let output = Command::new(program())
        .arg("compare")
        .args(arguments)
        .arg("--c")
        .arg(fresh.path())
        .env_remove("TARANIS_REQUIRE_PEERS")
        .env("TARANIS_AERON_JAR", "/nowhere")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let tables = text(&output.stdout);
    assert_eq!(output.status.code(), Some(1), "{tables}");
    tables
}

#[test]
#[ignore = "long"]
fn a_measurement_without_a_message_is_a_failure_and_no_figure() {
    let answer = "echo STEADY; echo DONE messages=0 bytes=0 elapsed_ns=1 total=0";
    let tables = failed_beside_a_stand_in(answer, &["ipc-32-64k", "--rounds=1"]);
    let failure = "Failed: ipc-32-64k, C driver, C client: no message was measured";
    assert!(tables.contains(failure), "{tables}");
}

#[test]
fn a_contender_that_stalls_times_out_and_the_run_goes_on() {
    let arguments = [
        "udp-32",
        "ipc-32-64k",
        "--quick",
        "--rounds=2",
        "--timeout=1",
    ];
    let tables = failed_beside_a_stand_in(":", &arguments);
    for row in ["udp-32", "ipc-32-64k"] {
        let failure = format!("Failed: {row}, C driver, C client: ");
        let mut lines = tables.lines().filter(|line| line.starts_with(&failure));
        let line = lines.next().unwrap();
        assert!(line.contains("printed nothing for"), "{line}");
        assert_eq!(lines.next(), None, "the second round must skip it");
    }
}
