//! The Taranis runtime: agents, the threads that run them, and their interfaces to time, I/O and
//! shared memory.
//!
//! ```text
//!   Agent::do_work(&mut Cycle) ◄── Invoker::cycle ◄── a runner's thread, or the caller's own
//!                     │
//!        time, completions, network, files, blocking operations, shared memory, random numbers
//!                     │ operations are queued, and submitted once per duty cycle
//!        Backend: plain system calls | io_uring | sim (deterministic simulation)
//! ```
//!
//! An agent owns its state, receives the current time from its caller, and never blocks. It queues
//! I/O operations through its [`cycle`] context and receives their completions in a later duty
//! cycle. Read [`agent`] first, then [`cycle`], [`invoker`] and [`io`]. The other main modules are:
//!
//! - [`scheduler`]: the choice of the agents that run in a cycle.
//! - [`wakers`]: wakers for parked threads.
//! - [`heartbeat`]: heartbeats on behalf of stalled threads.
//! - `retry_backoff`: retry backoff.
//! - `log_limiter`: rate limiting for log messages.
//! - [`mem`]: data structures in memory that is shared with other processes.
//! - [`config`]: settings tables.
//! - `sim`: a deterministic simulator that runs agents from a seed.

// Internal modules are hidden from the documentation. They stay visible to Clippy, because the lint
// `missing_docs` skips hidden items.
#[cfg_attr(not(clippy), doc(hidden))]
pub mod __private;
pub mod agent;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod bus_error;
pub mod clock;
mod compat;
pub mod config;
pub mod cycle;
mod group;
pub mod halt;
pub mod heartbeat;
pub mod idle;
pub mod idmap;
pub mod invoker;
pub mod io;
pub mod layout;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod log_limiter;
pub mod mem;
pub mod pin;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod retry_backoff;
pub mod runner;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod sbe;
pub mod scheduler;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod signals;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod sim;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod testing;
mod thread_bound;
#[cfg_attr(not(clippy), doc(hidden))]
#[cfg_attr(not(test), deprecated(note = "Taranis does not use this module"))]
pub mod timer_wheel;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod user;
pub mod wakers;

pub use compat::root::*;
