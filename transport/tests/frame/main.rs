//! Tests the UDP wire format (03 §1): the exact frame layouts and the rejection of invalid
//! datagrams.

#![expect(
    clippy::unwrap_used,
    reason = "a test fails by panicking, in its helpers too"
)]

mod any_bytes;
mod datagram_walk;
mod layout;
mod resolution;
mod rules;
mod samples;
