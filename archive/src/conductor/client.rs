//! The Aeron client that the archive conductor embeds.

use taranis_runtime::{
    agent::{Agent as _, Fault, WorkStatus},
    cycle::Cycle,
    scheduler::{Depth, Probe},
};
use taranis_transport::client::ClientConductor;

/// The client conductor and its deadline. It is scheduled like a separate agent, so it does not run
/// in a duty cycle that only records data.
pub(crate) struct EmbeddedClient {
    conductor: Box<ClientConductor>,
    /// The deadline that the client requested in its last duty cycle.
    due_ns: i64,
}

impl EmbeddedClient {
    pub(super) fn new(conductor: Box<ClientConductor>) -> Self {
        Self {
            conductor,
            due_ns: i64::MIN,
        }
    }

    pub(super) fn has_work(&mut self, probe: Probe) -> bool {
        probe.depth != Depth::Brief
            && (probe.now.mono_ns >= self.due_ns || self.conductor.has_work(probe))
    }

    /// Runs the client if it may have work, and returns its work count. Call this before anything
    /// else requests a deadline in the duty cycle.
    pub(super) fn turn(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, Fault> {
        let probe = cycle.probe();
        if cycle.mail.is_empty() && probe.depth != Depth::Audit && !self.has_work(probe) {
            cycle.wake.at(self.due_ns);
            return Ok(0);
        }
        let work = self.conductor.do_work(cycle)?.work();
        self.due_ns = cycle.wake.requested().unwrap_or(i64::MAX);
        Ok(work)
    }

    pub(super) fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.conductor.close_work(cycle)
    }
}
