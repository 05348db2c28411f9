//! Blocking operations, such as mapping, opening and allocating files, binding sockets and
//! resolving hostnames.
//!
//! An agent requests an operation with [`BlockingOps::ask`] and receives the result in its
//! completion queue. A [`BlockingWorker`] agent, which corresponds to Aeron's native resource agent
//! (spec 01 §13.5), performs it on the thread that the node's thread layout assigns to it. Hostname
//! resolution can have a worker of its own. If the node has no worker, or the worker has stopped,
//! the backend performs the operation inline.

mod filling;
mod link;
mod lookups;
pub(super) mod perform;
mod worker;

use std::{net::SocketAddr, path::PathBuf};

pub(crate) use link::BlockingOpLink;
pub(crate) use lookups::LookupQueue;
pub(crate) use perform::{perform, read_directory, rename, sync_directory_of, unlink};
pub(crate) use worker::{ADDRESS_IN_USE_NS, LOOK_AGAIN_NS};
pub use worker::{BlockingOpCounter, BlockingWorker};

use super::{
    files::{Durability, FileAccess},
    socket::SocketOptions,
    ticket::{AgentId, Full, Lane, Ticket, Tickets},
};
use crate::mem::{Pages, Region};

/// The maximum number of outstanding blocking operations per agent.
pub const BLOCKING_OPS_PER_AGENT: usize = 256;

/// An operation that may block. Each variant names the variant of `Outcome` with which it completes
/// on success.
#[derive(Clone, Debug)]
pub enum BlockingOp {
    /// Creates a shared-memory file, replacing any existing one. Completes with `Region`.
    CreateShared {
        /// The file's path.
        path: PathBuf,
        /// The file's length in bytes.
        len: usize,
        /// Whether the file's pages are allocated in advance.
        pages: Pages,
    },
    /// Maps an existing shared-memory file. Completes with `Region`.
    OpenShared {
        /// The file's path.
        path: PathBuf,
    },
    /// Touches every page of a memory mapping (`Region`) without changing it, to avoid page faults
    /// later. Completes with `Done`.
    Touch {
        /// The region to touch.
        region: Region,
    },
    /// Opens a durable file, which is one on disk that is read and written rather than mapped.
    /// Completes with `File`.
    OpenFile {
        /// The file's path.
        path: PathBuf,
        /// Whether to use buffered or direct I/O.
        access: FileAccess,
        /// Whether to open an existing file or create a new one.
        opening: Opening,
    },
    /// Renames a file, replacing the target, and syncs the directory. Completes with `Done`.
    Rename {
        /// The current path.
        from: PathBuf,
        /// The new path, in the same directory.
        to: PathBuf,
    },
    /// Removes a file. A missing file is not an error. Completes with `Done`.
    Unlink {
        /// The file's path.
        path: PathBuf,
    },
    /// Creates a directory and its parents. Completes with `Done`.
    CreateDirectory {
        /// The directory's path.
        path: PathBuf,
    },
    /// Zeroes a durable file from offset `at` to its end, keeping its length and its allocated
    /// blocks. Completes with `Done`.
    ZeroFrom {
        /// The file's path.
        path: PathBuf,
        /// The offset of the first byte to zero.
        at: u64,
        /// Whether the zeros must be on disk before the operation completes.
        durability: Durability,
    },
    /// Lists a directory. Completes with `Entries`.
    ReadDirectory {
        /// The directory's path.
        path: PathBuf,
    },
    /// Drops a region on the worker's thread, because unmapping interrupts every core that the
    /// process runs on. Completes with `Done`.
    Free {
        /// The region to drop.
        region: Region,
    },
    /// Binds a UDP socket, retrying briefly if the address is in use. Completes with `Socket`.
    Bind {
        /// The local address. Port 0 lets the system choose a port.
        local: SocketAddr,
        /// The socket's options.
        options: SocketOptions,
    },
    /// Resolves a hostname. Completes with `Addresses`.
    Resolve {
        /// The hostname, or an IP address in text form.
        host: String,
    },
    /// Lists the addresses of the interfaces that are up. Completes with `Interfaces`.
    ListInterfaces,
}

impl BlockingOp {
    /// Returns an operation that syncs a file's directory, so that the file still exists after a
    /// power failure. Completes with `Done`.
    pub fn sync_name(path: PathBuf) -> Self {
        // Renaming a file to itself changes nothing, but still syncs the directory.
        Self::Rename {
            from: path.clone(),
            to: path,
        }
    }
}

/// Whether [`BlockingOp::OpenFile`] opens an existing file or creates one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// Opens an existing file.
    Existing,
    /// Creates a zero-filled file of `len` bytes and syncs its directory. All blocks are allocated
    /// if the file system supports that. Fails if the file exists.
    New {
        /// The file's length in bytes, which may be 0.
        len: u64,
    },
    /// Like `New`, but does not sync the directory, so the file may be missing after a power
    /// failure.
    NewUnsynced {
        /// The file's length in bytes, which may be 0.
        len: u64,
    },
    /// Opens the file if it exists, and creates an empty one otherwise.
    OrEmpty,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The file name, without the directory. Entries whose names are not UTF-8 are omitted.
    pub name: String,
    /// The file's length in bytes.
    pub len: u64,
}

/// An agent's submission queue for blocking operations.
#[derive(Debug)]
pub struct BlockingOps {
    tickets: Tickets,
    pub(crate) staged: Vec<(Ticket, BlockingOp)>,
    under_way: usize,
}

impl BlockingOps {
    pub(crate) fn new(agent: AgentId) -> Self {
        Self {
            tickets: Tickets::of(agent, Lane::BlockingOps),
            staged: Vec::new(),
            under_way: 0,
        }
    }

    /// Has the blocking worker drop a value that takes long to free. If the queue is full, it is dropped here.
    pub fn free_in_background(&mut self, value: Box<dyn Send>) {
        let region = Region::owning(value);
        let _ = self.ask(BlockingOp::Free { region });
    }

    /// Queues a blocking operation. Its outcome arrives in the agent's completion queue, with the
    /// returned ticket.
    ///
    /// # Errors
    /// [`Full`] if `BLOCKING_OPS_PER_AGENT` operations are already outstanding.
    pub fn ask(&mut self, blocking_op: BlockingOp) -> Result<Ticket, Full> {
        if self.under_way == BLOCKING_OPS_PER_AGENT {
            return Err(Full {
                what: "an agent's queue of blocking operations",
                limit: BLOCKING_OPS_PER_AGENT,
            });
        }
        self.under_way += 1;
        let ticket = self.tickets.issue();
        self.staged.push((ticket, blocking_op));
        Ok(ticket)
    }

    /// Records that `count` outcomes have been delivered to the agent's completion queue.
    pub(crate) fn ended(&mut self, count: usize) {
        self.under_way -= count;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }
}
