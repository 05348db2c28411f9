//! Agrona's primitives over shared memory (spec 01 §3–§7).
#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod broadcast;
mod counters;
mod dir_lock;
mod error_log;
mod mark_file;
mod no_allocation;
mod rings;
mod stress;

use proptest::test_runner::{Config, RngSeed};
use taranis_runtime::testing::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// The configuration of all property tests: a fixed seed and no failure files.
fn config() -> Config {
    Config {
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..Config::default()
    }
}
