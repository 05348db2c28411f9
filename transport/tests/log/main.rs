//! Tests the producer and consumer sides of a log buffer on heap regions. The tests also run under
//! Miri.

#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod allocation;
mod append;
mod assemble;
mod batch;
mod clean;
mod harness;
mod hostile;
mod load;
mod overrun;
mod read;
mod receive;
mod threads;
mod unblock;

use taranis_runtime::testing::CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
