//! Test utilities for all crates: peer processes, codec checks, temporary directories, free ports,
//! waiting, allocation counting, system call filters and reporting of skipped tests.
//!
//! Production code does not use this module. It is part of the library because the tests of every
//! crate need it.

pub mod alloc;
pub mod apart;
pub mod dir;
mod duty_cycles;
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
pub mod signals;
pub mod skip;
pub mod waiting;

pub use alloc::{CountingAllocator, allocations};
pub use dir::FreshDir;
pub use duty_cycles::CountingScheduler;
#[cfg(target_os = "linux")]
pub use instructions::instructions;
pub use ports::free_ports;
pub use waiting::{TIMEOUT, until, wait_for};
