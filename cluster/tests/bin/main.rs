//! End-to-end tests of the `taranis` command, as users and Aeron's clients see it.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod aeronmd;
#[path = "../../src/bin/taranis/application.rs"]
mod application;
mod archive;
#[path = "../../examples/auction/auction.rs"]
#[expect(dead_code, reason = "nodes have the service; tests only talk to it")]
mod auction;
mod cluster;
mod demo;
mod documents;
mod driver;
mod harness;
mod java_modules;
mod layouts;
mod loss;
mod node;
mod operating;
mod refusals;
mod stat;
mod watching;
