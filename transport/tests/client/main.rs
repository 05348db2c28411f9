//! Tests the client against Java's media driver, and against a scripted driver for behaviour that a
//! real one cannot produce on demand.
//!
//! The Java tests need Java and Aeron's jar, and are skipped with a notice without them.
//! `TARANIS_REQUIRE_PEERS=1` turns such a skip into a failure. Each traffic test sends 100,000
//! messages (10,000 in a debug build), or the number in `TARANIS_PEER_MESSAGES`.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod agents_on_one_thread;
mod blocked_threads;
mod content;
mod copies;
mod death_of_a_java_driver;
mod ends_of_a_client;
mod harness;
mod held_files;
mod images;
mod mapping;
mod messages_through_a_java_driver;
mod order_of_dropping;
mod requests;
#[path = "../driver/rows.rs"]
mod rows;
mod scripted_driver;
mod traffic_with_a_java_driver;
mod with_a_java_driver;

#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
