//! The context (`Cycle`) of one duty cycle, through which an agent reads the time, queues I/O and
//! receives completions.

use crate::{
    clock::Now,
    heartbeat::Heartbeats,
    io::{BlockingOps, CompletionQueue, FileOps, NetOut, Wake},
    mem::RegionMapper,
    scheduler::{Depth, Probe},
    wakers::WakerRegistry,
};

/// An agent's view of the outside world during one duty cycle. It is rebuilt for each duty cycle,
/// and its fields are public so that they can be borrowed separately.
///
/// `mail` holds what has arrived since the agent's last duty cycle. `net` queues operations, which
/// are submitted when the duty cycle ends.
pub struct Cycle<'a> {
    /// The time at the start of this duty cycle.
    pub now: Now,
    /// The datagrams and completions that have arrived since the last duty cycle.
    pub mail: &'a mut CompletionQueue,
    /// The submission queue for network sends.
    pub net: &'a mut NetOut,
    pub(crate) files: &'a mut FileOps,
    pub(crate) names: &'a RegionMapper,
    pub(crate) blocking_ops: &'a mut BlockingOps,
    /// The agent's random number generator.
    pub rng: &'a mut Rng,
    /// The deadline for the agent's next duty cycle, which the agent can set.
    pub wake: &'a mut Wake,
    pub(crate) waker_registry: &'a WakerRegistry,
    pub(crate) heartbeats: &'a Heartbeats,
    pub(crate) depth: Depth,
    pub(crate) peers: Option<&'a mut dyn PeerRunner>,
}

impl Cycle<'_> {
    /// Returns the current time and whether this duty cycle needs a quick or a thorough check for
    /// work, in the form that [`Agent::has_work`](crate::agent::Agent::has_work) receives.
    pub fn probe(&self) -> Probe {
        Probe {
            now: self.now,
            depth: self.depth,
        }
    }

    /// Runs one duty cycle of the other agents on this thread, and then updates `now`. It is meant
    /// for a callback that idles, for example on back pressure. Agents whose own callbacks may idle
    /// are skipped. If the others have no work, the thread then pauses as its idle strategy says.
    /// Returns their work count.
    ///
    /// # Errors
    /// [`Stopping`] if the node is stopping. The callback must then give up and return.
    ///
    /// # Panics
    /// Panics unless the agent [may idle](crate::agent::AgentProfile::MAY_IDLE).
    pub fn run_peers(&mut self) -> Result<usize, Stopping> {
        let peers = self
            .peers
            .as_mut()
            .expect("run_peers is for agents that may idle");
        let (work, now) = peers.turn()?;
        self.now = now;
        Ok(work)
    }
}

// Only Taranis's own agents use the following parts of a `Cycle`. As its methods they would be part of
// the users' API.

impl FileOps {
    /// Returns the agent's submission queue for reads, writes and syncs of durable files.
    #[inline]
    pub fn of<'c>(cycle: &'c mut Cycle<'_>) -> &'c mut Self {
        cycle.files
    }
}

impl BlockingOps {
    /// Returns the agent's submission queue for blocking operations.
    #[inline]
    pub fn of<'c>(cycle: &'c mut Cycle<'_>) -> &'c mut Self {
        cycle.blocking_ops
    }
}

impl RegionMapper {
    /// Returns the mapper with which the agent opens shared memory by path.
    #[inline]
    pub fn of<'a>(cycle: &Cycle<'a>) -> &'a Self {
        cycle.names
    }
}

impl WakerRegistry {
    /// Returns the registry of the clients that wake this thread after writing to shared memory.
    #[inline]
    pub fn of<'a>(cycle: &Cycle<'a>) -> &'a Self {
        cycle.waker_registry
    }
}

impl Heartbeats {
    /// Returns the handle for registering heartbeats that must continue while this thread is stalled.
    #[inline]
    pub fn of<'a>(cycle: &Cycle<'a>) -> &'a Self {
        cycle.heartbeats
    }
}

/// An agent's queues, which can be borrowed separately.
pub struct Queues<'a> {
    /// The completions that have arrived since the last duty cycle.
    pub mail: &'a mut CompletionQueue,
    /// The submission queue for network sends.
    pub net: &'a mut NetOut,
    /// The submission queue for durable files.
    pub files: &'a mut FileOps,
    /// The submission queue for blocking operations.
    pub blocking_ops: &'a mut BlockingOps,
}

impl<'c> Queues<'c> {
    /// Returns the queues for a caller that needs several of them at once.
    #[inline]
    pub fn of(cycle: &'c mut Cycle<'_>) -> Self {
        Self {
            mail: cycle.mail,
            net: cycle.net,
            files: cycle.files,
            blocking_ops: cycle.blocking_ops,
        }
    }
}

/// The random number generator of agents, seeded by the system or by the simulator.
pub type Rng = fastrand::Rng;

/// The error that ends an idling callback because the node is stopping, after a stop request, a
/// simulated kill or another agent's failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the node is stopping")]
pub struct Stopping;

/// Runs one duty cycle of the other agents on the running agent's thread.
pub(crate) trait PeerRunner {
    fn turn(&mut self) -> Result<(usize, Now), Stopping>;
}
