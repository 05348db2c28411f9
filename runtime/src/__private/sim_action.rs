//! The actions on a simulation that only the simulated cluster needs.

use std::path::Path;

use crate::{
    heartbeat::HeartbeatAgent,
    sim::{HostId, ProcessId, Simulation},
};

/// An external action on a simulation, beside those of [`crate::sim::Act`].
pub enum SimAction<'a> {
    /// Sets whether the threads that start from now on also run the agents that report no work, and stop
    /// if those find some. They do by default.
    Audit(bool),
    /// Sets whether a host sends ICMP errors to another only as often as Linux does.
    LimitRefusals(bool),
    /// Sets the longest datagram that the link from the first host to the second carries.
    LimitDatagrams(HostId, HostId, Option<usize>),
    /// Keeps a process's thread with this index from running for this many nanoseconds from now on. It
    /// ends an earlier stall of one of that process's threads.
    StallThread(ProcessId, u32, u64),
    /// Writes the heartbeats of a host's threads that have registered with this agent. The agent does not
    /// see a simulated stall itself, because that begins between two duty cycles.
    KeepHeartbeats(HostId, &'a mut HeartbeatAgent),
    /// Has the first process killed if one of its callbacks keeps idling while the second is dead, or
    /// while the second or its disk is stalled indefinitely. Only the simulation's owner could end those
    /// states, and it does not run until the callback returns. Both may be the same process.
    Depend(ProcessId, ProcessId),
    /// Makes the writes to a file fail with `EIO`, if it exists.
    FailWrites(HostId, &'a Path),
    /// Lets the writes to all files of a host succeed again.
    MendWrites(HostId),
    /// Writes a host's dirty pages and directory entries to its disk.
    WriteBack(HostId),
}

impl SimAction<'_> {
    /// Applies the action now.
    pub fn apply(self, simulation: &mut Simulation) {
        simulation.apply(self);
    }
}
