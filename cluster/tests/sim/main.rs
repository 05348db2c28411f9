//! Tests of the whole-cluster simulation (09 §20): every seed must pass, and must be reproducible.
//!
//! These tests run a few short seeds; `taranis sim --seeds A..B` runs seeds of full length. A test
//! that needs one particular sequence of faults is a scripted scenario in `src/sim/scenes`.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod planted;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod sealed;

use std::{
    collections::BTreeSet,
    process::{Command, Output},
};

use taranis_cluster::auction::{self, application};

fn taranis_sim(arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_taranis"))
        .arg("sim")
        .args(arguments.split(' '))
        .output()
        .unwrap()
}

/// Runs `taranis sim`, asserts that it succeeds, and returns its standard output.
fn sim_output(arguments: &str) -> String {
    let output = taranis_sim(arguments);
    let complaint = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{arguments}: {complaint}");
    String::from_utf8(output.stdout).unwrap()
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
    let (first, second) = (sim_output(run), sim_output(run));
    assert_eq!(first, second);
    let mut seen: BTreeSet<_> = hashes(&first).into_iter().collect();
    assert_eq!(seen.len(), 4);
    let flipped = sim_output("--members 1 --bids 60 --seed 1 --flip 30 --quiet");
    assert!(seen.insert(hashes(&flipped)[0]), "one bit changes nothing");
}

#[test]
fn the_trace_has_columns_and_ends_with_the_hash_which_it_does_not_change() {
    let run = "--members 1 --bids 30 --seed 5";
    let (plain, traced) = (sim_output(&format!("{run} --quiet")), sim_output(run));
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

/// Runs two seeds: one puts all agents of a member on one thread, and the other uses Aeron's
/// dedicated threads.
#[test]
fn three_members_elect_lose_their_leader_and_a_follower_and_agree() {
    let sim_output = sim_output("--bids 240 --seeds 0..1");
    assert_eq!(hashes(&sim_output).len(), 2);
    assert!(
        sim_output.matches("240 bids answered").count() == 2,
        "{sim_output}"
    );
}

/// Members purge their logs and a follower loses its disk. The log that this follower needs no
/// longer exists, so it must take the leader's snapshot (09 §19.4 S).
#[test]
fn a_member_that_is_wiped_after_a_purge_takes_the_leaders_snapshot() {
    let sim_output = sim_output("--bids 1600 --seed 2");
    assert!(sim_output.contains("1600 bids answered"));
    let lines = sim_output.lines();
    let starts = lines.filter(|line| line.get(39..50).map(str::trim) == Some("start"));
    let of_members = starts.filter(|line| line.contains("node")).count();
    // There are three initial starts and three restarts after kills. The member that installs the
    // snapshot must restart once more.
    assert!(
        of_members > 3 + 3,
        "{of_members} lives: nobody has begun anew"
    );
}

/// With this seed the client stops reading responses for a while. The service must see back
/// pressure, and the run must still finish.
#[test]
fn a_seed_with_dedicated_threads_and_a_client_that_stops_reading_finishes() {
    let sim_output = sim_output("--members 1 --bids 700 --seed 5 --quiet");
    let held_up = sim_output.split_once(" sent again, ").unwrap().1;
    let held_up = held_up.split_once(" answers held up").unwrap().0;
    assert_ne!(held_up, "0", "{sim_output}");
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
