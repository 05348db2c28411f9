//! The `Backend` trait, which performs the I/O that agents queue. Each thread has one backend.

use std::rc::Rc;

use super::queues::IoQueues;
use crate::{clock::Now, mem::RegionMapper, wakers::Waker};

/// What a thread's agents stage goes through its one backend: io_uring, plain syscalls, or the simulator's world.
///
/// # Threading
/// Created and used on one thread (a ring is bound to the thread that enters it).
pub trait Backend {
    /// `io_uring`, `plain` or `simulated`: for messages and reports.
    fn kind(&self) -> &'static str;

    /// Reads the clocks; called once per turn.
    fn now(&mut self) -> Now;

    /// The names that this thread's agents may open.
    fn names(&self) -> &RegionMapper;

    /// Takes everything an agent staged in its turn. Order per socket is kept; a full socket fails the send with
    /// `EAGAIN` and does not block, and fails with it what is staged behind on that socket: what was sent is a prefix.
    fn submit(&mut self, queues: &mut IoQueues);

    /// Once per loop, before the first agent: takes completions and receives datagrams.
    fn collect(&mut self);

    /// The same before a park, which a datagram ends at once: none has to be looked for.
    fn collect_before_park(&mut self) {
        self.collect();
    }

    /// Gives an agent what came for it since its last turn, and takes its used mail back.
    fn deliver(&mut self, queues: &mut IoQueues);

    /// After [`Self::submit`]: whether something of what the agent staged has ended already.
    fn has_ended(&self, _queues: &IoQueues) -> bool {
        false
    }

    /// An agent is gone, and this is its desk: closes what it still held. Nothing of it reaches a later agent in its slot.
    fn retire(&mut self, queues: IoQueues);

    /// Waits until a datagram or a completion is there, for at most `max_ns`; never longer than a millisecond while agents await what
    /// other threads do or, without a bell, read sockets; and never as long as a second.
    fn park(&mut self, max_ns: u64);

    /// From now on the thread's bell ends a park, too, and those who do chores and flushes are rung by it when there are some. Returns
    /// whether this backend can do so.
    fn hear(&mut self, _waker: &Rc<Waker>) -> bool {
        false
    }

    /// Whether something came in that ends a park. Asked of the simulator alone, whose threads are not the system's.
    fn has_mail(&self) -> bool {
        false
    }

    /// Once per loop, before the turns: may change the order of the thread's agents, given as their slots. The simulator
    /// shuffles it; the others keep it.
    fn order_turns(&mut self, _slots: &mut [u16]) {}

    /// A turn of the agents on other threads, while an agent of this one idles; returns the work they did. Threads of the
    /// system go on by themselves; the simulator's share one with this one, and time passes in here.
    fn run_others(&mut self) -> usize {
        0
    }

    /// Whether this thread's process is no more (a simulated kill): no agent has another turn, and nothing that is staged
    /// leaves. Asked before and after each turn.
    fn is_lost(&self) -> bool {
        false
    }

    /// What was asked of the system so far.
    fn work(&self) -> IoWork;
}

/// How a thread that is awake learns which of its sockets have something.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asking {
    /// One look says it for all, and only those are received from.
    #[default]
    First,
    /// It receives from each in every cycle, but for those that it knows from a wait to be empty.
    Never,
}

/// How long a thread parks that may wait for `max_ns`. What ends a park are datagrams, the ring's completions and a bell, so whoever
/// may get anything else looks for it every millisecond. A thread without sockets has agents that chose their pace themselves.
pub(super) fn park_ns(max_ns: u64, is_quiet: bool) -> u64 {
    max_ns.min(if is_quiet {
        LONGEST_QUIET_PARK_NS
    } else {
        LONGEST_PARK_NS
    })
}

pub(super) const LONGEST_PARK_NS: u64 = 1_000_000;
/// Also how long a thread may take to notice that it is to end.
const LONGEST_QUIET_PARK_NS: u64 = 100_000_000;

/// What a backend asked of the system, for work budgets: counted, never timed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IoWork {
    /// System calls: each `sendmsg`, `recvmsg`, `pread` … of the plain backend, each `io_uring_enter` of the ring.
    pub system_calls: u64,
    /// Entries put on the ring.
    pub ring_entries: u64,
    /// Sends that the ring carried.
    pub ring_sends: u64,
    /// Receives (with a datagram in them) that the ring carried.
    pub ring_receives: u64,
    /// Direct writes that the ring carried.
    pub ring_direct_writes: u64,
    /// Datagrams sent; segments of one send counted one by one.
    pub datagrams_sent: u64,
    /// Receives with at least one datagram.
    pub receives: u64,
    /// Bytes of small frames copied on their way out.
    pub copied_bytes: u64,
    /// Waits in `park`.
    pub parks: u64,
}
