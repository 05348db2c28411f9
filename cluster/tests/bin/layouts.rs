//! Tests that `taranis demo`, which kills the leader of three nodes under load, passes in different
//! threading modes.

use std::{fs, os::unix::fs::PermissionsExt as _};

use taranis_cluster::demo::{self, Options, Sizes};
use taranis_runtime::testing::FreshDir;

const BIDS: u32 = 1_000;
const BIDS_PER_SECOND: u32 = 2_000;

/// Returns options for a demo in the subdirectory `demo` of `fresh`, whose nodes have the given
/// extra settings.
pub(crate) fn options(fresh: &FreshDir, settings: &[&str], messages: u32) -> Options {
    // A wrapper script for `taranis`. Its flags override the configuration that the demo writes.
    let program = fresh.join("taranis");
    let flags: String = settings.iter().map(|one| format!(" --set {one}")).collect();
    let command = env!("CARGO_BIN_EXE_taranis");
    fs::write(
        &program,
        format!("#!/bin/sh\nexec {command} \"$@\"{flags}\n"),
    )
    .unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    Options {
        program,
        messages,
        rate: BIDS_PER_SECOND,
        sizes: Sizes { min: 32, max: 288 },
        replaces_member: false,
        dir: Some(fresh.join("demo")),
        json: Some(fresh.join("result.json")),
        signals: None,
    }
}

fn verifies_with(mode: &str) {
    let fresh = FreshDir::on_disk("bin-demo-layout");
    let mode = format!("process.threading_mode={mode}");
    let options = options(&fresh, &[&mode], BIDS);
    let mut output = Vec::new();
    let result = demo::run(&options, &mut output);
    let output = String::from_utf8(output).unwrap();
    let report = result.unwrap_or_else(|error| panic!("{error}\n{output}"));
    assert!(report.verdict.holds(), "{}\n{output}", report.to_text());
    assert_eq!(report.verdict.acknowledged, u64::from(BIDS));
}

#[test]
fn every_agent_has_a_thread_of_its_own() {
    verifies_with("DEDICATED");
}

#[test]
fn a_whole_node_is_on_one_thread() {
    verifies_with("ONE_CORE");
}
