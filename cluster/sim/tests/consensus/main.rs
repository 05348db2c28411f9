//! Tests of the consensus core: randomised model tests, scripted scenarios, and the timers and
//! messages that a member keeps for its services.
#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod pending;
mod read_walks;
mod roster_walks;
mod scripts;
mod timer_walks;
mod walks;

use taranis_runtime::testing::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
