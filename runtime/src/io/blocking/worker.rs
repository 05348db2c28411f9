//! The worker agent (`BlockingWorker`) that performs blocking operations for agents on other threads.

use std::sync::{Arc, Weak};

use crossbeam_channel::{Receiver, Sender, never, unbounded};

use super::{BlockingOp, filling::Filling, perform};
use crate::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    io::{
        completions::Outcome, flushes::Request as FlushRequest, socket::IoFailure, ticket::Ticket,
    },
    wakers::WakeTarget,
};

/// How long an address in use is waited for, and how often it is looked at meanwhile: the kernel takes down a ring of a process
/// that was killed after that process is gone, and only then its sockets, within some 40 ms on a busy machine. Whoever starts the
/// process again at once meets its own past. It is far less than any time-out of those that such a bind may hold up.
pub(crate) const ADDRESS_IN_USE_NS: i64 = 200_000_000;
pub(crate) const LOOK_AGAIN_NS: i64 = 2_000_000;

/// Does chores, one per turn, in the order they were asked: Aeron's native resource agent (spec 01 §13.5).
///
/// A bind to an address in use delays nothing, nor does large shared memory, which gets its pages between other chores.
/// A name look-up may take many seconds, and delays the chores behind it: give look-ups
/// a desk of their own ([`BlockingOpCounter::with_resolver`]) wherever there is a thread for it. When a desk ends, what it has not done
/// goes back to the threads that asked, and they do their chores themselves from then on: without them, theirs would be no orderly
/// end. A desk for look-ups refuses what it has instead: an orderly end needs no name, and must not wait for a name server.
#[derive(Debug)]
pub struct BlockingWorker {
    name: &'static str,
    is_resolver: bool,
    is_spare: bool,
    requests: Arc<Receiver<Request>>,
    wake_target: WakeTarget,
    binds: Vec<PendingBind>,
    fillings: Vec<(Request, Filling)>,
}

/// What a thread's backend needs to reach a [`BlockingWorker`], or two.
#[derive(Clone, Debug)]
pub struct BlockingOpCounter {
    pub(super) chores: Address,
    /// For names to be resolved.
    pub(super) lookups: Address,
    /// Where those lie, if they have a desk of their own. Weak: who asks must learn when the last desk is gone.
    resolver: Weak<Receiver<Request>>,
    /// Where what waits for a disk is done, if anywhere.
    pub(in crate::io) flushes: Option<(Sender<FlushRequest>, WakeTarget)>,
}

/// Where a desk takes requests, and where it is woken.
#[derive(Clone, Debug)]
pub(super) struct Address {
    pub(super) requests: Sender<Request>,
    pub(super) wake_target: WakeTarget,
}

/// A chore on its way. Dropped undone, it goes back.
#[derive(Debug)]
pub(super) struct Request {
    ticket: Ticket,
    /// `None` when it is done.
    blocking_op: Option<BlockingOp>,
    reply: Sender<Reply>,
}

#[derive(Debug)]
pub(super) enum Reply {
    Done(Ticket, Outcome),
    Undone(Ticket, BlockingOp),
}

/// A bind to an address that was in use.
#[derive(Debug)]
struct PendingBind {
    request: Request,
    again_ns: i64,
    until_ns: i64,
}

impl BlockingWorker {
    /// The agent, and the counter at which backends leave their requests.
    pub fn new() -> (Self, BlockingOpCounter) {
        let (queues, chores) = Self::named("aeron-md-nra");
        let lookups = chores.clone();
        let counter = BlockingOpCounter {
            chores,
            lookups,
            resolver: Weak::new(),
            flushes: None,
        };
        (queues, counter)
    }

    pub(super) fn named(name: &'static str) -> (Self, Address) {
        // Bounded by what each agent may have under way, as the replies are.
        let (sender, requests) = unbounded();
        let queues = Self {
            name,
            is_resolver: false,
            is_spare: false,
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

    /// Does the next chore, and looks at addresses that were in use; returns how much was done.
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
            if let Some(filling) = request.blocking_op.as_ref().and_then(Filling::begin) {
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

    /// One piece of the shared memory that lacks least.
    fn fill(&mut self) -> usize {
        let all = self.fillings.iter_mut().map(|(_, one)| one).enumerate();
        let Some((at, filling)) = all.min_by_key(|(_, one)| one.left()) else {
            return 0;
        };
        let outcome = match filling.go_on() {
            Ok(None) => return 1,
            Ok(Some(region)) => Outcome::Region(region),
            Err(error) => Outcome::Failed(error.into()),
        };
        self.fillings.remove(at).0.end(outcome);
        1
    }
}

impl BlockingOpCounter {
    /// Lets another desk look up names: while it waits for an answer, files and sockets are made all the same.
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

    /// One more desk for names, which takes those that lie waiting while the first waits for an answer; `None` without a first. It is for
    /// a thread of its own that sleeps between its turns: nobody spends a system call on waking it.
    pub fn spare_resolver(&self) -> Option<BlockingWorker> {
        Some(BlockingWorker {
            is_resolver: true,
            is_spare: true,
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
        // Those of a thread that has ended can't go back.
        Ok(match self.turn(cycle.now.mono_ns) {
            0 => WorkStatus::Finished,
            work => WorkStatus::Worked(work),
        })
    }

    fn on_close(&mut self, _cycle: &mut Cycle<'_>) {
        // The agents before it on its thread may live on, and it with them.
        self.requests = Arc::new(never());
        self.binds.clear();
        self.fillings.clear();
    }

    fn may_be_left(&self) -> bool {
        self.is_resolver
    }

    fn only_serves(&self) -> bool {
        !self.is_spare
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

    /// Does it and says so. Returns whether it is done: a bind to an address in use is only when it is the last try.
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
        self.tell(Reply::Done(self.ticket, outcome));
        true
    }

    /// Says that it is not done, and will not be.
    fn refuse(self) {
        let errno = libc::ECANCELED;
        self.end(Outcome::Failed(IoFailure { errno }));
    }

    fn end(mut self, outcome: Outcome) {
        if self.blocking_op.take().is_some() {
            self.tell(Reply::Done(self.ticket, outcome));
        }
    }

    fn tell(&self, reply: Reply) {
        // If the asking thread is gone, what it asked for goes with it.
        let _ = self.reply.send(reply);
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        if let Some(blocking_op) = self.blocking_op.take() {
            self.tell(Reply::Undone(self.ticket, blocking_op));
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

    const AGENT: AgentId = AgentId {
        slot: 0,
        generation: 0,
    };

    /// Leaves chores at a desk; where its replies come.
    fn ask<const N: usize>(queues: &Address, chores: [BlockingOp; N]) -> Receiver<Reply> {
        let (reply, replies) = unbounded();
        let mut tickets = Tickets::of(AGENT, Lane::BlockingOps);
        for blocking_op in chores {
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

    /// A desk with a bind to an address that another socket has.
    fn with_address_in_use() -> (BlockingWorker, SocketToken, Receiver<Reply>) {
        let options = SocketOptions::UNICAST;
        let held = bind((Ipv4Addr::LOCALHOST, 0).into(), &options).unwrap();
        let (mut queues, counter) = BlockingWorker::new();
        let local = held.local_address();
        let replies = ask(
            &counter.chores,
            [BlockingOp::Bind { local, options }, look_up()],
        );
        assert_eq!([queues.turn(0), queues.turn(0), queues.turn(0)], [1, 1, 0]);
        let Ok(Reply::Done(_, Outcome::Addresses(_))) = replies.try_recv() else {
            panic!("the chore behind the bind is done");
        };
        (queues, held, replies)
    }

    /// Whoever ends needs no name, and a name server that does not answer takes many seconds for each.
    #[test]
    fn a_resolver_that_closes_asks_no_name_server() {
        let (mut resolver, counter) = BlockingWorker::new().1.with_resolver();
        let replies = ask(&counter.lookups, [look_up(), look_up()]);
        let mut queues = IoQueues::of(AGENT, RegionMapper::of_files(), Rng::new());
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

    /// A socket that goes while it is waited for is what a ring of a killed process leaves behind.
    #[test]
    fn a_bind_waits_for_an_address_in_use_and_holds_nothing_up() {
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
    fn smaller_shared_memory_is_made_while_a_large_one_gets_its_pages() {
        let directory = FreshDir::in_shm("filling");
        let (mut queues, counter) = BlockingWorker::new();
        let lengths = [8 * PIECE + 4_096, 4_096, 3 * PIECE];
        let path = |len: usize| directory.path().join(len.to_string());
        let create = |len| BlockingOp::CreateShared {
            path: path(len),
            len,
            pages: Pages::Populated,
        };
        let replies = ask(&counter.chores, lengths.map(create));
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
    fn a_spare_resolver_takes_what_the_first_has_no_time_for() {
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
