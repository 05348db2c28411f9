//! An agent's I/O queues (`IoQueues`): the submission queues that it fills during a duty cycle, and
//! its completion queue.

use super::{
    blocking::BlockingOps, completions::CompletionQueue, files::FileOps, net::NetOut,
    ticket::AgentId,
};
use crate::{
    clock::Now,
    cycle::{Cycle, PeerRunner, Rng},
    heartbeat::Heartbeats,
    mem::RegionMapper,
    scheduler::Depth,
    wakers::WakerRegistry,
};

/// One agent's submission queues and completion queue. The backend drains the submission queues
/// after each of the agent's duty cycles.
#[derive(Debug)]
pub struct IoQueues {
    pub(crate) agent: AgentId,
    /// Where the backend last found its state for this agent.
    pub(super) index_in_backend: usize,
    pub(crate) mail: CompletionQueue,
    pub(crate) net: NetOut,
    pub(crate) files: FileOps,
    pub(crate) blocking_ops: BlockingOps,
    pub(crate) wake: Wake,
    pub(crate) waker_registry: WakerRegistry,
    pub(crate) heartbeats: Heartbeats,
    names: RegionMapper,
    rng: Rng,
}

impl IoQueues {
    /// Creates an agent's queues. Each agent has its own `rng`, so that its random numbers do not
    /// depend on the order in which agents run.
    pub(crate) fn of(agent: AgentId, names: RegionMapper, rng: Rng) -> Self {
        Self {
            agent,
            index_in_backend: 0,
            mail: CompletionQueue::default(),
            net: NetOut::new(agent),
            files: FileOps::new(agent),
            blocking_ops: BlockingOps::new(agent),
            wake: Wake::default(),
            waker_registry: WakerRegistry::default(),
            heartbeats: Heartbeats::default(),
            names,
            rng,
        }
    }

    /// Returns the context for one duty cycle, which borrows these queues.
    pub(crate) fn cycle<'a>(
        &'a mut self,
        now: Now,
        peers: Option<&'a mut dyn PeerRunner>,
    ) -> Cycle<'a> {
        Cycle {
            now,
            mail: &mut self.mail,
            net: &mut self.net,
            files: &mut self.files,
            names: &self.names,
            blocking_ops: &mut self.blocking_ops,
            rng: &mut self.rng,
            wake: &mut self.wake,
            waker_registry: &self.waker_registry,
            heartbeats: &self.heartbeats,
            depth: Depth::Thorough,
            peers,
        }
    }

    /// Returns whether all submission queues are empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.net.is_empty() && self.files.is_empty() && self.blocking_ops.is_empty()
    }
}

/// The deadline for an agent's next duty cycle. It limits how long the thread parks, and lets the
/// simulator skip idle time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wake {
    at_ns: Option<i64>,
    /// See [`wake_others`](crate::readiness::wake_others).
    pub(crate) wakes_others: bool,
    /// See [`await_earlier_agents`](crate::readiness::await_earlier_agents).
    pub(crate) awaits_earlier: bool,
}

/// The interval between the ticks of [`Wake::tick`]. It is fine enough for heartbeats and timeouts
/// of 200 ms.
pub const TICK_NS: i64 = 25_000_000;

impl Wake {
    /// Requests a duty cycle at or before `mono_ns`. The earliest request of a duty cycle counts,
    /// and the agent must repeat it in each duty cycle.
    ///
    /// By calling this, an agent declares when its timers next have work. If threads wake each
    /// other ([`crate::wakers`]), a thread whose agents have all set a deadline can park until
    /// then. Any other thread starts by polling every millisecond.
    #[inline]
    pub fn at(&mut self, mono_ns: i64) {
        self.at_ns = Some(self.at_ns.map_or(mono_ns, |before| before.min(mono_ns)));
    }

    /// Requests a duty cycle within `TICK_NS`, for work that may be slightly late. The ticks are
    /// aligned, so that one wake-up serves all agents that use them.
    #[inline]
    pub fn tick(&mut self, now: Now) {
        self.tick_from(now.mono_ns.saturating_add(1));
    }

    /// Requests a duty cycle at the first tick at or after `mono_ns`.
    #[inline]
    pub fn tick_from(&mut self, mono_ns: i64) {
        let ticks = mono_ns.div_euclid(TICK_NS) + i64::from(mono_ns.rem_euclid(TICK_NS) > 0);
        self.at(ticks.saturating_mul(TICK_NS));
    }

    /// Returns the earliest deadline that has been requested.
    #[inline]
    pub fn requested(&self) -> Option<i64> {
        self.at_ns
    }

    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}
