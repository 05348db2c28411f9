//! An agent's I/O queues (`IoQueues`): the submission queues that it fills during a duty cycle, and its
//! completion queue.

use super::{
    blocking::BlockingOps, completions::CompletionQueue, files::FileOps, net::NetOut,
    ticket::AgentId,
};
use crate::{
    clock::Now,
    cycle::{Cycle, PeerTurns, Rng},
    heartbeat::Heartbeats,
    mem::RegionMapper,
    wakers::WakerRegistry,
};

/// One agent's desk: its outgoing trays and its mail. The backend empties the trays after the agent's turn.
#[derive(Debug)]
pub struct IoQueues {
    pub(crate) agent: AgentId,
    pub(crate) mail: CompletionQueue,
    pub(crate) net: NetOut,
    pub(crate) files: FileOps,
    pub(crate) chores: BlockingOps,
    pub(crate) wake: Wake,
    pub(crate) waker_registry: WakerRegistry,
    pub(crate) heartbeats: Heartbeats,
    names: RegionMapper,
    rng: Rng,
}

impl IoQueues {
    /// A desk with names to open, and random numbers of its own (so that they don't depend on the order of turns).
    pub(crate) fn of(agent: AgentId, names: RegionMapper, rng: Rng) -> Self {
        Self {
            agent,
            mail: CompletionQueue::default(),
            net: NetOut::of(agent),
            files: FileOps::of(agent),
            chores: BlockingOps::of(agent),
            wake: Wake::default(),
            waker_registry: WakerRegistry::default(),
            heartbeats: Heartbeats::default(),
            names,
            rng,
        }
    }

    /// The cycle of one turn at this desk.
    pub(crate) fn cycle<'a>(
        &'a mut self,
        now: Now,
        peers: Option<&'a mut dyn PeerTurns>,
    ) -> Cycle<'a> {
        #[expect(
            deprecated,
            reason = "the former names of two fields are still filled in"
        )]
        Cycle {
            now,
            mail: &mut self.mail,
            net: &mut self.net,
            files: &mut self.files,
            names: &self.names,
            chores: &mut self.chores,
            rng: &mut self.rng,
            wake: &mut self.wake,
            waker_registry: &self.waker_registry,
            heartbeats: &self.heartbeats,
            household: &self.waker_registry,
            pulse: &self.heartbeats,
            peers,
        }
    }

    /// Whether the agent staged anything.
    pub(crate) fn is_empty(&self) -> bool {
        self.net.is_empty() && self.files.is_empty() && self.chores.is_empty()
    }
}

/// When an agent wants its next turn at the latest: bounds a park, and lets the simulator jump.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wake {
    at_ns: Option<i64>,
}

/// Between two ticks of [`Wake::tick`]: heartbeats and time-outs of a fifth of a second bear that.
pub const TICK_NS: i64 = 25_000_000;

impl Wake {
    /// Asks for a turn at `mono_ns` or before; the earliest of a turn's requests counts, and each turn asks anew.
    ///
    /// Whoever asks says by that when its clocks have work for it. Where threads wake each other ([`crate::wakers`]), one whose agents all
    /// ask may wait for that long; one that has others looks for work every millisecond.
    #[inline]
    pub fn at(&mut self, mono_ns: i64) {
        self.at_ns = Some(self.at_ns.map_or(mono_ns, |before| before.min(mono_ns)));
    }

    /// Asks for a turn within [`TICK_NS`], for what may come a little late. All who ask for no more than that are woken together.
    #[inline]
    pub fn tick(&mut self, now: Now) {
        self.tick_from(now.mono_ns.saturating_add(1));
    }

    /// The same, not before `mono_ns`.
    #[inline]
    pub fn tick_from(&mut self, mono_ns: i64) {
        let ticks = mono_ns.div_euclid(TICK_NS) + i64::from(mono_ns.rem_euclid(TICK_NS) > 0);
        self.at(ticks.saturating_mul(TICK_NS));
    }

    /// What was asked for in the last turn.
    pub(crate) fn requested(&self) -> Option<i64> {
        self.at_ns
    }

    pub(crate) fn reset(&mut self) {
        self.at_ns = None;
    }
}
