//! For tests of all crates: other programs as the other side of a conversation, checks over whole tables, fresh directories,
//! free ports, waiting, counted allocations, refused system calls, and what to say where a machine lacks something.
//!
//! Nothing here runs in production; it is part of the library because tests of every crate need it.

pub mod alloc;
pub mod dir;
pub mod forgetful;
pub mod held;
#[cfg(target_os = "linux")]
pub mod instructions;
pub mod kept;
pub mod messages;
pub mod peer;
pub mod ports;
pub mod power;
pub mod refuse;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
pub mod sealed;
pub mod skip;
pub mod waiting;

pub use alloc::{CountingAllocator, allocations};
pub use dir::FreshDir;
#[cfg(target_os = "linux")]
pub use instructions::instructions;
pub use ports::free_ports;
#[expect(deprecated, reason = "it is released API")]
pub use waiting::turn;
pub use waiting::{PATIENCE, until, wait_for};
