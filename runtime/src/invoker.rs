//! The `Invoker`, which runs a set of agents on one thread, in a loop that the caller drives.

pub use crate::compat::invoker::*;
use std::{
    mem,
    thread::{self, Thread},
};

use crate::{
    agent::{Agent, Fault},
    cycle::Rng,
    group::{AgentGroup, Looked, Turns},
    halt::Halt,
    heartbeat::{HeartbeatWriter, TurnClock},
    io::{Backend, IoWork},
    thread_bound::ThreadBound,
    wakers::Listener,
};

/// Makes a thread's backend on that thread.
pub type BackendMaker = Box<dyn FnOnce() -> Box<dyn Backend> + Send>;

/// Is told each fault, and which agent had it; counts and logs.
pub type FaultHandler = Box<dyn FnMut(&str, &Fault) + Send>;

/// Agents, one backend, and [`Self::cycle`]: a thread's loop, whoever owns the thread.
///
/// # Threading
/// The first call of [`Self::cycle`] binds it to the calling thread and makes the backend there; a call from another
/// thread is refused by name. It may be moved between threads before.
pub struct Invoker {
    state: State,
    on_fault: FaultHandler,
    halt: Halt,
    clock: TurnClock,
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
    signs: Vec<Box<dyn HeartbeatWriter>>,
}

/// Refused: an invoker's turns all happen on one thread.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the invoker belongs to thread {owner}; it was called from thread {caller}")]
pub struct WrongThread {
    /// The thread of its first turn.
    pub owner: String,
    /// The thread that called.
    pub caller: String,
}

/// What a cycle came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CycleStatus {
    /// Work done by all agents together; 0 means: idle.
    Worked(usize),
    /// All agents are at their end.
    Ended,
}

impl Invoker {
    /// Agents in the order of their turns, but for [`Agent::sends_for_others`] and [`Agent::keeps_house`]; the first is the last to be closed. `halt` is shared by the threads of a node.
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
                signs: Vec::new(),
            }),
            on_fault,
            halt,
            clock: TurnClock::new(),
        }
    }

    /// Has a sign of life of one of its agents given while its thread is held up ([`crate::heartbeat`]), for an agent that does not see to that itself. Before its
    /// first turn.
    pub fn keep(&mut self, sign: Box<dyn HeartbeatWriter>) {
        if let State::Unbound(unbound) = &mut self.state {
            unbound.signs.push(sign);
        }
    }

    /// Since when its thread is held up.
    pub(crate) fn clock(&self) -> &TurnClock {
        &self.clock
    }

    /// One turn of each agent. After the node's halt was requested: closes them, the last agent first, one after the
    /// other, while the ones before it work on.
    ///
    /// # Errors
    /// [`WrongThread`] when another thread made the first call.
    pub fn cycle(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, halt, on_fault| {
            // The caller may have done something for others since its last call.
            group.wake_others();
            group.cycle(Turns::All, halt, on_fault)
        })
    }

    /// As [`Self::cycle`], for a loop that does nothing else.
    pub(crate) fn go_round(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, halt, on_fault| group.cycle(Turns::All, halt, on_fault))
    }

    /// As [`Self::cycle`], but while an agent of another invoker idles on this thread (the simulator's world runs on one):
    /// agents that may idle themselves have no turn, so that one that could go on is never held up beneath another.
    pub(crate) fn cycle_nested(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, halt, on_fault| group.cycle(Turns::NoIdlers, halt, on_fault))
    }

    /// Waits until something comes in or an agent's wake-up is due, for at most `max_ns`; at most a millisecond while agents await
    /// chores or, without bells, read sockets.
    ///
    /// Where the node's threads wake each other ([`Halt::with_wakers`]), work that one of them does for these agents ends the wait, too.
    /// So that none is missed, each agent has one more turn before, and there is no wait if that brings work.
    ///
    /// # Errors
    /// [`WrongThread`] as [`Self::cycle`].
    pub fn park(&mut self, max_ns: u64) -> Result<(), WrongThread> {
        if let State::Unbound(_) = self.state {
            return Ok(());
        }
        let parked = self.with_group(|group, halt, on_fault| {
            group.wake_others();
            group.park(max_ns, halt, on_fault)
        });
        parked.map(|_| ())
    }

    /// One step in the life of a thread that others wake: a cycle, and a wait if there was nothing to do for a while.
    pub(crate) fn go_on(&mut self) -> Result<CycleStatus, WrongThread> {
        self.with_group(|group, halt, on_fault| group.go_on(halt, on_fault))
    }

    /// The last cycle before a wait, which is the caller's to do. It ends with [`Self::wake`].
    pub(crate) fn look(&mut self) -> Result<Looked, WrongThread> {
        let mut may_wait = false;
        let cycled = self.with_group(|group, halt, on_fault| {
            let looked = group.look(halt, on_fault);
            // The simulator's threads don't wait in doubt.
            may_wait = looked.may_wait && !group.has_stirred();
            looked.cycled
        })?;
        Ok(Looked { cycled, may_wait })
    }

    /// The thread does not wait any more.
    pub(crate) fn wake(&self) {
        if let Some(group) = self.group() {
            group.wake();
        }
    }

    /// Whether the thread, which waits, has a reason not to: it was rung, or something came in.
    pub(crate) fn is_woken(&self) -> bool {
        let group = self.group();
        group.is_some_and(|group| group.is_woken() || group.backend.has_mail())
    }

    /// Waits as long as told, unless something comes in or a wake-up is due. No ring ends it.
    pub(crate) fn sleep(&mut self, ns: u64) {
        if let State::Bound(bound) = &mut self.state
            && let Some(group) = bound.get()
        {
            group.sleep(ns);
        }
    }

    /// What wakes its thread, once it has had a cycle; `None` if nobody does.
    pub(crate) fn listens(&self) -> Option<Listener> {
        self.group()?.listens()
    }

    /// Does something with the crew that may end it.
    fn with_group(
        &mut self,
        act: impl FnOnce(&mut AgentGroup, &Halt, &mut FaultHandler) -> CycleStatus,
    ) -> Result<CycleStatus, WrongThread> {
        if let State::Unbound(_) = self.state {
            self.bind();
        }
        let State::Bound(bound) = &mut self.state else {
            return Ok(CycleStatus::Ended);
        };
        let cycled = act(here(bound)?, &self.halt, &mut self.on_fault);
        if cycled == CycleStatus::Ended {
            self.state = State::Ended;
        }
        Ok(cycled)
    }

    fn group(&self) -> Option<&AgentGroup> {
        match &self.state {
            State::Bound(bound) => bound.peek().map(|group| &**group),
            State::Unbound(_) | State::Ended => None,
        }
    }

    /// What the backend asked of the system so far, and the rings of other threads' bells; `None` before the first turn and after the end.
    pub fn io_work(&self) -> Option<(&'static str, IoWork)> {
        let group = self.group()?;
        Some((group.backend.kind(), group.work()))
    }

    /// When an agent wants its next turn at the latest, in monotonic nanoseconds.
    pub fn next_wake_ns(&self) -> Option<i64> {
        self.group()?.next_wake_ns()
    }

    /// After a panic on its thread: drops everything without closing it, the agents first, so that whoever waits for one learns
    /// that it is gone.
    pub(crate) fn abandon(mut self) {
        if let State::Bound(bound) = &mut self.state
            && let Some(group) = bound.get()
        {
            group.abandon_agents();
        }
    }

    /// Whether an orderly end needs nothing of its agents, which may be held up.
    pub(crate) fn may_be_left(&self) -> bool {
        match &self.state {
            State::Unbound(unbound) => unbound.agents.iter().all(|agent| agent.may_be_left()),
            State::Bound(_) | State::Ended => false,
        }
    }

    /// The halt it obeys.
    pub fn halt(&self) -> &Halt {
        &self.halt
    }

    fn bind(&mut self) {
        let State::Unbound(unbound) = mem::replace(&mut self.state, State::Ended) else {
            return;
        };
        let clock = self.clock.clone();
        let mut group = AgentGroup::new(unbound.agents, (unbound.backend)(), unbound.rng, clock);
        group.register_waker(self.halt.wakers());
        let heartbeats = self.halt.heartbeats();
        group.take_heartbeats(heartbeats);
        unbound
            .signs
            .into_iter()
            .for_each(|sign| heartbeats.keep(sign));
        self.state = State::Bound(ThreadBound::new(Box::new(group)));
    }
}

/// The crew, on its own thread.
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
