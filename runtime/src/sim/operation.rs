//! In-flight operations in the simulator: their effect when they complete, and the effect that
//! remains if their process is killed first.

use std::{cell::Cell, net::IpAddr, ops::Range, path::Path, rc::Rc};

use super::{
    HostId, ProcessId,
    disk::{Inode, PAGE_BYTES, SECTOR_BYTES, SimFile},
    errno,
    random::happens,
    world::WorldState,
};
use crate::{
    io::{
        BlockingOp, Durability, FileAccess, FileToken, IoFailure, Opening, Outcome, Ticket,
        blocking::ADDRESS_IN_USE_NS, files::FileSource,
    },
    mem::Span,
};

/// An in-flight operation that an agent has submitted.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) process: ProcessId,
    pub(super) thread: u32,
    pub(super) ticket: Ticket,
    /// The virtual time at which the operation was first due to complete.
    pub(super) at_ns: u64,
    pub(super) work: Work,
}

#[derive(Debug)]
pub(super) enum Work {
    /// The outcome was known at submission and only remains to be delivered.
    Ready(Outcome),
    Read {
        file: SimFile,
        span: Span,
        at: u64,
    },
    Write(Write),
    Sync {
        file: SimFile,
        pages: Vec<u64>,
        len: u64,
        /// Whether the fsync fails. Its pages are then marked clean, so a retry does not write
        /// them.
        fails: bool,
        /// If set, the file's pages outside this byte range are deallocated after the sync.
        keep: Option<Range<u64>>,
    },
    Allocate {
        file: SimFile,
        len: u64,
    },
    BlockingOp(BlockingOp),
}

#[derive(Debug)]
pub(super) struct Write {
    pub(super) file: SimFile,
    pub(super) span: Span,
    pub(super) at: u64,
    /// Whether the write is durable, so that it survives a power failure.
    pub(super) through: bool,
    /// Whether the write reaches the page cache but its sync then fails.
    pub(super) fails: bool,
    pub(super) access: FileAccess,
    /// That of the write behind which this one is queued.
    pub(super) behind: Option<Wholeness>,
    /// Its own, if it is synced.
    pub(super) wholeness: Option<Wholeness>,
}

/// Whether a write has completed with all of its bytes.
#[derive(Clone, Debug, Default)]
pub(super) struct Wholeness(Rc<Cell<bool>>);

impl Write {
    fn may_begin(&self) -> bool {
        self.behind.iter().all(|it| it.0.get())
    }
}

impl Work {
    pub(super) fn is_blocking_op(&self) -> bool {
        matches!(self, Self::BlockingOp(_))
    }

    pub(super) fn is_lookup(&self) -> bool {
        matches!(self, Self::BlockingOp(BlockingOp::Resolve { .. }))
    }
}

impl WorldState {
    /// Returns whether `operation` is a bind to an address in use that should be retried, as the
    /// real backends do until a timeout.
    pub(super) fn waits_for_address(&mut self, operation: &Operation) -> bool {
        let Work::BlockingOp(BlockingOp::Bind { local, options }) = &operation.work else {
            return false;
        };
        let host = self.process(operation.process).host;
        self.now_ns < operation.at_ns + ADDRESS_IN_USE_NS.unsigned_abs()
            && self.network.is_in_use(host, *local, options)
    }

    /// Performs an operation. Returns its outcome and any bytes that it read.
    pub(super) fn perform(&mut self, process: ProcessId, work: Work) -> (Outcome, Vec<u8>) {
        let host = self.process(process).host;
        let outcome = match work {
            Work::Ready(outcome) => Ok(outcome),
            Work::Read { file, span, at } => {
                if let Err(failure) = file.with(|inode| inode.check_read(at, span.len())) {
                    return (Outcome::Failed(failure), Vec::new());
                }
                let mut bytes = vec![0; span.len()];
                let count = file.with(|inode| inode.read(at, &mut bytes));
                bytes.truncate(count);
                span.write(&bytes);
                return (Outcome::Moved(count), bytes);
            }
            Work::Write(write) if !write.may_begin() => Err(errno(libc::EAGAIN)),
            Work::Write(write) => {
                let len = self.length_taken(&write);
                let written = self.write(host, &write, len);
                let is_whole =
                    matches!(written, Ok(Outcome::Moved(count)) if count == write.span.len());
                write.wholeness.inspect(|it| it.0.set(is_whole));
                written
            }
            Work::Sync {
                file,
                pages,
                fails: true,
                ..
            } => {
                file.with(|inode| inode.forget(&pages));
                Err(errno(libc::EIO))
            }
            Work::Sync { .. } if self.host(host).device.skips_syncs => Ok(Outcome::Done),
            Work::Sync {
                file,
                pages,
                len,
                keep,
                ..
            } => {
                file.with(|inode| {
                    inode.synced(&pages, len);
                    if let Some(keep) = keep {
                        inode.trim(&keep);
                    }
                });
                Ok(Outcome::Done)
            }
            Work::Allocate { file, len } => {
                if len.saturating_sub(file.with(|inode| inode.len())) > self.room(host) {
                    return (Outcome::Failed(errno(libc::ENOSPC)), Vec::new());
                }
                file.with(|inode| inode.allocate(len));
                Ok(Outcome::Done)
            }
            Work::BlockingOp(blocking_op) => self.blocking_op(process, blocking_op),
        };
        (outcome.unwrap_or_else(Outcome::Failed), Vec::new())
    }

    /// Applies an in-flight operation of a killed process, without a completion. The seed decides
    /// whether a write is applied fully, partly or not at all, and whether an fsync or blocking
    /// operation takes effect.
    pub(super) fn abandon(&mut self, operation: Operation) {
        let host = self.process(operation.process).host;
        match operation.work {
            Work::Write(write) if !write.may_begin() => {}
            Work::Write(mut write) => {
                let len = match self.random.disk.u8(0..3) {
                    0 => return,
                    1 => write.span.len(),
                    _ => self.prefix_left(host, &write),
                };
                // A partial write is never synced.
                write.through &= len == write.span.len();
                // On a full disk nothing is written, which is also a valid result.
                let _ = self.write(host, &write, len);
            }
            Work::BlockingOp(
                blocking_op @ (BlockingOp::CreateShared { .. }
                | BlockingOp::OpenFile { .. }
                | BlockingOp::Rename { .. }
                | BlockingOp::Unlink { .. }
                | BlockingOp::CreateDirectory { .. }
                | BlockingOp::ZeroFrom { .. }),
            ) => {
                if self.random.blocking_ops.bool() {
                    // The process is dead, so the result is not reported.
                    let _ = self.blocking_op(operation.process, blocking_op);
                }
            }
            Work::Sync {
                file, pages, len, ..
            } => {
                if self.random.disk.bool() {
                    file.with(|inode| inode.synced(&pages, len));
                }
            }
            Work::Ready(_) | Work::Read { .. } | Work::Allocate { .. } | Work::BlockingOp(_) => {}
        }
    }

    /// Returns how many bytes of an interrupted write reach the file. If the disk does not tear
    /// pages, those bytes end at a page boundary.
    fn prefix_left(&mut self, host: HostId, write: &Write) -> usize {
        let prefix = self.prefix(write);
        if self.host(host).tree.faults.torn_ppm > 0 {
            return prefix;
        }
        let past_page = write.at.saturating_add(prefix as u64) % PAGE_BYTES as u64;
        prefix.saturating_sub(past_page as usize)
    }

    fn length_taken(&mut self, write: &Write) -> usize {
        let len = write.span.len();
        if !happens(&mut self.random.disk, self.settings.disk.short_ppm) {
            return len;
        }
        match self.prefix(write) {
            0 => len,
            part => part,
        }
    }

    /// Chooses how many bytes of an interrupted write are applied. Linux checks for a fatal signal
    /// only between pages, so a buffered write overwrites whole pages. A buffered write that
    /// extends the file may stop at any byte.
    fn prefix(&mut self, write: &Write) -> usize {
        let prefix = self.random.disk.usize(0..=write.span.len());
        let cut = write.at.saturating_add(prefix as u64);
        let overwrites = cut < write.file.with(|inode| inode.len());
        match write.access {
            FileAccess::Direct => prefix - prefix % SECTOR_BYTES,
            FileAccess::Buffered if overwrites && prefix < write.span.len() => {
                let past_page = usize::try_from(cut % PAGE_BYTES as u64).unwrap_or(prefix);
                prefix.saturating_sub(past_page)
            }
            FileAccess::Buffered => prefix,
        }
    }

    /// Writes the first `len` bytes of a write's span. They are read only now, so a change to the
    /// buffer before completion changes what is written.
    fn write(&mut self, host: HostId, write: &Write, len: usize) -> Result<Outcome, IoFailure> {
        let end = write.at.checked_add(len as u64);
        let end = end.filter(|end| i64::try_from(*end).is_ok());
        let end = end.ok_or_else(|| errno(libc::EFBIG))?;
        let growth = end.saturating_sub(write.file.with(|inode| inode.len()));
        if growth > 0 && growth > self.room(host) {
            return Err(errno(libc::ENOSPC));
        }
        write
            .file
            .with(|inode| inode.prepare_write(write.at, len))?;
        let mut bytes = vec![0; len];
        write.span.read(&mut bytes);
        let moment = self.host(host).tree.moment(self.now_ns);
        let is_synced = write.through && !write.fails && !self.host(host).device.skips_syncs;
        write.file.with(|inode| {
            if is_synced {
                inode.write_through(write.at, &bytes);
            } else {
                inode.write(write.at, &bytes, moment);
            }
            if write.fails {
                inode.forget(&Inode::pages_of(write.at, len));
            }
        });
        if write.fails {
            return Err(errno(libc::EIO));
        }
        Ok(Outcome::Moved(len))
    }

    pub(super) fn room(&self, host: HostId) -> u64 {
        match self.settings.disk.capacity_bytes {
            _ if self.host(host).device.is_full => 0,
            u64::MAX => u64::MAX,
            capacity => capacity.saturating_sub(self.host(host).tree.used_bytes()),
        }
    }

    fn blocking_op(
        &mut self,
        process: ProcessId,
        blocking_op: BlockingOp,
    ) -> Result<Outcome, IoFailure> {
        let host = self.process(process).host;
        match blocking_op {
            BlockingOp::CreateShared { path, len, .. } => {
                self.create_shared(host, &path, len).map(Outcome::Region)
            }
            BlockingOp::OpenShared { path } => {
                self.host(host).tree.open_shared(&path).map(Outcome::Region)
            }
            BlockingOp::OpenFile {
                path,
                access,
                opening,
            } => self.open_file(host, &path, access, opening),
            BlockingOp::Rename { from, to } => {
                self.host_mut(host).tree.rename(&from, &to).map(done)
            }
            BlockingOp::Unlink { path } => self.host_mut(host).tree.remove(&path).map(done),
            BlockingOp::CreateDirectory { path } => {
                self.host_mut(host).tree.create_directory(&path).map(done)
            }
            BlockingOp::ReadDirectory { path } => {
                self.host(host).tree.list(&path).map(Outcome::Entries)
            }
            BlockingOp::ZeroFrom {
                path,
                at,
                durability,
            } => self.zero_from(host, &path, at, durability).map(done),
            // A heap block has no pages to fault in.
            BlockingOp::Touch { region } | BlockingOp::Free { region } => {
                drop(region);
                Ok(Outcome::Done)
            }
            BlockingOp::Bind { local, options } => {
                let rng = &mut self.random.network;
                let token = self.network.bind(host, process, local, &options, rng)?;
                Ok(Outcome::Socket(token))
            }
            BlockingOp::Resolve { host } => self.resolve(&host).map(Outcome::Addresses),
            BlockingOp::ListInterfaces => Ok(Outcome::Interfaces(self.network.interfaces_of(host))),
        }
    }

    fn open_file(
        &mut self,
        host: HostId,
        path: &Path,
        access: FileAccess,
        opening: Opening,
    ) -> Result<Outcome, IoFailure> {
        let room = self.room(host);
        let file = self.host_mut(host).tree.open_file(path, opening, room)?;
        let len = file.with(|inode| inode.len());
        Ok(Outcome::File(FileToken {
            source: FileSource::Simulated(file),
            access,
            len,
            alignment: access.alignment(),
            is_patient: false,
        }))
    }

    fn zero_from(
        &mut self,
        host: HostId,
        path: &Path,
        at: u64,
        durability: Durability,
    ) -> Result<(), IoFailure> {
        let now_ns = self.now_ns;
        let tree = &mut self.host_mut(host).tree;
        let moment = tree.moment(now_ns);
        let file = tree.file(path)?;
        file.with(|inode| {
            inode.zero_from(at, moment);
            if durability == Durability::OnDisk {
                inode.sync();
            }
        });
        Ok(())
    }

    pub(super) fn resolve(&self, name: &str) -> Result<Vec<IpAddr>, IoFailure> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        // The system resolver reports an unknown name without an error number, which becomes EIO.
        self.names
            .get(name)
            .cloned()
            .ok_or_else(|| errno(libc::EIO))
    }
}

fn done((): ()) -> Outcome {
    Outcome::Done
}
