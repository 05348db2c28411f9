//! Reports that a test skips something because a program or a feature of the machine is missing.
#![expect(
    clippy::disallowed_methods,
    reason = "an environment variable decides whether tests may be skipped"
)]

use std::io::Write as _;

use crate::io::uring::{DormantRing, RingSizes};

/// Reports that a test skips something because another program is missing.
///
/// # Panics
/// If `TARANIS_REQUIRE_PEERS` is 1, which forbids skipping.
pub fn skipped(why: &str) {
    let required = std::env::var("TARANIS_REQUIRE_PEERS").is_ok_and(|it| it == "1");
    assert!(!required, "{why}");
    say(&format!("skipped, as {why}"));
}

/// Reports that a test skips something because this machine or container lacks a feature.
pub fn left_out(why: &str) {
    say(&format!("left out here, as {why}"));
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
