//! The consensus core: what must hold in every walk, and scripts of the rules. What a member keeps for its services.
#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod errand_walks;
mod pending;
mod scripts;
mod walks;

use taranis_runtime::testing::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
