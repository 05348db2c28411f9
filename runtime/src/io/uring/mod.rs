//! The `io_uring` backend, for Linux 6.1 and later. Each thread has one ring.
//!
//! - `ring` submits entries and reaps completions. `probe` checks whether a ring is available, and
//!   reports the reason if it is not.
//! - `net`, `send` and `receive` handle datagrams, which the kernel processes inline
//!   (`MSG_DONTWAIT`). One `io_uring_enter` submits all sends of an agent's duty cycle, and one
//!   submits all receives of a loop iteration. An empty socket has a multishot receive
//!   instead, which uses the buffers of `provided`.
//! - `files` handles reads and direct writes, which complete asynchronously.
//!
//! The backend starts no threads, not even kernel workers. An operation that would need a kernel
//! worker uses a plain system call instead.

mod files;
mod net;
mod outside;
mod probe;
mod provided;
mod receive;
mod ring;
mod send;

#[cfg(test)]
mod tests;

use std::{
    mem::{self, ManuallyDrop},
    os::fd::AsRawFd as _,
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
    sync::Arc,
    thread,
};

pub use self::probe::{DormantRing, RingRefused, RingSizes};
use self::{
    files::{AgentFiles, Files},
    net::AgentSockets,
    provided::PROVIDED_BUFFERS,
    receive::Receives,
    ring::Ring,
    send::Sends,
};
use super::{
    agent_io::{self, index_of, post},
    backend::{Backend, IoWork, LONGEST_PARK_NS, park_ns},
    blocking::{BlockingOpCounter, BlockingOpLink},
    busy_poll::BusyPoll,
    completions::{Outcome, Received},
    flushes::FlushLink,
    plain::net::RECEIVES_PER_AGENT,
    queues::IoQueues,
    socket::IoFailure,
    watches::{WatchOp, Watches},
};
use crate::{
    clock::{Clocks, Now},
    mem::RegionMapper,
    wakers::{Waker, descriptor::WakeDescriptor},
};

/// The `io_uring` backend, with one ring for all agents of a thread.
///
/// # Soundness
/// The kernel accesses our memory between an operation's submission and its completion. The backend
/// owns that memory for the whole time and never borrows it. `Sends` owns the message headers,
/// addresses, copied frames and spans of sends, `Receives` owns the receive buffers, and `Files`
/// owns the spans of file transfers. A span keeps its region alive.
///
/// When the backend is dropped on its own thread, it retires its agents, waits until nothing is in
/// flight, and then frees the memory. When it is dropped on another thread or during a panic, it
/// closes the ring, sockets and files and leaks the in-flight memory, because a closed ring may
/// still write to it. The backend is not `Send`:
///
/// ```compile_fail,E0277
/// fn moves<T: Send>() {}
/// moves::<taranis_runtime::io::uring::RingBackend>();
/// ```
pub struct RingBackend {
    names: RegionMapper,
    blocking_ops: BlockingOpLink,
    agents: Vec<AgentIo>,
    shared: ManuallyDrop<SharedWithKernel>,
    work: IoWork,
    /// The start of the next round of receives. It rotates, so that no agent starves the
    /// others.
    first: usize,
    /// Whether the thread's waker is attached, so that other threads can end a park.
    has_waker: bool,
    clocks: Clocks,
    busy_poll: BusyPoll,
    /// The watched descriptors. Each has a poll on the ring whose end has not been handled.
    watches: Watches,
}

/// The ring, and all memory that the kernel may touch.
struct SharedWithKernel {
    ring: Ring,
    sends: Sends,
    receives: Receives,
    files: Files,
}

type AgentIo = agent_io::AgentIo<AgentSockets, AgentFiles>;

impl RingBackend {
    /// Creates the backend and binds `ring` to the calling thread. If `blocking_ops` is `None`, blocking
    /// operations are performed inline.
    ///
    /// # Errors
    /// Fails if the kernel refuses to enable the ring.
    pub fn new(
        ring: DormantRing,
        names: RegionMapper,
        blocking_ops: Option<BlockingOpCounter>,
    ) -> std::io::Result<Self> {
        let files = Files::new(ring.sizes.transfers, FlushLink::new(blocking_ops.as_ref()));
        let ring = Ring::start(ring)?;
        let capacity = ring.round_capacity();
        Ok(Self {
            names,
            blocking_ops: BlockingOpLink::new(blocking_ops),
            agents: Vec::new(),
            shared: ManuallyDrop::new(SharedWithKernel {
                ring,
                sends: Sends::new(capacity),
                receives: Receives::new(capacity),
                files,
            }),
            work: IoWork::default(),
            first: 0,
            has_waker: false,
            clocks: Clocks::new(),
            busy_poll: BusyPoll::default(),
            watches: Watches::default(),
        })
    }

    /// Makes receives and waits poll the network card's queues.
    pub(super) fn busy_polling(mut self, busy_poll: BusyPoll) -> Self {
        busy_poll.apply("io_uring waits", |micros| {
            self.shared.ring.busy_poll(micros)
        });
        self.busy_poll = busy_poll;
        self
    }

    /// Reaps the ring's completions, and passes datagrams and file transfers to their agents.
    fn settle(&mut self) {
        let (agents, work) = (&mut self.agents, &mut self.work);
        let shared = &mut *self.shared;
        let ring = &mut shared.ring;
        ring.reap();
        if !ring.arrivals.is_empty() {
            post_arrivals(ring, agents, &mut shared.receives, work);
        }
        // This follows the arrivals, so that no later receive overtakes them.
        for ((agent, socket), result) in ring.ended_polls.drain(..) {
            if let Some(io) = agents.iter_mut().find(|io| io.agent == agent) {
                io.sockets.on_poll_ended(socket, result, &mut io.inbox);
            }
        }
        shared.files.settle(ring, work, &mut |ticket, outcome| {
            post(agents, ticket, outcome);
        });
        if !ring.watched.is_empty() {
            self.post_watched();
        }
    }

    /// Passes the events of watched descriptors to their agents, and renews the polls that have ended.
    fn post_watched(&mut self) {
        let ring = &mut self.shared.ring;
        for at in 0..ring.watched.len() {
            let (index, result, has_ended) = ring.watched[at];
            let Some(watch) = self.watches.get(index) else {
                continue;
            };
            let (ticket, mut outcome) = (watch.ticket, Outcome::Done);
            if has_ended && result < 0 {
                outcome = Outcome::Failed(IoFailure { errno: -result });
                self.watches.remove(index);
            } else if has_ended {
                ring.watch(watch.fd(), index);
            }
            post(&mut self.agents, ticket, outcome);
        }
        ring.watched.clear();
    }

    #[cold]
    fn change_watches(&mut self, changes: &mut Vec<WatchOp>) {
        for change in changes.drain(..) {
            match change {
                WatchOp::Add(watch) => self.shared.ring.watch(watch.fd(), self.watches.add(watch)),
                WatchOp::Remove(ticket) => _ = self.unwatch(self.watches.index_of(ticket)),
            }
        }
    }

    /// Ends the watch with this index, and returns whether there was one.
    fn unwatch(&mut self, index: Option<u32>) -> bool {
        let Some(index) = index else { return false };
        self.shared.ring.unwatch(index);
        let (watch, outside) = (self.watches.remove(index), &self.shared.ring.outside);
        watch.map(|it| outside.remove_watch(it.fd())).is_some()
    }

    /// Closes an agent's sockets and files. Its last queued writes still happen.
    fn close_agent(&mut self, at: usize) {
        let mut gone = self.agents.remove(at);
        while self.unwatch(self.watches.any_of(gone.agent)) {}
        let shared = &mut *self.shared;
        gone.inbox.recycle(shared.receives.pool());
        let ring = &mut shared.ring;
        gone.sockets.close_all(ring);
        shared.files.orphan(gone.files, ring, &mut self.work);
    }

    /// Closes everything, and returns when nothing is in flight.
    fn finish(&mut self) {
        while !self.agents.is_empty() {
            self.close_agent(0);
        }
        self.settle();
        while self.shared.ring.has_transfers() {
            self.shared.ring.wait(LONGEST_PARK_NS);
            self.settle();
        }
        self.shared.ring.drain();
    }

    /// Receives on the unarmed sockets. The receives are submitted as one batch ("round") if they fit into
    /// the ring, and as several otherwise.
    fn receive(&mut self) {
        if self.agents.iter().all(|io| io.sockets.unarmed.is_empty()) {
            return;
        }
        let (first, count) = (self.first, self.agents.len());
        for at in (0..count).map(|step| (first + step) % count) {
            // A socket that has been served goes to the back, so that none starves.
            for _ in 0..self.agents[at].sockets.unarmed.len() {
                if !self.ask(at, self.agents[at].sockets.unarmed[0].into()) {
                    break;
                }
                self.agents[at].sockets.unarmed.rotate_left(1);
            }
        }
        self.finish_receives();
        self.first = first.wrapping_add(1);
        if !self.busy_poll.tries_all_sockets() {
            for io in &mut self.agents {
                io.sockets.arm_emptied(&mut self.shared.ring);
            }
        }
        self.shared.ring.flush();
        self.settle();
    }

    /// Replaces the provided buffers that the kernel has used, unless that could take an agent
    /// beyond its limit of receives.
    fn provide_buffers(&mut self) {
        let SharedWithKernel { ring, receives, .. } = &mut *self.shared;
        let has_room = |io: &AgentIo| io.inbox.receives() + PROVIDED_BUFFERS <= RECEIVES_PER_AGENT;
        if let Some(provided) = &mut ring.provided
            && !provided.is_full()
            && self.agents.iter().all(has_room)
        {
            provided.refill(receives.pool());
        }
    }

    /// Makes every datagram end a wait. Returns the longest duration of that wait, or `None` if I/O has
    /// arrived already.
    fn arm_sockets(&mut self, max_ns: u64) -> Option<u64> {
        self.settle();
        if self.has_deliveries() {
            return None;
        }
        self.provide_buffers();
        let mut all_end_it = self.has_waker;
        for io in &mut self.agents {
            all_end_it &= io.sockets.arm(&mut self.shared.ring);
        }
        let is_quiet = self.blocking_ops.is_idle()
            && self.shared.files.is_quiet()
            && (all_end_it || self.agents.iter().all(|io| !io.sockets.has_receivers()));
        Some(park_ns(max_ns, is_quiet))
    }

    /// Queues receives on one socket, within the limits for one duty cycle. Returns `false` if the
    /// agent has reached those limits.
    fn ask(&mut self, at: usize, slot: usize) -> bool {
        let (count, target) = self.agents[at].sockets.receives(slot, self.first);
        for _ in 0..count {
            if !self.may_ask(at) {
                self.finish_receives();
                if !self.may_ask(at) {
                    return false;
                }
            }
            self.agents[at].sockets.pending_receives += 1;
            let SharedWithKernel { ring, receives, .. } = &mut *self.shared;
            receives.ask(at, slot, target, ring);
        }
        true
    }

    fn may_ask(&self, at: usize) -> bool {
        let io = &self.agents[at];
        io.inbox.receives() + io.sockets.pending_receives < RECEIVES_PER_AGENT
            && self.shared.receives.has_room()
    }

    fn finish_receives(&mut self) {
        let (agents, work) = (&mut self.agents, &mut self.work);
        let SharedWithKernel { ring, receives, .. } = &mut *self.shared;
        if receives.is_empty() {
            return;
        }
        receives.finish(ring, |pending, result, message| {
            // An error means that the socket is empty, or that the peer's host rejected an earlier
            // send. The socket stays usable.
            let io = &mut agents[pending.agent];
            let (Ok(len), Ok((from, segment))) = (usize::try_from(result), message.arrived())
            else {
                io.sockets.on_receive(pending.slot, result, &mut io.inbox);
                return Some(pending.buffer);
            };
            let Some(socket) = io.sockets.filled(pending.slot) else {
                return Some(pending.buffer);
            };
            work.receives += 1;
            work.ring_receives += 1;
            io.inbox.push_datagram(Received {
                socket,
                from,
                buffer: pending.buffer,
                payload: 0..len,
                segment,
                arrived_ns: message.arrived_ns(),
            });
            None
        });
        for io in agents {
            io.sockets.pending_receives = 0;
        }
    }
}

impl Backend for RingBackend {
    fn kind(&self) -> &'static str {
        "io_uring"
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
        let (io, work) = (&mut self.agents[at], &mut self.work);
        let SharedWithKernel {
            ring, sends, files, ..
        } = &mut *self.shared;
        if !queues.files.is_empty() {
            let mut post = |ticket, outcome| io.inbox.push_completion(ticket, outcome);
            files.perform(&mut queues.files, &mut io.files, ring, work, &mut post);
        }
        if !queues.net.is_empty() {
            self.busy_poll.apply_to_adopted(&queues.net);
            io.sockets.perform(queues, sends, ring, &mut io.inbox, work);
        }
        ring.flush();
        self.settle();
        self.blocking_ops
            .submit(&mut queues.blocking_ops.staged, &mut self.agents);
    }

    fn collect(&mut self) {
        self.blocking_ops.turn(&mut self.agents);
        self.provide_buffers();
        // The kernel defers multishot receives until the thread enters the ring.
        self.shared.ring.flush();
        self.settle();
        self.receive();
    }

    /// The kernel completes a synced write on a worker that is bound to this core. Its scheduler lets
    /// a spinning thread finish its time slice first, which takes milliseconds.
    fn on_idle(&mut self) {
        if self.shared.files.has_synced_write() {
            self.work.system_calls += 1;
            thread::yield_now();
        }
    }

    fn deliver(&mut self, queues: &mut IoQueues) {
        let at = index_of(&mut self.agents, queues);
        let io = &mut self.agents[at];
        if queues.mail.is_empty() && io.inbox.is_empty() {
            return;
        }
        queues.mail.recycle(self.shared.receives.pool());
        io.deliver(queues);
    }

    fn has_deliveries(&self) -> bool {
        self.agents.iter().any(|io| !io.inbox.is_empty())
    }

    fn has_ended(&self, queues: &IoQueues) -> bool {
        let mut agents = self.agents.iter();
        agents.any(|io| io.agent == queues.agent && !io.inbox.is_empty())
    }

    fn retire(&mut self, mut queues: IoQueues) {
        queues.mail.recycle(self.shared.receives.pool());
        if let Some(at) = self.agents.iter().position(|io| io.agent == queues.agent) {
            self.close_agent(at);
        }
    }

    fn park(&mut self, max_ns: u64) {
        let Some(wait_ns) = self.arm_sockets(max_ns) else {
            return;
        };
        let ring = &mut self.shared.ring;
        ring.arm_wakers();
        ring.wait(wait_ns);
        self.work.parks += 1;
    }

    fn signal_through(&mut self, descriptor: &Arc<WakeDescriptor>) -> std::io::Result<()> {
        let ring = &mut self.shared.ring;
        ring.signal_through(descriptor)?;
        for socket in self.agents.iter().flat_map(|io| io.sockets.receivers()) {
            ring.outside.add_socket(socket.as_raw_fd());
        }
        for watch in self.watches.iter() {
            ring.outside.add_watch(watch.fd());
        }
        Ok(())
    }

    /// The caller watches the wakers itself, so they get no polls here.
    fn prepare_to_wait(&mut self, max_ns: u64) -> u64 {
        let wait_ns = self.arm_sockets(max_ns);
        let ring = &mut self.shared.ring;
        // The kernel signals new deferred work only if it has none, so this must run what it has.
        ring.flush();
        wait_ns.filter(|_| !ring.has_completions()).unwrap_or(0)
    }

    fn hear(&mut self, waker: &Rc<Waker>) -> bool {
        let Some(fd) = waker.descriptor() else {
            return false;
        };
        self.shared.ring.hear(fd);
        if let Some(fd) = waker.gate_descriptor() {
            self.shared.ring.hear(fd);
        }
        self.shared.files.set_waker(waker);
        self.blocking_ops.set_waker(waker);
        self.has_waker = true;
        true
    }

    fn work(&self) -> IoWork {
        let ring = &self.shared.ring;
        IoWork {
            system_calls: self.work.system_calls + ring.calls,
            ring_entries: ring.entries,
            ..self.work
        }
    }
}

impl Drop for RingBackend {
    fn drop(&mut self) {
        let ring = &self.shared.ring;
        let may_finish = ring.is_here() && !ring.is_in_round() && !thread::panicking();
        // `finish` panics if the kernel no longer accepts the ring.
        let is_finished = may_finish && catch_unwind(AssertUnwindSafe(|| self.finish())).is_ok();
        // SAFETY: taken once, here, and not used afterwards.
        let shared = unsafe { ManuallyDrop::take(&mut self.shared) };
        if is_finished {
            return;
        }
        let SharedWithKernel {
            ring,
            sends,
            receives,
            files,
        } = shared;
        if ring.is_in_round() {
            mem::forget((sends, receives));
        }
        drop(ring);
        files.abandon();
    }
}

/// Passes the datagrams of multishot receives to their agents. It drops those of closed sockets.
fn post_arrivals(
    ring: &mut Ring,
    agents: &mut [AgentIo],
    receives: &mut Receives,
    work: &mut IoWork,
) {
    let Some(provided) = &mut ring.provided else {
        return;
    };
    for (agent, socket, buffer) in ring.arrivals.drain(..) {
        let owner = agents
            .iter_mut()
            .find(|io| io.agent == agent && io.sockets.holds(socket));
        match (provided.take(buffer, socket), owner) {
            (Ok(received), Some(io)) => {
                work.receives += 1;
                work.ring_receives += 1;
                io.inbox.push_datagram(received);
            }
            (Ok(Received { buffer, .. }) | Err(buffer), _) => receives.pool().push(buffer),
        }
    }
}
