//! Thread layouts, which define the agents that share each thread, and the thread's core and idle
//! strategy.
//!
//! A layout is plain data. It identifies an agent by its *role* (`conductor`, `sender`, …). A
//! [`Layout`] names the threads and lists the roles of each in execution order. [`assign()`]
//! checks it against a component's roles and the machine's cores, and reports any mismatch. Three
//! layouts are named after Aeron's threading modes (spec 01 §13.1). The fourth mode, INVOKER, needs
//! no layout, because the caller runs the agents with an [`Invoker`](crate::invoker::Invoker).

mod assign;
mod named;

pub use assign::{LayoutError, Placement, assign, check_cores};

use crate::{idle::IdleStrategy, pin::Core};

/// A list of threads and the roles that each one runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The threads, in the order they are started.
    pub threads: Vec<ThreadSpec>,
}

/// One thread of a layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThreadSpec {
    /// The thread's name. Linux shows only the first 15 bytes.
    pub name: String,
    /// The thread's roles, in execution order. An entry that ends in `*` matches all roles with
    /// that prefix that no other entry names.
    pub roles: Vec<String>,
    /// The core to pin the thread to, if any.
    pub core: Option<Core>,
    /// The thread's idle strategy.
    pub idle: IdleStrategy,
}
