//! Non-blocking I/O for agents. An agent queues operations during a duty cycle and receives their
//! completions in a later one.
//!
//! ```text
//!   duty cycle               thread's backend                    later duty cycles
//!   net.send(..)     ┐                                         ┌ mail.datagrams()
//!   files.write(..)  ├ queued ─► submit: io_uring_enter, ─► ...┤ mail.take_completions()
//!   chores.ask(..)   ┘           system calls or simulation    └
//! ```
//!
//! Each agent has its own queues ([`IoQueues`]), and each thread has one [`Backend`] that executes
//! the queued operations. There are three backends: `io_uring`, plain system calls and the simulator.
//! Read [`queues`] first.

pub mod backend;
pub mod blocking;
mod burst;
pub mod choose;
pub mod completions;
mod extents;
mod file_call;
pub mod files;
mod flushes;
pub(crate) mod interfaces;
pub mod net;
pub mod open_files;
mod page_cache;
pub mod plain;
pub mod queues;
pub mod setup;
pub mod socket;
mod staged;
mod table;
pub mod ticket;
pub mod uring;

pub use crate::compat::io::*;
pub use backend::{Asking, Backend, IoWork};
pub use blocking::{BlockingOp, BlockingOpCounter, BlockingOps, BlockingWorker, Entry, Opening};
pub use choose::{BackendChoice, Backends};
pub use completions::{Completion, CompletionQueue, Datagram, Outcome, Run};
pub use files::{Durability, File, FileAccess, FileOps, FileToken};
pub use flushes::FsyncWorker;
pub use interfaces::InterfaceAddress;
pub use net::NetOut;
pub use queues::{IoQueues, Wake};
pub use setup::{Disk, MemoryDisk, OsDisk};
pub use socket::{Interest, IoFailure, Multicast, Socket, SocketOptions, SocketToken};
pub use ticket::{AgentId, Full, Ticket};
