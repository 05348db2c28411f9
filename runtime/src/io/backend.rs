//! The `Backend` trait, which performs the I/O that agents queue. Each thread has one backend.

use std::{io, rc::Rc, sync::Arc};

use super::queues::IoQueues;
use crate::{
    clock::Now,
    mem::RegionMapper,
    wakers::{Waker, descriptor::WakeDescriptor},
};

/// Executes the I/O that a thread's agents queue, using `io_uring`, plain system calls or the
/// simulator.
///
/// # Threading
/// A backend is created and used on one thread, because a ring is bound to the thread that enters
/// it.
pub trait Backend {
    /// Returns `io_uring`, `plain` or `simulated`, for messages and reports.
    fn kind(&self) -> &'static str;

    /// Reads the clocks. This is called before each agent's duty cycle.
    fn now(&mut self) -> Now;

    /// Returns the mapper with which this thread's agents open shared memory.
    fn names(&self) -> &RegionMapper;

    /// Submits everything that an agent queued in its duty cycle.
    ///
    /// Sends keep their order per socket. If a socket's buffer is full, the send fails with
    /// `EAGAIN` instead of blocking, and so do all sends queued after it on that socket. The
    /// datagrams sent are therefore a prefix of those queued.
    fn submit(&mut self, queues: &mut IoQueues);

    /// Collects completions and receives datagrams. This is called once per loop iteration, before
    /// the first agent runs.
    fn collect(&mut self);

    /// Like `collect`, for the last iteration before a park. It may skip polling the sockets,
    /// because a pending datagram ends the park immediately.
    fn collect_before_park(&mut self) {
        self.collect();
    }

    /// Is called after a loop iteration in which no agent had work.
    fn on_idle(&mut self) {}

    /// Gives an agent the datagrams and completions that have arrived since its last duty cycle,
    /// and reclaims the buffers of the previous delivery.
    fn deliver(&mut self, queues: &mut IoQueues);

    /// Returns whether [`Self::deliver`] may have something for any agent. The answer must hold
    /// until the next call that takes the backend mutably, other than `now` and `deliver`.
    fn has_deliveries(&self) -> bool {
        true
    }

    /// Returns whether any of the agent's operations has already completed after [`Self::submit`].
    fn has_ended(&self, _queues: &IoQueues) -> bool {
        false
    }

    /// Takes the queues of a finished agent and closes its remaining sockets and files. None of its
    /// completions reach a later agent in the same slot.
    fn retire(&mut self, queues: IoQueues);

    /// Waits for a datagram or a completion, for at most `max_ns` and always for less than a
    /// second. The limit is one millisecond while agents await results from other threads, or while
    /// they receive on sockets and the thread has no waker.
    fn park(&mut self, max_ns: u64);

    /// Makes `descriptor` readable whenever I/O arrives after [`Self::prepare_to_wait`].
    ///
    /// # Errors
    /// Fails if the backend cannot do that, or if the kernel refuses it.
    fn signal_through(&mut self, _descriptor: &Arc<WakeDescriptor>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Like [`Self::park`], but leaves the wait to the caller. Returns its longest duration, which is 0 if
    /// I/O has arrived.
    fn prepare_to_wait(&mut self, max_ns: u64) -> u64 {
        park_ns(max_ns, false)
    }

    /// Attaches the thread's waker, through which other threads wake it. From then on, a wake-up
    /// also ends a park, and the backend wakes the workers to which it sends blocking operations
    /// and fsyncs. Returns whether the backend supports this.
    fn hear(&mut self, _waker: &Rc<Waker>) -> bool {
        false
    }

    /// Returns whether I/O has arrived that would end a park. Only the simulator needs this,
    /// because a simulated thread does not wait in a system call that the I/O would end.
    fn has_undelivered(&self) -> bool {
        false
    }

    /// Lets the backend reorder the agents' slots once per loop iteration, before they run. The
    /// simulator shuffles them, and the other backends keep the order.
    fn order_turns(&mut self, _slots: &mut [u16]) {}

    /// Returns whether agents that report no work are run anyway, to verify that they have none.
    /// The simulator does this.
    fn audits_skipped_agents(&self) -> bool {
        false
    }

    /// Runs the agents of other threads while an agent of this thread idles, and returns their work
    /// count. Real threads run by themselves, but simulated ones share this thread, and simulated
    /// time advances in this call.
    fn run_others(&mut self) -> usize {
        0
    }

    /// Returns whether the simulator has killed this thread's process. If so, no agent runs again
    /// and no queued I/O is submitted. This is checked before and after each duty cycle.
    fn is_lost(&self) -> bool {
        false
    }

    /// Returns the backend's I/O counters.
    fn work(&self) -> IoWork;
}

/// Caps the duration of a park. Only datagrams, `io_uring` completions and the waker end a park, so
/// a thread that expects anything else (`is_quiet` is false) parks for at most a millisecond. Any
/// other thread parks for as long as its agents ask, up to `LONGEST_QUIET_PARK_NS`.
pub(super) fn park_ns(max_ns: u64, is_quiet: bool) -> u64 {
    max_ns.min(if is_quiet {
        LONGEST_QUIET_PARK_NS
    } else {
        LONGEST_PARK_NS
    })
}

pub(super) const LONGEST_PARK_NS: u64 = 1_000_000;
/// The longest park of a thread that has nothing to poll.
const LONGEST_QUIET_PARK_NS: u64 = 1_000_000_000;

/// A backend's I/O counters. Tests bound the cost of I/O with these counts instead of timings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IoWork {
    /// The number of system calls, such as `sendmsg`, `recvmsg`, `pread` and `io_uring_enter`.
    pub system_calls: u64,
    /// The number of entries submitted to `io_uring`.
    pub ring_entries: u64,
    /// The number of sends performed through `io_uring`.
    pub ring_sends: u64,
    /// The number of receives through `io_uring` that returned a datagram.
    pub ring_receives: u64,
    /// The number of direct writes performed through `io_uring`.
    pub ring_direct_writes: u64,
    /// The number of datagrams sent. Each segment of a segmented send counts as one.
    pub datagrams_sent: u64,
    /// The number of receives that returned at least one datagram.
    pub receives: u64,
    /// The number of bytes copied to send small frames, such as status messages and NAKs.
    pub copied_bytes: u64,
    /// The number of times that `park` waited.
    pub parks: u64,
}
