//! Blocking operations ("chores"), such as mapping, opening and allocating files, binding sockets
//! and resolving hostnames.
//!
//! An agent requests an operation with [`BlockingOps::ask`] and receives the result in its completion
//! queue. A [`BlockingWorker`] worker agent, which corresponds to Aeron's native resource agent (spec
//! 01 §13.5), performs it on the thread that the layout assigns. Hostname resolution can have a
//! worker of its own. If the layout has no worker, or the worker has stopped, the backend performs
//! the operation inline.

mod filling;
mod link;
mod perform;
mod worker;

use std::{net::SocketAddr, path::PathBuf};

pub(crate) use link::BlockingOpLink;
pub(crate) use perform::{perform, read_directory, rename, sync_directory_of, unlink};
pub(crate) use worker::{ADDRESS_IN_USE_NS, LOOK_AGAIN_NS};
pub use worker::{BlockingOpCounter, BlockingWorker};

use super::{
    files::{Durability, FileAccess},
    socket::SocketOptions,
    ticket::{AgentId, Full, Lane, Ticket, Tickets},
};
use crate::mem::{Pages, Region};

/// Chores of one agent that may be under way.
pub const BLOCKING_OPS_PER_AGENT: usize = 256;

/// Something that may block.
#[derive(Clone, Debug)]
pub enum BlockingOp {
    /// Create a shared-memory object in place of one of that name. → `Region`
    CreateShared {
        /// Its name.
        path: PathBuf,
        /// Length in bytes.
        len: usize,
        /// Whether its pages are there from the start.
        pages: Pages,
    },
    /// Map an existing shared-memory object. → `Region`
    OpenShared {
        /// Its name.
        path: PathBuf,
    },
    /// Touch every page of a region, so that nobody meets a page fault there later; nothing changes. → `Done`
    Touch {
        /// Whose pages.
        region: Region,
    },
    /// Open a durable file. → `File`
    OpenFile {
        /// Its name.
        path: PathBuf,
        /// How its bytes travel.
        access: FileAccess,
        /// Existing, or new.
        opening: Opening,
    },
    /// Rename a file, replacing the target, and sync the directory. → `Done`
    Rename {
        /// Present name.
        from: PathBuf,
        /// New name, in the same directory.
        to: PathBuf,
    },
    /// Remove a name. Something that does not exist counts as removed. → `Done`
    Unlink {
        /// The name.
        path: PathBuf,
    },
    /// Create a directory and its parents. → `Done`
    CreateDirectory {
        /// Its name.
        path: PathBuf,
    },
    /// Make everything of a durable file from byte `at` on zero; its length and blocks stay. → `Done`
    ZeroFrom {
        /// Its name.
        path: PathBuf,
        /// The first byte.
        at: u64,
        /// When it is done.
        durability: Durability,
    },
    /// List a directory. → `Entries`
    ReadDirectory {
        /// Its name.
        path: PathBuf,
    },
    /// Drop a region here: unmapping interrupts every core the process runs on. → `Done`
    Free {
        /// What to drop.
        region: Region,
    },
    /// Bind a UDP socket. An address in use is waited for a moment. → `Socket`
    Bind {
        /// Local address; port 0 lets the system choose.
        local: SocketAddr,
        /// How.
        options: SocketOptions,
    },
    /// Resolve a host name. → `Addresses`
    Resolve {
        /// Name, or an address in text form.
        host: String,
    },
    /// List the addresses of the interfaces that are up. → `Interfaces`
    ListInterfaces,
}

impl BlockingOp {
    /// Makes sure that a file is there after a power cut: syncs its directory. → `Done`
    pub fn sync_name(path: PathBuf) -> Self {
        // A file that is given its own name stays as it is.
        Self::Rename {
            from: path.clone(),
            to: path,
        }
    }
}

/// Which file [`BlockingOp::OpenFile`] opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// One that is there.
    Existing,
    /// A new one with all blocks of `len` bytes allocated (zeros), where the file system can; it is an error if the name exists. The
    /// directory is synced.
    New {
        /// Length in bytes; 0 for an empty file.
        len: u64,
    },
    /// The same without syncing the directory: after a power cut the file may not be there.
    NewUnsynced {
        /// Length in bytes; 0 for an empty file.
        len: u64,
    },
    /// One that is there, or a new, empty one.
    OrEmpty,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// Its name, without the directory; entries with names that are not UTF-8 are left out.
    pub name: String,
    /// Length in bytes.
    pub len: u64,
}

/// The agent's way to ask for chores.
#[derive(Debug)]
pub struct BlockingOps {
    tickets: Tickets,
    pub(crate) staged: Vec<(Ticket, BlockingOp)>,
    under_way: usize,
}

impl BlockingOps {
    pub(crate) fn of(agent: AgentId) -> Self {
        Self {
            tickets: Tickets::of(agent, Lane::BlockingOps),
            staged: Vec::new(),
            under_way: 0,
        }
    }

    /// Asks for a chore; its outcome comes by mail, under the ticket.
    ///
    /// # Errors
    /// [`Full`] when [`BLOCKING_OPS_PER_AGENT`] are under way.
    pub fn ask(&mut self, blocking_op: BlockingOp) -> Result<Ticket, Full> {
        if self.under_way == BLOCKING_OPS_PER_AGENT {
            return Err(Full {
                what: "an agent's chores",
                limit: BLOCKING_OPS_PER_AGENT,
            });
        }
        self.under_way += 1;
        let ticket = self.tickets.issue();
        self.staged.push((ticket, blocking_op));
        Ok(ticket)
    }

    /// Called when the outcome of a chore is put into the agent's mail.
    pub(crate) fn ended(&mut self, count: usize) {
        self.under_way -= count;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }
}
