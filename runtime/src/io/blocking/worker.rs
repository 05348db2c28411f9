//! The worker agent (`BlockingWorker`) that performs blocking operations for agents on other
//! threads.

use std::sync::{Arc, Weak};

use crossbeam_channel::{Receiver, Sender, never, unbounded};

use super::{BlockingOp, filling::PartialRegion, perform};
use crate::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    io::{
        completions::Outcome, flushes::Request as FlushRequest, socket::IoFailure, ticket::Ticket,
    },
    scheduler::Probe,
    wakers::WakeTarget,
};

/// How long a bind to an address in use is retried, and the interval between retries.
///
/// The kernel tears down a killed process's `io_uring` instance only after the process is gone, and
/// closes its sockets after that, within about 40 ms on a busy machine. A process that is restarted
/// immediately would otherwise find its own port taken. The limit is far below any timeout that a
/// delayed bind could affect.
pub(crate) const ADDRESS_IN_USE_NS: i64 = 200_000_000;
pub(crate) const LOOK_AGAIN_NS: i64 = 2_000_000;

/// An agent that performs blocking operations, one per duty cycle and in request order. It
/// corresponds to Aeron's native resource agent (spec 01 §13.5).
///
/// Retrying a bind to an address in use does not delay other operations. Nor does creating a large
/// shared-memory file, which is populated in chunks between them. A DNS lookup can take many
/// seconds and does delay them, so give lookups their own worker
/// ([`BlockingOpCounter::with_resolver`]) if a thread is available.
///
/// When a worker stops, its pending operations go back to the requesting threads, which perform
/// them inline from then on, because those threads need them for an orderly shutdown. A DNS worker
/// fails its pending lookups instead, because shutdown needs no addresses and must not wait for a
/// DNS server.
#[derive(Debug)]
pub struct BlockingWorker {
    name: &'static str,
    is_resolver: bool,
    requests: Arc<Receiver<Request>>,
    wake_target: WakeTarget,
    binds: Vec<PendingBind>,
    fillings: Vec<(Request, PartialRegion)>,
}

/// The handle with which a thread's backend sends requests to a [`BlockingWorker`], and to the
/// optional DNS and fsync workers.
#[derive(Clone, Debug)]
pub struct BlockingOpCounter {
    pub(super) blocking_ops: Address,
    /// The worker for DNS lookups.
    pub(super) lookups: Address,
    /// The DNS worker's request queue, if lookups have their own worker. The reference is weak, so
    /// that senders notice when the last worker has stopped.
    pub(super) resolver: Weak<Receiver<Request>>,
    /// The fsync worker's request queue and wake target, if there is such a worker.
    pub(in crate::io) flushes: Option<(Sender<FlushRequest>, WakeTarget)>,
}

/// A worker's request queue, and the handle with which a sender wakes the worker's thread.
#[derive(Clone, Debug)]
pub(super) struct Address {
    pub(super) requests: Sender<Request>,
    pub(super) wake_target: WakeTarget,
}

/// A pending blocking operation. If it is dropped unperformed, it is returned to the requester.
#[derive(Debug)]
pub(super) struct Request {
    ticket: Ticket,
    /// The operation, or `None` once it has been performed.
    blocking_op: Option<BlockingOp>,
    reply: Sender<Reply>,
}

#[derive(Debug)]
pub(super) enum Reply {
    Done(Ticket, Outcome),
    Undone(Ticket, BlockingOp),
}

/// A bind that is being retried because its address was in use.
#[derive(Debug)]
struct PendingBind {
    request: Request,
    again_ns: i64,
    until_ns: i64,
}

impl BlockingWorker {
    /// Creates the worker, and the handle with which backends send it requests.
    pub fn new() -> (Self, BlockingOpCounter) {
        let (queues, blocking_ops) = Self::named("aeron-md-nra");
        let lookups = blocking_ops.clone();
        let counter = BlockingOpCounter {
            blocking_ops,
            lookups,
            resolver: Weak::new(),
            flushes: None,
        };
        (queues, counter)
    }

    pub(super) fn named(name: &'static str) -> (Self, Address) {
        // Requests and replies are bounded by each agent's limit of outstanding operations.
        let (sender, requests) = unbounded();
        let queues = Self {
            name,
            is_resolver: false,
            requests: Arc::new(requests),
            wake_target: WakeTarget::default(),
            binds: Vec::new(),
            fillings: Vec::new(),
        };
        let address = Address {
            requests: sender,
            wake_target: queues.wake_target.clone(),
        };
        (queues, address)
    }

    /// Retries the due binds, performs the next request and populates one chunk of shared memory.
    /// Returns the work count.
    pub(super) fn turn(&mut self, now_ns: i64) -> usize {
        let mut work = 0;
        self.binds.retain_mut(|bind| {
            if now_ns < bind.again_ns {
                return true;
            }
            bind.again_ns = now_ns + LOOK_AGAIN_NS;
            let is_done = bind.request.perform(now_ns >= bind.until_ns);
            work += usize::from(is_done);
            !is_done
        });
        if let Ok(mut request) = self.requests.try_recv() {
            work += 1;
            if let Some(filling) = request.blocking_op.as_ref().and_then(PartialRegion::begin) {
                self.fillings.push((request, filling));
            } else if !request.perform(false) {
                self.binds.push(PendingBind {
                    request,
                    again_ns: now_ns + LOOK_AGAIN_NS,
                    until_ns: now_ns + ADDRESS_IN_USE_NS,
                });
            }
        }
        work + self.fill()
    }

    /// Populates one chunk of the shared-memory file that is closest to completion.
    fn fill(&mut self) -> usize {
        let all = self.fillings.iter_mut().map(|(_, one)| one).enumerate();
        let Some((at, filling)) = all.min_by_key(|(_, one)| one.left()) else {
            return 0;
        };
        let outcome = match filling.populate_next() {
            Ok(None) => return 1,
            Ok(Some(region)) => Outcome::Region(region),
            Err(error) => Outcome::Failed(error.into()),
        };
        self.fillings.remove(at).0.end(outcome);
        1
    }
}

impl BlockingOpCounter {
    /// Adds a separate worker for DNS lookups, so that a slow lookup does not delay operations on
    /// files and sockets.
    #[must_use]
    pub fn with_resolver(self) -> (BlockingWorker, Self) {
        let (mut queues, lookups) = BlockingWorker::named("name-resolver");
        queues.is_resolver = true;
        let resolver = Arc::downgrade(&queues.requests);
        (
            queues,
            Self {
                lookups,
                resolver,
                ..self
            },
        )
    }

    /// Creates a spare DNS worker, which takes queued lookups while the first DNS worker waits for
    /// an answer. Returns `None` if there is no DNS worker yet. Run it on its own thread, with a
    /// sleeping idle strategy. It is woken only while several lookups are outstanding.
    pub fn spare_resolver(&self) -> Option<BlockingWorker> {
        Some(BlockingWorker {
            is_resolver: true,
            requests: self.resolver.upgrade()?,
            ..BlockingWorker::named("spare-resolver").0
        })
    }
}

impl Agent for BlockingWorker {
    fn name(&self) -> &str {
        self.name
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.wake_target.take(cycle.waker_registry);
        Ok(())
    }

    fn has_work(&mut self, _probe: Probe) -> bool {
        !self.requests.is_empty() || !self.fillings.is_empty()
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let work = self.turn(cycle.now.mono_ns);
        if let Some(again_ns) = self.binds.iter().map(|bind| bind.again_ns).min() {
            cycle.wake.at(again_ns);
        }
        Ok(WorkStatus::Worked(work))
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if self.is_resolver {
            self.requests.try_iter().for_each(Request::refuse);
            return Ok(WorkStatus::Finished);
        }
        // Perform the remaining requests before closing. A request cannot be handed back to a
        // thread that has already ended, so it would be lost.
        Ok(match self.turn(cycle.now.mono_ns) {
            0 => WorkStatus::Finished,
            work => WorkStatus::Worked(work),
        })
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        // Disconnect the request queue now, because a closed worker is not dropped until the other
        // agents on its thread have ended.
        self.requests = Arc::new(never());
        self.binds.clear();
        self.fillings.clear();
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::MAY_BE_LEFT
            .only_if(self.is_resolver)
            .and(AgentProfile::ONLY_SERVES)
    }
}

impl Request {
    pub(super) fn new(ticket: Ticket, blocking_op: BlockingOp, reply: &Sender<Reply>) -> Self {
        Self {
            ticket,
            blocking_op: Some(blocking_op),
            reply: reply.clone(),
        }
    }

    /// Performs the operation and sends the reply. Returns `false` if a bind found its address in
    /// use and should be retried, which never happens with `is_last`.
    fn perform(&mut self, is_last: bool) -> bool {
        let Some(blocking_op) = self.blocking_op.take() else {
            return true;
        };
        let bind = matches!(blocking_op, BlockingOp::Bind { .. }).then(|| blocking_op.clone());
        let outcome = perform(blocking_op);
        if bind.is_some() && !is_last && is_in_use(&outcome) {
            self.blocking_op = bind;
            return false;
        }
        self.send_reply(Reply::Done(self.ticket, outcome));
        true
    }

    /// Fails the request with `ECANCELED`.
    fn refuse(self) {
        let errno = libc::ECANCELED;
        self.end(Outcome::Failed(IoFailure { errno }));
    }

    fn end(mut self, outcome: Outcome) {
        if self.blocking_op.take().is_some() {
            self.send_reply(Reply::Done(self.ticket, outcome));
        }
    }

    fn send_reply(&self, reply: Reply) {
        // If the requesting thread has ended, the reply is dropped.
        let _ = self.reply.send(reply);
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if let Some(blocking_op) = self.blocking_op.take() {
            self.send_reply(Reply::Undone(self.ticket, blocking_op));
        }
    }
}

fn is_in_use(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Failed(failure) if failure.errno == libc::EADDRINUSE)
}

#[cfg(test)]
mod tests {
    use std::{
        net::{Ipv4Addr, SocketAddr},
        os::unix::fs::MetadataExt,
    };

    use super::*;
    use crate::{
        clock::Now,
        cycle::Rng,
        io::{
            AgentId, SocketOptions, SocketToken,
            blocking::filling::PIECE,
            plain::bind::bind,
            queues::IoQueues,
            ticket::{Lane, Tickets},
        },
        mem::{Pages, RegionMapper},
        testing::FreshDir,
    };

    /// Sends operations to a worker, and returns the receiver for its replies.
    fn ask<const N: usize>(queues: &Address, blocking_ops: [BlockingOp; N]) -> Receiver<Reply> {
        let (reply, replies) = unbounded();
        let mut tickets = Tickets::of(AgentId::default(), Lane::BlockingOps);
        for blocking_op in blocking_ops {
            queues
                .requests
                .send(Request::new(tickets.issue(), blocking_op, &reply))
                .unwrap();
        }
        replies
    }

    fn look_up() -> BlockingOp {
        let host = "localhost".to_owned();
        BlockingOp::Resolve { host }
    }

    /// Returns a worker with a pending bind to an address that another socket holds.
    fn with_address_in_use() -> (BlockingWorker, SocketToken, Receiver<Reply>) {
        let options = SocketOptions::UNICAST;
        let held = bind((Ipv4Addr::LOCALHOST, 0).into(), &options).unwrap();
        let (mut queues, counter) = BlockingWorker::new();
        let local = held.local_address();
        let replies = ask(
            &counter.blocking_ops,
            [BlockingOp::Bind { local, options }, look_up()],
        );
        assert_eq!([queues.turn(0), queues.turn(0), queues.turn(0)], [1, 1, 0]);
        let Ok(Reply::Done(_, Outcome::Addresses(_))) = replies.try_recv() else {
            panic!("the operation after the bind has completed");
        };
        (queues, held, replies)
    }

    /// Shutdown needs no addresses, and an unresponsive DNS server would take many seconds per
    /// lookup.
    #[test]
    fn a_closing_resolver_sends_no_dns_queries() {
        let (mut resolver, counter) = BlockingWorker::new().1.with_resolver();
        let replies = ask(&counter.lookups, [look_up(), look_up()]);
        let mut queues = IoQueues::of(AgentId::default(), RegionMapper::of_files(), Rng::new());
        let mut cycle = queues.cycle(Now::read(), None);
        while resolver.close_work(&mut cycle).unwrap() != WorkStatus::Finished {}
        for _ in 0..2 {
            let reply = replies.try_recv().unwrap();
            assert!(
                matches!(reply, Reply::Done(_, Outcome::Failed(_))),
                "{reply:?}"
            );
        }
    }

    fn bound_to(reply: &Reply) -> Result<SocketAddr, i32> {
        match reply {
            Reply::Done(_, Outcome::Socket(token)) => Ok(token.local_address()),
            Reply::Done(_, Outcome::Failed(failure)) => Err(failure.errno),
            other => panic!("{other:?} for a bind"),
        }
    }

    /// A killed process that used `io_uring` keeps its address bound for a moment. A bind must wait
    /// for the address without delaying other operations.
    #[test]
    fn a_bind_waits_for_an_address_in_use_without_blocking_other_operations() {
        let (mut queues, held, replies) = with_address_in_use();
        assert_eq!(queues.turn(LOOK_AGAIN_NS), 0);
        let address = held.local_address();
        drop(held);
        assert_eq!(
            queues.turn(2 * LOOK_AGAIN_NS - 1),
            0,
            "looked at now and then"
        );
        assert_eq!(queues.turn(2 * LOOK_AGAIN_NS), 1);
        assert_eq!(bound_to(&replies.try_recv().unwrap()), Ok(address));
    }

    #[test]
    fn a_bind_to_an_address_that_stays_in_use_fails_in_time() {
        let (mut queues, _held, replies) = with_address_in_use();
        assert_eq!(queues.turn(ADDRESS_IN_USE_NS - 1), 0);
        assert!(replies.is_empty());
        assert_eq!(queues.turn(ADDRESS_IN_USE_NS - 1 + LOOK_AGAIN_NS), 1);
        let reply = replies.try_recv().unwrap();
        assert_eq!(bound_to(&reply), Err(libc::EADDRINUSE));
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn smaller_shared_memory_is_created_while_a_large_one_is_being_populated() {
        let directory = FreshDir::in_shm("filling");
        let (mut queues, counter) = BlockingWorker::new();
        let lengths = [8 * PIECE + 4_096, 4_096, 3 * PIECE];
        let path = |len: usize| directory.path().join(len.to_string());
        let create = |len| BlockingOp::CreateShared {
            path: path(len),
            len,
            pages: Pages::Populated,
        };
        let replies = ask(&counter.blocking_ops, lengths.map(create));
        let mut made = Vec::new();
        while queues.turn(0) > 0 {
            while let Ok(Reply::Done(_, Outcome::Region(region))) = replies.try_recv() {
                let blocks = std::fs::metadata(path(region.len())).unwrap().blocks();
                assert!(blocks * 512 >= region.len() as u64);
                made.push(region.len());
            }
        }
        assert_eq!(made, [lengths[1], lengths[2], lengths[0]]);
    }

    #[test]
    fn a_spare_resolver_takes_lookups_while_the_first_is_busy() {
        let (_queues, counter) = BlockingWorker::new();
        assert!(counter.spare_resolver().is_none());
        let (busy, counter) = counter.with_resolver();
        let mut spare = counter.spare_resolver().unwrap();
        let replies = ask(&counter.lookups, [look_up(), look_up()]);
        spare.turn(0);
        assert!(matches!(
            replies.try_recv(),
            Ok(Reply::Done(_, Outcome::Addresses(_)))
        ));
        drop((busy, spare));
        assert!(matches!(replies.try_recv(), Ok(Reply::Undone(..))));
    }
}
