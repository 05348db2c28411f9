//! The external actions (`Act`) that a test can apply to a running simulation, immediately or at a
//! scheduled time.

use super::{HostId, ProcessId, world::WorldState};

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
