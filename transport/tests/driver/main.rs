//! Integration tests of our media driver, with Java clients, our own clients and a Java driver.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod beside_java;
mod budgets;
mod channels_as_java;
mod conductor_work;
#[path = "../client/content.rs"]
mod content;
mod counters;
mod dead_clients;
#[cfg(feature = "encryption")]
mod encryption;
mod ends;
mod event_log;
mod full;
mod gossip;
mod groups;
mod harness;
#[path = "../client/held_files.rs"]
mod held_files;
mod hostile;
mod idle_streams;
mod image_sets;
mod instructions;
mod interfaces;
mod java_clients;
mod java_stat;
mod killed_drivers;
mod last_messages;
mod last_term;
mod long_links;
mod loss;
mod loss_report;
mod multicast;
mod names;
mod no_allocation;
mod order;
mod own_clients;
mod padding;
mod ports;
mod prefaults;
mod publications;
mod refusals;
mod relay;
mod responses;
mod rogue;
mod rows;
mod spies;
mod storage;
mod subscriptions;
mod timestamps;
mod traffic_class;
mod turns;
mod world;

/// An allocator that counts allocations per thread, for the tests of allocation-free paths.
#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
