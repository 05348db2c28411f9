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
//! Each agent has its own queues ([`Desk`]), and each thread has one [`Backend`] that executes the
//! queued operations. There are three backends: `io_uring`, plain system calls and the simulator.
//! Read [`desk`] first.

pub mod backend;
mod burst;
pub mod choose;
pub mod chores;
pub mod desk;
mod extents;
mod file_call;
pub mod files;
mod flushes;
pub(crate) mod interfaces;
pub mod mail;
pub mod net;
pub mod open_files;
mod page_cache;
pub mod plain;
pub mod setup;
pub mod socket;
mod staged;
mod table;
pub mod ticket;
pub mod uring;

pub use backend::{Asking, Backend, IoWork};
pub use choose::{BackendChoice, Backends};
pub use chores::{Chore, ChoreCounter, ChoreDesk, Chores, Entry, Opening};
pub use desk::{Desk, Wake};
pub use files::{Durability, File, FileAccess, FileOps, FileToken};
pub use flushes::FlushDesk;
pub use interfaces::InterfaceAddress;
pub use mail::{Completion, Datagram, Mail, Outcome, Run};
pub use net::NetOut;
pub use setup::{Disk, MemoryDisk, OsDisk};
pub use socket::{Interest, IoFailure, Multicast, Socket, SocketOptions, SocketToken};
pub use ticket::{AgentId, Full, Ticket};
