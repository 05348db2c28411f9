//! All interleavings of small scenes, with every value a load may give: `RUSTFLAGS="--cfg loom" cargo test -p taranis-runtime
//! --release --test loom`.
//!
//! What runs here is the product's code over a region made of loom's atomics (`mem/model.rs`). Each model was seen to fail
//! when an ordering or the order of stores in that code was changed; its comment says which.
#![cfg(loom)]
#![expect(clippy::unwrap_used, reason = "a test that can't go on has failed")]

mod broadcast;
mod counters;
mod error_log;
mod rings;
mod seqlock;
mod wakers;

/// Runs a scene in all interleavings in which threads are preempted at most `preemptions` times.
fn explore(preemptions: usize, scene: impl Fn() + Send + Sync + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(preemptions);
    builder.max_branches = 20_000;
    builder.check(scene);
}
