//! A simulated machine and its process. The process is built from the same components as
//! `taranis node`, and can be killed and restarted on the files that it left.

use std::{convert::identity, path::Path};

use taranis_runtime::{
    agent::Agent,
    halt::{Cause, Halt, HaltSetup as _, has_cause},
    heartbeat::{HeartbeatAgent, Heartbeats},
    invoker::Invoker,
    mem::dir_lock::{Owner, Predecessors},
    sim::{Act, HostId, Place, ProcessId, SimAction, Simulation},
};
use taranis_transport::client::Aeron;

use super::{
    configs::{DATA_DIR, ip},
    error::SimError,
};
use crate::{
    module::Departure,
    node::{
        NodeBuilder, NodeError, NodeSettings,
        directories::LockedDirectory,
        environment::{Environment, Time},
        needs_restart,
    },
    service::ClusteredService,
};

/// A simulated machine and its current process.
pub(crate) struct Machine {
    pub(super) name: String,
    pub(crate) host: HostId,
    pub(crate) process: Option<ProcessId>,
    /// The previous owners of the directory locks, from the most recent one back to the last that has
    /// started.
    before: Predecessors,
    /// The process's shutdown handle, which holds the reason if the process stops by itself.
    halt: Option<Halt>,
    lives: u32,
    /// Changes the environment of each process before it starts.
    pub(super) adjust: Box<dyn Fn(&mut Environment)>,
    pub(super) departure: Departure,
    /// The index of the process's thread that runs the service.
    service_thread: u32,
    /// Has the heartbeats of that thread.
    heartbeat_agent: Option<HeartbeatAgent>,
}

impl Machine {
    pub(crate) fn new(simulation: &mut Simulation, name: &str, number: u8) -> Self {
        let host = simulation.add_host(name, &[ip(number).into()]);
        Self::on(host, name.to_owned())
    }

    /// Returns a handle for one more process on the same host.
    pub(super) fn another_process(&self, name: &str) -> Self {
        Self::on(self.host, format!("{}-{name}", self.name))
    }

    fn on(host: HostId, name: String) -> Self {
        Self {
            name,
            host,
            process: None,
            before: Predecessors::default(),
            halt: None,
            lives: 0,
            adjust: Box::new(|_| {}),
            departure: Departure::default(),
            service_thread: 0,
            heartbeat_agent: None,
        }
    }

    /// Starts the process on the files that the previous one left. `add` adds its components, and
    /// `settings` assigns them to threads.
    pub(crate) fn start(
        &mut self,
        simulation: &mut Simulation,
        settings: &NodeSettings,
        add: impl FnOnce(&mut NodeBuilder) -> Result<(), NodeError>,
    ) -> Result<(), SimError> {
        self.lives += 1;
        let me = Owner {
            pid: self.lives,
            start_ms: simulation.now_of(self.host).epoch_ms(),
        };
        let before = self.before;
        let (mut refused, mut halt) = (None, None);
        let process = simulation.start(&self.name, self.host, |place| {
            halt = Some(place.halt());
            let mut environment = environment(place, me, before);
            (self.adjust)(&mut environment);
            let mut builder = NodeBuilder::within(environment, place.halt());
            builder.single_read.is_supervised = true;
            self.departure.clone_from(&builder.departure);
            let (heartbeats, heartbeat_agent) = Heartbeats::new();
            self.heartbeat_agent = Some(heartbeat_agent);
            let threads =
                add(&mut builder).and_then(|()| threads(place, builder, settings, &heartbeats));
            let threads = threads.map_err(|cause| refused = Some(cause));
            let (invokers, service_thread) = threads.unwrap_or_default();
            self.service_thread = service_thread;
            invokers
        });
        (self.process, self.halt) = (Some(process), halt);
        let earlier = before.iter().filter(|_| refused.is_some());
        self.before = [me].into_iter().chain(earlier).collect();
        match refused {
            None => Ok(()),
            Some(cause) => Err(SimError::Start {
                process: self.name.clone(),
                cause,
            }),
        }
    }

    /// Starts a process with a driver, and with the agent that `make` builds on a client of it.
    pub(crate) fn start_client<A: Agent + 'static>(
        &mut self,
        simulation: &mut Simulation,
        settings: &NodeSettings,
        name: &'static str,
        make: impl FnOnce(Aeron) -> A,
    ) -> Result<(), SimError> {
        self.start(simulation, settings, |builder| {
            builder.add_driver(settings)?;
            let (aeron, conductor) = builder.connect(settings, name)?;
            builder.add("client", Box::new(conductor));
            builder.add(name, Box::new(make(aeron)));
            Ok(())
        })
    }

    pub(crate) fn is_alive(&self, simulation: &Simulation) -> bool {
        self.process
            .is_some_and(|process| simulation.is_alive(process))
    }

    /// Returns whether the process has begun to stop by itself.
    pub(crate) fn is_stopping(&self) -> bool {
        self.halt.as_ref().and_then(Halt::reason).is_some()
    }

    /// Returns whether the process has stopped in order to be restarted.
    pub(crate) fn needs_restart(&self) -> bool {
        let reason = self.halt.as_ref().and_then(Halt::reason);
        reason.is_some_and(needs_restart)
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

    /// Deletes the archive and cluster files, as if the disk were replaced. No process may be
    /// running on the machine.
    pub(crate) fn wipe(&self, simulation: &mut Simulation) {
        for directory in ["archive", "cluster"] {
            let directory = Path::new(DATA_DIR).join(directory);
            for file in simulation.list(self.host, &directory).unwrap_or_default() {
                // Removal fails only for subdirectories, which hold nothing that matters here.
                let _ = simulation.remove_file(self.host, &directory.join(file.name));
            }
        }
    }

    /// Kills the process after it has run `steps` more simulation steps.
    pub(crate) fn kill_after(&self, simulation: &mut Simulation, steps: u64) {
        if let Some(process) = self.process {
            simulation.act(Act::KillAfter(process, steps));
        }
    }
}

/// Adds the components of a member, as `taranis node` does: driver, archive, consensus module and
/// service.
pub(crate) fn add_member(
    builder: &mut NodeBuilder,
    settings: &NodeSettings,
    service: Box<dyn ClusteredService>,
) -> Result<(), NodeError> {
    add_node(builder, settings, Some(service))
}

/// Like [`add_member`], but the service may run in another process.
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

fn environment(place: &mut Place, me: Owner, before: Predecessors) -> Environment {
    // Virtual time does not advance while a process is being built.
    let now = place.now();
    Environment {
        names: place.name_source(),
        disk: place.disk(),
        secrets: place.secrets(),
        adjust_encryption: Box::new(identity),
        time: Time {
            read: Box::new(move || now),
            pause: || panic!("a simulated process must not sleep while it is being started"),
        },
        rng: place.rng(),
        me,
        network: crate::node::environment::Network::Simulated,
        // Only one process at a time uses a directory, and its locks are released when it exits.
        lock: Box::new(move |_: &Path, _, _| Ok(LockedDirectory { lock: None, before })),
    }
}

/// Returns the threads of a process, and the index of the one that runs its service.
fn threads(
    place: &mut Place,
    builder: NodeBuilder,
    settings: &NodeSettings,
    heartbeats: &Heartbeats,
) -> Result<(Vec<Invoker>, u32), NodeError> {
    let groups = settings.process.place(builder.into_agents(), &[])?;
    let service = groups
        .iter()
        .position(|it| it.agents.iter().any(|(role, _)| *role == "service"));
    let thread = groups.into_iter().enumerate().map(|(at, group)| {
        let agents = group.agents.into_iter().map(|(_, agent)| agent).collect();
        let (backend, rng, mut halt) = (place.backend(), place.rng(), place.halt());
        if service == Some(at) {
            halt = halt.with_heartbeats(heartbeats);
        }
        Invoker::new(agents, backend, rng, halt, place.fault_handler())
    });
    Ok((thread.collect(), service.unwrap_or(0) as u32))
}

#[cfg(test)]
mod tests {
    use taranis_transport::driver::directory::DirectoryError;

    use super::*;
    use crate::testkit::sim::configs;

    /// A killed driver leaves a recent heartbeat behind. A restart must succeed if the directory
    /// lock shows that the heartbeat belongs to the dead process, and must be refused otherwise
    /// (02 §1.5).
    #[test]
    fn a_restart_takes_over_the_directory_only_if_its_lock_shows_that_the_driver_is_dead() {
        let mut simulation = Simulation::new(configs::world(1));
        let mut machine = Machine::new(&mut simulation, "node", 1);
        let settings = configs::driver();
        let start = |machine: &mut Machine, simulation: &mut Simulation| {
            machine.start(simulation, &settings, |builder| {
                builder.add_driver(&settings)
            })
        };
        start(&mut machine, &mut simulation).unwrap();
        for is_known in [true, false] {
            simulation.run_for(1_000_000_000);
            machine.kill_after(&mut simulation, 0);
            simulation.run_for(1_000_000);
            if !is_known {
                machine.before = Predecessors::default();
            }
            match start(&mut machine, &mut simulation) {
                Ok(()) => assert!(is_known, "another's directory was taken"),
                Err(SimError::Start {
                    cause: NodeError::Directory(DirectoryError::Active { .. }),
                    ..
                }) => assert!(!is_known),
                Err(error) => panic!("{error}"),
            }
        }
    }
}
