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

impl WorldState {
    pub(super) fn act(&mut self, act: Act) {
        match act {
            Act::Kill(process) => self.kill(process),
            Act::KillAfter(process, steps) => self.process_mut(process).steps_left = Some(steps),
            Act::Stop(process) => {
                self.note(process, "stop", 0);
                let halt = &self.process(process).halt;
                halt.request("simulation", "asked to stop");
            }
            Act::Stall(process, ns) => {
                self.note(process, "stall", ns);
                let until = self.now_ns.saturating_add(ns);
                self.process_mut(process).stalled_until_ns = until;
            }
            Act::Cut(from, to) => self.network.set_cut(from, to, true),
            Act::Heal(from, to) => self.network.set_cut(from, to, false),
            Act::CutPower(host) => {
                for process in self.processes_of(host) {
                    self.kill(process);
                }
                self.lose_power(host);
            }
            Act::StepEpoch(host, by_ns) => self.host_mut(host).epoch_base_ns += by_ns,
        }
    }
}
