//! The `Invoker`, which runs a set of agents on one thread, in a loop that the caller drives.

use std::{
    any::Any,
    io, mem,
    os::fd::{AsFd as _, BorrowedFd},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
    thread::{self, Thread},
    time::Duration,
};

pub use crate::group::{AGENT_TIMES_FILE, SlowEntry, SlowKind, SlowLog, TurnTimes};
use crate::{
    agent::{Agent, AgentProfile, Fault},
    cycle::Rng,
    group::{AgentGroup, Control, LONGEST_NS, ParkCheck, Turns},
    halt::Halt,
    heartbeat::{CycleClock, HeartbeatWriter},
    idle::IdleStrategy,
    io::{Backend, IoWork},
    scheduler::{ReadyDriven, Scheduler},
    thread_bound::ThreadBound,
    wakers::{Listener, descriptor::WakeDescriptor},
};

/// A function that creates a thread's backend, which performs the I/O of its agents. It is called
/// on that thread.
pub type BackendMaker = Box<dyn FnOnce() -> Box<dyn Backend> + Send>;

/// A callback that counts and logs errors. It receives the agent's name and the `Fault`.
pub type FaultHandler = Box<dyn FnMut(&str, &Fault) + Send>;

/// A set of agents and their I/O backend, which a thread runs by calling [`Self::cycle`] in a loop.
///
/// # Threading
/// The first call of [`Self::cycle`] binds the invoker to the calling thread and creates the
/// backend there. A later call from another thread returns an error that names both threads. Before
/// the first call, the invoker can be moved between threads.
pub struct Invoker {
    state: State,
    control: Control,
    clock: CycleClock,
    /// It exists once the caller waits in its own event loop.
    descriptor: Option<Arc<WakeDescriptor>>,
}

enum State {
    Unbound(Unbound),
    Bound(ThreadBound<Box<AgentGroup>>),
    Ended,
}

struct Unbound {
    agents: Vec<Box<dyn Agent>>,
    backend: BackendMaker,
    rng: Rng,
    scheduler: Box<dyn Scheduler>,
    writers: Vec<Box<dyn HeartbeatWriter>>,
    has_brief_cycles: bool,
    times: Vec<TurnTimes>,
    slow: Option<SlowLog>,
}

/// The error for calling an invoker from a thread other than the one that it is bound to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the invoker belongs to thread {owner}; it was called from thread {caller}")]
pub struct WrongThread {
    /// The thread that ran the invoker's first duty cycle.
    pub owner: String,
    /// The thread that made the rejected call.
    pub caller: String,
}

/// The result of one cycle over an invoker's agents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CycleStatus {
    /// The total work count of all agents. A count of 0 means that the thread can idle.
    Worked(usize),
    /// All agents have finished.
    Ended,
}

impl Invoker {
    /// Creates an invoker that runs `agents` in the given order and closes them in reverse order.
    /// An agent's [profile](Agent::profile) can make it run later. All threads of a node share
    /// `halt`.
    pub fn new(
        agents: Vec<Box<dyn Agent>>,
        backend: BackendMaker,
        rng: Rng,
        halt: Halt,
        on_fault: FaultHandler,
    ) -> Self {
        Self {
            state: State::Unbound(Unbound {
                agents,
                backend,
                rng,
                scheduler: Box::new(ReadyDriven),
                writers: Vec::new(),
                has_brief_cycles: false,
                times: Vec::new(),
                slow: None,
            }),
            control: Control { on_fault, halt },
            clock: CycleClock::new(),
            descriptor: None,
        }
    }

    /// Replaces the default [scheduler](crate::scheduler). This has no effect after the first
    /// cycle.
    #[must_use]
    pub fn with_scheduler(mut self, scheduler: Box<dyn Scheduler>) -> Self {
        if let State::Unbound(unbound) = &mut self.state {
            unbound.scheduler = scheduler;
        }
        self
    }

    /// Registers a heartbeat to be written while this invoker's thread is stalled
    /// ([`crate::heartbeat`]), for an agent that does not register its own. This has an effect only
    /// before the first duty cycle.
    pub fn keep(&mut self, writer: Box<dyn HeartbeatWriter>) {
        if let State::Unbound(unbound) = &mut self.state {
            unbound.writers.push(writer);
        }
    }

    /// Lets the invoker have [brief cycles](crate::scheduler::Depth::Brief) with any set of agents. Call it
    /// before the first cycle.
    pub fn allow_brief_cycles(&mut self) {
        if let State::Unbound(unbound) = &mut self.state {
            unbound.has_brief_cycles = true;
        }
    }

    /// Has the invoker write its agents' times to `times`, which has the same order as the agents, and its
    /// slowest duty cycles to `slow`. Call it before the first cycle.
    pub fn share_turn_times(&mut self, times: Vec<TurnTimes>, slow: Option<SlowLog>) {
        if let State::Unbound(unbound) = &mut self.state {
            (unbound.times, unbound.slow) = (times, slow);
        }
    }

    /// Returns the first state of type `S` that an agent of this invoker shows, if the caller is its thread.
    pub fn state_of_agent<S: 'static>(&self) -> Option<&S> {
        let mut agents = self.group()?.agents();
        agents.find_map(|agent| agent.shown_state()?.downcast_ref())
    }

    /// Binds the invoker to this thread, and makes a callback that waits follow the thread's idle strategy.
    pub(crate) fn set_callback_idle(&mut self, idle: IdleStrategy) {
        // On the wrong thread, the next duty cycle reports the error.
        let _ = self.with_group(|group, _| {
            group.callback_idle = idle;
            CycleStatus::Worked(0)
        });
    }

    /// Turns the timing of the agents off or on again, so that a benchmark can measure its cost.
    pub fn set_timing(&mut self, is_on: bool) {
        if let Some(group) = self.group_mut() {
            group.set_timing(is_on);
        }
    }

    /// Returns the clock that shows how long this invoker's thread has been stalled.
    pub(crate) fn clock(&self) -> &CycleClock {
        &self.clock
    }

    /// Runs one duty cycle of each agent that the scheduler selects, by default those that have
    /// work. After a stop request, it closes the agents one at a time in reverse order, while the
    /// earlier ones keep working.
    ///
    /// # Errors
    /// [`WrongThread`] if another thread made the first call.
    pub fn cycle(&mut self) -> Result<CycleStatus, WrongThread> {
        let may_have_waited = self.descriptor.is_some();
        self.with_group(|group, control| {
            if may_have_waited {
                group.wake();
            }
            group.on_own_loop();
            // The caller may have produced work for other threads since its last call.
            group.wake_others();
            group.cycle(Turns::All, control)
        })
    }

    /// Like [`Self::cycle`], for a loop that does nothing between calls and so has no reason to
    /// wake other threads first.
    pub(crate) fn cycle_in_loop(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, control| group.cycle(Turns::All, control))
    }

    /// Like [`Self::cycle`], for use while an agent of another invoker idles on this thread, as
    /// happens in the single-threaded simulator. It skips agents that may idle themselves, so that
    /// an agent that could continue is never stuck below another one on the call stack.
    pub(crate) fn cycle_nested(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, control| group.cycle(Turns::NoIdlers, control))
    }

    /// Parks the thread until a datagram or completion arrives or an agent's deadline is due, for
    /// at most `max_ns`. The limit is one millisecond while agents await blocking operations, or
    /// while they receive on sockets and the thread has no waker, the handle through which other
    /// threads wake it.
    ///
    /// If the node's threads wake each other, work that another thread
    /// produces also ends the park. To avoid a lost wake-up, each agent first runs one more duty
    /// cycle, and the thread does not park if that finds work.
    ///
    /// # Errors
    /// [`WrongThread`], as for [`Self::cycle`].
    pub fn park(&mut self, max_ns: u64) -> Result<(), WrongThread> {
        if let State::Unbound(_) = self.state {
            return Ok(());
        }
        let parked = self.with_group(|group, control| {
            // A loop that parks does not want a waiting callback to spin.
            group.callback_idle = IdleStrategy::BACKOFF;
            group.wake_others();
            group.park(max_ns.min(LONGEST_NS), control)
        });
        parked.map(|_| ())
    }

    /// Returns a file descriptor for the caller's own `epoll`, `poll` or mio. After
    /// [`Self::prepare_to_wait`], it becomes readable at each event that would end a [park](Self::park).
    /// It stays the same for the invoker's lifetime. Do not read from it.
    ///
    /// # Errors
    /// The first call binds the invoker to this thread, as [`Self::cycle`] does. It fails if the invoker
    /// belongs to another thread or is simulated, or if the process can open no more descriptors.
    pub fn descriptor(&mut self) -> io::Result<BorrowedFd<'_>> {
        let descriptor = self.take_descriptor()?;
        Ok((*self.descriptor.insert(descriptor)).as_fd())
    }

    /// Runs one more duty cycle, and returns how long the caller may wait for the
    /// [descriptor](Self::descriptor) before it calls [`Self::cycle`] again. That is zero if there is
    /// work, and never more than 100 ms. Call it before each wait.
    ///
    /// # Errors
    /// Fails like [`Self::descriptor`], and if the caller is not the invoker's thread.
    pub fn prepare_to_wait(&mut self) -> io::Result<Duration> {
        let (descriptor, mut wait_ns) = (self.take_descriptor()?, 0);
        let prepared = self.with_group(|group, control| {
            // A loop that waits does not want a waiting callback to spin.
            group.callback_idle = IdleStrategy::BACKOFF;
            group.wake_others();
            let cycled;
            (cycled, wait_ns) = group.prepare_to_wait(&descriptor, control);
            if wait_ns > 0 {
                group.allow_park(wait_ns);
            }
            cycled
        });
        self.descriptor = Some(descriptor);
        prepared.map_err(io::Error::other)?;
        Ok(Duration::from_nanos(wait_ns))
    }

    /// Takes the descriptor, which is created on first use.
    fn take_descriptor(&mut self) -> io::Result<Arc<WakeDescriptor>> {
        if let Some(descriptor) = self.descriptor.take() {
            return Ok(descriptor);
        }
        let (descriptor, mut watched) = (Arc::new(WakeDescriptor::new()?), Ok(()));
        let bound = self.with_group(|group, _| {
            watched = group.signal_through(&descriptor);
            CycleStatus::Worked(0)
        });
        bound.map_err(io::Error::other)?;
        watched.map(|()| descriptor)
    }

    /// Runs one loop iteration of a thread with a waker: a duty cycle, followed by a park if the
    /// thread has been idle for a while.
    pub(crate) fn cycle_or_park(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, control| group.cycle_or_park(control))
    }

    /// Runs a brief cycle if one is allowed now.
    pub(crate) fn cycle_briefly(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, control| group.cycle_briefly(control))
    }

    /// Announces a park and runs the final duty cycle before it. The caller does the parking, and
    /// then calls [`Self::wake`].
    pub(crate) fn look(&mut self) -> Result<ParkCheck, WrongThread> {
        let mut may_wait = false;
        let cycled = self.with_group(|group, control| {
            let looked = group.look(control);
            // A simulated thread does not park after any activity, even if the work count was 0.
            may_wait = looked.may_wait && !group.had_activity();
            looked.cycled
        })?;
        Ok(ParkCheck { cycled, may_wait })
    }

    /// Withdraws the announcement that the thread is parked.
    pub(crate) fn wake(&self) {
        if let Some(group) = self.group() {
            group.wake();
        }
    }

    /// Returns whether the parked thread should resume, because it was woken or I/O has arrived.
    pub(crate) fn is_woken(&self) -> bool {
        let group = self.group();
        group.is_some_and(|group| group.is_woken() || group.backend.has_undelivered())
    }

    /// Parks for `ns`, unless I/O arrives or an agent's deadline is due. The park is not announced,
    /// so other threads do not wake it.
    pub(crate) fn sleep(&mut self, ns: u64) {
        if let Some(group) = self.group_mut() {
            group.sleep(ns.min(LONGEST_NS));
        }
    }

    /// Returns the kinds of work for which the thread is woken, or `None` before the first duty
    /// cycle or without a waker.
    pub(crate) fn listens(&self) -> Option<Listener> {
        self.group()?.listens()
    }

    /// Calls `act` on the agent group, which is created on first use and dropped once it has ended.
    fn with_group(
        &mut self,
        act: impl FnOnce(&mut AgentGroup, &mut Control) -> CycleStatus,
    ) -> Result<CycleStatus, WrongThread> {
        if let State::Unbound(_) = self.state {
            self.bind();
        }
        let State::Bound(bound) = &mut self.state else {
            return Ok(CycleStatus::Ended);
        };
        let cycled = act(here(bound)?, &mut self.control);
        if cycled == CycleStatus::Ended {
            self.state = State::Ended;
        }
        Ok(cycled)
    }

    pub(crate) fn group(&self) -> Option<&AgentGroup> {
        match &self.state {
            State::Bound(bound) => bound.peek().map(|group| &**group),
            State::Unbound(_) | State::Ended => None,
        }
    }

    fn group_mut(&mut self) -> Option<&mut AgentGroup> {
        match &mut self.state {
            State::Bound(bound) => bound.get().map(|group| &mut **group),
            State::Unbound(_) | State::Ended => None,
        }
    }

    /// Returns the backend's kind and its I/O counters, which include the wake-ups sent to other
    /// threads. Returns `None` before the first duty cycle and after all agents have finished.
    pub fn io_work(&self) -> Option<(&'static str, IoWork)> {
        let group = self.group()?;
        Some((group.backend.kind(), group.work()))
    }

    /// Returns the earliest deadline that an agent has set for its next duty cycle, in monotonic
    /// nanoseconds.
    pub fn next_wake_ns(&self) -> Option<i64> {
        self.group()?.next_wake_ns()
    }

    /// Calls `run`, and returns `None` if an agent has panicked. That stops the node in the name of `thread`, and as
    /// with a kill, these agents are not closed.
    #[inline]
    pub fn guarded<T>(&mut self, thread: &str, run: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let result = catch_unwind(AssertUnwindSafe(|| run(self)));
        result.map_err(|panic| self.abandon(thread, &*panic)).ok()
    }

    #[cold]
    fn abandon(&mut self, thread: &str, panic: &(dyn Any + Send)) {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        (self.control.halt).request(
            thread,
            &format!("panicked: {}", text.unwrap_or("no message")),
        );
        if let Some(group) = self.group_mut() {
            group.abandon_agents();
        }
        self.state = State::Ended;
    }

    /// Returns whether shutdown may abandon this thread, because all of its agents can block and
    /// are not needed for an orderly shutdown.
    pub(crate) fn may_be_left(&self) -> bool {
        match &self.state {
            State::Unbound(unbound) => unbound
                .agents
                .iter()
                .all(|agent| agent.profile().has(AgentProfile::MAY_BE_LEFT)),
            State::Bound(_) | State::Ended => false,
        }
    }

    /// Returns the stop flag that this invoker observes.
    pub fn halt(&self) -> &Halt {
        &self.control.halt
    }

    fn bind(&mut self) {
        let State::Unbound(unbound) = mem::replace(&mut self.state, State::Ended) else {
            return;
        };
        let (backend, clock) = ((unbound.backend)(), self.clock.clone());
        let mut group = AgentGroup::new(
            unbound.agents,
            backend,
            unbound.rng,
            unbound.scheduler,
            clock,
        );
        group.has_brief_cycles |= unbound.has_brief_cycles;
        group.share_times(unbound.times, unbound.slow);
        group.register_waker(self.control.halt.wakers());
        let heartbeats = self.control.halt.heartbeats();
        group.take_heartbeats(heartbeats);
        for writer in unbound.writers {
            heartbeats.keep(writer);
        }
        self.state = State::Bound(ThreadBound::new(Box::new(group)));
    }
}

/// Returns the agent group, or an error if the caller is not on the group's thread.
#[inline]
fn here(bound: &mut ThreadBound<Box<AgentGroup>>) -> Result<&mut AgentGroup, WrongThread> {
    if !bound.is_here() {
        let (owner, caller) = (name_of(bound.owner()), name_of(&thread::current()));
        return Err(WrongThread { owner, caller });
    }
    Ok(bound.get().expect("it is on this thread"))
}

fn name_of(thread: &Thread) -> String {
    thread
        .name()
        .map_or_else(|| format!("{:?}", thread.id()), |name| format!("`{name}`"))
}
