//! The agent group of one thread (`AgentGroup`), similar to Agrona's `CompositeAgent`. It runs each
//! agent's duty cycle and drives the thread's I/O backend before and after it.

mod agents;
mod brief;
mod peers;
mod slow;
mod timing;
mod waiting;

use std::{
    mem,
    panic::{AssertUnwindSafe, catch_unwind},
    rc::Rc,
    thread,
};

pub(crate) use self::waiting::{LONGEST_NS, ParkCheck};
pub use self::{
    agents::Agents,
    slow::{SlowEntry, SlowKind, SlowLog},
    timing::{AGENT_TIMES_FILE, TurnTimes},
};
use self::{
    brief::{FullCycles, SHORT_TURN_NS},
    peers::Peers,
    slow::ThreadLog,
    timing::TurnTimer,
};
use crate::{
    agent::{Agent, AgentProfile, Fault, FaultClass, WorkStatus},
    clock::Now,
    cycle::{PeerRunner, Rng},
    halt::{Halt, request_with_cause},
    heartbeat::{CycleClock, Heartbeats},
    idle::{IdleStrategy, WaitPolicy},
    invoker::{CycleStatus, FaultHandler},
    io::{AgentId, Backend, IoQueues, IoWork, Wake},
    mem::RegionMapper,
    scheduler::{Depth, ReadyDriven, Scheduler},
    wakers::{Listener, Waker},
};

/// Selects the agents that run in a cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turns {
    All,
    /// All agents except those whose callbacks may idle, that is, wait inside their duty cycle. It
    /// is used while such a callback is waiting.
    NoIdlers,
}

/// Where a thread's faults go, and the stop flag of its node. The invoker keeps both after its
/// agents have ended.
pub(crate) struct Control {
    pub(crate) on_fault: FaultHandler,
    pub(crate) halt: Halt,
}

impl Control {
    /// Passes an agent's fault to the handler, and stops the node if its class says so.
    fn report(&mut self, name: &str, fault: &Fault) {
        (self.on_fault)(name, fault);
        if fault.class() == FaultClass::Stop {
            request_with_cause(&self.halt, fault.halt_cause, name, &fault.to_string());
        }
    }
}

/// The agents of a thread and their backend.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct AgentGroup {
    slots: Vec<Slot>,
    /// The slot indices, in the order in which the agents run in this cycle.
    order: Vec<u16>,
    /// The scheduler, which is taken out while it runs.
    scheduler: Option<Box<dyn Scheduler>>,
    /// Whether agents that report no work are run anyway, to verify that they have none.
    audits: bool,
    /// Whether this thread runs a whole node, from the sender to the service. Its cycles are then
    /// long, and other threads rarely wake it.
    is_whole_node: bool,
    pub(crate) has_brief_cycles: bool,
    pub(crate) backend: Box<dyn Backend>,
    now: Now,
    /// Agents at or above this slot are closing or closed. It counts down after a stop request.
    closing_from: usize,
    /// The handle through which this thread wakes the node's other threads and is woken by them, or
    /// `None` if the threads poll for work.
    waker: Option<Rc<Waker>>,
    /// The kinds of work for which other threads wake this one.
    listens: Listener,
    wait_policy: WaitPolicy,
    /// What the thread does while a callback waits and no other agent has work.
    pub(crate) callback_idle: IdleStrategy,
    /// When a waiting callback last went on.
    callback_resumed_ns: i64,
    /// Publishes when the running duty cycle began, so that other threads can detect a stall.
    clock: CycleClock,
    timer: TurnTimer,
    slow: Option<ThreadLog>,
    /// The highest level of activity in this cycle.
    activity: Activity,
    next_cycle: NextCycle,
    full_cycles: FullCycles,
    /// Whether the backend may hold datagrams or completions for any agent.
    has_deliveries: bool,
}

/// The purpose of the next cycle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum NextCycle {
    #[default]
    Ordinary,
    /// The cycle ends after its brief part, even if a full one is due.
    OnlyBrief,
    /// The thread parks after the cycle if it finds no work.
    BeforePark {
        /// Whether the sockets must be polled, although a datagram would end the park.
        polls_sockets: bool,
    },
}

/// The level of activity in a cycle. Any activity may create more work, on this or another thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Activity {
    Nothing,
    /// An agent did work or queued an operation.
    Work,
    /// An agent received a datagram or a completion.
    Completion,
}

/// The result of one agent's duty cycle.
#[derive(Default)]
struct StepResult {
    work: usize,
    /// Whether an operation that the agent queued has already completed. It is set only on a thread
    /// that runs a whole node.
    has_ended: bool,
    has_staged: bool,
}

struct Slot {
    at: u16,
    /// The agent. It is taken out while it runs, so that a nested cycle cannot run it again.
    agent: Option<Box<dyn Agent>>,
    /// The agent's I/O queues, which are taken out while it runs and retired when it finishes.
    queues: Option<Box<IoQueues>>,
    life: Lifecycle,
    profile: AgentProfile,
    progress: Progress,
    times: TurnTimes,
}

/// The per-agent flags that decide whether the agent must run in a cycle.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Progress {
    /// Whether the agent's completion queue holds entries that it has not seen. The flag is cleared
    /// when the agent runs.
    has_completions: bool,
    /// Whether the agent has just started or returned an error. Its next duty cycle then runs in
    /// any case, so that the agent can set a deadline.
    lacks_deadline: bool,
    /// Whether the agent's last duty cycle was brief. It then runs in the next full cycle.
    was_brief: bool,
    /// Whether the scheduler has run the agent in this cycle, or found that it has no work.
    is_served: bool,
}

impl Progress {
    /// Returns the depth of the agent's duty cycle in a cycle of this `depth`. It is brief only while
    /// the agent has a deadline ahead, which then stays.
    #[inline]
    fn begin(&mut self, depth: Depth, wake: &mut Wake, now: Now, is_audit: bool) -> Depth {
        let is_due = wake.requested().is_some_and(|it| it <= now.mono_ns);
        let is_brief = depth == Depth::Brief && !is_due && !self.lacks_deadline;
        if !is_audit {
            self.was_brief = is_brief;
        }
        if is_brief {
            (wake.wakes_others, wake.awaits_earlier) = (false, false);
            return depth;
        }
        wake.reset();
        depth.max(Depth::Quick)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lifecycle {
    New,
    Working,
    Closing,
    /// The agent was stopped before it started, so only its `on_close` is called.
    Unstarted,
    Gone,
}

impl AgentGroup {
    pub(crate) fn new(
        agents: Vec<Box<dyn Agent>>,
        mut backend: Box<dyn Backend>,
        mut rng: Rng,
        scheduler: Box<dyn Scheduler>,
        clock: CycleClock,
    ) -> Self {
        let any_has = |property| agents.iter().any(|agent| agent.profile().has(property));
        let is_whole_node =
            any_has(AgentProfile::SENDS_FOR_OTHERS) && any_has(AgentProfile::MAY_IDLE);
        let lateness: Vec<_> = agents
            .iter()
            .map(|agent| agent.profile())
            .map(|it| {
                (
                    it.has(AgentProfile::KEEPS_HOUSE),
                    it.has(AgentProfile::SENDS_FOR_OTHERS),
                )
            })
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
            scheduler: Some(scheduler),
            audits: backend.audits_skipped_agents(),
            timer: TurnTimer::new(backend.kind() != "simulated"),
            slow: None,
            is_whole_node,
            has_brief_cycles: is_whole_node,
            slots,
            backend,
            now,
            waker: None,
            listens: Listener::Worker,
            wait_policy: WaitPolicy::default(),
            callback_idle: IdleStrategy::NoOp,
            callback_resumed_ns: 0,
            clock,
            activity: Activity::Nothing,
            next_cycle: NextCycle::Ordinary,
            full_cycles: FullCycles::default(),
            has_deliveries: true,
        }
    }

    /// Registers this thread with the heartbeat agent, which writes its heartbeats during a stall.
    pub(crate) fn take_heartbeats(&mut self, heartbeats: &Heartbeats) {
        let mut names = Vec::with_capacity(self.slots.len());
        for slot in &mut self.slots {
            names.extend(slot.agent.as_ref().map(|agent| agent.name().to_owned()));
            if let Some(queues) = &mut slot.queues {
                queues.heartbeats = heartbeats.clone();
            }
        }
        heartbeats.watch(names, self.clock.clone());
    }

    /// Makes the agents' times, in the order of the agents, visible to other threads.
    pub(crate) fn share_times(&mut self, times: Vec<TurnTimes>, slow: Option<SlowLog>) {
        self.slow = slow.map(ThreadLog::new);
        for (slot, times) in self.slots.iter_mut().zip(times) {
            slot.times = times;
        }
    }

    /// Notes that the application's code runs between the cycles.
    #[inline]
    pub(crate) const fn on_own_loop(&mut self) {
        if let Some(slow) = &mut self.slow {
            slow.between = SlowKind::OwnLoop;
        }
    }

    /// Ends the timing of a duty cycle, and returns its duration if the thread is timed.
    #[inline]
    fn end_turn(&mut self, at: usize) -> Option<i64> {
        let ns = self.timer.end(&self.slots[at].times)?;
        if let Some(slow) = &mut self.slow {
            slow.on_turn(at, ns, self.now.mono_ns);
        }
        Some(ns)
    }

    pub(crate) fn set_timing(&mut self, is_on: bool) {
        self.slow.take_if(|_| !is_on);
        self.timer = TurnTimer::new(is_on);
    }

    pub(crate) fn work(&self) -> IoWork {
        let mut work = self.backend.work();
        work.system_calls += self.waker.as_ref().map_or(0, |waker| waker.wakes_sent());
        work
    }

    pub(crate) fn agents(&self) -> impl Iterator<Item = &dyn Agent> {
        self.slots.iter().filter_map(|slot| slot.agent.as_deref())
    }

    /// Drops the agents after a panic. A destructor may panic on inconsistent state, which is
    /// ignored so that the first panic is the one reported.
    pub(crate) fn abandon_agents(&mut self) {
        for slot in self.slots.drain(..) {
            let _ = catch_unwind(AssertUnwindSafe(|| drop(slot)));
        }
    }

    pub(crate) fn cycle(&mut self, turns: Turns, control: &mut Control) -> CycleStatus {
        if control.halt.is_requested() {
            self.close_next();
        }
        self.activity = Activity::Nothing;
        self.backend.order_turns(&mut self.order);
        let work = self.round(turns, control);
        if work == 0 {
            self.backend.on_idle();
        }
        if self.slots.iter().all(|slot| slot.life == Lifecycle::Gone) {
            return CycleStatus::Ended;
        }
        CycleStatus::Worked(work)
    }

    /// Collects completions, and lets the scheduler run the agents. Returns their work count.
    fn round(&mut self, turns: Turns, control: &mut Control) -> usize {
        let purpose = mem::take(&mut self.next_cycle);
        self.timer.pause();
        match purpose {
            NextCycle::BeforePark {
                polls_sockets: false,
            } => self.backend.collect_before_park(),
            _ => self.backend.collect(),
        }
        self.has_deliveries = self.backend.has_deliveries();
        self.now = self.backend.now();
        if let Some(slow) = &mut self.slow {
            slow.on_cycle(self.now.mono_ns);
        }
        let may_park = matches!(purpose, NextCycle::BeforePark { .. });
        if !may_park && turns == Turns::All && self.may_be_brief(&control.halt) {
            let work = self.run_agents(turns, Depth::Brief, false, control);
            if self.activity > Activity::Nothing {
                self.wake_others();
            }
            let is_full_due = self.full_cycles.on_brief(work, self.now.mono_ns);
            if !is_full_due || purpose == NextCycle::OnlyBrief {
                return work;
            }
        }
        let depth = if may_park || self.audits {
            Depth::Thorough
        } else {
            Depth::Quick
        };
        let work = self.run_agents(turns, depth, may_park, control);
        self.full_cycles.on_full(work, self.now.mono_ns);
        work
    }

    #[inline]
    fn may_be_brief(&self, halt: &Halt) -> bool {
        self.has_brief_cycles
            && self.full_cycles.allow_brief(self.now.mono_ns)
            && !halt.is_requested()
    }

    /// Runs a brief cycle if one is allowed now, and returns its work count. The simulator calls this
    /// before each check for a park, because its threads never spin.
    pub(crate) fn cycle_briefly(&mut self, control: &mut Control) -> CycleStatus {
        if self.has_brief_cycles {
            self.now = self.backend.now();
        }
        if !self.may_be_brief(&control.halt) {
            return CycleStatus::Worked(0);
        }
        self.next_cycle = NextCycle::OnlyBrief;
        self.cycle(Turns::All, control)
    }

    fn run_agents(
        &mut self,
        turns: Turns,
        depth: Depth,
        may_park: bool,
        control: &mut Control,
    ) -> usize {
        let mut scheduler = self.scheduler.take();
        let mut agents = Agents {
            skips_housekeeping: depth == Depth::Brief
                && self.full_cycles.skips_housekeeping(self.now.mono_ns),
            group: self,
            control,
            turns,
            depth,
            work: 0,
        };
        match &mut scheduler {
            // After a stop request, use the default scheduler, because a custom one might never run
            // an agent that has to close.
            Some(scheduler) if !agents.control.halt.is_requested() => {
                agents.run_with(&mut **scheduler, may_park)
            }
            _ => ReadyDriven.run_cycle(&mut agents),
        }
        let work = agents.work;
        self.scheduler = scheduler;
        work
    }

    /// Starts to close the last agent that is still working, once all agents after it have
    /// finished.
    fn close_next(&mut self) {
        let closing = &self.slots[self.closing_from..];
        if closing.iter().any(|slot| slot.life != Lifecycle::Gone) || self.closing_from == 0 {
            return;
        }
        self.closing_from -= 1;
        let slot = &mut self.slots[self.closing_from];
        match slot.life {
            Lifecycle::New => slot.life = Lifecycle::Unstarted,
            Lifecycle::Working => slot.life = Lifecycle::Closing,
            Lifecycle::Closing | Lifecycle::Unstarted | Lifecycle::Gone => {}
        }
    }

    /// Delivers completions to the agent in slot `at`, runs its duty cycle, and submits its I/O.
    fn turn(
        &mut self,
        at: usize,
        depth: Depth,
        is_audit: bool,
        control: &mut Control,
    ) -> StepResult {
        let slot = &mut self.slots[at];
        let (life, may_idle) = (slot.life, slot.profile.has(AgentProfile::MAY_IDLE));
        if life == Lifecycle::Gone || self.backend.is_lost() {
            return StepResult::default();
        }
        let Some(mut agent) = slot.agent.take() else {
            return StepResult::default();
        };
        let mut queues = slot.queues.take().expect("an agent's queues are with it");
        // An audit runs an agent that reported no work, to verify the report. The agent must see
        // the same completions and time as when it reported, so neither is refreshed.
        if !mem::take(&mut slot.progress.has_completions)
            && !is_audit
            && (self.has_deliveries || !queues.mail.is_empty())
        {
            self.backend.deliver(&mut queues);
            self.has_deliveries = self.backend.has_deliveries();
        }
        let had_completions = !queues.mail.is_empty();
        // A brief cycle reads the clock only at its start, and after what has taken long.
        let is_brief_cycle = depth == Depth::Brief;
        if !is_audit && !is_brief_cycle {
            self.now = self.backend.now();
        }
        let depth = slot
            .progress
            .begin(depth, &mut queues.wake, self.now, is_audit);
        let may_be_held_up = slot.profile.has(AgentProfile::MAY_BE_HELD_UP);
        if may_be_held_up {
            self.clock.begin(at as u16, self.now.mono_ns);
        }
        self.timer.begin();
        let result = {
            let now = self.now;
            let mut peers = Peers {
                at: at as u16,
                group: self,
                control,
            };
            let mut cycle =
                queues.cycle(now, may_idle.then_some(&mut peers as &mut dyn PeerRunner));
            cycle.depth = depth;
            match life {
                Lifecycle::New => agent.on_start(&mut cycle).map(|()| WorkStatus::Worked(1)),
                Lifecycle::Working => agent.do_work(&mut cycle),
                Lifecycle::Closing => agent.close_work(&mut cycle),
                Lifecycle::Unstarted | Lifecycle::Gone => Ok(WorkStatus::Finished),
            }
        };
        if may_be_held_up {
            self.clock.end();
        }
        if self.backend.is_lost() {
            // After a simulated kill, the queued I/O is discarded and the agent is dropped.
            return StepResult::default();
        }
        let has_failed = self.slots[at].times.count_fault(result.is_err());
        let (next, work) = self.handle_result(agent.name(), life, result, control);
        // The idle strategy must not act before the other agents have had their cycle.
        let work = work + usize::from(queues.wake.wakes_others && !has_failed);
        if next == Lifecycle::Gone {
            agent.on_close(&mut queues.cycle(self.now, None));
        }
        let has_staged = !queues.is_empty();
        if has_staged {
            self.backend.submit(&mut queues);
            self.has_deliveries = self.backend.has_deliveries();
        }
        let has_ended = has_staged && self.is_whole_node && self.backend.has_ended(&queues);
        let activity = match had_completions {
            true => Activity::Completion,
            false if work > 0 || has_staged => Activity::Work,
            false => Activity::Nothing,
        };
        if activity > Activity::Nothing {
            self.activity = self.activity.max(activity);
            if !is_brief_cycle {
                self.wake_others();
            }
        }
        let is_long = self.end_turn(at).map(|ns| ns > SHORT_TURN_NS);
        let slot = &mut self.slots[at];
        let may_be_long = activity > Activity::Nothing && (has_staged || may_idle);
        if is_brief_cycle && is_long.unwrap_or(may_be_long) {
            self.now = self.backend.now();
        }
        if queues.wake.wakes_others
            || slot.profile.has(AgentProfile::KEEPS_HOUSE) && had_completions
        {
            self.full_cycles.request();
        }
        slot.progress.lacks_deadline = life == Lifecycle::New || has_failed;
        (slot.life, slot.agent) = (next, Some(agent));
        if next == Lifecycle::Gone {
            self.backend.retire(*queues);
            self.has_deliveries = true;
        } else {
            slot.queues = Some(queues);
        }
        StepResult {
            work,
            has_ended,
            has_staged,
        }
    }

    fn handle_result(
        &mut self,
        name: &str,
        life: Lifecycle,
        result: Result<WorkStatus, Fault>,
        control: &mut Control,
    ) -> (Lifecycle, usize) {
        match result {
            Ok(WorkStatus::Finished) => (Lifecycle::Gone, 1),
            Ok(WorkStatus::Worked(work)) if life == Lifecycle::New => (Lifecycle::Working, work),
            Ok(WorkStatus::Worked(work)) => (life, work),
            Err(fault) => {
                control.report(name, &fault);
                // An agent that failed to start or to close is not retried.
                let ends = life != Lifecycle::Working || fault.class() == FaultClass::Stop;
                (if ends { Lifecycle::Gone } else { life }, 0)
            }
        }
    }

    pub(crate) fn next_wake_ns(&self) -> Option<i64> {
        self.slots
            .iter()
            .filter_map(|slot| slot.queues.as_ref()?.wake.requested())
            .chain(self.full_cycles.deadline_ns(self.now.mono_ns))
            .min()
    }
}

impl Drop for AgentGroup {
    fn drop(&mut self) {
        // The group is being dropped because the thread that drives it is panicking.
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
            profile: agent.profile(),
            agent: Some(agent),
            queues: Some(Box::new(queues)),
            life: Lifecycle::New,
            progress: Progress::default(),
            times: TurnTimes::default(),
        }
    }
}
