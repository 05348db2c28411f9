//! The external actions (`Act`) that a test can apply to a running simulation, immediately or at a
//! scheduled time.

use std::{io, path::Path};

use super::{HostId, ProcessId, Simulation, world::WorldState};
use crate::heartbeat::HeartbeatAgent;

/// An external action on the simulation, applied now ([`super::Simulation::act`]) or later
/// ([`super::Simulation::plan`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Kills a process. Its agents get no further duty cycles, completions or `on_close` calls. The
    /// seed decides whether each in-flight write is applied fully, partly or not at all. Its
    /// sockets are closed, and its shared memory and files remain.
    Kill(ProcessId),
    /// Kills a process after the given number of steps. A step ends before or after a duty cycle,
    /// or between two operations that a duty cycle submits.
    KillAfter(ProcessId, u64),
    /// Asks a process to stop: its agents are closed, one by one.
    Stop(ProcessId),
    /// Stalls a process for the given nanoseconds, as a debugger or an overcommitted machine does.
    /// Its agents do not run, but its in-flight I/O continues.
    Stall(ProcessId, u64),
    /// Cuts the link from the first host to the second. Datagrams already in flight still arrive.
    Cut(HostId, HostId),
    /// Restores the link from the first host to the second.
    Heal(HostId, HostId),
    /// Cuts a host's power. Its processes are killed and its shared memory is lost. The seed
    /// decides which unsynced writes are lost or torn at sector boundaries.
    CutPower(HostId),
    /// Steps a host's epoch clock by the given nanoseconds. Its monotonic clock is unaffected.
    StepEpoch(HostId, i64),
}

impl Act {
    pub(super) fn apply(self, world: &mut WorldState) {
        match self {
            Self::Kill(process) => world.kill(process),
            Self::KillAfter(process, steps) => world.process_mut(process).steps_left = Some(steps),
            Self::Stop(process) => {
                world.note(process, "stop", 0);
                let halt = &world.process(process).halt;
                halt.request("simulation", "asked to stop");
            }
            Self::Stall(process, ns) => {
                world.note(process, "stall", ns);
                let until = world.now_ns.saturating_add(ns);
                world.process_mut(process).stalled_until_ns = until;
            }
            Self::Cut(from, to) => world.network.set_cut(from, to, true),
            Self::Heal(from, to) => world.network.set_cut(from, to, false),
            Self::CutPower(host) => {
                for process in world.processes_of(host) {
                    world.kill(process);
                }
                world.lose_power(host);
            }
            Self::StepEpoch(host, by_ns) => world.host_mut(host).epoch_base_ns += by_ns,
        }
    }
}

/// An external action on a simulation, beside those of [`Act`].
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
        simulation.world.with(|world| match self {
            Self::Audit(audits) => world.audits = audits,
            Self::LimitRefusals(limits) => world.network.limit_refusals(limits),
            Self::LimitDatagrams(from, to, longest) => {
                world.network.limit_datagrams(from, to, longest);
            }
            Self::StallThread(process, thread, ns) => {
                let until_ns = world.now_ns.saturating_add(ns);
                world.process_mut(process).stalled_thread = (thread, until_ns);
            }
            Self::KeepHeartbeats(host, agent) => agent.beat_all(world.now_of(host)),
            Self::Depend(process, on) => world.process_mut(process).depends_on = Some(on),
            Self::FailWrites(host, path) => {
                if let Ok(file) = world.host_mut(host).tree.file(path) {
                    file.with(|inode| inode.fails_writes = true);
                }
            }
            Self::MendWrites(host) => world.host_mut(host).tree.mend_writes(),
            Self::WriteBack(host) => world.host_mut(host).tree.write_back(),
        });
    }
}

/// What a simulated disk does to a place in a file, also while processes have it open.
#[derive(Clone, Copy, Debug)]
pub enum FileDamage<'a> {
    /// Reads return these bytes.
    Bytes(&'a [u8]),
    /// Reads of the page fail with `EIO` until it is written whole.
    Unreadable,
}

impl FileDamage<'_> {
    /// Damages a file at offset `at`.
    ///
    /// # Errors
    /// The error of opening the file.
    pub fn apply(
        self,
        simulation: &mut Simulation,
        host: HostId,
        path: &Path,
        at: u64,
    ) -> io::Result<()> {
        simulation.disk(host).file(path)?.with(|inode| match self {
            Self::Bytes(bytes) => inode.write_through(at, bytes),
            Self::Unreadable => inode.make_unreadable(at),
        });
        Ok(())
    }
}
