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
//! the queued operations. There are three backends: `io_uring`, plain system calls and the
//! simulator. Read `queues` first.

mod agent_io;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod backend;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod blocking;
mod burst;
mod busy_poll;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod choose;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod completions;
mod file_call;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod files;
mod flushes;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod net;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod open_files;
pub mod permissions;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod plain;
mod probes;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod queues;
mod secrets;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod setup;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod socket;
mod staged;
mod table;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod ticket;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod uring;
pub(crate) mod watches;

pub use backend::{Asking, Backend, IoWork};
pub use blocking::{BlockingOp, BlockingOpCounter, BlockingOps, BlockingWorker, Entry, Opening};
pub use choose::{BackendChoice, Backends};
pub use completions::{Completion, CompletionQueue, Datagram, Outcome, Run};
pub use files::{Durability, File, FileAccess, FileOps, FileToken};
pub use flushes::FsyncWorker;
pub use net::NetOut;
pub(crate) use probes::data_ranges::ranges_with_data;
pub use probes::interfaces::InterfaceAddress;
#[doc(hidden)]
pub use probes::interfaces::list as list_interfaces;
pub use probes::statx::creation_time_ns;
pub use queues::{IoQueues, Wake};
pub use secrets::{OsSecrets, SecretSource};
#[cfg_attr(not(clippy), doc(hidden))]
pub use setup::whole_file;
pub use setup::{Disk, MemoryDisk, OsDisk};
pub use socket::{Interest, IoFailure, Multicast, Socket, SocketOptions, SocketToken};
pub use ticket::{AgentId, Full, Ticket};
pub use uring::RingRefused;

/// Items for Taranis's other crates. They are not part of the API.
#[doc(hidden)]
pub mod __private {
    pub use super::probes::route::{interface_mtu, route_mtu};
}
