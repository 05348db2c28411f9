//! Tests that a simulation run needs nothing from the operating system but memory: it uses no
//! socket, file or clock (09 §20).

use std::process::Command;

use taranis_cluster::sim::{self, Options};
use taranis_runtime::testing::sealed::{leave, seal};

use crate::auction::Auction;

const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_runs_a_cluster() {
    let options = |seed| Options {
        seed,
        bids: 60,
        members: 3,
        flipped: None,
        service: || Box::new(Auction::new()),
    };
    seal();
    let is_good = SEEDS
        .into_iter()
        .all(|seed| sim::run(&options(seed), None).is_ok());
    leave(if is_good { 42 } else { 1 });
}

#[test]
fn a_run_with_kills_makes_no_system_call_and_reads_no_clock() {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "sealed::child_that_runs_a_cluster"])
        .args(["--ignored", "--nocapture"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(42), "{output:?}");
}
