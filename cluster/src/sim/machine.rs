//! What the simulator does to a machine, beyond starting and killing its process as the test kit does.

use taranis_runtime::{
    halt::{Cause, Halt, has_cause},
    sim::{Act, SimAction, Simulation},
};

use super::error::SimError;
use crate::{
    node::{NodeBuilder, NodeError, NodeSettings, simulated::Machine},
    service::ClusteredService,
};

impl Machine {
    /// Returns a handle for one more process on the same host.
    pub(super) fn another_process(&self, name: &str) -> Self {
        Self::on(self.host, format!("{}-{name}", self.name))
    }

    /// Returns whether the simulator has killed the process, because its callback waited in vain.
    pub(super) fn was_abandoned(&self) -> bool {
        (self.halt.as_ref()).is_some_and(|it| has_cause(it, Cause::Abandoned))
    }

    /// Describes why the process has ended by itself.
    pub(super) fn exit_error(&self) -> SimError {
        let reason = self.halt.as_ref().and_then(Halt::reason);
        SimError::Ended {
            process: self.name.clone(),
            faults: reason.map_or_else(String::new, |it| format!("{}: {}", it.by, it.why)),
        }
    }

    /// Does what SIGTERM does. A leader first hands over, so the caller repeats this until the end.
    pub(super) fn shut_down(&self, simulation: &Simulation) {
        if self.departure.request(simulation.now_of(self.host).mono_ns) {
            self.terminate();
        }
    }

    pub(super) fn kill(&mut self, simulation: &mut Simulation) {
        if let Some(process) = self.process.take() {
            simulation.act(Act::Kill(process));
        }
    }

    /// Keeps the thread that runs the service from running for this long from now on.
    pub(super) fn stall_service(&self, simulation: &mut Simulation, ns: u64) {
        if let Some(process) = self.process {
            SimAction::StallThread(process, self.service_thread, ns).apply(simulation);
        }
    }

    /// Writes the heartbeats of the service's thread, as the `pulse` thread does during a long callback.
    pub(super) fn keep_heartbeats(&mut self, simulation: &mut Simulation) {
        if let (true, Some(heartbeat_agent)) =
            (self.is_alive(simulation), &mut self.heartbeat_agent)
        {
            SimAction::KeepHeartbeats(self.host, heartbeat_agent).apply(simulation);
        }
    }

    /// Asks the process to shut down.
    pub(super) fn terminate(&self) {
        if let Some(halt) = &self.halt {
            halt.request("test", "ends");
        }
    }
}

/// Adds the components of a member, whose service may run in another process.
pub(super) fn add_node(
    builder: &mut NodeBuilder,
    settings: &NodeSettings,
    service: Option<Box<dyn ClusteredService>>,
) -> Result<(), NodeError> {
    builder.add_driver(settings)?;
    builder.add_archive(settings)?;
    builder.add_member(settings, service)
}

/// Adds the components of a backup node: driver, archive and cluster backup.
pub(super) fn add_backup(
    builder: &mut NodeBuilder,
    settings: &NodeSettings,
) -> Result<(), NodeError> {
    builder.add_driver(settings)?;
    builder.add_archive(settings)?;
    builder.add_backup(settings)
}
