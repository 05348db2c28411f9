//! A wrapper around one `io_uring` instance. It submits entries, reaps completions, and tracks the
//! in-flight operations whose resources the kernel may still be using.

use std::{
    collections::VecDeque,
    io,
    marker::PhantomData,
    os::fd::RawFd,
    sync::Arc,
    thread::{self, ThreadId},
    time::Duration,
};

use io_uring::{
    EnterFlags, IoUring, cqueue, opcode,
    squeue::Entry,
    types::{self, CancelBuilder, SubmitArgs},
};

use super::{
    outside::OutsideWait,
    probe::{DormantRing, RingSizes},
    provided::{GROUP, ProvidedBuffers},
};
use crate::{
    io::{socket::Socket, ticket::AgentId},
    pin::present_mask,
    wakers::descriptor::WakeDescriptor,
};

/// How often `io_uring_enter` is tried while the kernel has no memory for requests, before the ring
/// counts as broken.
const TRIES: usize = 10_000;

/// One thread's `io_uring` instance.
///
/// It carries five kinds of operation, which the user data of their completions tells apart:
///
/// - A *round* is a batch of operations that the kernel performs inline (`MSG_DONTWAIT`,
///   cancellations). [`Self::finish_round`] returns when all have completed, so the kernel uses
///   their memory only until then.
/// - *Polls* of sockets. A poll is a multishot receive into [provided buffers](ProvidedBuffers) if
///   there are any, and otherwise only reports that the socket is readable.
/// - Multishot polls of the thread's *wakers*, which stay armed.
/// - Multishot polls of the descriptors that agents *watch*.
/// - File *transfers*, which complete asynchronously. The caller keeps their memory alive.
///
/// # Soundness
/// Pushing an entry is `unsafe`, because its memory must stay valid until its completion has been
/// reaped. The ring is bound to one thread (`SINGLE_ISSUER`), so this type is not `Send`. Closing a
/// ring does not wait, so code that drops it with operations in flight must leak their memory.
pub(super) struct Ring {
    uring: IoUring,
    sizes: RingSizes,
    owner: ThreadId,
    registered: Registered,
    round: Round,
    polls: Polls,
    /// The buffers for multishot receives, or `None` if the kernel has refused them. This field is
    /// dropped after `uring`.
    pub(super) provided: Option<ProvidedBuffers>,
    /// The reaped completions of multishot receives: the owner, the socket and the buffer's id.
    pub(super) arrivals: Vec<(AgentId, Socket, u16)>,
    /// The sockets whose polls have ended, with their owners.
    pub(super) ended_polls: Vec<((AgentId, Socket), i32)>,
    wakers: Vec<WakerPoll>,
    pub(super) outside: OutsideWait,
    /// The reaped completions of watches: the index, the result, and whether the poll has ended.
    pub(super) watched: Vec<(u32, i32, bool)>,
    /// The number of file transfers whose completions have not been reaped.
    transfers: usize,
    /// The reaped completions of file transfers, for [`Self::take_transfer`].
    ended: VecDeque<(u32, i32)>,
    /// The number of `io_uring_enter` and `io_uring_register` calls.
    pub(super) calls: u64,
    /// The number of entries pushed to the ring.
    pub(super) entries: u64,
    /// Only the owning thread may enter the ring.
    not_send: PhantomData<*mut ()>,
}

/// How a submission entry refers to a file or socket.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    /// A slot in the ring's table of registered files.
    Registered(u32),
    Descriptor(RawFd),
}

/// Builds an entry for either kind of [`Target`].
macro_rules! entry {
    ($target:expr, $fd:ident => $entry:expr) => {
        match $target {
            $crate::io::uring::ring::Target::Registered(slot) => {
                let $fd = io_uring::types::Fixed(slot);
                $entry
            }
            $crate::io::uring::ring::Target::Descriptor(fd) => {
                let $fd = io_uring::types::Fd(fd);
                $entry
            }
        }
    };
}
pub(super) use entry;

/// The index of a socket's poll in the ring's poll table.
#[derive(Debug)]
pub(super) struct PollSlot(u32);

struct Registered {
    free: Vec<u32>,
    /// Whether sockets may be registered, which requires that the kernel releases a socket as soon
    /// as its slot is cleared. Before Linux 6.4, that took up to a second, during which the port
    /// stayed bound.
    sockets: bool,
}

#[derive(Default)]
struct Round {
    results: Vec<i32>,
    left: usize,
}

/// The state of the socket polls. The table grows as sockets are adopted, up to
/// [`RingSizes::polls`].
#[derive(Default)]
struct Polls {
    armed: Vec<bool>,
    owners: Vec<(AgentId, Socket)>,
    armed_count: usize,
    free: Vec<u32>,
}

/// A multishot poll of an eventfd or pipe that is not read. It completes on every wake-up.
struct WakerPoll {
    fd: RawFd,
    armed: bool,
}

/// The kinds of entry, stored in the upper 32 bits of the user data. The lower 32 bits hold an
/// index.
const IN_ROUND: u64 = 1 << 32;
const POLL: u64 = 2 << 32;
const TRANSFER: u64 = 3 << 32;
const WAKER: u64 = 4 << 32;
const WATCH: u64 = 5 << 32;
const INDEX: u64 = u32::MAX as u64;

impl Ring {
    /// Binds a ring to the calling thread.
    pub(super) fn start(dormant: DormantRing) -> io::Result<Self> {
        let DormantRing {
            uring,
            sizes,
            files,
        } = dormant;
        uring.submitter().register_enable_rings()?;
        cap_workers(&uring);
        let registered = Registered {
            free: (0..files).rev().collect(),
            // Registering sockets needs Linux 6.4, which no feature flag identifies. This flag
            // implies Linux 6.10.
            sockets: uring.params().is_feature_recvsend_bundle(),
        };
        let provided = ProvidedBuffers::register(&uring)
            .inspect_err(|error| tracing::debug!("multishot receives are not available: {error}"))
            .ok();
        Ok(Self {
            provided,
            ended_polls: Vec::new(),
            arrivals: Vec::with_capacity(super::provided::PROVIDED_BUFFERS),
            uring,
            sizes,
            owner: thread::current().id(),
            registered,
            round: Round::default(),
            polls: Polls::default(),
            wakers: Vec::new(),
            outside: OutsideWait::default(),
            watched: Vec::new(),
            transfers: 0,
            ended: VecDeque::with_capacity(sizes.transfers),
            calls: 0,
            entries: 0,
            not_send: PhantomData,
        })
    }

    pub(super) fn register_socket(&mut self, fd: RawFd) -> Target {
        if self.registered.sockets {
            return self.register(fd);
        }
        Target::Descriptor(fd)
    }

    /// Registers a descriptor with the ring, if a slot is free.
    pub(super) fn register(&mut self, fd: RawFd) -> Target {
        let Some(slot) = self.registered.free.pop() else {
            return Target::Descriptor(fd);
        };
        self.calls += 1;
        match self.uring.submitter().register_files_update(slot, &[fd]) {
            Ok(1) => Target::Registered(slot),
            _ => {
                self.registered.free.push(slot);
                Target::Descriptor(fd)
            }
        }
    }

    /// Clears the target's registered slot. No operation on the target may be in flight.
    pub(super) fn unregister(&mut self, target: Target) {
        let Target::Registered(slot) = target else {
            return;
        };
        self.calls += 1;
        // A slot that can't be emptied is not used again.
        if let Ok(1) = self.uring.submitter().register_files_update(slot, &[-1]) {
            self.registered.free.push(slot);
        }
    }

    /// Returns the maximum number of operations in one round.
    pub(super) fn round_capacity(&self) -> usize {
        self.sizes.entries as usize
    }

    /// Begins a round of at most [`Self::round_capacity`] operations. It makes room for `count`
    /// entries, so that they are submitted together and no chain of linked entries is split.
    pub(super) fn begin_round(&mut self, count: usize) {
        assert_eq!(self.round.left, 0, "the last round is done");
        debug_assert!(count <= self.round_capacity(), "a round fits the ring");
        let queue = self.uring.submission();
        let room = queue.capacity() - queue.len();
        drop(queue);
        if room < count {
            self.enter(0);
        }
        self.round.results.clear();
    }

    /// Adds an operation to the round. Results are indexed in the order of these calls.
    ///
    /// # Safety
    /// The kernel must perform the operation inline. The entry's memory must stay valid until
    /// [`Self::finish_round`] returns, or forever if that call unwinds.
    pub(super) unsafe fn push_in_round(&mut self, entry: Entry) {
        let index = self.round.results.len() as u64;
        self.round.results.push(-libc::EIO);
        self.round.left += 1;
        // SAFETY: the caller keeps the memory valid until the completion, which `finish_round`
        // waits for.
        unsafe { self.push(entry.user_data(IN_ROUND | index)) };
    }

    /// Submits the queued entries and waits until the round has completed. This waits only for the
    /// kernel's inline work.
    pub(super) fn finish_round(&mut self) {
        while self.round.left > 0 {
            self.enter(self.round.left);
            self.reap();
        }
    }

    /// Returns the result of the round's operation at `index`. A negative value is a negated error
    /// number.
    pub(super) fn result(&self, index: usize) -> i32 {
        self.round.results[index]
    }

    /// Queues a file transfer. [`Self::take_transfer`] later returns its result with this `index`.
    ///
    /// # Safety
    /// The entry's memory must stay valid until [`Self::take_transfer`] returns `index`, or forever
    /// if that never happens.
    pub(super) unsafe fn push_transfer(&mut self, entry: Entry, index: u32) {
        self.transfers += 1;
        // SAFETY: the caller keeps the entry's memory valid until its completion is taken.
        unsafe { self.push(entry.user_data(TRANSFER | u64::from(index))) };
    }

    /// Asks the kernel to cancel a transfer. The transfer's own result shows whether that
    /// succeeded.
    pub(super) fn cancel_transfer(&mut self, index: u32) {
        self.cancel(CancelBuilder::user_data(TRANSFER | u64::from(index)));
    }

    /// Returns the index and result of the next completed transfer.
    pub(super) fn take_transfer(&mut self) -> Option<(u32, i32)> {
        self.ended.pop_front()
    }

    /// Allocates a slot for a socket's poll, or returns `None` if all are in use.
    pub(super) fn take_poll(&mut self, agent: AgentId, socket: Socket) -> Option<PollSlot> {
        let (polls, owner) = (&mut self.polls, (agent, socket));
        if polls.free.is_empty() && polls.armed.len() < self.sizes.polls {
            polls.free.push(polls.armed.len() as u32);
            polls.armed.push(false);
            polls.owners.push(owner);
            self.ended_polls.reserve(polls.owners.len());
        }
        let slot = polls.free.pop()?;
        polls.owners[slot as usize] = owner;
        Some(PollSlot(slot))
    }

    /// Cancels a poll, waits until it has released its socket, and frees its slot.
    pub(super) fn give_back_poll(&mut self, PollSlot(slot): PollSlot) {
        if self.polls.armed[slot as usize] {
            self.cancel(CancelBuilder::user_data(POLL | u64::from(slot)));
        }
        while self.polls.armed[slot as usize] {
            self.enter(1);
            self.reap();
        }
        self.polls.free.push(slot);
    }

    /// Queues a poll for datagrams, unless the previous one is still armed.
    pub(super) fn arm(&mut self, poll: &PollSlot, target: Target) {
        let slot = poll.0 as usize;
        if self.polls.armed[slot] {
            return;
        }
        self.polls.armed[slot] = true;
        self.polls.armed_count += 1;
        let entry = match self.provided.as_ref().and_then(ProvidedBuffers::layout) {
            Some(layout) => {
                entry!(target, fd => opcode::RecvMsgMulti::new(fd, layout, GROUP).build())
            }
            None => entry!(target, fd => opcode::PollAdd::new(fd, libc::POLLIN as u32).build()),
        };
        // SAFETY: the entry points at most to the memory of `self.provided`, which `Drop` leaks
        // while a poll is armed.
        unsafe { self.push(entry.user_data(POLL | u64::from(poll.0))) };
    }

    /// Makes a wait poll the network card's queues for `micros` before it sleeps. This needs Linux
    /// 6.9.
    pub(super) fn busy_poll(&mut self, micros: u32) -> io::Result<()> {
        let mut napi = types::Napi::new().set_busy_poll_timeout(micros);
        self.uring.submitter().register_napi(&mut napi)
    }

    /// Adds a waker's descriptor, so that a write to it ends a wait.
    pub(super) fn hear(&mut self, fd: RawFd) {
        self.wakers.push(WakerPoll { fd, armed: false });
    }

    /// Queues a poll for each waker whose poll was never armed or has been terminated by the
    /// kernel.
    pub(super) fn arm_wakers(&mut self) {
        for at in 0..self.wakers.len() {
            let waker = &mut self.wakers[at];
            if std::mem::replace(&mut waker.armed, true) {
                continue;
            }
            let poll = opcode::PollAdd::new(types::Fd(waker.fd), libc::POLLIN as u32).multi(true);
            // SAFETY: a poll points to no memory.
            unsafe { self.push(poll.build().user_data(WAKER | at as u64)) };
        }
    }

    /// Queues an edge-triggered poll of an application's descriptor.
    pub(super) fn watch(&mut self, fd: RawFd, index: u32) {
        self.outside.add_watch(fd);
        let events = libc::POLLIN | libc::POLLOUT | libc::POLLRDHUP;
        let poll = opcode::PollAdd::new(types::Fd(fd), events as u32).multi(true);
        // SAFETY: a poll points to no memory.
        unsafe { self.push(poll.build().user_data(WATCH | u64::from(index))) };
    }

    /// Cancels such a poll, waits until it has released its descriptor, and drops its completions.
    pub(super) fn unwatch(&mut self, index: u32) {
        self.cancel(CancelBuilder::user_data(WATCH | u64::from(index)));
        while !self.watched.iter().any(|it| it.0 == index && it.2) {
            self.enter(1);
            self.reap();
        }
        self.watched.retain(|it| it.0 != index);
    }

    /// Enters the kernel if there are queued entries, deferred task work or overflowed completions.
    pub(super) fn flush(&mut self) {
        let queue = self.uring.submission();
        let due = !queue.is_empty() || queue.taskrun() || queue.cq_overflow();
        drop(queue);
        if due {
            self.enter(0);
        }
    }

    /// Makes `descriptor` readable at each completion, and when the kernel begins to defer work.
    pub(super) fn signal_through(&mut self, descriptor: &Arc<WakeDescriptor>) -> io::Result<()> {
        self.outside = OutsideWait::new(&self.uring, descriptor)?;
        Ok(())
    }

    /// Returns whether a wait would end at once.
    pub(super) fn has_completions(&mut self) -> bool {
        let is_deferred = self.uring.submission().taskrun();
        is_deferred || !self.uring.completion().is_empty()
    }

    /// Submits the queued entries, and waits for a completion for at most `max_ns`.
    pub(super) fn wait(&mut self, max_ns: u64) {
        let timeout = types::Timespec::from(Duration::from_nanos(max_ns));
        let args = SubmitArgs::new().timespec(&timeout);
        // The kernel would otherwise count an idle thread as stalled on I/O, because its receives are armed.
        let mut flags = EnterFlags::empty();
        flags.set(
            EnterFlags::NO_IOWAIT,
            self.uring.params().is_feature_no_iowait(),
        );
        self.calls += 1;
        let submitter = self.uring.submitter();
        if let Err(error) = submitter.submit_with_args_and_flags(1, &args, flags) {
            match error.raw_os_error() {
                Some(libc::ETIME | libc::EINTR | libc::EAGAIN | libc::EBUSY) => {}
                _ => broken(&error),
            }
        }
    }

    /// Reaps the available completions and records each according to its kind. The kernel keeps any
    /// that overflowed the queue, and posts them during the next wait or flush.
    pub(super) fn reap(&mut self) {
        for completion in self.uring.completion() {
            let index = (completion.user_data() & INDEX) as u32;
            let result = completion.result();
            match completion.user_data() & !INDEX {
                IN_ROUND => {
                    self.round.results[index as usize] = result;
                    self.round.left -= 1;
                }
                POLL => {
                    if let Some(buffer) = cqueue::buffer_select(completion.flags()) {
                        let (agent, socket) = self.polls.owners[index as usize];
                        self.arrivals.push((agent, socket, buffer));
                    }
                    if !cqueue::more(completion.flags()) {
                        self.polls.armed[index as usize] = false;
                        self.polls.armed_count -= 1;
                        self.ended_polls
                            .push((self.polls.owners[index as usize], result));
                    }
                }
                WAKER => {
                    self.wakers[index as usize].armed = cqueue::more(completion.flags());
                }
                WATCH => {
                    let has_ended = !cqueue::more(completion.flags());
                    self.watched.push((index, result, has_ended));
                }
                _ => {
                    self.ended.push_back((index, result));
                    self.transfers -= 1;
                }
            }
        }
    }

    /// Returns whether a file transfer is queued or in flight.
    pub(super) fn has_transfers(&self) -> bool {
        self.transfers > 0
    }

    /// Cancels what can be cancelled, and returns when nothing is in flight.
    pub(super) fn drain(&mut self) {
        self.cancel(CancelBuilder::any());
        let has_waker = |ring: &Self| ring.wakers.iter().any(|waker| waker.armed);
        while self.transfers + self.polls.armed_count > 0 || has_waker(self) {
            self.enter(1);
            self.reap();
        }
    }

    /// Whether the calling thread is the one that may use the ring.
    pub(super) fn is_here(&self) -> bool {
        thread::current().id() == self.owner
    }

    /// Returns whether a round is unfinished, which means that a panic interrupted it.
    pub(super) fn is_in_round(&self) -> bool {
        self.round.left > 0
    }

    /// Returns the number of armed socket polls.
    #[cfg(test)]
    pub(super) fn armed(&self) -> usize {
        self.polls.armed_count
    }

    fn cancel(&mut self, which: CancelBuilder) {
        self.begin_round(1);
        // SAFETY: a cancellation is performed inline and points to no memory.
        unsafe { self.push_in_round(opcode::AsyncCancel2::new(which).build()) };
        self.finish_round();
    }

    /// # Safety
    /// The entry's memory must stay valid until its completion has been reaped.
    unsafe fn push(&mut self, entry: Entry) {
        if self.uring.submission().is_full() {
            self.enter(0);
        }
        // SAFETY: the caller keeps the entry's memory valid until its completion is reaped.
        let pushed = unsafe { self.uring.submission().push(&entry) };
        pushed.expect("an enter empties the submission queue");
        self.entries += 1;
    }

    /// Submits all queued entries, and waits until at least `want` completions are available.
    fn enter(&mut self, want: usize) {
        for _ in 0..TRIES {
            self.calls += 1;
            match self.uring.submitter().submit_and_wait(want) {
                Ok(_) if self.uring.submission().is_empty() => return,
                Ok(_) => {}
                Err(error) => match error.raw_os_error() {
                    Some(libc::EINTR) => {}
                    // The kernel is temporarily out of memory for requests.
                    Some(libc::EAGAIN | libc::EBUSY) => thread::yield_now(),
                    _ => broken(&error),
                },
            }
        }
        broken(&io::Error::from_raw_os_error(libc::EAGAIN));
    }
}

impl Drop for Ring {
    /// Closing a ring does not wait, so an armed multishot receive may still write to its buffers.
    fn drop(&mut self) {
        if self.polls.armed_count > 0 {
            std::mem::forget(self.provided.take());
        }
    }
}

/// Limits the ring's kernel workers to one of each kind, on this thread's cores. No operation
/// should start a worker, so this is only a safeguard.
fn cap_workers(uring: &IoUring) {
    let submitter = uring.submitter();
    let capped = submitter.register_iowq_max_workers(&mut [1, 1]);
    let placed = present_mask().and_then(|cores| submitter.register_iowq_aff(&cores));
    if let Some(error) = capped.and(placed).err() {
        tracing::debug!("the kernel's workers for this ring are not capped: {error}");
    }
}

/// Panics because the kernel no longer accepts the ring, so this thread cannot continue. In-flight
/// memory is leaked during unwinding.
fn broken(error: &io::Error) -> ! {
    panic!("io_uring_enter: {error}; this thread's ring is no longer usable");
}
