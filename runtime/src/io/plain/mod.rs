//! The plain I/O backend, which makes one system call per operation.
//!
//! It is the fallback when `io_uring` is unavailable. Containers block `io_uring` by default, so
//! this backend is used in production.

pub(crate) mod bind;
pub(crate) mod datagram;
pub(crate) mod files;
pub(crate) mod net;
mod watch;

use std::rc::Rc;

use self::{
    files::AgentFiles,
    net::{AgentSockets, slots},
    watch::{Poller, Readiness},
};
use super::{
    backend::{Asking, Backend, IoWork, park_ns},
    blocking::{BlockingOpCounter, BlockingOpLink},
    busy_poll::BusyPoll,
    completions::{CompletionQueue, Outcome, RECEIVE_BUFFER_BYTES, ReceiveBuffer},
    flushes::FlushLink,
    queues::IoQueues,
    ticket::{AgentId, Ticket},
};
use crate::{
    clock::{Clocks, Now},
    mem::RegionMapper,
    wakers::Waker,
};

/// The number of receive buffers per thread, which bounds the receives in all of its agents'
/// completion queues.
pub(crate) const RECEIVE_BUFFERS: usize = 256;

/// The backend that uses plain system calls. It performs sends and file operations after each
/// agent's duty cycle, and receives at the start of each loop iteration.
pub struct PlainBackend {
    names: RegionMapper,
    blocking_ops: BlockingOpLink,
    blocking_ops_under_way: usize,
    flushes: FlushLink,
    agents: Vec<AgentIo>,
    pool: Vec<ReceiveBuffer>,
    watch: Poller,
    work: IoWork,
    /// The loop iteration count. It rotates the start of each round of receives, so that no socket
    /// starves the others.
    first: usize,
    /// Whether the thread's waker is attached, so that other threads can end a park.
    has_waker: bool,
    clocks: Clocks,
    busy_poll: BusyPoll,
}

/// The backend's state for one agent.
pub(crate) struct AgentIo {
    agent: AgentId,
    inbox: CompletionQueue,
    blocking_ops_ended: usize,
    sockets: AgentSockets,
    files: AgentFiles,
}

impl PlainBackend {
    /// Creates a backend for the calling thread. If `blocking_ops` is `None`, blocking operations are
    /// performed inline.
    pub fn new(names: RegionMapper, blocking_ops: Option<BlockingOpCounter>) -> Self {
        let pool = (0..RECEIVE_BUFFERS)
            .map(|_| vec![0; RECEIVE_BUFFER_BYTES].into_boxed_slice())
            .collect();
        Self {
            names,
            flushes: FlushLink::new(blocking_ops.as_ref()),
            blocking_ops: BlockingOpLink::new(blocking_ops),
            blocking_ops_under_way: 0,
            agents: Vec::new(),
            pool,
            watch: Poller::new(),
            work: IoWork::default(),
            first: 0,
            has_waker: false,
            clocks: Clocks::new(),
            busy_poll: BusyPoll::default(),
        }
    }

    /// Sets how the backend finds out which sockets have datagrams.
    #[must_use]
    pub fn asking(mut self, asking: Asking) -> Self {
        self.watch.asking = asking;
        self
    }

    /// Makes receives poll the network card's queues.
    pub(super) fn busy_polling(self, busy_poll: BusyPoll) -> Self {
        Self { busy_poll, ..self }
    }

    fn agent(&mut self, agent: AgentId) -> usize {
        if let Some(at) = self.agents.iter().position(|io| io.agent == agent) {
            return at;
        }
        self.agents.push(AgentIo {
            agent,
            inbox: CompletionQueue::default(),
            blocking_ops_ended: 0,
            sockets: AgentSockets::default(),
            files: AgentFiles::default(),
        });
        self.agents.len() - 1
    }

    fn blocking_ops_turn(&mut self) {
        self.blocking_ops.turn(|ticket, outcome| {
            self.blocking_ops_under_way -= 1;
            if let Some(io) = post(&mut self.agents, ticket, outcome) {
                io.blocking_ops_ended += 1;
            }
        });
    }

    fn flushes_turn(&mut self) {
        self.flushes.turn(|ticket, outcome| {
            post(&mut self.agents, ticket, outcome);
        });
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
            let which = (slot, self.first);
            io.sockets.receive_on(which, inbox, pool, &mut self.work);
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
        let at = self.agent(queues.agent);
        let io = &mut self.agents[at];
        self.busy_poll.apply_to_adopted(&queues.net);
        let net = (queues.agent.slot, &mut queues.net);
        let (watch, work) = (&mut self.watch, &mut self.work);
        io.sockets.perform(net, &mut io.inbox, watch, work);
        io.files.perform(
            &mut queues.files,
            &mut self.flushes,
            &mut io.inbox,
            &mut self.work,
        );
        if !queues.blocking_ops.is_empty() {
            self.blocking_ops_under_way += queues.blocking_ops.staged.len();
            self.blocking_ops.take(&mut queues.blocking_ops.staged);
            // Send the blocking operations to their worker now, because this may be the thread's
            // last duty cycle.
            self.blocking_ops_turn();
        }
    }

    fn collect(&mut self) {
        self.blocking_ops_turn();
        self.flushes_turn();
        match self.watch.look(&mut self.work) {
            Readiness::Unknown => self.receive(),
            Readiness::Ready(count) => (0..count).for_each(|at| self.receive_on(at)),
        }
        self.first = self.first.wrapping_add(1);
    }

    fn collect_before_park(&mut self) {
        if !self.watch.sees_all() {
            return self.collect();
        }
        self.blocking_ops_turn();
        self.flushes_turn();
        // Receive on the sockets that the last park found ready, unless they were already read.
        (0..self.watch.take_fresh()).for_each(|at| self.receive_on(at));
        self.first = self.first.wrapping_add(1);
    }

    fn deliver(&mut self, queues: &mut IoQueues) {
        queues.mail.recycle(&mut self.pool);
        let at = self.agent(queues.agent);
        let io = &mut self.agents[at];
        std::mem::swap(&mut queues.mail, &mut io.inbox);
        queues
            .blocking_ops
            .ended(std::mem::take(&mut io.blocking_ops_ended));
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
        gone.inbox.recycle(&mut self.pool);
        gone.sockets.close_all(&mut self.watch);
    }

    fn park(&mut self, max_ns: u64) {
        if self.has_deliveries() {
            return;
        }
        let all_end_it = self.watch.is_empty() || self.has_waker && self.watch.sees_all();
        let is_quiet = all_end_it && self.blocking_ops_under_way == 0 && self.flushes.is_idle();
        self.watch.wait(park_ns(max_ns, is_quiet), &mut self.work);
        self.work.parks += 1;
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

/// Adds an outcome to its agent's pending completions, or drops it if the agent has finished.
fn post(agents: &mut [AgentIo], ticket: Ticket, outcome: Outcome) -> Option<&mut AgentIo> {
    let io = agents.iter_mut().find(|io| io.agent == ticket.agent())?;
    io.inbox.push_completion(ticket, outcome);
    Some(io)
}
