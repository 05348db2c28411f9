//! Helpers that wait for a condition, for tests that cannot know how fast other threads and
//! processes run.

#![expect(
    clippy::disallowed_methods,
    reason = "tests wait in real time for other threads and processes"
)]

use std::{
    thread,
    time::{Duration, Instant},
};

/// The timeout for a test's waits, long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_micros(200);

/// Polls `condition` until it returns `Some`, and returns that value.
///
/// # Panics
/// After [`TIMEOUT`], with `what` in the message.
pub fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(Instant::now() < deadline, "timed out waiting: {what}");
        thread::sleep(POLL_INTERVAL);
    }
}

/// Waits until the condition holds.
///
/// # Panics
/// After the timeout, like [`until`].
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    until(what, || condition().then_some(()));
}
