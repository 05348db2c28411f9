//! End-to-end tests of the `taranis` command, as users and Aeron's clients see it.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod aeronmd;
mod archive;
mod cluster;
mod cores;
mod demo;
mod diagnosis;
mod documents;
mod driver;
#[cfg(feature = "encryption")]
mod exposure;
mod harness;
mod java_modules;
#[cfg(feature = "encryption")]
mod keys;
mod layouts;
mod loss;
mod machines;
mod messages;
mod monitoring;
mod node;
mod operating;
#[cfg(feature = "encryption")]
mod production;
mod refusals;
mod setting_up;
mod shards;
mod start_up;
mod stat;
mod users;
mod watching;
