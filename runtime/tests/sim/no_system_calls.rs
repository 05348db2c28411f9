//! Checks that a simulation uses no socket, file or clock, by running it under a seccomp filter.
//! Other runs make one forbidden call each, to show that the filter works.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

use std::{
    os::unix::process::ExitStatusExt,
    process::{Command, ExitStatus},
};

use taranis_runtime::{
    clock::Now,
    io::Durability,
    sim::Act,
    testing::sealed::{leave, seal},
};

use crate::scenario::{Scenario, settings};

/// Runs a whole scenario with kills and restarts, under the filter from before the first duty
/// cycle.
fn run_sealed() {
    let mut scenario = Scenario::new(settings(8), Durability::OnDisk, None);
    seal();
    for store in [0, 1, 0] {
        scenario.simulation.run_for(3_000_000);
        let process = scenario.record_stores[store];
        scenario.simulation.act(Act::Kill(process));
        scenario.restart_store(store);
    }
    scenario.finish();
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_runs_a_world() {
    run_sealed();
    leave(42);
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_reads_a_clock() {
    seal();
    let _ = Now::read();
    leave(42);
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_opens_a_file() {
    seal();
    let _ = std::fs::read_dir("/");
    leave(42);
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_makes_a_socket() {
    seal();
    // SAFETY: a system call without pointers.
    let _ = unsafe { libc::socket(libc::AF_INET, libc::SOCK_DGRAM, 0) };
    leave(42);
}

fn child(test: &str) -> ExitStatus {
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", &format!("no_system_calls::{test}")])
        .args(["--ignored", "--nocapture"])
        .output()
        .unwrap();
    output.status
}

#[test]
fn a_whole_run_makes_no_system_call_and_reads_no_clock() {
    let status = child("child_that_runs_a_world");
    assert_eq!(status.code(), Some(42), "{status}");
}

#[test]
fn the_sandbox_kills_a_process_that_reads_a_clock_or_opens_a_file_or_a_socket() {
    let clock = child("child_that_reads_a_clock").signal();
    assert!(
        matches!(clock, Some(libc::SIGSEGV | libc::SIGSYS)),
        "{clock:?}"
    );
    for test in ["child_that_opens_a_file", "child_that_makes_a_socket"] {
        assert_eq!(child(test).signal(), Some(libc::SIGSYS), "{test}");
    }
}
