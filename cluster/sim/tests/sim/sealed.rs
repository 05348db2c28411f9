//! Tests that a simulation run needs nothing from the operating system but memory: it uses no
//! socket, file or clock (09 §20).

use std::process::Command;

use taranis_runtime::testing::sealed::{leave, seal};
use taranis_sim::{
    plan::{Constraints, Plan},
    scenario::run_plan,
};

use crate::auction::Auction;

const SEEDS: std::ops::RangeInclusive<u64> = 1..=5;

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_runs_a_cluster() {
    let constraints = Constraints {
        voters: Some(3),
        bids: Some(60),
        ..Constraints::default()
    };
    let run = |seed| {
        let plan = Plan::draw(seed, &constraints);
        run_plan(&plan, || Box::new(Auction::new()), None)
    };
    seal();
    let is_good = SEEDS.into_iter().all(|seed| run(seed).0.is_ok());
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
