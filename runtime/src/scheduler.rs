//! Schedulers, which decide which agents of a thread run in each cycle, and in which order.
//!
//! An agent has three sources of work:
//!
//! - datagrams and I/O completions, which the thread's backend delivers;
//! - the deadline that it requested in its last duty cycle, with [`Wake::at`](crate::io::Wake::at);
//! - queues and shared memory, which it checks in
//!   [`Agent::has_work`](crate::agent::Agent::has_work).
//!
//! Some threads have [brief](Depth::Brief) cycles between their full ones. The agents then do less,
//! but a scheduler selects them in the same way.
//!
//! [`ReadyDriven`], the default, runs only the agents for which one of these has something.
//! [`RoundRobin`] runs all of them. To use another scheduler, pass it to
//! [`Invoker::with_scheduler`](crate::invoker::Invoker::with_scheduler). This one checks its first
//! agent again after each of the others, which bounds that agent's latency:
//!
//! ```
//! use taranis_runtime::scheduler::{Agents, Scheduler};
//!
//! struct FavourFirst;
//!
//! impl Scheduler for FavourFirst {
//!     fn run_cycle(&mut self, agents: &mut Agents<'_>) {
//!         agents.run_if_ready(0);
//!         for other in 1..agents.count() {
//!             if agents.run_if_ready(other).is_some() {
//!                 agents.run_if_ready(0);
//!             }
//!         }
//!     }
//! }
//! ```

use crate::clock::Now;
pub use crate::group::Agents;

/// Decides which agents of a thread run in a cycle.
///
/// A scheduler may run an agent any number of times in a cycle, or not at all. It cannot lose a
/// wake-up: before the thread parks, the runtime runs each ready agent that the scheduler left out.
/// While a clustered service idles inside a callback, the thread's other agents run as under
/// [`ReadyDriven`].
pub trait Scheduler: Send {
    /// Runs one cycle. The thread's I/O backend has collected its completions just before.
    fn run_cycle(&mut self, agents: &mut Agents<'_>);
}

/// Runs each agent that is ready, in order. This is the default scheduler.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ReadyDriven;

impl Scheduler for ReadyDriven {
    fn run_cycle(&mut self, agents: &mut Agents<'_>) {
        for index in 0..agents.count() {
            agents.run_if_ready(index);
        }
    }
}

/// Runs every agent in every cycle, as Agrona's `CompositeAgent` does.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct RoundRobin;

impl Scheduler for RoundRobin {
    fn run_cycle(&mut self, agents: &mut Agents<'_>) {
        for index in 0..agents.count() {
            agents.run(index);
        }
    }
}

/// The arguments of an agent's check for work: the time, and how thorough the check must be.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Probe {
    /// A recent reading of the clocks.
    pub now: Now,
    /// How thoroughly the agent must check its sources of work.
    pub depth: Depth,
}

/// How thoroughly an agent with many sources of work must check them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Depth {
    /// The agent may check and do only what a message needs on its way, and leave its deadline as it
    /// is. Another cycle follows within a millisecond, and before the thread parks. That one is not
    /// brief, and runs each agent that has had a brief duty cycle.
    ///
    /// A thread has brief cycles if it [runs a whole node](Agents::is_whole_node), or if its
    /// application invokes a node's agents on it. An agent that ignores the depth works in them as
    /// in any other.
    Brief = -1,
    /// Another cycle follows soon, so the agent may check only some of its idle sources.
    #[default]
    Quick = 0,
    /// The thread may park next, so the agent must check every source.
    Thorough,
    /// The agent has reported no work, and the simulator runs it anyway to verify that. The agent
    /// should check every source, even those that its own state marks as idle.
    Audit,
}

impl Probe {
    /// Creates a probe, for tests of [`Agent::has_work`](crate::agent::Agent::has_work).
    pub const fn new(now: Now, depth: Depth) -> Self {
        Self { now, depth }
    }
}
