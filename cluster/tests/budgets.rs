//! The transport's tests that limit the number of CPU instructions, built as a separate small
//! program for release builds.
//!
//! Because the program is in this package, `cargo test --release --test budgets` shares every
//! artifact with the README's `cargo run --release`. A plain `cargo test` also runs these tests as
//! part of the driver's tests.

#[path = "../../transport/tests/driver/instructions.rs"]
mod instructions;
#[path = "../../transport/tests/driver/turns.rs"]
#[expect(dead_code, reason = "the driver's other tests use the rest")]
mod turns;

/// The `turns` module needs this allocator to count allocations.
#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
