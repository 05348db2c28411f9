//! Tests of the whole-cluster simulation (09 §20): every seed must pass, and must be reproducible.
//!
//! These tests run a few seeds and the saved plans. `taranis-sim --seeds A..B` runs many seeds.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod planted;
mod saved;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod sealed;

use std::{
    collections::BTreeSet,
    process::{Command, Output},
};

use taranis_cluster::demo::auction;
use tempfile::NamedTempFile;

fn taranis_sim(arguments: &str) -> Output {
    // Cargo's variable for the path has a hyphen, so some shells do not pass it through `.cargo/rustc`.
    let test = std::env::current_exe().unwrap();
    Command::new(test.parent().unwrap().with_file_name("taranis-sim"))
        .args(arguments.split(' '))
        .output()
        .unwrap()
}

/// Runs `taranis-sim`, asserts that it succeeds, and returns its standard output.
fn sim_output(arguments: &str) -> String {
    let output = taranis_sim(arguments);
    let complaint = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{arguments}: {complaint}");
    String::from_utf8(output.stdout).unwrap()
}

fn saved(plan: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, plan).unwrap();
    file
}

/// Runs a plan, asserts that it passes, and returns the summary and the report.
fn report_of(plan: &str) -> String {
    let file = saved(plan);
    sim_output(&format!(
        "--plan {} --quiet --report",
        file.path().display()
    ))
}

/// Returns whether a report says that its run has reached a branch.
fn has_reached(report: &str, branch: &str) -> bool {
    report
        .lines()
        .any(|line| line.split_whitespace().eq([branch, "1"]))
}

/// Extracts the hash of each run from the output, in order.
fn hashes(sim_output: &str) -> Vec<&str> {
    let lines = sim_output.lines();
    lines
        .filter_map(|line| line.strip_prefix("hash "))
        .collect()
}

#[test]
fn a_seed_has_one_hash_in_all_processes_and_other_seeds_or_bytes_another() {
    let run = "--members 1 --bids 60 --seeds 1..4";
    let (first, second) = (sim_output(run), sim_output(&format!("{run} --jobs 3")));
    assert_eq!(first, second);
    let mut seen: BTreeSet<_> = hashes(&first).into_iter().collect();
    assert_eq!(seen.len(), 4);
    let flipped = sim_output("--members 1 --bids 60 --seed 1 --flip 30 --quiet");
    assert!(seen.insert(hashes(&flipped)[0]), "one bit changes nothing");
}

#[test]
fn the_trace_has_columns_and_ends_with_the_hash_which_it_does_not_change() {
    let plan = saved("voters 1\nbids 30\nfeatures audit");
    let run = format!("--plan {}", plan.path().display());
    let (plain, traced) = (sim_output(&format!("{run} --quiet")), sim_output(&run));
    assert!(traced.ends_with(&plain), "{plain}");
    let events = traced.lines().count() - plain.lines().count();
    assert!(plain.contains(&format!(" {events} events\n")), "{events}");
    for event in ["start", "arrive", "complete", "store"] {
        let column = |line: &str| line.get(39..50).map(|it| it.trim() == event);
        assert!(
            traced.lines().any(|line| column(line) == Some(true)),
            "{event}"
        );
    }
}

#[test]
fn a_printed_plan_runs_as_its_seed_does_and_a_passing_range_prints_no_warning() {
    let output = taranis_sim("--bids 240 --members 3 --seeds 0..1");
    let (seeds, complaint) = [output.stdout, output.stderr]
        .map(|it| String::from_utf8(it).unwrap())
        .into();
    assert_eq!(
        seeds.matches("240 bids answered").count(),
        2,
        "{seeds}{complaint}"
    );
    assert!(!complaint.contains("WARN"), "{complaint}");
    let plan = sim_output("--bids 240 --members 3 --seed 1 --print-plan");
    assert_eq!(hashes(&report_of(&plan)), hashes(&seeds)[1..]);
}

/// Members purge their logs and a follower loses its disk. The log that this follower needs no
/// longer exists, so it must take the leader's snapshot (09 §19.4 S).
#[test]
fn a_member_that_is_wiped_after_a_purge_takes_the_leaders_snapshot() {
    let plan = "bid-length 6000\nsync-level 1\nfeatures purges\n\
                at 200ms snapshot\nat 400ms snapshot\nat 600ms snapshot\nat 800ms wipe leader+1";
    let report = report_of(plan);
    assert!(has_reached(&report, "snapshot-installed"), "{report}");
}

/// The service must see back pressure, and the run must still finish.
#[test]
fn a_run_with_dedicated_threads_and_a_client_that_stops_reading_finishes() {
    let plan = "voters 1\nbids 1000\nthreading-mode dedicated\nat 100ms deaf-client for 500ms";
    let report = report_of(plan);
    assert!(has_reached(&report, "egress-back-pressured"), "{report}");
}

#[test]
fn a_failing_plan_shrinks_to_the_fault_that_matters() {
    let plan = saved(
        "features backup\nplant leaky-cuts\nat 0 snapshot\nat 50ms kill leader+1 for 20ms\n\
         at 500ms cut-off leader for 300ms\nat 2s pause leader+2 for 10ms",
    );
    let output = taranis_sim(&format!("--plan {} --shrink", plan.path().display()));
    let shrunk = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1), "{shrunk}");
    let (failure, _) = shrunk.split_once('\n').unwrap();
    assert!(
        failure.starts_with('#') && failure.contains("after it was cut off"),
        "{shrunk}"
    );
    let end = "link-faults-ppm 0\nplant leaky-cuts\nat 500ms cut-off leader for 300ms\n";
    assert!(shrunk.ends_with(end), "{shrunk}");
}

#[test]
fn a_flip_of_a_bid_beyond_the_last_one_is_refused() {
    let output = taranis_sim("--bids 60 --flip 60 --quiet");
    let complaint = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{complaint}");
    assert!(
        complaint.contains("--flip: `60` is invalid; expected 0 to 59"),
        "{complaint}"
    );
}
