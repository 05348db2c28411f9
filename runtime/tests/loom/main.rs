//! Loom models, which check small scenarios under all thread interleavings and all values that a
//! load may return. Run them with `RUSTFLAGS="--cfg loom" cargo test -p taranis-runtime --release
//! --test loom`.
//!
//! The models run the production code over a region of loom's atomics (`mem/model.rs`). Each model
//! was seen to fail when a memory ordering or the order of stores in that code was changed. A
//! comment's "Fails if" paragraph lists those changes.
#![cfg(loom)]
#![expect(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod broadcast;
mod counters;
mod error_log;
mod rings;
mod seqlock;
mod wakers;

/// Runs a scenario in all interleavings that have at most `preemptions` preemptions.
fn explore(preemptions: usize, scene: impl Fn() + Send + Sync + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(preemptions);
    builder.max_branches = 20_000;
    builder.check(scene);
}
