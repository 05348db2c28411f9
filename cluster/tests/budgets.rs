//! The transport's instruction budgets as a small program of their own, for release builds.
//!
//! In this package, `cargo test --release --test budgets` shares every artifact with the README's
//! `cargo run --release`. A plain `cargo test` runs the same tests with the driver's.

#[path = "../../transport/tests/driver/instructions.rs"]
mod instructions;
#[path = "../../transport/tests/driver/turns.rs"]
#[expect(dead_code, reason = "the driver's other tests use the rest")]
mod turns;

/// `turns` counts allocations.
#[global_allocator]
static ALLOCATOR: taranis_runtime::testing::CountingAllocator =
    taranis_runtime::testing::CountingAllocator;
