//! Tests of the I/O backends.
//!
//! [`conformance`] holds the tests that every backend must pass, and `plain`, `ring` and `sim` run
//! them for one backend each. [`agents`] has complete test agents, and [`seat`] lets a test script
//! an agent one duty cycle at a time.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod agents;
mod choice;
mod conformance;
mod event_loop;
mod front_page;
mod plain;
mod ring;
mod seat;
mod sim;
mod threads;
mod wakers;
