//! The Taranis runtime: agents, the threads that run them, and their interfaces to time, I/O and
//! shared memory.
//!
//! **This crate is not for users, and changes freely in any release.** Applications depend on the crate `taranis`.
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
//! - [`retry_backoff`]: retry backoff.
//! - [`log_limiter`]: rate limiting for log messages.
//! - [`mem`]: data structures in memory that is shared with other processes.
//! - [`config`]: settings tables.
//! - [`runner`] and [`pin`]: threads for invokers, and their cores.
//! - [`sim`]: a deterministic simulator that runs agents from a seed.
//!
//! # A complete program
//!
//! This crate needs no other part of Taranis. In the program below, two agents talk UDP.
//! `on_pinned_threads` runs them on two cores, through `io_uring` where the kernel allows it. `from_seed`
//! runs the same agents on two simulated hosts with a lossy link, in virtual time. A seed always gives
//! the same run, so a failure can be replayed.
//!
//! `cargo run -p taranis-runtime --example ping_pong`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/ping_pong/program.rs"), "```")]
//!
//! To run agents in a loop of your own, call [`Invoker::cycle`](invoker::Invoker::cycle) in place of a
//! runner. [`Invoker::descriptor`](invoker::Invoker::descriptor) lets that loop wait in its own `epoll`.

pub mod agent;
pub mod bus_error;
pub mod clock;
pub mod config;
pub mod cycle;
pub mod cycle_time;
mod group;
pub mod halt;
pub mod heartbeat;
pub mod idle;
pub mod idmap;
pub mod invoker;
pub mod io;
pub mod layout;
pub mod log_limiter;
pub mod mem;
pub mod pin;
pub mod readiness;
pub mod retry_backoff;
pub mod runner;
pub mod running_clock;
pub mod sbe;
pub mod scheduler;
pub mod signals;
pub mod sim;
pub mod testing;
mod thread_bound;
pub mod threads;
pub mod user;
pub mod wakers;
