//! Reports that a test skips something because a program or a feature of the machine is missing.
#![expect(
    clippy::disallowed_methods,
    reason = "a test is told by its environment what it may leave out"
)]

use std::io::Write as _;

use crate::io::uring::{DormantRing, RingSizes};

/// Says that a test leaves something out for want of another program, and why.
///
/// # Panics
/// If nothing may be left out: `TARANIS_REQUIRE_PEERS` is 1.
pub fn skipped(why: &str) {
    let required = std::env::var("TARANIS_REQUIRE_PEERS").is_ok_and(|it| it == "1");
    assert!(!required, "{why}");
    say(&format!("skipped, as {why}"));
}

/// Says that a test leaves something out because this machine, or the container it is in, does not give it.
pub fn left_out(why: &str) {
    say(&format!("left out here, as {why}"));
}

/// Says something that is seen when the test passes, too: the harness keeps what is printed in the usual way.
pub fn say(text: &str) {
    // Nobody may be listening.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// A ring for a test. `None`, as [`left_out`], where the kernel gives none: the default in containers.
pub fn ring(sizes: RingSizes) -> Option<DormantRing> {
    DormantRing::create(sizes)
        .inspect_err(|refused| left_out(&format!("there is no ring here: {refused}")))
        .ok()
}
