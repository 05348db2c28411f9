//! End-to-end tests of `taranis-bench`: its measurements, baselines, check for allocations, output
//! files and rejection of invalid flags.

#![forbid(unsafe_code)]
#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod comparisons;
mod load;
mod measures;
mod parts;
mod phases;
mod plot;
mod refusals;

use std::{
    env,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

/// Returns the path of `taranis-bench`. Cargo's variable for it has a hyphen, so some shells do not pass it
/// through `.cargo/rustc`.
fn program() -> PathBuf {
    let test = env::current_exe().unwrap();
    test.parent().unwrap().with_file_name("taranis-bench")
}

/// Runs `taranis-bench` to completion. No timeout is needed, because a stalled run exits by itself.
fn bench(arguments: &[&str]) -> Output {
    Command::new(program())
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}
