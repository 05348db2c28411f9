//! An I/O backend's connection to the workers, the agents that perform blocking operations such as
//! opening files. It sends them requests and collects the results.

use std::{collections::VecDeque, rc::Rc, sync::Weak};

use crossbeam_channel::{Receiver, Sender, unbounded};

use super::{
    BlockingOp, LookupQueue,
    worker::{Address, BlockingOpCounter, BlockingWorker, Reply, Request},
};
use crate::{
    clock::Now,
    io::{
        agent_io::{AgentIo, post},
        completions::Outcome,
        ticket::Ticket,
    },
    wakers::Waker,
};

/// A backend's links to the blocking workers. DNS lookups use a separate link from all other
/// operations, even if one worker does both, so that neither link waits for the other's results.
#[derive(Debug)]
pub(crate) struct BlockingOpLink {
    blocking_ops: WorkerLink,
    lookups: WorkerLink,
    queue: LookupQueue,
    /// The queue that the DNS workers share. Each of them holds one strong reference.
    resolvers: Weak<Receiver<Request>>,
    /// The number of DNS workers when they were last counted.
    resolver_count: usize,
    /// The number of submitted operations that have no outcome yet.
    outstanding: usize,
}

/// The link to one worker.
#[derive(Debug)]
struct WorkerLink {
    address: Address,
    /// The worker itself, if the operations are performed inline on this thread.
    own: Option<BlockingWorker>,
    /// The requests that have not been sent to the worker yet.
    waiting: VecDeque<Request>,
    /// The number of sent requests that have no reply yet.
    under_way: usize,
    /// The requests that a stopping worker returned without performing them.
    undone: Vec<Request>,
    reply: Sender<Reply>,
    replies: Receiver<Reply>,
    /// This thread's waker, used to wake the worker after sending a request.
    waker: Option<Rc<Waker>>,
}

impl BlockingOpLink {
    /// Creates the links. Without a worker handle (`counter`), operations are performed inline on
    /// the calling thread.
    pub(crate) fn new(counter: Option<BlockingOpCounter>) -> Self {
        let resolvers = counter.as_ref().map(|it| it.resolver.clone());
        let (blocking_ops, lookups) = counter
            .map(|counter| (counter.blocking_ops, counter.lookups))
            .unzip();
        Self {
            blocking_ops: WorkerLink::new(blocking_ops),
            lookups: WorkerLink::new(lookups),
            queue: LookupQueue::default(),
            resolvers: resolvers.unwrap_or_default(),
            resolver_count: 0,
            outstanding: 0,
        }
    }

    /// Sets the waker with which the workers are woken.
    pub(crate) fn set_waker(&mut self, waker: &Rc<Waker>) {
        self.blocking_ops.waker = Some(Rc::clone(waker));
        self.lookups.waker = Some(Rc::clone(waker));
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.outstanding == 0
    }

    /// Takes the operations that an agent has queued, and sends them to their worker now, because
    /// this may be the thread's last duty cycle.
    pub(crate) fn submit<S, F>(
        &mut self,
        staged: &mut Vec<(Ticket, BlockingOp)>,
        agents: &mut [AgentIo<S, F>],
    ) {
        if staged.is_empty() {
            return;
        }
        self.outstanding += staged.len();
        for (ticket, blocking_op) in staged.drain(..) {
            if let BlockingOp::Resolve { host } = blocking_op {
                self.count_resolvers();
                self.queue.push(ticket, host);
            } else {
                self.blocking_ops.take(ticket, blocking_op);
            }
        }
        self.turn(agents);
    }

    /// Sends the queued requests, and posts each available result to its agent.
    pub(crate) fn turn<S, F>(&mut self, agents: &mut [AgentIo<S, F>]) {
        let mut ended = 0;
        self.exchange(|ticket, outcome| {
            ended += 1;
            if let Some(io) = post(agents, ticket, outcome) {
                io.blocking_ops_ended += 1;
            }
        });
        self.outstanding -= ended;
    }

    fn exchange(&mut self, mut deliver: impl FnMut(Ticket, Outcome)) {
        self.blocking_ops.turn(&mut deliver);
        if self.queue.is_empty() {
            return;
        }
        self.count_resolvers();
        // A lookup that ends frees a worker, which gets the next one before this thread parks.
        let mut has_ended = true;
        while std::mem::take(&mut has_ended) {
            let mut has_started = false;
            while let Some((id, lookup)) = self.queue.start(self.resolver_count.max(1)) {
                self.lookups.take(id, lookup);
                has_started = true;
            }
            self.lookups.turn(|id, outcome| {
                self.queue.finish(id, &outcome);
                has_ended = true;
            });
            // The first worker may be busy with an earlier lookup, so the spares must look too.
            if has_started
                && self.lookups.under_way > 1
                && let Some(waker) = &self.lookups.waker
            {
                waker.wake_helpers();
            }
        }
        while let Some((ticket, outcome)) = self.queue.next_answer() {
            deliver(ticket, outcome);
        }
    }

    /// Counts the DNS workers. The lookups that wait for them fail when the last one stops, because
    /// shutdown must not wait for a DNS server.
    fn count_resolvers(&mut self) {
        let before = std::mem::replace(&mut self.resolver_count, self.resolvers.strong_count());
        if before > 0 && self.resolver_count == 0 {
            self.queue.cancel_waiting();
        }
    }
}

impl WorkerLink {
    fn new(address: Option<Address>) -> Self {
        let (own, address) = address.map_or_else(inline_worker, |address| (None, address));
        let (reply, replies) = unbounded();
        Self {
            address,
            own,
            waiting: VecDeque::new(),
            under_way: 0,
            undone: Vec::new(),
            reply,
            replies,
            waker: None,
        }
    }

    fn take(&mut self, ticket: Ticket, blocking_op: BlockingOp) {
        self.waiting
            .push_back(Request::new(ticket, blocking_op, &self.reply));
    }

    fn turn(&mut self, mut deliver: impl FnMut(Ticket, Outcome)) {
        if self.waiting.is_empty() && self.under_way == 0 {
            return;
        }
        self.hand_over();
        if let Some(worker) = &mut self.own {
            let now_ns = Now::read().mono_ns;
            while worker.turn(now_ns) > 0 {}
        }
        for reply in self.replies.try_iter() {
            self.under_way -= 1;
            match reply {
                Reply::Done(ticket, outcome) => deliver(ticket, outcome),
                Reply::Undone(ticket, blocking_op) => {
                    let request = Request::new(ticket, blocking_op, &self.reply);
                    self.undone.push(request);
                }
            }
        }
        if self.under_way == 0 {
            for undone in self.undone.drain(..).rev() {
                self.waiting.push_front(undone);
            }
        }
    }

    fn hand_over(&mut self) {
        while let Some(request) = self.waiting.pop_front() {
            let Err(refused) = self.address.requests.send(request) else {
                self.under_way += 1;
                if let Some(waker) = &self.waker {
                    self.address.wake_target.notify(waker);
                }
                continue;
            };
            // The worker has stopped. It returns the requests that it has not performed, and those
            // must run before this one to keep the order.
            self.waiting.push_front(refused.into_inner());
            if self.under_way > 0 {
                return;
            }
            (self.own, self.address) = inline_worker();
        }
    }
}

fn inline_worker() -> (Option<BlockingWorker>, Address) {
    let (worker, address) = BlockingWorker::named("inline");
    (Some(worker), address)
}
