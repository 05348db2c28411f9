//! File I/O in the `io_uring` backend.
//!
//! Operations that would start a kernel worker thread use plain system calls instead. These are all
//! buffered writes, `fdatasync`, and anything that the file system cannot do without blocking
//! (`RWF_NOWAIT`), such as a write into a hole or a write on a file system without non-blocking
//! writes. Calls that wait for a disk go through [`FlushLink`] to the fsync worker, an agent that
//! usually runs on another thread.

use std::{
    collections::VecDeque,
    mem,
    os::fd::{AsRawFd, RawFd},
    rc::Rc,
    sync::Arc,
};

use io_uring::{opcode, squeue::Entry};

use super::ring::{Ring, Target, entry};
use crate::{
    io::{
        backend::IoWork,
        completions::Outcome,
        file_call::{FileCall, OpenFile, write_flags},
        files::{Durability, File, FileAccess, FileAction, FileOp, FileOps, FileToken, Route},
        flushes::FlushLink,
        socket::IoFailure,
        table::put,
        ticket::Ticket,
    },
    mem::Span,
    wakers::Waker,
};

/// The open files of a thread's agents, and their in-flight reads and writes ("transfers").
///
/// # Soundness
/// The kernel accesses a transfer's bytes (its `Span`) until the ring returns the transfer's index.
/// Until then, `under_way` holds the span, which keeps its region alive. The backend must not drop
/// this value while transfers are in flight, and either drains or leaks them.
pub(super) struct Files {
    open: Vec<Option<AdoptedFile>>,
    under_way: Vec<Option<Transfer>>,
    free: Vec<u32>,
    /// The transfers that are waiting for room on the ring.
    waiting: VecDeque<Transfer>,
    flushes: FlushLink,
}

/// One agent's open files. It maps each handle's slot to an index in [`Files`].
#[derive(Default)]
pub(super) struct AgentFiles(Vec<Option<usize>>);

/// A callback that receives an operation's completion.
pub(super) type Post<'a> = dyn FnMut(Ticket, Outcome) + 'a;

struct AdoptedFile {
    handle: File,
    file: Arc<OpenFile>,
    target: Target,
    /// Whether buffered reads can wait for uncached pages without a kernel worker.
    reads_wait: bool,
    /// Whether the file system lacks non-blocking I/O, so that all operations use plain system
    /// calls.
    inline: bool,
    transfers: usize,
    closing: Option<Closing>,
}

#[derive(Clone, Copy)]
enum Closing {
    Requested(Ticket),
    /// The file's agent has finished, so no completion is needed.
    Orphaned,
}

struct Transfer {
    ticket: Ticket,
    file: usize,
    span: Span,
    at: u64,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Read,
    Write(Durability),
}

/// The maximum number of bytes that Linux transfers in one call.
const LONGEST_TRANSFER_BYTES: usize = 0x7fff_f000;

impl Files {
    pub(super) fn new(transfers: usize, flushes: FlushLink) -> Self {
        Self {
            open: Vec::new(),
            under_way: (0..transfers).map(|_| None).collect(),
            free: (0..transfers as u32).rev().collect(),
            waiting: VecDeque::new(),
            flushes,
        }
    }

    /// Executes all file operations that an agent has queued, on the ring or with plain system
    /// calls.
    pub(super) fn perform(
        &mut self,
        files: &mut FileOps,
        held: &mut AgentFiles,
        ring: &mut Ring,
        work: &mut IoWork,
        post: &mut Post<'_>,
    ) {
        for op in files.staged.drain(..) {
            match op {
                FileOp::Adopt { file, token } => self.adopt(file, token, held, ring),
                FileOp::Hint(file, act) => {
                    let call = self.call_on(self.place(file, held), act);
                    self.flushes.perform_unawaited(call);
                }
                FileOp::Act(ticket, file, FileAction::Close) => {
                    let at = self.place(file, held);
                    held.0[usize::from(file.slot)] = None;
                    self.close(at, Closing::Requested(ticket), ring, work, post);
                }
                FileOp::Act(ticket, file, act) => {
                    let file = self.place(file, held);
                    match Transfer::of(ticket, file, act) {
                        Ok(transfer) => self.accept(transfer, ring, work, post),
                        Err(act) => self.call(ticket, self.call_on(file, act), work, post),
                    }
                }
            }
        }
        files.taken();
    }

    /// Completes the transfers that the ring has finished, and starts waiting ones in their place.
    #[inline]
    pub(super) fn settle(&mut self, ring: &mut Ring, work: &mut IoWork, post: &mut Post<'_>) {
        if self.free.len() < self.under_way.len() || !self.flushes.is_idle() {
            self.settle_outstanding(ring, work, post);
        }
    }

    fn settle_outstanding(&mut self, ring: &mut Ring, work: &mut IoWork, post: &mut Post<'_>) {
        while let Some((index, result)) = ring.take_transfer() {
            let ended = self.under_way[index as usize].take();
            let transfer = ended.expect("the ring completes each transfer exactly once");
            self.free.push(index);
            self.end(transfer, result, ring, work, post);
        }
        while !self.free.is_empty()
            && let Some(transfer) = self.waiting.pop_front()
        {
            self.start(transfer, ring);
        }
        self.flushes.turn(post);
    }

    /// Closes the files of an agent that has finished. Its reads are cancelled and its writes still
    /// happen. Each file is closed once none of its transfers is in flight.
    pub(super) fn orphan(&mut self, held: AgentFiles, ring: &mut Ring, work: &mut IoWork) {
        for at in held.0.into_iter().flatten() {
            let before = self.waiting.len();
            self.waiting
                .retain(|transfer| transfer.file != at || !transfer.is_read());
            self.at_mut(at).transfers -= before - self.waiting.len();
            for (index, transfer) in self.under_way.iter().enumerate() {
                let transfer = transfer.as_ref();
                if transfer.is_some_and(|transfer| transfer.file == at && transfer.is_read()) {
                    ring.cancel_transfer(index as u32);
                }
            }
            self.close(at, Closing::Orphaned, ring, work, &mut |_, _| {});
        }
    }

    /// Sets the waker with which the fsync worker is woken.
    pub(super) fn set_waker(&mut self, waker: &Rc<Waker>) {
        self.flushes.set_waker(waker);
    }

    /// Returns whether no call is outstanding at the fsync worker. Transfers on the ring do not
    /// count, because their completions end a park.
    pub(super) fn is_quiet(&self) -> bool {
        self.flushes.is_idle()
    }

    /// Returns whether a synced write is on the ring.
    #[inline]
    pub(super) fn has_synced_write(&self) -> bool {
        let is_synced = |it: &Transfer| matches!(it.kind, Kind::Write(Durability::OnDisk));
        self.free.len() < self.under_way.len() && self.under_way.iter().flatten().any(is_synced)
    }

    /// Whether no file is open.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.open.iter().all(Option::is_none)
    }

    /// Closes all files even though transfers may be in flight. It leaks their spans, which the
    /// kernel may still access.
    pub(super) fn abandon(self) {
        mem::forget(self.under_way);
    }

    fn adopt(&mut self, handle: File, token: FileToken, held: &mut AgentFiles, ring: &mut Ring) {
        let file = OpenFile::of(token);
        let fd = file.fd.as_raw_fd();
        let file = AdoptedFile {
            handle,
            target: ring.register(fd),
            reads_wait: reads_wait(fd),
            file,
            inline: false,
            transfers: 0,
            closing: None,
        };
        let at = self.open.iter().position(Option::is_none);
        let at = at.unwrap_or_else(|| {
            self.open.push(None);
            self.open.len() - 1
        });
        self.open[at] = Some(file);
        put(&mut held.0, handle.slot, at);
    }

    fn accept(
        &mut self,
        transfer: Transfer,
        ring: &mut Ring,
        work: &mut IoWork,
        post: &mut Post<'_>,
    ) {
        let AdoptedFile { file, inline, .. } = self.at(transfer.file);
        if let Err(error) = file.check(&transfer.span, transfer.at) {
            post(transfer.ticket, Outcome::Failed(IoFailure::from(error)));
            return;
        }
        // Buffered operations must keep the order in which they were queued.
        let keeps_order = file.access == FileAccess::Buffered
            && (!transfer.is_read() || self.flushes.is_busy(file.fd.as_raw_fd()));
        if *inline || keeps_order {
            self.call(transfer.ticket, self.as_call(&transfer), work, post);
            return;
        }
        self.at_mut(transfer.file).transfers += 1;
        // Transfers that are already waiting go first.
        if self.free.is_empty() || !self.waiting.is_empty() {
            self.waiting.push_back(transfer);
        } else {
            self.start(transfer, ring);
        }
    }

    fn start(&mut self, transfer: Transfer, ring: &mut Ring) {
        let index = self.free.pop().expect("the caller checked for a free slot");
        let entry = entry_for(&transfer, self.at(transfer.file));
        self.under_way[index as usize] = Some(transfer);
        // SAFETY: the entry points only to the span's bytes, and `under_way` holds the span until
        // the ring returns the index, or forever if the backend leaks it.
        unsafe { ring.push_transfer(entry, index) };
    }

    fn end(
        &mut self,
        transfer: Transfer,
        result: i32,
        ring: &mut Ring,
        work: &mut IoWork,
        post: &mut Post<'_>,
    ) {
        let orphaned = matches!(self.at(transfer.file).closing, Some(Closing::Orphaned));
        let (ticket, at) = (transfer.ticket, transfer.file);
        match result {
            // The read's agent has finished, so its failure is ignored.
            ..0 if orphaned && transfer.is_read() => {}
            refusal if refusal == -libc::EAGAIN || refusal == -libc::EOPNOTSUPP => {
                self.at_mut(at).inline |= refusal == -libc::EOPNOTSUPP;
                self.call(ticket, self.as_call(&transfer), work, post);
            }
            failure @ ..0 => post(ticket, Outcome::Failed(IoFailure { errno: -failure })),
            moved => self.moved(transfer, moved as usize, work, post),
        }
        let file = self.at_mut(at);
        file.transfers -= 1;
        if let Some(closing) = file.closing {
            self.close(at, closing, ring, work, post);
        }
    }

    /// Handles a successful transfer. A non-blocking transfer can be short, in which case a plain
    /// system call reads the rest or repeats the whole write. If reading the rest would wait for
    /// the disk, the fsync worker repeats the whole read.
    fn moved(&mut self, transfer: Transfer, moved: usize, work: &mut IoWork, post: &mut Post<'_>) {
        let Transfer { ticket, span, .. } = &transfer;
        let (ticket, is_whole) = (*ticket, moved == 0 || moved == span.len());
        let outcome = match transfer.kind {
            Kind::Write(_) if is_whole => {
                let direct = self.at(transfer.file).file.access == FileAccess::Direct;
                work.ring_direct_writes += u64::from(direct);
                Outcome::Moved(moved)
            }
            Kind::Read if is_whole => Outcome::Moved(moved),
            Kind::Write(_) => {
                self.call(ticket, self.as_call(&transfer), work, post);
                return;
            }
            Kind::Read => {
                let rest = span
                    .region()
                    .span(span.offset() + moved, span.len() - moved)
                    .expect("a part of a span lies inside its region");
                let rest = Transfer {
                    span: rest,
                    at: transfer.at + moved as u64,
                    ..transfer
                };
                match self.flushes.perform_here(&self.as_call(&rest), work) {
                    Some(Outcome::Moved(more)) => Outcome::Moved(moved + more),
                    Some(_) => Outcome::Moved(moved),
                    None => {
                        self.call(ticket, self.as_call(&transfer), work, post);
                        return;
                    }
                }
            }
        };
        post(ticket, outcome);
    }

    /// Closes a file now, or when its last transfer completes.
    fn close(
        &mut self,
        at: usize,
        closing: Closing,
        ring: &mut Ring,
        work: &mut IoWork,
        post: &mut Post<'_>,
    ) {
        let open = self.at_mut(at);
        if open.transfers > 0 {
            open.closing = Some(closing);
            return;
        }
        ring.unregister(open.target);
        let file = self.open[at].take().map(|open| open.file);
        if let (Closing::Requested(ticket), Some(file)) = (closing, file) {
            // Close through the same path as the file's plain system calls, so that those finish
            // first.
            let act = FileAction::Close;
            self.call(ticket, FileCall { file, act }, work, post);
        }
    }

    /// Makes a plain system call, either inline or on the fsync worker.
    fn call(&mut self, ticket: Ticket, call: FileCall, work: &mut IoWork, post: &mut Post<'_>) {
        if let Some(outcome) = self.flushes.perform(ticket, call, work) {
            post(ticket, outcome);
        }
    }

    fn call_on(&self, at: usize, act: FileAction) -> FileCall {
        let file = Arc::clone(&self.at(at).file);
        FileCall { file, act }
    }

    fn as_call(&self, transfer: &Transfer) -> FileCall {
        let (span, at) = (transfer.span.clone(), transfer.at);
        let act = match transfer.kind {
            Kind::Read => FileAction::Read { span, at },
            Kind::Write(durability) => FileAction::Write {
                span,
                at,
                durability,
                route: Route::Any,
            },
        };
        self.call_on(transfer.file, act)
    }

    fn place(&self, file: File, held: &AgentFiles) -> usize {
        let at = held.0.get(usize::from(file.slot)).copied().flatten();
        at.filter(|at| self.at(*at).handle == file)
            .expect("handles are only issued for adopted files")
    }

    fn at(&self, at: usize) -> &AdoptedFile {
        self.open[at].as_ref().expect("a held file is open")
    }

    fn at_mut(&mut self, at: usize) -> &mut AdoptedFile {
        self.open[at].as_mut().expect("a held file is open")
    }
}

impl Transfer {
    /// Returns an action as a transfer, or gives it back if it stays off the ring.
    #[inline]
    fn of(ticket: Ticket, file: usize, act: FileAction) -> Result<Self, FileAction> {
        let (span, at, kind) = match act {
            FileAction::Read { span, at } => (span, at, Kind::Read),
            FileAction::Write {
                span,
                at,
                durability,
                route: Route::Any,
            } => (span, at, Kind::Write(durability)),
            act => return Err(act),
        };
        Ok(Self {
            ticket,
            file,
            span,
            at,
            kind,
        })
    }

    fn is_read(&self) -> bool {
        matches!(self.kind, Kind::Read)
    }
}

fn entry_for(transfer: &Transfer, file: &AdoptedFile) -> Entry {
    let bytes = transfer.span.as_ptr();
    let len = transfer.span.len().min(LONGEST_TRANSFER_BYTES) as u32;
    match transfer.kind {
        Kind::Read => {
            let may_wait = file.file.access == FileAccess::Buffered && file.reads_wait;
            let flags = if may_wait { 0 } else { libc::RWF_NOWAIT };
            entry!(file.target, fd => opcode::Read::new(fd, bytes, len).offset(transfer.at).rw_flags(flags).build())
        }
        Kind::Write(durability) => {
            let flags = libc::RWF_NOWAIT | write_flags(durability);
            entry!(file.target, fd => opcode::Write::new(fd, bytes, len).offset(transfer.at).rw_flags(flags).build())
        }
    }
}

/// Returns whether the file's file system supports asynchronous buffered reads
/// (`FOP_BUFFER_RASYNC`). On other file systems, the ring reads only cached data.
fn reads_wait(fd: RawFd) -> bool {
    // SAFETY: all zeros are a valid statfs.
    let mut system: libc::statfs = unsafe { mem::zeroed() };
    // SAFETY: an open descriptor, and a structure that the kernel fills.
    let known = unsafe { libc::fstatfs(fd, &raw mut system) } == 0;
    known
        && [
            libc::EXT4_SUPER_MAGIC,
            libc::XFS_SUPER_MAGIC,
            libc::BTRFS_SUPER_MAGIC,
            libc::F2FS_SUPER_MAGIC,
        ]
        .contains(&(system.f_type as _))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        io::{BlockingWorker, uring::RingSizes},
        mem::Region,
        testing::{refuse::refusing, skip},
    };

    /// A 300-byte read of a 200-byte file, which the ring has just completed.
    struct Reading {
        ring: Ring,
        files: Files,
        region: Region,
        ticket: Ticket,
    }

    impl Reading {
        /// Returns `None` if `io_uring` is unavailable.
        fn new(flushes: FlushLink) -> Option<Self> {
            let mut ring = Ring::start(skip::ring(RingSizes::default())?).unwrap();
            let thread = std::thread::current().id();
            let name = format!("taranis-{}-{thread:?}-short", std::process::id());
            let path = std::env::current_exe().unwrap().with_file_name(name);
            std::fs::write(&path, [[1; 100], [2; 100]].concat()).unwrap();
            let fd = std::fs::OpenOptions::new().read(true).open(&path).unwrap();
            std::fs::remove_file(path).unwrap();
            let token = FileToken {
                source: crate::io::files::FileSource::Os(fd.into()),
                access: FileAccess::Buffered,
                len: 200,
                alignment: 1,
                is_patient: false,
            };
            let (mut files, mut held) = (Files::new(1, flushes), AgentFiles::default());
            let mut ops = FileOps::new(crate::io::AgentId::default());
            let file = ops.adopt(token).unwrap();
            let region = Region::heap(300);
            let ticket = ops.read(file, region.span(0, 300).unwrap(), 0).unwrap();
            let mut work = IoWork::default();
            files.perform(&mut ops, &mut held, &mut ring, &mut work, &mut |_, _| {});
            ring.drain();
            let (0, 200) = ring.take_transfer().unwrap() else {
                panic!("one read of the whole file");
            };
            region.zero(0, 300).unwrap();
            Some(Self {
                ring,
                files,
                region,
                ticket,
            })
        }

        /// Completes the read as if the ring had returned `result`, and returns the outcome that
        /// the agent receives.
        fn end(&mut self, result: i32) -> Option<Outcome> {
            let transfer = self.files.under_way[0].take().unwrap();
            let (mut work, mut heard) = (IoWork::default(), None);
            let mut post = |ticket, outcome| {
                assert_eq!(ticket, self.ticket);
                heard = Some(outcome);
            };
            let (files, ring) = (&mut self.files, &mut self.ring);
            files.end(transfer, result, ring, &mut work, &mut post);
            heard
        }

        fn bytes(&self) -> [u8; 300] {
            let mut bytes = [9; 300];
            self.region.read(0, &mut bytes).unwrap();
            bytes
        }
    }

    /// A plain call must finish a short transfer, or a reader would mistake it for the end of the
    /// file.
    #[test]
    fn a_short_transfer_is_completed() {
        let Some(mut reading) = Reading::new(FlushLink::new(None)) else {
            return;
        };
        let heard = reading.end(150);
        assert!(matches!(heard, Some(Outcome::Moved(200))), "{heard:?}");
        assert_eq!(
            reading.bytes()[149..151],
            [0, 2],
            "only the rest was read again"
        );
    }

    #[test]
    fn a_read_that_would_block_the_ring_is_done_by_the_blocking_worker() {
        for result in [-libc::EAGAIN, 150] {
            refusing(libc::SYS_preadv2, libc::EAGAIN, || {
                let (queues, counter) = BlockingWorker::new().1.with_flushes();
                let Some(mut reading) = Reading::new(FlushLink::new(Some(&counter))) else {
                    return;
                };
                let heard = reading.end(result);
                assert!(heard.is_none(), "{heard:?} before the worker ran");
                // Dropping the worker performs its pending calls.
                drop(queues);
                let mut heard = None;
                reading
                    .files
                    .flushes
                    .turn(|_, outcome| heard = Some(outcome));
                assert!(matches!(heard, Some(Outcome::Moved(200))), "{heard:?}");
                assert_eq!(
                    reading.bytes()[99..201],
                    [&[1][..], &[2; 100], &[0]].concat()
                );
            });
        }
    }
}
