//! What the simulator does to a machine, beyond starting and killing its process as the test kit does.

use taranis_runtime::{
    halt::{Cause, Halt, has_cause},
    sim::{Act, SimAction, Simulation},
};

use super::error::SimError;
use taranis_cluster::{
    node::{NodeBuilder, NodeError, NodeSettings, simulated::Machine},
    service::ClusteredService,
};

/// The simulator's operations on a machine.
pub(super) trait Operated {
    /// Returns a handle for one more process on the same host.
    fn another_process(&self, name: &str) -> Self;

    /// Returns whether the simulator has killed the process, because its callback waited in vain.
    fn was_abandoned(&self) -> bool;

    /// Describes why the process has ended by itself.
    fn exit_error(&self) -> SimError;

    /// Does what SIGTERM does. A leader first hands over, so the caller repeats this until the end.
    fn shut_down(&self, simulation: &Simulation);

    /// Does what SIGKILL does.
    fn kill(&mut self, simulation: &mut Simulation);

    /// Keeps the thread that runs the service from running for this long from now on.
    fn stall_service(&self, simulation: &mut Simulation, ns: u64);

    /// Writes the heartbeats of the service's thread, as the `pulse` thread does during a long callback.
    fn keep_heartbeats(&mut self, simulation: &mut Simulation);

    /// Asks the process to shut down.
    fn terminate(&self);
}

impl Operated for Machine {
    fn another_process(&self, name: &str) -> Self {
        Self::on(self.host, format!("{}-{name}", self.name))
    }

    fn was_abandoned(&self) -> bool {
        (self.halt.as_ref()).is_some_and(|it| has_cause(it, Cause::Abandoned))
    }

    fn exit_error(&self) -> SimError {
        let reason = self.halt.as_ref().and_then(Halt::reason);
        SimError::Ended {
            process: self.name.clone(),
            faults: reason.map_or_else(String::new, |it| format!("{}: {}", it.by, it.why)),
        }
    }

    fn shut_down(&self, simulation: &Simulation) {
        if self.departure.request(simulation.now_of(self.host).mono_ns) {
            self.terminate();
        }
    }

    fn kill(&mut self, simulation: &mut Simulation) {
        if let Some(process) = self.process.take() {
            simulation.act(Act::Kill(process));
        }
    }

    fn stall_service(&self, simulation: &mut Simulation, ns: u64) {
        if let Some(process) = self.process {
            SimAction::StallThread(process, self.service_thread, ns).apply(simulation);
        }
    }

    fn keep_heartbeats(&mut self, simulation: &mut Simulation) {
        if let (true, Some(heartbeat_agent)) =
            (self.is_alive(simulation), &mut self.heartbeat_agent)
        {
            SimAction::KeepHeartbeats(self.host, heartbeat_agent).apply(simulation);
        }
    }

    fn terminate(&self) {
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
