//! Non-blocking I/O for agents. An agent queues operations during a duty cycle and receives their
//! completions in a later one.
//!
//! ```text
//!   duty cycle               thread's backend                    later duty cycles
//!   socket.send(..)  ┐                                         ┌ completions::datagrams
//!   files.write(..)  ├ queued ─► submit: io_uring_enter, ─► ...┤ completions::drain
//!   blocking_ops.ask ┘           system calls or simulation    └
//! ```
//!
//! Each agent has its own queues ([`IoQueues`]), and each thread has one [`Backend`] that executes
//! the queued operations. There are three backends: `io_uring`, plain system calls and the
//! simulator. Read `queues` first.

mod agent_io;
pub(crate) mod backend;
pub mod blocking;
pub(crate) mod burst;
mod busy_poll;
mod choose;
pub mod completions;
mod file_call;
pub(crate) mod files;
mod flushes;
pub mod net;
pub mod open_files;
pub mod permissions;
pub mod plain;
mod probes;
pub mod queues;
mod secrets;
pub mod setup;
pub(crate) mod socket;
pub(crate) mod table;
mod ticket;
pub mod uring;
pub(crate) mod watches;

pub use backend::{Backend, IoWork};
pub use blocking::{BlockingOp, BlockingOpCounter, BlockingOps, BlockingWorker, Entry, Opening};
pub use choose::{BackendChoice, Backends};
pub use completions::{Completion, CompletionQueue, Datagram, Outcome, Run};
pub use files::{Durability, File, FileAccess, FileOps, FileToken};
pub use flushes::FsyncWorker;
pub use net::NetOut;
pub(crate) use probes::data_ranges::ranges_with_data;
pub use probes::{
    interfaces::{InterfaceAddress, list as list_interfaces},
    process_watch::ProcessWatch,
    route::{interface_mtu, route_mtu},
    socket_buffers::granted_buffers,
    socket_owner::SocketOwners,
    statx::creation_time_ns,
};
pub use queues::{IoQueues, Wake};
pub use secrets::{OsSecrets, SecretSource};
pub use setup::{Disk, MemoryDisk, OsDisk, links::follow_links, whole_file};
pub use socket::{Interest, IoFailure, Multicast, Socket, SocketOptions, SocketToken};
pub(crate) use ticket::{AgentId, Lane, Tickets};
pub use ticket::{Full, Ticket, is_network_ticket, ticket_key};
pub use uring::RingRefused;
