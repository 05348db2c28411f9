//! The agent group of one thread (`AgentGroup`), similar to Agrona's `CompositeAgent`. It runs each
//! agent's duty cycle and drives the thread's I/O backend before and after it.

mod waiting;

use std::{
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
    thread,
};

pub(crate) use self::waiting::Looked;
use crate::{
    agent::{Agent, Fault, FaultClass, WorkStatus},
    clock::Now,
    cycle::{PeerTurns, Rng, Stopping},
    halt::Halt,
    heartbeat::{Heartbeats, TurnClock},
    idle::WaitPolicy,
    invoker::{CycleStatus, FaultHandler},
    io::{AgentId, Backend, IoQueues, IoWork},
    mem::RegionMapper,
    wakers::{Listener, Waker},
};

/// Whose turns a cycle is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turns {
    All,
    /// All but those of agents that may idle.
    NoIdlers,
}

/// The agents of a thread and their backend.
pub(crate) struct AgentGroup {
    slots: Vec<Slot>,
    /// The slots in the order of this cycle's turns.
    order: Vec<u16>,
    /// From sender to service: its cycles are long, and it is rarely rung.
    is_whole_node: bool,
    pub(crate) backend: Box<dyn Backend>,
    now: Now,
    /// Agents at or above this slot are being closed or gone; counts down once the node halts.
    closing_from: usize,
    /// Where the node's threads wake each other.
    waker: Option<Rc<Waker>>,
    /// What this thread is woken for.
    listens: Listener,
    wait_policy: WaitPolicy,
    /// For who looks whether this thread is held up.
    clock: TurnClock,
    /// What happened in this cycle.
    stir: Stir,
    /// This cycle is the last before a wait, unless there is work.
    is_about_to_wait: bool,
}

/// What happens in a cycle: others may have work by that, and those who did it, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stir {
    Nothing,
    /// An agent worked or staged something.
    Work,
    /// An agent had mail.
    Completion,
}

/// What one turn came to.
#[derive(Default)]
struct Turned {
    work: usize,
    /// On a whole node's thread: something that it staged has ended already.
    has_ended: bool,
}

struct Slot {
    at: u16,
    /// Out of its slot while it has its turn: that bounds nesting.
    agent: Option<Box<dyn Agent>>,
    /// With its agent, and gone with it.
    queues: Option<Box<IoQueues>>,
    life: Life,
    may_idle: bool,
    only_serves: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Life {
    New,
    Working,
    Closing,
    /// Asked to stop before it started: only its close is called.
    Unstarted,
    Gone,
}

impl AgentGroup {
    pub(crate) fn new(
        agents: Vec<Box<dyn Agent>>,
        mut backend: Box<dyn Backend>,
        mut rng: Rng,
        clock: TurnClock,
    ) -> Self {
        let is_whole_node = agents.iter().any(|agent| agent.sends_for_others())
            && agents.iter().any(|agent| agent.may_idle());
        let lateness: Vec<_> = agents
            .iter()
            .map(|agent| (agent.keeps_house(), agent.sends_for_others()))
            .collect();
        let mut slots = Vec::with_capacity(agents.len());
        for (at, agent) in agents.into_iter().enumerate() {
            slots.push(Slot::new(at, agent, backend.names().clone(), rng.fork()));
        }
        let mut order: Vec<u16> = slots.iter().map(|slot| slot.at).collect();
        if is_whole_node {
            order.sort_by_key(|at| lateness[usize::from(*at)]);
        }
        let now = backend.now();
        Self {
            closing_from: slots.len(),
            order,
            is_whole_node,
            slots,
            backend,
            now,
            waker: None,
            listens: Listener::Worker,
            wait_policy: WaitPolicy::default(),
            clock,
            stir: Stir::Nothing,
            is_about_to_wait: false,
        }
    }

    /// Has its signs of life given while it is held up.
    pub(crate) fn take_heartbeats(&mut self, heartbeats: &Heartbeats) {
        let slots = self.slots.iter_mut();
        let mut names = Vec::with_capacity(slots.len());
        for slot in slots {
            names.extend(slot.agent.as_ref().map(|agent| agent.name().to_owned()));
            if let Some(queues) = &mut slot.queues {
                queues.heartbeats = heartbeats.clone();
            }
        }
        heartbeats.watch(names, self.clock.clone());
    }

    pub(crate) fn work(&self) -> IoWork {
        let mut work = self.backend.work();
        work.system_calls += self.waker.as_ref().map_or(0, |waker| waker.wakes_sent());
        work
    }

    /// Drops the agents after a panic: a destructor may meet what that left half done, and the first panic is the one to report.
    pub(crate) fn abandon_agents(&mut self) {
        for slot in self.slots.drain(..) {
            let _ = catch_unwind(AssertUnwindSafe(|| drop(slot)));
        }
    }

    pub(crate) fn cycle(
        &mut self,
        turns: Turns,
        halt: &Halt,
        on_fault: &mut FaultHandler,
    ) -> CycleStatus {
        if halt.is_requested() {
            self.close_next();
        }
        self.stir = Stir::Nothing;
        self.backend.order_turns(&mut self.order);
        let work = self.round(turns, halt, on_fault);
        if self.slots.iter().all(|slot| slot.life == Life::Gone) {
            return CycleStatus::Ended;
        }
        CycleStatus::Worked(work)
    }

    /// One turn of each agent that is in its slot, in this cycle's order.
    fn round(&mut self, turns: Turns, halt: &Halt, on_fault: &mut FaultHandler) -> usize {
        if mem::take(&mut self.is_about_to_wait) {
            self.backend.collect_before_park();
        } else {
            self.backend.collect();
        }
        let mut work = 0;
        for next in 0..self.order.len() {
            let at = usize::from(self.order[next]);
            if turns == Turns::All || !self.slots[at].may_idle {
                let turned = self.turn(at, halt, on_fault);
                work += turned.work;
                // A write or a send that is done at once is made known at once: the agents behind go on with it in this cycle.
                if turned.has_ended {
                    work += self.turn(at, halt, on_fault).work;
                }
            }
        }
        work
    }

    /// Asks the last agent that still works to close, once the ones behind it are gone.
    fn close_next(&mut self) {
        if self.slots[self.closing_from..]
            .iter()
            .any(|slot| slot.life != Life::Gone)
            || self.closing_from == 0
        {
            return;
        }
        self.closing_from -= 1;
        let slot = &mut self.slots[self.closing_from];
        match slot.life {
            Life::New => slot.life = Life::Unstarted,
            Life::Working => slot.life = Life::Closing,
            Life::Closing | Life::Unstarted | Life::Gone => {}
        }
    }

    /// One turn of the agent in a slot, with mail before and submission after it.
    fn turn(&mut self, at: usize, halt: &Halt, on_fault: &mut FaultHandler) -> Turned {
        let slot = &mut self.slots[at];
        let (life, may_idle) = (slot.life, slot.may_idle);
        if life == Life::Gone || self.backend.is_lost() {
            return Turned::default();
        }
        let Some(mut agent) = slot.agent.take() else {
            return Turned::default();
        };
        let mut queues = slot
            .queues
            .take()
            .expect("an agent in its slot has its desk there");
        self.backend.deliver(&mut queues);
        let had_mail = !queues.mail.is_empty();
        queues.wake.reset();
        self.now = self.backend.now();
        let may_be_held_up = agent.may_be_held_up();
        if may_be_held_up {
            self.clock.begin(at as u16, self.now.mono_ns);
        }
        let result = {
            let now = self.now;
            let mut peers = Peers {
                at: at as u16,
                group: self,
                halt,
                on_fault,
            };
            let mut cycle = queues.cycle(now, may_idle.then_some(&mut peers as &mut dyn PeerTurns));
            match life {
                Life::New => agent.on_start(&mut cycle).map(|()| WorkStatus::Worked(1)),
                Life::Working => agent.do_work(&mut cycle),
                Life::Closing => agent.close_work(&mut cycle),
                Life::Unstarted | Life::Gone => Ok(WorkStatus::Finished),
            }
        };
        if may_be_held_up {
            self.clock.end();
        }
        if self.backend.is_lost() {
            // Nothing of this turn leaves the thread, and the agent stays out of its slot.
            return Turned::default();
        }
        let (next, work) = self.judge(agent.name(), life, result, halt, on_fault);
        if next == Life::Gone {
            self.close(&mut *agent, &mut queues);
        }
        let has_staged = !queues.is_empty();
        if has_staged {
            self.backend.submit(&mut queues);
        }
        let has_ended = has_staged && self.is_whole_node && self.backend.has_ended(&queues);
        let stir = match had_mail {
            true => Stir::Completion,
            false if work > 0 || has_staged => Stir::Work,
            false => Stir::Nothing,
        };
        if stir > Stir::Nothing {
            self.stir = self.stir.max(stir);
            self.wake_others();
        }
        let slot = &mut self.slots[at];
        slot.life = next;
        slot.agent = Some(agent);
        if next == Life::Gone {
            self.backend.retire(*queues);
        } else {
            slot.queues = Some(queues);
        }
        Turned { work, has_ended }
    }

    fn judge(
        &mut self,
        name: &str,
        life: Life,
        result: Result<WorkStatus, Fault>,
        halt: &Halt,
        on_fault: &mut FaultHandler,
    ) -> (Life, usize) {
        match result {
            Ok(WorkStatus::Finished) => (Life::Gone, 1),
            Ok(WorkStatus::Worked(work)) => (
                if life == Life::New {
                    Life::Working
                } else {
                    life
                },
                work,
            ),
            Err(fault) => {
                on_fault(name, &fault);
                if fault.class() == FaultClass::Stop {
                    halt.request(name, &fault.to_string());
                }
                // An agent that failed to start or to close is not tried again.
                let ends = life != Life::Working || fault.class() == FaultClass::Stop;
                (if ends { Life::Gone } else { life }, 0)
            }
        }
    }

    fn close(&mut self, agent: &mut dyn Agent, queues: &mut IoQueues) {
        agent.on_close(&mut queues.cycle(self.now, None));
    }

    pub(crate) fn next_wake_ns(&self) -> Option<i64> {
        self.slots
            .iter()
            .filter_map(|slot| slot.queues.as_ref()?.wake.requested())
            .min()
    }
}

impl Drop for AgentGroup {
    fn drop(&mut self) {
        // A panic on its way through a caller's loop.
        if thread::panicking() {
            self.abandon_agents();
        }
    }
}

impl Slot {
    fn new(at: usize, agent: Box<dyn Agent>, names: RegionMapper, rng: Rng) -> Self {
        let slot = u16::try_from(at).expect("a thread has fewer than 65,536 agents");
        let queues = IoQueues::of(
            AgentId {
                slot,
                generation: 0,
            },
            names,
            rng,
        );
        Self {
            at: slot,
            may_idle: agent.may_idle(),
            only_serves: agent.only_serves(),
            agent: Some(agent),
            queues: Some(Box::new(queues)),
            life: Life::New,
        }
    }
}

/// The other agents of a thread, during one agent's turn.
struct Peers<'a> {
    /// Whose turn it is.
    at: u16,
    group: &'a mut AgentGroup,
    halt: &'a Halt,
    on_fault: &'a mut FaultHandler,
}

impl PeerTurns for Peers<'_> {
    fn turn(&mut self) -> Result<(usize, Now), Stopping> {
        self.check()?;
        let group = &mut *self.group;
        // What the callback did before it idled may be what others wait for.
        group.wake_others();
        let mut work = group.round(Turns::NoIdlers, self.halt, self.on_fault);
        work += group.backend.run_others();
        self.check()?;
        self.group.now = self.group.backend.now();
        self.group.clock.begin(self.at, self.group.now.mono_ns);
        Ok((work, self.group.now))
    }
}

impl Peers<'_> {
    fn check(&self) -> Result<(), Stopping> {
        if self.halt.is_requested() || self.group.backend.is_lost() {
            return Err(Stopping);
        }
        Ok(())
    }
}
