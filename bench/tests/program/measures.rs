//! Runs short latency and throughput benchmarks over IPC and UDP. The tests do not assert any
//! speed.

use std::{fs, path::Path};

use taranis_runtime::testing::FreshDir;

use crate::{bench, text};

/// Runs a quick benchmark with a JSON result file, and returns its table and the JSON.
fn measured(fresh: &FreshDir, arguments: &[&str]) -> (String, String) {
    let json = fresh.join("result.json");
    let mut all = arguments.to_vec();
    all.extend(["--quick", "--json", json.to_str().unwrap()]);
    let output = bench(&all);
    let (table, complaint) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{table}{complaint}");
    assert!(
        table.contains("allocations on the way from publication to subscription: 0 ("),
        "{table}"
    );
    let json = fs::read_to_string(json).unwrap();
    assert_eq!(json.lines().count(), 1);
    assert_eq!(json.matches('{').count(), json.matches('}').count());
    (table, json)
}

/// Validates every line of a file in HdrHistogram's text format, and returns its total count.
fn total_count(file: &Path) -> u64 {
    let text = fs::read_to_string(file).unwrap();
    let mut lines = text.lines();
    let heads: Vec<_> = lines.next().unwrap().split_whitespace().collect();
    assert_eq!(
        heads,
        ["Value", "Percentile", "TotalCount", "1/(1-Percentile)"]
    );
    let (mut value, mut quantile, mut count) = (0.0, 0.0, 0);
    let rows = lines.filter(|line| !line.is_empty());
    for line in rows.clone().take_while(|line| !line.starts_with('#')) {
        let columns: Vec<f64> = line
            .split_whitespace()
            .map(|column| column.parse().unwrap())
            .collect();
        assert!(matches!(columns.len(), 3 | 4), "{line}");
        assert!(columns[0] >= value && columns[1] >= quantile, "{line}");
        (value, quantile, count) = (columns[0], columns[1], columns[2] as u64);
    }
    assert_eq!(quantile, 1.0);
    let foot: Vec<_> = rows.skip_while(|line| !line.starts_with('#')).collect();
    assert_eq!(foot.len(), 3);
    assert!(foot[1].contains("Total count"));
    count
}

#[test]
fn round_trips_over_ipc_are_compared_with_the_cache_line_floor() {
    let fresh = FreshDir::on_disk("bench-rtt-ipc");
    let (hgrm, svg) = (fresh.join("rtt.hgrm"), fresh.join("rtt.svg"));
    let (table, json) = measured(
        &fresh,
        &[
            "rtt",
            "--floor",
            "--hgrm",
            hgrm.to_str().unwrap(),
            "--svg",
            svg.to_str().unwrap(),
        ],
    );
    let drawn = fs::read_to_string(svg).unwrap();
    assert!(
        drawn.contains("<polyline") && drawn.contains(">\ntaranis ipc\n<"),
        "{drawn}"
    );
    assert!(table.contains('█'), "{table}");
    assert!(table.contains("taranis ipc"), "{table}");
    assert!(table.contains("floor: cache line"), "{table}");
    assert!(
        json.contains("\"floor\":{\"cache_line\":{\"p50\":"),
        "{json}"
    );
    assert_eq!(total_count(&hgrm), 2_000);
    // The cache line baseline records one value per 100 round trips.
    assert_eq!(total_count(&fresh.join("rtt.floor-cache-line.hgrm")), 20);
}

#[test]
fn round_trips_over_udp_at_a_fixed_rate_are_compared_with_the_socket_floor() {
    let fresh = FreshDir::on_disk("bench-rtt-udp");
    let hgrm = fresh.join("rtt.hgrm");
    let hgrm_text = hgrm.to_str().unwrap();
    let (table, json) = measured(
        &fresh,
        &[
            "rtt",
            "--channel",
            "udp",
            "--rate",
            "5000",
            "--size",
            "2000",
            "--floor",
            "--hgrm",
            hgrm_text,
        ],
    );
    assert!(
        table.contains("5,000 a second, each timed from when it was due"),
        "{table}"
    );
    assert!(
        json.contains("\"rate\":5000") && json.contains("\"udp_socket\":{"),
        "{json}"
    );
    assert_eq!(total_count(&hgrm), 2_000);
    assert_eq!(total_count(&fresh.join("rtt.floor-udp-socket.hgrm")), 2_000);
}

#[test]
fn throughput_over_ipc_and_udp_is_compared_with_its_floors() {
    let fresh = FreshDir::on_disk("bench-throughput");
    for (channel, floors) in [("ipc", 1), ("udp", 3)] {
        let flags = ["throughput", "--channel", channel, "--floor"];
        let (table, json) = measured(&fresh, &flags);
        assert!(table.contains(&format!("taranis {channel}")), "{table}");
        assert_eq!(table.matches("floor: ").count(), floors, "{table}");
        assert_eq!(json.matches("\"ratio\":").count(), floors, "{json}");
        assert!(json.contains("\"messages\":20000"), "{json}");
    }
}

#[test]
fn a_run_beside_idle_streams_is_compared_with_one_without_them() {
    let fresh = FreshDir::on_disk("bench-idle");
    let (table, _) = measured(
        &fresh,
        &[
            "rtt",
            "--channel",
            "udp",
            "--idle-streams",
            "20",
            "--messages",
            "200",
        ],
    );
    let baseline = table.lines().find(|line| line.contains("no idle streams"));
    assert!(
        baseline.is_some_and(|line| line.contains("times that")),
        "{table}"
    );
}
