//! Reports that a test skips something because a program or a feature of the machine is missing.
#![expect(
    clippy::disallowed_methods,
    reason = "environment variables decide whether tests may be skipped, and where that is recorded"
)]

use std::{fs::OpenOptions, io::Write as _, thread};

use crate::io::uring::{DormantRing, RingSizes};

/// Reports that a test skips something because another program is missing.
///
/// # Panics
/// If `TARANIS_REQUIRE_PEERS` is 1, which forbids skipping.
pub fn skipped(why: &str) {
    let required = std::env::var("TARANIS_REQUIRE_PEERS").is_ok_and(|it| it == "1");
    assert!(!required, "{why}");
    omit(&format!("skipped, as {why}"));
}

/// Reports that a test skips something because this machine or container lacks a feature.
pub fn left_out(why: &str) {
    omit(&format!("left out here, as {why}"));
}

/// Prints an omission, and records it in the file that `TARANIS_OMISSIONS` names.
pub(super) fn omit(text: &str) {
    say(text);
    record("TARANIS_OMISSIONS", text);
}

/// Appends `text` with the test's name to the file that `variable` names, if it is set. A file also
/// receives the lines of child processes whose output a test captures.
pub(super) fn record(variable: &str, text: &str) {
    let Some(path) = std::env::var_os(variable) else {
        return;
    };
    let (thread, text) = (thread::current(), text.replace('\n', " "));
    let line = format!("{}: {text}\n", thread.name().unwrap_or("unnamed"));
    let file = OpenOptions::new().create(true).append(true).open(&path);
    if let Err(error) = file.and_then(|mut file| file.write_all(line.as_bytes())) {
        panic!("{variable}={}: {error}", path.display());
    }
}

/// Prints to standard error, bypassing the test harness's capture, so that the text appears even if
/// the test passes.
pub fn say(text: &str) {
    // Standard error may be closed.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Creates an `io_uring` for a test. If the kernel denies it, as containers do by default, this
/// calls [`left_out`] and returns `None`.
pub fn ring(sizes: RingSizes) -> Option<DormantRing> {
    DormantRing::create(sizes)
        .inspect_err(|refused| left_out(&format!("there is no ring here: {refused}")))
        .ok()
}
