//! Runs short comparisons of every kind. The tests do not assert which system is faster.

use std::{
    fs,
    os::unix::fs::symlink,
    process::{Command, Stdio},
};

use taranis_runtime::testing::{FreshDir, skip::skipped};

use crate::text;

/// Runs one quick round of the given scenarios, and returns the tables and the JSON.
fn compared(fresh: &FreshDir, rows: &[&str], has_peers: bool) -> (String, String) {
    let json = fresh.join("result.json");
    let mut command = Command::new(env!("CARGO_BIN_EXE_taranis-bench"));
    command
        .arg("compare")
        .args(rows)
        .args(["--quick", "--rounds", "1", "--json"])
        .arg(&json)
        .arg("--svg")
        .arg(fresh.path())
        .stdin(Stdio::null());
    if !has_peers {
        command
            .env("TARANIS_AERON_JAR", "/nowhere")
            .env_remove("TARANIS_REQUIRE_PEERS")
            .env_remove("TARANIS_C_DRIVER");
    }
    let output = command.output().unwrap();
    let (tables, complaint) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{tables}{complaint}");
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
    assert!(
        json.contains("\"bare sockets\":{\"messages_per_s\":["),
        "{json}"
    );
}

#[test]
fn an_archive_records_and_replays() {
    let fresh = FreshDir::on_disk("compare-archive");
    let (_, json) = compared(&fresh, &["archive-record", "archive-replay"], false);
    assert_eq!(
        json.matches("\"taranis\":{\"messages_per_s\":[").count(),
        2,
        "{json}"
    );
}

#[test]
fn clusters_answer_at_a_rate_in_a_flood_and_after_a_kill() {
    let fresh = FreshDir::on_disk("compare-cluster");
    let rows = [
        "cluster-1000",
        "cluster-flood",
        "cluster-cpu-idle",
        "cluster-outage",
        "durable-1000",
    ];
    let (_, json) = compared(&fresh, &rows, false);
    assert_eq!(json.matches("\"taranis\":{").count(), rows.len(), "{json}");
    assert_eq!(json.matches("\"bare machine\":{").count(), 2, "{json}");
}

#[test]
fn other_makes_stand_beside_ours() {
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
    // `echo` stands in for the C driver. It prints its arguments instead of READY, which ends the
    // comparison.
    symlink("/bin/echo", folder.join("aeronmd")).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_taranis-bench"))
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
