//! A simulated machine and its process. The process is built from the same components as
//! `taranis node`, and can be killed and restarted on the files that it left.

use std::{convert::identity, path::Path};

use taranis_runtime::{
    agent::Agent,
    halt::{Halt, with_heartbeats},
    heartbeat::{HeartbeatAgent, Heartbeats},
    invoker::Invoker,
    mem::dir_lock::{Owner, Predecessors},
    sim::{Act, HostId, Place, ProcessId, Simulation},
};
use taranis_transport::client::Aeron;

use super::configs::{DATA_DIR, ip};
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
pub struct Machine {
    /// The process's name in traces and errors.
    pub name: String,
    /// The host on which it runs.
    pub host: HostId,
    /// The process, from its start until it is killed.
    pub process: Option<ProcessId>,
    /// The previous owners of the directory locks, from the most recent one back to the last that has
    /// started.
    before: Predecessors,
    /// The process's shutdown handle, which holds the reason if the process stops by itself.
    pub halt: Option<Halt>,
    lives: u32,
    /// Changes the environment of each process before it starts.
    pub adjust: Box<dyn Fn(&mut Environment)>,
    /// The request to hand over before a shutdown.
    pub departure: Departure,
    /// The index of the process's thread that runs the service.
    pub service_thread: u32,
    /// Has the heartbeats of that thread.
    pub heartbeat_agent: Option<HeartbeatAgent>,
}

/// The reason why a process has not started.
#[derive(Debug, thiserror::Error)]
#[error("{process} failed to start: {cause}")]
pub struct StartError {
    /// The process's name.
    pub process: String,
    /// Why it did not start.
    pub cause: NodeError,
}

impl Machine {
    /// Adds a host with the address of the machine `number`.
    pub fn new(simulation: &mut Simulation, name: &str, number: u8) -> Self {
        let host = simulation.add_host(name, &[ip(number).into()]);
        Self::on(host, name.to_owned())
    }

    /// Returns a handle for a process on an existing host.
    pub fn on(host: HostId, name: String) -> Self {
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
    pub fn start(
        &mut self,
        simulation: &mut Simulation,
        settings: &NodeSettings,
        add: impl FnOnce(&mut NodeBuilder) -> Result<(), NodeError>,
    ) -> Result<(), StartError> {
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
            Some(cause) => Err(StartError {
                process: self.name.clone(),
                cause,
            }),
        }
    }

    /// Starts a process with a driver, and with the agent that `make` builds on a client of it.
    pub fn start_client<A: Agent + 'static>(
        &mut self,
        simulation: &mut Simulation,
        settings: &NodeSettings,
        name: &'static str,
        make: impl FnOnce(Aeron) -> A,
    ) -> Result<(), StartError> {
        self.start(simulation, settings, |builder| {
            builder.add_driver(settings)?;
            let (aeron, conductor) = builder.connect(settings, name)?;
            builder.add("client", Box::new(conductor));
            builder.add(name, Box::new(make(aeron)));
            Ok(())
        })
    }

    /// Returns whether the process runs.
    pub fn is_alive(&self, simulation: &Simulation) -> bool {
        self.process
            .is_some_and(|process| simulation.is_alive(process))
    }

    /// Returns whether the process has begun to stop by itself.
    pub fn is_stopping(&self) -> bool {
        self.halt.as_ref().and_then(Halt::reason).is_some()
    }

    /// Returns whether the process has stopped in order to be restarted.
    pub fn needs_restart(&self) -> bool {
        let reason = self.halt.as_ref().and_then(Halt::reason);
        reason.is_some_and(needs_restart)
    }

    /// Deletes the archive and cluster files, as if the disk were replaced. No process may be
    /// running on the machine.
    pub fn wipe(&self, simulation: &mut Simulation) {
        for directory in ["archive", "cluster"] {
            let directory = Path::new(DATA_DIR).join(directory);
            for file in simulation.list(self.host, &directory).unwrap_or_default() {
                // Removal fails only for subdirectories, which hold nothing that matters here.
                let _ = simulation.remove_file(self.host, &directory.join(file.name));
            }
        }
    }

    /// Kills the process after it has run `steps` more simulation steps.
    pub fn kill_after(&self, simulation: &mut Simulation, steps: u64) {
        if let Some(process) = self.process {
            simulation.act(Act::KillAfter(process, steps));
        }
    }
}

/// Adds the components of a member, as `taranis node` does: driver, archive, consensus module and
/// service.
pub fn add_member(
    builder: &mut NodeBuilder,
    settings: &NodeSettings,
    service: Box<dyn ClusteredService>,
) -> Result<(), NodeError> {
    builder.add_driver(settings)?;
    builder.add_archive(settings)?;
    builder.add_member(settings, Some(service))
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
        timings: crate::timings::Timings::default(),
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
            halt = with_heartbeats(halt, heartbeats);
        }
        Invoker::new(agents, backend, rng, halt, place.fault_handler())
    });
    Ok((thread.collect(), service.unwrap_or(0) as u32))
}

#[cfg(test)]
mod tests {
    use taranis_transport::driver::directory::DirectoryError;

    use super::*;
    use crate::node::simulated::configs;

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
                Err(StartError {
                    cause: NodeError::Directory(cause),
                    ..
                }) => {
                    assert!(matches!(
                        cause.downcast_ref(),
                        Some(DirectoryError::Active { .. })
                    ));
                    assert!(!is_known);
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}
