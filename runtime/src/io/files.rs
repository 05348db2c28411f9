//! An agent's submission queue for durable files. It takes positional reads, writes and syncs, and
//! returns a ticket that identifies each one's completion.
//!
//! By default, a node does not memory-map durable files (the catalog, segment files,
//! `recording.log` and the node state), so that a simulated power failure can drop or tear unsynced
//! writes. The optional mappings of segment files are in [`crate::bus_error`].

use std::{fmt, ops::Range, os::fd::OwnedFd};

use super::{
    table::Slots,
    ticket::{AgentId, Full, Lane, Ticket, Tickets},
};
use crate::{
    mem::{Span, region::REGION_ALIGNMENT},
    sim::SimFile,
};

/// The maximum number of reads, writes and syncs that an agent can queue in one duty cycle.
pub(crate) const FILE_OPS_PER_TURN: usize = 64;
/// The maximum number of open files per agent.
pub(crate) const FILES_PER_AGENT: u16 = 1024;

/// An agent's submission queue for durable files. Completions arrive in the agent's completion
/// queue, in any order.
///
/// # Threading
/// The queue belongs to one agent on one thread.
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
    /// An action that completes with this ticket.
    Act(Ticket, File, FileAction),
    /// An action that has no completion, and delays no other operation.
    Hint(File, FileAction),
}

/// What is done to an open file.
#[derive(Clone, Debug)]
pub(crate) enum FileAction {
    Read {
        span: Span,
        at: u64,
    },
    Write {
        span: Span,
        at: u64,
        durability: Durability,
        route: Route,
    },
    Sync {
        /// If set, the file's blocks outside this byte range are deallocated after the sync.
        keep: Option<Range<u64>>,
    },
    /// Allocates a range, and extends the file to its end.
    Allocate(Range<u64>),
    /// Starts to write a range of cached pages to the disk.
    WriteBack(Range<u64>),
    /// Removes a range from the page cache.
    Evict(Range<u64>),
    /// Drops this reference to the file, which closes it if it is the last one.
    Close,
}

/// Who makes a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The ring, where the backend has one and the write suits it.
    Any,
    /// The fsync worker, because the write may block inside the file system.
    Helper,
    /// The fsync worker, and only if its last synced write to the file was whole.
    Behind,
}

/// An open file that no agent owns yet. `BlockingOp::OpenFile` creates it, and `FileOps::adopt`
/// takes it over.
pub struct FileToken {
    pub(crate) source: FileSource,
    pub(crate) access: FileAccess,
    pub(crate) len: u64,
    /// See [`Self::alignment`].
    pub(crate) alignment: u32,
    /// Whether all writes to the file, including buffered ones, go to the fsync worker: the agent
    /// that makes the calls that wait for a disk.
    pub(crate) is_patient: bool,
}

pub(crate) enum FileSource {
    Os(OwnedFd),
    Simulated(SimFile),
}

impl FileSource {
    /// Returns the descriptor, for a real backend.
    ///
    /// # Panics
    /// Panics if the file is simulated.
    pub(crate) fn into_os(self) -> OwnedFd {
        match self {
            Self::Os(fd) => fd,
            Self::Simulated(_) => panic!("a real backend cannot adopt a simulated file"),
        }
    }
}

impl FileToken {
    /// Sends all writes to this file to the fsync worker, because even a write to the page cache
    /// can block. Use this if the agent must not stall and the file's write latency is unimportant.
    #[must_use]
    pub fn patient(self) -> Self {
        let is_patient = true;
        Self { is_patient, ..self }
    }

    /// Returns the file's length in bytes at the time it was opened.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns the power of two of which the offset and the length of each transfer must be
    /// multiples. It exceeds 4,096 only for direct I/O on a device with larger sectors.
    pub fn alignment(&self) -> u32 {
        self.alignment
    }

    /// Returns whether the file was empty when it was opened.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

impl fmt::Debug for FileToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FileToken({:?}, {} bytes)", self.access, self.len)
    }
}

/// Whether a file uses buffered or direct I/O. Never mix both modes on one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// I/O goes through the page cache.
    Buffered,
    /// I/O uses `O_DIRECT`. The span's address, the offset and the length must be multiples of
    /// 4,096, and written blocks should be allocated beforehand.
    ///
    /// If the device needs a larger alignment, opening the file fails with `EINVAL`, as it does
    /// without support for direct I/O. Only `Opening::OrEmpty` succeeds, for a caller that uses the
    /// device's alignment.
    Direct,
}

impl FileAccess {
    /// Returns the alignment of transfers on an ordinary device.
    pub(crate) const fn alignment(self) -> u32 {
        match self {
            Self::Buffered => 1,
            Self::Direct => REGION_ALIGNMENT as u32,
        }
    }
}

/// How durable a write's data must be before the write completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The write completes once the data is in the page cache, or in the device's cache for direct
    /// I/O.
    Taken,
    /// The write completes once the data would survive a power failure (`RWF_DSYNC`).
    OnDisk,
}

/// A handle to an adopted file. It is valid only for the adopting agent, until that agent releases
/// it.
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
    pub(crate) fn new(agent: AgentId) -> Self {
        Self {
            tickets: Tickets::of(agent, Lane::Files),
            files: Slots::new("an agent's file table", FILES_PER_AGENT),
            staged: Vec::with_capacity(FILE_OPS_PER_TURN + 16),
            transfers: 0,
        }
    }

    /// Transfers an open file to this thread's backend, and returns its handle.
    ///
    /// # Errors
    /// [`Full`] if the agent already holds `FILES_PER_AGENT` files. The file is then closed.
    pub fn adopt(&mut self, token: FileToken) -> Result<File, Full> {
        let (slot, generation) = self.files.take()?;
        let file = File { slot, generation };
        self.staged.push(FileOp::Adopt { file, token });
        Ok(file)
    }

    /// Returns how many more reads, writes and syncs can be queued in this duty cycle. Check this
    /// before queueing operations that only make sense together.
    pub fn room(&self) -> usize {
        FILE_OPS_PER_TURN - self.transfers
    }

    /// Queues a read that fills `span` from offset `at`. The completion holds the number of bytes
    /// read.
    ///
    /// # Errors
    /// [`Full`] if `FILE_OPS_PER_TURN` operations are already queued in this duty cycle.
    ///
    /// # Panics
    /// Panics if `file` has been released. Only this agent's own handles are valid.
    pub fn read(&mut self, file: File, span: Span, at: u64) -> Result<Ticket, Full> {
        self.stage(file, FileAction::Read { span, at })
    }

    /// Queues a write of `span` at offset `at`. The span keeps its memory alive, and its bytes must
    /// not change until the completion.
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
        self.stage_write(file, span, at, durability, Route::Any)
    }

    /// Like [`Self::write`], for a write that may change the file's extents. The fsync worker makes
    /// it, because on the ring ext4 would make this thread wait for its journal.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn write_on_helper(
        &mut self,
        file: File,
        span: Span,
        at: u64,
        durability: Durability,
    ) -> Result<Ticket, Full> {
        self.stage_write(file, span, at, durability, Route::Helper)
    }

    /// Queues a synced write behind the file's last synced one, which [the fsync worker](Self::write_on_helper)
    /// must have got. It begins as soon as that one is on disk, without waiting for this thread. If that one fails
    /// or is short, this one writes nothing, and fails as if it would block.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn write_behind(&mut self, file: File, span: Span, at: u64) -> Result<Ticket, Full> {
        self.stage_write(file, span, at, Durability::OnDisk, Route::Behind)
    }

    fn stage_write(
        &mut self,
        file: File,
        span: Span,
        at: u64,
        durability: Durability,
        route: Route,
    ) -> Result<Ticket, Full> {
        let write = FileAction::Write {
            span,
            at,
            durability,
            route,
        };
        self.stage(file, write)
    }

    /// Queues an `fdatasync`, which makes all previously completed writes durable.
    ///
    /// # Errors
    /// As [`Self::read`].
    ///
    /// # Panics
    /// As [`Self::read`].
    pub fn sync(&mut self, file: File) -> Result<Ticket, Full> {
        self.stage(file, FileAction::Sync { keep: None })
    }

    /// Syncs a file, and then deallocates the pages that lie entirely outside `keep`. They read as
    /// zeros afterwards, and the file keeps its length. The outcome is that of the sync, because
    /// not every file system can deallocate. The file must not be written until the completion.
    ///
    /// # Errors
    /// As [`Self::read`].
    ///
    /// # Panics
    /// As [`Self::read`].
    pub fn sync_and_trim(&mut self, file: File, keep: Range<u64>) -> Result<Ticket, Full> {
        self.stage(file, FileAction::Sync { keep: Some(keep) })
    }

    /// Queues the allocation of a range that ends at or after the end of the file.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn allocate(&mut self, file: File, range: Range<u64>) -> Result<Ticket, Full> {
        self.stage(file, FileAction::Allocate(range))
    }

    /// Has the kernel start to write a range to the disk, so that a later sync has less to do. This has
    /// no completion, and makes nothing durable.
    pub fn write_back(&mut self, file: File, range: Range<u64>) {
        self.hint(file, FileAction::WriteBack(range));
    }

    /// Removes a range from the page cache. This has no completion. The file's sync must have succeeded, because
    /// after a failed write-back the cache holds the only good copy.
    pub fn evict(&mut self, file: File, range: Range<u64>) {
        self.hint(file, FileAction::Evict(range));
    }

    fn hint(&mut self, file: File, hint: FileAction) {
        self.must_hold(file);
        self.staged.push(FileOp::Hint(file, hint));
    }

    /// Closes a file. The completion arrives once none of the file's operations is in flight.
    ///
    /// # Panics
    /// As [`Self::read`].
    pub fn release(&mut self, file: File) -> Ticket {
        self.must_hold(file);
        self.files.give_back(file.slot);
        let ticket = self.tickets.issue();
        self.staged
            .push(FileOp::Act(ticket, file, FileAction::Close));
        ticket
    }

    pub(crate) fn taken(&mut self) {
        self.staged.clear();
        self.transfers = 0;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.staged.is_empty()
    }

    fn stage(&mut self, file: File, act: FileAction) -> Result<Ticket, Full> {
        self.must_hold(file);
        if self.transfers == FILE_OPS_PER_TURN {
            return Err(Full {
                what: "a duty cycle's file queue",
                limit: FILE_OPS_PER_TURN,
            });
        }
        self.transfers += 1;
        let ticket = self.tickets.issue();
        self.staged.push(FileOp::Act(ticket, file, act));
        Ok(ticket)
    }

    fn must_hold(&self, file: File) {
        assert!(
            self.files.holds(file.slot, file.generation),
            "{file:?} was already released"
        );
    }
}
