//! Runs `taranis-bench load` against real clusters. The tests do not assert that a rate is sustained.

#[path = "../../../cluster/tests/node/hosts.rs"]
#[expect(dead_code, reason = "the cluster's tests use the rest")]
mod hosts;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use taranis_cluster::__private::IMPAIRED;
use taranis_runtime::{
    clock::Now,
    mem::RegionMapper,
    testing::{
        FreshDir, TIMEOUT, free_ports,
        peer::{Java, Peer},
        skip::skipped,
        wait_for,
    },
};
use taranis_transport::{counters::type_id::ELECTION_STATE, tools::stat::Stat};

use self::hosts::Hosts;
use crate::{bench, program, text};

const HDR_HISTOGRAM: &str =
    ".m2/repository/org/hdrhistogram/HdrHistogram/2.2.2/HdrHistogram-2.2.2.jar";
const ELECTION_CLOSED: i64 = 17;

/// Returns the arguments with which a Taranis or Java program runs a member.
fn member(fresh: &FreshDir, id: usize, members: &str) -> [String; 5] {
    let path = |name: &str| fresh.join(format!("{name}{id}")).display().to_string();
    [
        path("driver"),
        path("files"),
        id.to_string(),
        members.to_owned(),
        "0".to_owned(),
    ]
}

fn ready(command: Command) -> Peer {
    let mut node = Peer::start("node", command).unwrap();
    node.ready(TIMEOUT).unwrap();
    node
}

/// Returns whether a member has joined the leader and counts towards a majority.
fn is_whole(fresh: &FreshDir, id: usize) -> bool {
    let aeron_dir = fresh.join(format!("driver{id}"));
    let stat = Stat::open(&RegionMapper::of_files(), &aeron_dir).unwrap();
    let sample = stat.sample(Now::read());
    let shows = |type_id, value| sample.of_type(type_id).any(|it| it.value == value);
    shows(ELECTION_STATE, ELECTION_CLOSED) && shows(IMPAIRED, 0)
}

/// Starts a cluster of one member with `command`, and returns it with its ingress endpoint.
fn only_member(fresh: &FreshDir, mut command: Command) -> (Peer, String) {
    let endpoints: Vec<_> = free_ports(5)
        .iter()
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    command.args(member(fresh, 0, &format!("0,{}", endpoints.join(","))));
    (ready(command), endpoints[0].clone())
}

fn taranis(part: &str) -> Command {
    let mut command = Command::new(program());
    command.args(["part", part]);
    command
}

/// Runs a short load. `--aeron-dir` is absent, so `AERON_DIR` keeps it from using another driver.
fn load(fresh: &FreshDir, endpoint: &str, more: &[&str]) -> Output {
    let mut command = Command::new(program());
    command
        .args([
            "load",
            "--idle=backoff",
            "--warmup=0",
            "--duration=500ms",
            "--timeout=80",
        ])
        .args(["--endpoints", endpoint, "--out"])
        .arg(fresh.join("results"))
        .args(more)
        .env("AERON_DIR", fresh.join("client"));
    command.output().unwrap()
}

/// Returns the number of answered messages in the table's row for a rate, which is at least 1.
fn answered(output: &Output, rate: &str) -> u64 {
    let table = text(&output.stdout);
    assert!(output.status.success(), "{}{table}", text(&output.stderr));
    let mut rows = table.lines().map(str::split_whitespace);
    let row = rows.find_map(|mut row| (row.next() == Some(rate)).then_some(row));
    let answered = row.unwrap().next().unwrap().parse().unwrap();
    assert!(answered > 0 && table.contains("sustained"), "{table}");
    answered
}

/// Returns the total count and the maximum of a percentile distribution.
fn totals(distribution: &Path) -> (u64, f64) {
    let text = fs::read_to_string(distribution).unwrap();
    let line = text.lines().find(|it| it.starts_with("#[Max")).unwrap();
    let words: Vec<_> = line.split(['=', ',', ']']).map(str::trim).collect();
    (words[3].parse().unwrap(), words[1].parse().unwrap())
}

/// Has HdrHistogram's Java tool add up an interval log, and returns the file of its distribution.
fn processed_by_java(log: &Path) -> Option<PathBuf> {
    let jar = Path::new(&env::var_os("HOME").unwrap_or_default()).join(HDR_HISTOGRAM);
    let (mut java, result) = (Command::new("java"), log.with_extension("java"));
    java.arg("-cp")
        .arg(&jar)
        .arg("org.HdrHistogram.HistogramLogProcessor");
    java.args(["-outputValueUnitRatio", "1000", "-i"])
        .arg(log)
        .arg("-o")
        .arg(&result);
    let Some(output) = jar.is_file().then(|| java.output().ok()).flatten() else {
        skipped(&format!("Java or {} is missing", jar.display()));
        return None;
    };
    assert!(output.status.success(), "{}", text(&output.stderr));
    Some(log.with_extension("java.hgrm"))
}

#[test]
fn a_sweep_writes_charts_and_files_that_hdrhistogram_reads() {
    let fresh = FreshDir::on_disk("load-sweep");
    let (_node, endpoint) = only_member(&fresh, taranis("node"));
    let output = load(
        &fresh,
        &endpoint,
        &["--rate=100,800", "--burst=4", "--size=2000"],
    );
    for (rate, scheduled) in [("100", 52), ("800", 400)] {
        let (answered, file) = (
            answered(&output, rate),
            fresh.join(format!("results/rate-{rate}")),
        );
        assert!(answered <= scheduled);
        let ours = totals(&file.with_extension("hgrm"));
        assert_eq!(ours.0, answered);
        if let Some(theirs) = processed_by_java(&file.with_extension("hlog")) {
            assert_eq!(totals(&theirs), ours);
        }
    }
    for (name, title) in [("by-rate", "messages per second"), ("over-time", "seconds")] {
        let svg = fs::read_to_string(fresh.join(format!("results/latency-{name}.svg"))).unwrap();
        assert!(
            svg.contains(title) && svg.contains("<circle") && !svg.contains("NaN"),
            "{svg}"
        );
    }
    let output = load(&fresh, &endpoint, &["--size=16000000"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("--size 16000000: expected at most"));
}

#[test]
fn a_java_cluster_is_measured() {
    let Some(java) = Java::new("src/compare/MeasuringPeer.java")
        .argument("node")
        .command()
    else {
        return;
    };
    let fresh = FreshDir::on_disk("load-java");
    let (_node, endpoint) = only_member(&fresh, java);
    assert!(answered(&load(&fresh, &endpoint, &["--rate=100"]), "100") <= 50);
}

#[test]
fn a_service_that_does_not_echo_gets_no_load() {
    let fresh = FreshDir::on_disk("load-auction");
    let (_node, endpoint) = only_member(&fresh, taranis("auction-node"));
    let output = load(&fresh, &endpoint, &["--size=24"]);
    let complaint = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{complaint}");
    assert!(
        complaint.contains("differs from every message"),
        "{complaint}"
    );
    assert!(
        !complaint.contains("sending") && output.stdout.is_empty(),
        "{complaint}"
    );
}

#[test]
fn an_unwritable_folder_is_reported_before_the_cluster_is_asked() {
    let output = bench(&["load", "--endpoints=127.0.0.1:1", "--out=/dev/null/results"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).starts_with("taranis-bench: /dev/null/results"));
}

#[test]
fn a_failover_shows_in_an_interrupted_run_from_another_host() {
    let Some(hosts) = Hosts::make("load", 4) else {
        return;
    };
    let fresh = FreshDir::on_disk("load-hosts");
    let of_all =
        |entry: fn(usize, String) -> String| [0, 1, 2].map(|id| entry(id, hosts.address(id)));
    let members = of_all(|id, at| format!("{id},{at}:9002,{at}:9003,{at}:9004,{at}:0,{at}:9005"));
    let start = |id| {
        let own = format!(
            "replication_channel=aeron:udp?endpoint={}:0",
            hosts.address(id)
        );
        let mut command = hosts.command(id, program().to_str().unwrap());
        command
            .args(["part", "node"])
            .args(member(&fresh, id, &members.join("|")))
            .args([format!("set=archive.{own}"), format!("set=cluster.{own}")])
            // With the benchmark's timeouts, a pause of this machine would cause an election.
            .arg("set=cluster.leader_heartbeat_timeout=10s")
            .arg("set=cluster.startup_canvass_timeout=20s");
        ready(command)
    };
    let mut nodes = Vec::from([0, 1, 2].map(start));
    let mut command = hosts.command(3, "sh");
    command
        .args([
            "-c",
            "exec \"$0\" \"$@\" 2>&1",
            program().to_str().unwrap(),
            "load",
            "--idle=backoff",
        ])
        .args([
            "--rate=200",
            "--warmup=0",
            "--duration=600s",
            "--timeout=80",
            "--endpoints",
        ])
        .arg(of_all(|id, at| format!("{id}={at}:9002")).join(","))
        .arg("--out")
        .arg(fresh.join("results"))
        .env("AERON_DIR", fresh.join("client"));
    let mut load = Peer::start("load", command).unwrap();
    let pid = load.pid().to_string();
    let mut line_with = |part: &str| loop {
        let line = load.line(TIMEOUT).unwrap();
        if line.contains(part) {
            return line;
        }
    };
    let leader = line_with("sending 200 messages per second to member ");
    let leader: usize = leader.rsplit(' ').next().unwrap().parse().unwrap();
    // A leader accepts a session before that is committed, so its successor may not know it yet.
    line_with("the service responds");
    // Two members can respond, but a third that has never caught up elects no successor.
    wait_for("all members are whole", || {
        (0..3).all(|id| is_whole(&fresh, id))
    });
    nodes.remove(leader).kill().unwrap();
    line_with("responds as the new leader");
    let interrupted = Command::new("sh")
        .args(["-c", "kill -INT $0", &pid])
        .status();
    assert!(interrupted.unwrap().success());
    line_with("incomplete; leader changes: 1");
    assert_eq!(load.finish(TIMEOUT).unwrap().code(), Some(1));
    let svg = fs::read_to_string(fresh.join("results/latency-over-time.svg")).unwrap();
    assert!(svg.contains("new leader"), "{svg}");
}
