//! Thread layouts, which define the agents that share each thread, and the thread's core and idle
//! strategy.
//!
//! A layout is plain data. It identifies an agent by its *role* (`conductor`, `sender`, …). A
//! [`Layout`] names the threads and lists the roles of each in execution order. [`Layout::assign`]
//! checks it against a component's roles and the machine's cores, and reports any mismatch. Three
//! layouts are named after Aeron's threading modes (spec 01 §13.1). The fourth mode, INVOKER, needs
//! no layout, because the caller runs the agents with an [`Invoker`](crate::invoker::Invoker).

mod assign;
mod named;

pub use assign::{Assignment, LayoutError, Placement};

use crate::{idle::IdleStrategy, pin::Core};

/// Threads and the roles on each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The threads, in the order they are started.
    pub threads: Vec<ThreadSpec>,
}

/// One thread of a layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThreadSpec {
    /// Its name; visible up to 15 bytes.
    pub name: String,
    /// Roles in the order of their turns. A role ending in `*` stands for all roles with that beginning that no other
    /// entry names.
    pub roles: Vec<String>,
    /// The one core it may run on.
    pub core: Option<Core>,
    /// What it does when there is no work.
    pub idle: IdleStrategy,
}
