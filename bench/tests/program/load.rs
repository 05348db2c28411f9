//! Runs `taranis-bench load` against real clusters. The tests do not assert that a rate is sustained.

#[path = "../../../cluster/tests/node/hosts.rs"]
#[expect(dead_code, reason = "the cluster's tests use the rest")]
mod hosts;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use nix::{
    sched::{CpuSet, sched_getaffinity},
    unistd::Pid,
};
use taranis_cluster::module::monitoring::statistics::IMPAIRED;
use taranis_runtime::{
    clock::Now,
    mem::RegionMapper,
    pin::{Core, present_cores},
    testing::{
        FreshDir, TIMEOUT, free_ports,
        peer::{Java, Peer},
        skip::skipped,
        wait_for,
    },
};
use taranis_transport::{counters::type_id::ELECTION_STATE, tools::stat::Stat};

use self::hosts::Hosts;
use crate::{
    bench,
    parts::{member, only_member, ready, taranis},
    program, text,
};

const HDR_HISTOGRAM: &str =
    ".m2/repository/org/hdrhistogram/HdrHistogram/2.2.2/HdrHistogram-2.2.2.jar";
const ELECTION_CLOSED: i64 = 17;
/// The kinds of requests for `requests`. The second is too short for the typed service that gets it.
const ANSWERED: &str = "00";
const REJECTED: &str = "f8";
const IGNORED: &str = "f0";
const ANSWERED_TWICE: &str = "f5";

/// Returns whether a member has joined the leader and counts towards a majority.
fn is_whole(fresh: &FreshDir, id: usize) -> bool {
    let aeron_dir = fresh.join(format!("driver{id}"));
    let stat = Stat::open(&RegionMapper::of_files(), &aeron_dir).unwrap();
    let sample = stat.sample(Now::read());
    let shows = |type_id, value| sample.of_type(type_id).any(|it| it.value == value);
    shows(ELECTION_STATE, ELECTION_CLOSED) && shows(IMPAIRED, 0)
}

/// Runs a short load. `--aeron-dir` is absent, so `AERON_DIR` keeps it from using another driver.
fn load(fresh: &FreshDir, endpoint: &str, more: &[&str]) -> Output {
    let has_no_timeout = !more.iter().any(|it| it.starts_with("--timeout"));
    let mut command = Command::new(program());
    command
        .args(["load", "--idle=backoff", "--warmup=0", "--duration=500ms"])
        .args(has_no_timeout.then_some("--timeout=80"))
        .args(["--endpoints", endpoint, "--out"])
        .arg(fresh.join("results"))
        .args(more)
        .env("AERON_DIR", fresh.join("client"));
    command.output().unwrap()
}

/// Writes a file of requests, and returns the flag for it. The service of `part node` treats each
/// as its byte 16 says.
fn requests(fresh: &FreshDir, kinds: &[&str]) -> String {
    let line = |kind: &&str| format!("{} {kind}\r\n", "00".repeat(16));
    let path = fresh.join("requests.txt");
    fs::write(&path, kinds.iter().map(line).collect::<String>()).unwrap();
    format!("--requests={}", path.display())
}

/// Returns the numbers of answered, rejected and lost requests in a row of the table.
fn counts(row: &str) -> [u64; 3] {
    let words: Vec<_> = row.split_whitespace().collect();
    // Each of the five latencies has two words.
    [1, 13, 14].map(|at| words[at].replace(',', "").parse().unwrap())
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
    let svg = fs::read_to_string(fresh.join("results/latency-over-time.svg")).unwrap();
    assert!(
        svg.contains("\n100/s\n") && svg.contains("\n800/s\n"),
        "{svg}"
    );
    let output = load(&fresh, &endpoint, &["--size=16000000"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("--size 16000000: expected at most"));
}

#[test]
fn requests_from_a_file_are_paired_by_order_and_rejections_are_counted_apart() {
    let fresh = FreshDir::on_disk("load-requests");
    let (_node, endpoint) = only_member(&fresh, taranis("node"));
    let file = requests(&fresh, &[ANSWERED, ANSWERED, ANSWERED, REJECTED]);
    let output = load(&fresh, &endpoint, &[&file, "--hex", "--rate=200"]);
    let (table, notes) = (text(&output.stdout), text(&output.stderr));
    let row = table.lines().find(|it| it.contains("sustained"));
    assert!(output.status.success(), "{notes}{table}");
    let [answered, rejected, lost] = counts(row.unwrap());
    // A slow machine may not send all. The probe has taken the file's first request.
    let sent = answered + rejected;
    assert_eq!((rejected, lost), ((sent + 1) / 4, 0), "{table}");
    assert!(rejected > 0 && sent <= 100, "{table}");
    assert_eq!(notes.matches("the first rejection: ").count(), 1, "{notes}");

    let file = requests(&fresh, &[REJECTED]);
    let output = load(&fresh, &endpoint, &[&file, "--hex", "--rate=20"]);
    let (table, notes) = (text(&output.stdout), text(&output.stderr));
    assert!(
        table.contains("not sustained: all were rejected"),
        "{table}"
    );
    assert!(
        notes.contains("every request was rejected") && !notes.contains("responds"),
        "{notes}"
    );
    assert!(notes.contains("its version is active"), "{notes}");
    assert_eq!(output.status.code(), Some(1), "{notes}");

    for (kind, timeout, expected) in [
        (ANSWERED_TWICE, "--timeout=80", "no request awaited one"),
        (IGNORED, "--timeout=5", "of the requests without a reply"),
    ] {
        let file = requests(&fresh, &[ANSWERED, kind]);
        let output = load(
            &fresh,
            &endpoint,
            &[&file, "--hex", "--rate=20,21", timeout],
        );
        let complaint = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{complaint}");
        assert!(complaint.contains(expected), "{complaint}");
    }
    let long = requests(&fresh, &[ANSWERED, &"00".repeat(200_000)]);
    let output = load(&fresh, &endpoint, &[&long, "--hex"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("line 2 has 200016 bytes; expected at most"));
}

#[test]
fn a_sweep_fails_at_the_first_rate_whose_requests_are_all_rejected() {
    let fresh = FreshDir::on_disk("load-rejected");
    let (_node, endpoint) = only_member(&fresh, taranis("node"));
    // The probe takes the first request, and the first rate the second.
    let file = requests(&fresh, &[&[ANSWERED; 2][..], &[REJECTED; 100]].concat());
    let output = load(&fresh, &endpoint, &[&file, "--hex", "--rate=20,21,22"]);
    let (table, notes) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(1), "{notes}{table}");
    assert!(
        notes.contains("--rate 21: every request was rejected"),
        "{notes}"
    );
    let rows = table.lines().filter(|it| it.contains("sustained"));
    let answered: Vec<_> = rows.map(|it| counts(it)[0]).collect();
    assert_eq!(answered, [1, 0], "{table}");
}

#[test]
fn the_stages_of_a_commit_are_shown_for_each_rate() {
    let fresh = FreshDir::on_disk("load-stages");
    let (_node, endpoint) = only_member(&fresh, taranis("node"));
    let output = load(&fresh, &endpoint, &["--rate=200,20", "--stages"]);
    let table = text(&output.stdout);
    assert!(output.status.success(), "{}", text(&output.stderr));
    for stage in ["record", "quorum", "apply"] {
        let rows = table.lines().map(|it| it.split_whitespace().collect());
        let rows = rows.filter(|row: &Vec<_>| row.get(1) == Some(&stage));
        let samples: Vec<u64> = rows.map(|row| row[2].parse().unwrap()).collect();
        // The second rate has ten messages. One more sample may be late from the first.
        assert!(
            samples.len() == 2 && samples[0] > 0 && samples[1] <= 11,
            "{table}"
        );
        let distribution = fresh.join(format!("results/rate-200-{stage}.hgrm"));
        assert!(fs::read_to_string(distribution).unwrap().contains("#[Mean"));
    }
}

#[test]
fn the_stages_are_asked_for_only_once_there_is_a_session() {
    let (fresh, port) = (FreshDir::on_disk("load-stages-early"), free_ports(1)[0]);
    let output = load(
        &fresh,
        &format!("127.0.0.1:{port}"),
        &["--timeout=1", "--stages"],
    );
    let complaint = text(&output.stderr);
    assert!(
        complaint.contains("not connected to the cluster within")
            && !complaint.contains("--stages"),
        "{complaint}"
    );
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
    let output = load(&fresh, &endpoint, &["--stages"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("--stages: "));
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

/// Checks that only the main thread of a process may run on `core`, unless there is no other core.
fn check_pinning(pid: &str, core: Core) {
    for task in fs::read_dir(format!("/proc/{pid}/task")).unwrap() {
        let id = task.unwrap().file_name().into_string().unwrap();
        let Ok(mask) = sched_getaffinity(Pid::from_raw(id.parse().unwrap())) else {
            continue;
        };
        let cores = (0..CpuSet::count()).filter(|it| mask.is_set(*it).unwrap());
        let cores: Vec<_> = cores.map(Core).collect();
        if id == pid || present_cores() == [core] {
            assert_eq!(cores, [core]);
        } else {
            assert!(!cores.contains(&core), "thread {id}: {cores:?}");
        }
    }
}

#[test]
fn a_failover_shows_in_an_interrupted_run_from_another_host() {
    fail_over("load", &[]);
}

#[test]
fn requests_from_a_file_are_still_paired_after_a_failover() {
    let fresh = FreshDir::on_disk("load-file");
    let file = requests(&fresh, &[ANSWERED, REJECTED]);
    if let Some([answered, rejected, lost]) = fail_over("file", &[&file, "--hex"]) {
        assert!(answered > 0 && answered.abs_diff(rejected) <= 1 + u64::from(lost > 0));
    }
}

/// Kills the leader during a pinned run from another host, and returns the counts of its row.
fn fail_over(name: &str, flags: &[&str]) -> Option<[u64; 3]> {
    let hosts = Hosts::make(name, 4)?;
    let (fresh, core) = (FreshDir::on_disk("load-hosts"), present_cores()[0]);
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
            .arg("set=encryption.mode=off")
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
        .args(flags)
        .arg(format!("--core={}", core.0))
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
    check_pinning(&pid, core);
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
    let row = line_with("incomplete; leader changes: 1");
    assert_eq!(load.finish(TIMEOUT).unwrap().code(), Some(1));
    let svg = fs::read_to_string(fresh.join("results/latency-over-time.svg")).unwrap();
    assert!(svg.contains("new leader"), "{svg}");
    Some(counts(&row))
}
