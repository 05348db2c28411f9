//! The plain I/O backend, which makes one system call per operation.
//!
//! It is the fallback when `io_uring` is unavailable. Containers block `io_uring` by default, so
//! this backend is used in production.

pub(crate) mod bind;
pub(crate) mod datagram;
pub(crate) mod errors;
pub(crate) mod files;
pub(crate) mod net;
mod watch;

use std::{io, mem::MaybeUninit, os::fd::AsRawFd as _, rc::Rc, sync::Arc};

use self::{
    files::AgentFiles,
    net::{AgentSockets, slots},
    watch::{Poller, Readiness},
};
use super::{
    agent_io::{self, index_of, post},
    backend::{Backend, IoWork, park_ns},
    blocking::{BlockingOpCounter, BlockingOpLink},
    busy_poll::BusyPoll,
    completions::{Outcome, RECEIVE_BUFFER_BYTES, ReceiveBuffer},
    flushes::FlushLink,
    queues::IoQueues,
    watches::{WatchOp, Watches},
};
use crate::{
    clock::{Clocks, Now},
    mem::RegionMapper,
    wakers::{Waker, descriptor::WakeDescriptor},
};

/// The number of receive buffers per thread, which bounds the receives in all of its agents'
/// completion queues.
pub(crate) const RECEIVE_BUFFERS: usize = 256;

/// Allocates a buffer whose pages take memory only once they are used. The kernel zeroes its whole pages.
/// The allocator would fault them all in to do that, which is 16 MiB for each thread that starts.
pub(crate) fn receive_buffer(length: usize) -> ReceiveBuffer {
    let mut buffer = Box::<[u8]>::new_uninit_slice(length);
    // SAFETY: a library call without pointers.
    let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
    let start = buffer.as_ptr().align_offset(page).min(length);
    let (head, rest) = buffer.split_at_mut(start);
    let (pages, tail) = rest.split_at_mut(rest.len() / page * page);
    let (address, length) = (pages.as_mut_ptr().cast(), pages.len());
    // SAFETY: these whole pages belong to the buffer. The call fails for locked memory.
    if cfg!(miri) || unsafe { libc::madvise(address, length, libc::MADV_DONTNEED) } != 0 {
        pages.fill(MaybeUninit::new(0));
    }
    head.fill(MaybeUninit::new(0));
    tail.fill(MaybeUninit::new(0));
    // SAFETY: each byte was written above, or lies in a page that the kernel supplies when it is used.
    unsafe { buffer.assume_init() }
}

/// The backend that uses plain system calls. It performs sends and file operations after each
/// agent's duty cycle, and receives at the start of each loop iteration.
pub struct PlainBackend {
    names: RegionMapper,
    blocking_ops: BlockingOpLink,
    flushes: FlushLink,
    agents: Vec<AgentIo>,
    pool: Vec<ReceiveBuffer>,
    watch: Poller,
    watches: Watches,
    work: IoWork,
    /// The loop iteration count. It rotates the start of each round of receives, so that no socket
    /// starves the others.
    first: usize,
    /// Whether the thread's waker is attached, so that other threads can end a park.
    has_waker: bool,
    clocks: Clocks,
    busy_poll: BusyPoll,
}

type AgentIo = agent_io::AgentIo<AgentSockets, AgentFiles>;

impl PlainBackend {
    /// Creates a backend for the calling thread. If `blocking_ops` is `None`, blocking operations are
    /// performed inline.
    pub fn new(names: RegionMapper, blocking_ops: Option<BlockingOpCounter>) -> Self {
        let pool = (0..RECEIVE_BUFFERS)
            .map(|_| receive_buffer(RECEIVE_BUFFER_BYTES))
            .collect();
        Self {
            names,
            flushes: FlushLink::new(blocking_ops.as_ref()),
            blocking_ops: BlockingOpLink::new(blocking_ops),
            agents: Vec::new(),
            pool,
            watch: Poller::new(),
            watches: Watches::default(),
            work: IoWork::default(),
            first: 0,
            has_waker: false,
            clocks: Clocks::new(),
            busy_poll: BusyPoll::default(),
        }
    }

    /// Makes receives poll the network card's queues.
    pub(super) fn busy_polling(self, busy_poll: BusyPoll) -> Self {
        Self { busy_poll, ..self }
    }

    fn flushes_turn(&mut self) {
        self.flushes.turn(|ticket, outcome| {
            post(&mut self.agents, ticket, outcome);
        });
    }

    #[cold]
    fn change_watches(&mut self, changes: &mut Vec<WatchOp>) {
        for change in changes.drain(..) {
            match change {
                WatchOp::Add(watch) => {
                    let (ticket, fd, index) = (watch.ticket, watch.fd(), self.watches.add(watch));
                    if let Err(error) = self.watch.watch(fd, index) {
                        self.watches.remove(index);
                        post(&mut self.agents, ticket, Outcome::Failed(error.into()));
                    }
                }
                WatchOp::Remove(ticket) => _ = self.unwatch(self.watches.index_of(ticket)),
            }
        }
    }

    /// Ends the watch with this index, and returns whether there was one.
    fn unwatch(&mut self, index: Option<u32>) -> bool {
        let watch = index.and_then(|index| self.watches.remove(index));
        watch.map(|it| self.watch.unwatch(it.fd())).is_some()
    }

    /// Passes the events of watched descriptors to their agents.
    fn post_watched(&mut self) {
        while let Some(index) = self.watch.watched.pop() {
            if let Some(watch) = self.watches.get(index) {
                post(&mut self.agents, watch.ticket, Outcome::Done);
            }
        }
    }

    /// Returns the longest duration of a wait.
    fn wait_ns(&self, max_ns: u64) -> u64 {
        let all_end_it = self.watch.is_empty() || self.has_waker && self.watch.sees_all();
        let is_quiet = all_end_it && self.blocking_ops.is_idle() && self.flushes.is_idle();
        park_ns(max_ns, is_quiet)
    }

    /// Tries to receive on every socket.
    fn receive(&mut self) {
        let (first, count) = (self.first, self.agents.len());
        for at in (0..count).map(|step| (first + step) % count) {
            let io = &mut self.agents[at];
            let (inbox, pool) = (&mut io.inbox, &mut self.pool);
            io.sockets.receive(first, inbox, pool, &mut self.work);
        }
    }

    /// Receives on the socket at index `found` of the last epoll result.
    fn receive_on(&mut self, found: usize) {
        let Some((agent, slot)) = self.watch.found(found).map(slots) else {
            return;
        };
        let mut agents = self.agents.iter_mut();
        if let Some(io) = agents.find(|io| io.agent.slot == agent) {
            let (inbox, pool) = (&mut io.inbox, &mut self.pool);
            io.sockets
                .receive_on(slot, self.first, inbox, pool, &mut self.work);
        }
    }
}

impl Backend for PlainBackend {
    fn kind(&self) -> &'static str {
        "plain"
    }

    fn now(&mut self) -> Now {
        self.clocks.now()
    }

    fn names(&self) -> &RegionMapper {
        &self.names
    }

    fn submit(&mut self, queues: &mut IoQueues) {
        let at = index_of(&mut self.agents, queues);
        if !queues.net.watches.is_empty() {
            self.change_watches(&mut queues.net.watches);
        }
        let io = &mut self.agents[at];
        self.busy_poll.apply_to_adopted(&queues.net);
        let (agent, net) = (queues.agent.slot, &mut queues.net);
        let (watch, work) = (&mut self.watch, &mut self.work);
        io.sockets.perform(agent, net, &mut io.inbox, watch, work);
        io.files
            .perform(&mut queues.files, &mut self.flushes, &mut io.inbox, work);
        self.blocking_ops
            .submit(&mut queues.blocking_ops.staged, &mut self.agents);
    }

    fn collect(&mut self) {
        self.blocking_ops.turn(&mut self.agents);
        self.flushes_turn();
        match self
            .watch
            .look(self.busy_poll.tries_all_sockets(), &mut self.work)
        {
            Readiness::Unknown => self.receive(),
            Readiness::Ready(count) => (0..count).for_each(|at| self.receive_on(at)),
        }
        self.post_watched();
        self.first = self.first.wrapping_add(1);
    }

    fn collect_before_park(&mut self) {
        if !self.watch.sees_all() {
            return self.collect();
        }
        self.blocking_ops.turn(&mut self.agents);
        self.flushes_turn();
        // Receive on the sockets that the last park found ready, unless they were already read.
        (0..self.watch.take_fresh()).for_each(|at| self.receive_on(at));
        self.first = self.first.wrapping_add(1);
    }

    fn deliver(&mut self, queues: &mut IoQueues) {
        queues.mail.recycle(&mut self.pool);
        let at = index_of(&mut self.agents, queues);
        self.agents[at].deliver(queues);
    }

    fn has_deliveries(&self) -> bool {
        self.agents.iter().any(|io| !io.inbox.is_empty())
    }

    fn has_ended(&self, queues: &IoQueues) -> bool {
        let mut agents = self.agents.iter();
        agents.any(|io| io.agent == queues.agent && !io.inbox.is_empty())
    }

    fn retire(&mut self, mut queues: IoQueues) {
        queues.mail.recycle(&mut self.pool);
        let Some(at) = self.agents.iter().position(|io| io.agent == queues.agent) else {
            return;
        };
        let mut gone = self.agents.remove(at);
        while self.unwatch(self.watches.any_of(gone.agent)) {}
        gone.inbox.recycle(&mut self.pool);
        gone.sockets.close_all(&mut self.watch);
    }

    fn park(&mut self, max_ns: u64) {
        if self.has_deliveries() {
            return;
        }
        self.watch.wait(self.wait_ns(max_ns), &mut self.work);
        self.post_watched();
        self.work.parks += 1;
    }

    fn signal_through(&mut self, descriptor: &Arc<WakeDescriptor>) -> io::Result<()> {
        descriptor.add(self.watch.descriptor()?.as_raw_fd())
    }

    fn prepare_to_wait(&mut self, max_ns: u64) -> u64 {
        if self.has_deliveries() || self.watch.has_input(&mut self.work) {
            self.post_watched();
            return 0;
        }
        self.wait_ns(max_ns)
    }

    fn hear(&mut self, waker: &Rc<Waker>) -> bool {
        self.has_waker = waker.descriptor().is_some_and(|fd| self.watch.hear(fd));
        // If epoll rejects the pipe through which other processes wake this thread, their work is
        // seen when the park times out.
        waker.gate_descriptor().map(|fd| self.watch.hear(fd));
        if self.has_waker {
            self.blocking_ops.set_waker(waker);
            self.flushes.set_waker(waker);
        }
        self.has_waker
    }

    fn work(&self) -> IoWork {
        self.work
    }
}

#[cfg(test)]
#[cfg(all(target_arch = "x86_64", not(miri)))]
mod tests {
    use super::*;

    #[test]
    fn a_receive_buffer_in_reused_memory_is_not_resident() {
        let mut used = std::hint::black_box(vec![vec![1_u8; RECEIVE_BUFFER_BYTES]; 8]);
        used.drain(1..6);
        let (mut buffer, mut resident) = (receive_buffer(RECEIVE_BUFFER_BYTES), [1; 15]);
        let start = buffer.as_ptr().align_offset(4_096);
        let pages = buffer[start..].as_mut_ptr().cast();
        // SAFETY: the pages belong to the buffer, and `resident` has a byte for each.
        unsafe { libc::mincore(pages, 15 * 4_096, resident.as_mut_ptr()) };
        assert_eq!(resident, [0; 15]);
        assert!(buffer.iter().all(|byte| *byte == 0));
    }
}
