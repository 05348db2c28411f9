//! The atomic types for shared memory: the standard library's, or loom's during model checking.
//!
//! Loom's atomics cannot be placed in a memory mapping, so `model.rs` provides a second
//! implementation of a region. The algorithms use the same code with both.

#[cfg(loom)]
pub(super) use loom::sync::atomic::{AtomicI32, AtomicI64, Ordering, fence};
#[cfg(not(loom))]
pub(super) use std::sync::atomic::{AtomicI32, AtomicI64, Ordering, fence};
