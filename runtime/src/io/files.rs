//! An agent's submission queue for durable files. It takes positional reads, writes and syncs, and
//! returns a ticket that identifies each one's completion.
//!
//! Taranis never memory-maps durable files (the catalog, segment files, `recording.log` and the
//! node state), so that a simulated power failure can drop or tear unsynced writes.

use std::{fmt, ops::Range, os::fd::OwnedFd};

use super::{
    table::Slots,
    ticket::{AgentId, Full, Lane, Ticket, Tickets},
};
use crate::{mem::Span, sim::SimFile};

/// Operations of one agent that may be staged in one turn.
pub const FILE_OPS_PER_TURN: usize = 64;
/// Files that one agent may hold open.
pub const FILES_PER_AGENT: u16 = 1024;

/// The agent's way to durable files. Everything is staged and completes through the mail, in any order.
///
/// # Threading
/// Belongs to one agent on one thread.
#[derive(Debug)]
pub struct FileOps {
    tickets: Tickets,
    files: Slots,
    pub(crate) staged: Vec<FileOp>,
    transfers: usize,
}

#[derive(Debug)]
pub(crate) enum FileOp {
    Adopt {
        file: File,
        token: FileToken,
    },
    Read {
        ticket: Ticket,
        file: File,
        span: Span,
        at: u64,
    },
    Write {
        ticket: Ticket,
        file: File,
        span: Span,
        at: u64,
        durability: Durability,
    },
    Sync {
        ticket: Ticket,
        file: File,
        /// If this is set, all blocks outside it are deallocated after the sync.
        keep: Option<Range<u64>>,
    },
    Release {
        ticket: Ticket,
        file: File,
    },
}

/// An open file on its way to the agent that will own it. Made by a chore.
pub struct FileToken {
    pub(crate) source: FileSource,
    pub(crate) access: FileAccess,
    pub(crate) len: u64,
    /// All that writes into it is done where disks are waited for.
    pub(crate) is_patient: bool,
}

pub(crate) enum FileSource {
    Os(OwnedFd),
    Simulated(SimFile),
}

impl FileSource {
    /// The descriptor, for a backend of the system.
    ///
    /// # Panics
    /// For a simulated file: worlds are not mixed.
    pub(crate) fn into_os(self) -> OwnedFd {
        match self {
            Self::Os(fd) => fd,
            Self::Simulated(_) => panic!("a thread of the system adopts a simulated file"),
        }
    }
}

impl FileToken {
    /// Has all writes made where disks are waited for, also those that the page cache takes: it may wait, too. For files of an agent that others wait for,
    /// and that need not be written quickly.
    #[must_use]
    pub fn patient(self) -> Self {
        let is_patient = true;
        Self { is_patient, ..self }
    }

    /// Length in bytes when it was opened.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the file had no bytes when it was opened.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl fmt::Debug for FileToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileToken({:?}, {} bytes)", self.access, self.len)
    }
}

/// How a file's bytes travel. One file, one way: never two modes on one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// Through the page cache.
    Buffered,
    /// `O_DIRECT`: span, position and length are multiples of 4,096, and written blocks were allocated before.
    Direct,
}

/// When a write is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// When the system has taken the bytes (page cache, or the device's cache for direct access).
    Taken,
    /// When they survive a power cut (`RWF_DSYNC`).
    OnDisk,
}

/// A file that an agent adopted: valid for that agent alone, until it releases it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct File {
    pub(crate) slot: u16,
    pub(crate) generation: u16,
}

/// Returns the whole pages before and after `keep` in a file of `len` bytes.
pub(crate) fn pages_outside(keep: &Range<u64>, len: u64) -> impl Iterator<Item = Range<u64>> {
    const PAGE: u64 = 4096;
    let start = keep.start.min(len) / PAGE * PAGE;
    let end = keep.end.min(len).next_multiple_of(PAGE);
    let parts = [0..start, end..len / PAGE * PAGE];
    parts.into_iter().filter(|part| !part.is_empty())
}

impl FileOps {
    pub(crate) fn of(agent: AgentId) -> Self {
        Self {
            tickets: Tickets::of(agent, Lane::Files),
            files: Slots::new("an agent's file table", FILES_PER_AGENT),
            staged: Vec::with_capacity(FILE_OPS_PER_TURN + 16),
            transfers: 0,
        }
    }

    /// Takes a file over into this thread's backend.
    ///
    /// # Errors
    /// [`Full`] when the agent holds [`FILES_PER_AGENT`] files; the token is then closed.
    pub fn adopt(&mut self, token: FileToken) -> Result<File, Full> {
        let (slot, generation) = self.files.take()?;
        let file = File { slot, generation };
        self.staged.push(FileOp::Adopt { file, token });
        Ok(file)
    }

    /// How many more reads, writes and syncs fit into this turn: for those that make sense only together.
    pub fn room(&self) -> usize {
        FILE_OPS_PER_TURN - self.transfers
    }

    /// Reads the span's length at byte `at` into the span. The completion tells how many bytes there were.
    ///
    /// # Errors
    /// [`Full`] when [`FILE_OPS_PER_TURN`] operations are staged in this turn.
    ///
    /// # Panics
    /// When `file` was released: handles are the agent's own.
    pub fn read(&mut self, file: File, span: Span, at: u64) -> Result<Ticket, Full> {
        let ticket = self.ticket_for(file)?;
        self.staged.push(FileOp::Read {
            ticket,
            file,
            span,
            at,
        });
        Ok(ticket)
    }

    /// Writes the span at byte `at`. The region lives, and its bytes must not change, until the completion.
    ///
    /// # Errors
    /// As [`Self::read`].
    ///
    /// # Panics
    /// As [`Self::read`].
    pub fn write(
        &mut self,
        file: File,
        span: Span,
        at: u64,
        durability: Durability,
    ) -> Result<Ticket, Full> {
        let ticket = self.ticket_for(file)?;
        self.staged.push(FileOp::Write {
            ticket,
            file,
            span,
            at,
            durability,
        });
        Ok(ticket)
    }

    /// Makes everything written before, and completed, survive a power cut (`fdatasync`).
    ///
    /// # Errors
    /// As [`Self::read`].
    ///
    /// # Panics
    /// As [`Self::read`].
    pub fn sync(&mut self, file: File) -> Result<Ticket, Full> {
        self.stage_sync(file, None)
    }

    /// Syncs a file, and then deallocates the pages that lie entirely outside `keep`. They read as
    /// zeros afterwards, and the file keeps its length. The outcome is that of the sync, because
    /// not every file system can deallocate. Nobody may write to the file until the completion.
    ///
    /// # Errors
    /// As [`Self::read`].
    ///
    /// # Panics
    /// As [`Self::read`].
    #[doc(hidden)]
    pub fn sync_and_trim(&mut self, file: File, keep: Range<u64>) -> Result<Ticket, Full> {
        self.stage_sync(file, Some(keep))
    }

    fn stage_sync(&mut self, file: File, keep: Option<Range<u64>>) -> Result<Ticket, Full> {
        let ticket = self.ticket_for(file)?;
        self.staged.push(FileOp::Sync { ticket, file, keep });
        Ok(ticket)
    }

    /// Closes a file. The completion tells that nothing of it is in flight any more.
    ///
    /// # Panics
    /// As [`Self::read`].
    pub fn release(&mut self, file: File) -> Ticket {
        self.must_hold(file);
        self.files.give_back(file.slot);
        let ticket = self.tickets.issue();
        self.staged.push(FileOp::Release { ticket, file });
        ticket
    }

    pub(crate) fn taken(&mut self) {
        self.staged.clear();
        self.transfers = 0;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }

    fn ticket_for(&mut self, file: File) -> Result<Ticket, Full> {
        self.must_hold(file);
        if self.transfers == FILE_OPS_PER_TURN {
            return Err(Full {
                what: "a turn's file queue",
                limit: FILE_OPS_PER_TURN,
            });
        }
        self.transfers += 1;
        Ok(self.tickets.issue())
    }

    fn must_hold(&self, file: File) {
        assert!(
            self.files.holds(file.slot, file.generation),
            "{file:?} was released before"
        );
    }
}
