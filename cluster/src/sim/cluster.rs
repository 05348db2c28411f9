//! The core of every simulated cluster: that of a seed's scenario, and that of a scene.

use taranis_runtime::sim::{HostId, Settings, Simulation};

use super::{configs::machine_of, observer::Observer};
use crate::node::simulated::Machine;
#[cfg(test)]
use crate::node::{NodeBuilder, NodeError, NodeSettings};

/// Simulated machines, and an observer of the members that run on them.
pub(crate) struct SimCluster {
    pub(crate) simulation: Simulation,
    pub(crate) machines: Vec<Machine>,
    pub(crate) observer: Observer,
}

impl SimCluster {
    /// Creates `count` machines, whose hostnames are `node` and their index. No process is started
    /// yet. A hostname selects its machine's random numbers, so other names would change every run.
    pub(crate) fn observed(world: Settings, count: usize, observer: Observer) -> Self {
        let mut simulation = Simulation::new(world);
        let machine = |at| Machine::new(&mut simulation, &format!("node{at}"), machine_of(at));
        Self {
            machines: (0..count).map(machine).collect(),
            simulation,
            observer,
        }
    }

    pub(crate) fn host(&self, at: usize) -> HostId {
        self.machines[at].host
    }

    /// Empties a stopped member's directories.
    pub(crate) fn wipe(&mut self, at: usize) {
        self.machines[at].wipe(&mut self.simulation);
    }

    pub(crate) fn now_ns(&self) -> u64 {
        self.simulation.now_ns()
    }

    pub(crate) fn run_for(&mut self, ns: u64) {
        self.simulation.run_for(ns);
    }
}

/// The steps of the scenes, which panic if one fails.
#[cfg(test)]
impl SimCluster {
    pub(crate) fn is_alive(&self, at: usize) -> bool {
        self.machines[at].is_alive(&self.simulation)
    }

    /// Gives a stopped machine a copy of another's directories in place of its own.
    pub(crate) fn copy_disk(&mut self, from: usize, to: usize) {
        self.wipe(to);
        let (from, to) = (self.host(from), self.host(to));
        for directory in ["archive", "cluster"] {
            let directory = std::path::Path::new(super::configs::DATA_DIR).join(directory);
            for file in self.simulation.list(from, &directory).unwrap_or_default() {
                let path = directory.join(file.name);
                if let Ok(bytes) = self.simulation.read_file(from, &path) {
                    self.simulation.write_file(to, &path, &bytes).unwrap();
                }
            }
        }
    }

    /// Creates `count` machines for members with any service.
    pub(crate) fn new(world: Settings, count: usize) -> Self {
        Self::observed(world, count, Observer::of_any_service(count))
    }

    /// Starts a member whose components `add` adds, and observes it.
    pub(crate) fn try_start(
        &mut self,
        at: usize,
        settings: &NodeSettings,
        add: impl FnOnce(&mut NodeBuilder) -> Result<(), NodeError>,
    ) -> Result<(), super::SimError> {
        self.machines[at].start(&mut self.simulation, settings, add)?;
        let names = self.simulation.names(self.host(at));
        self.observer.on_start(at, &names);
        Ok(())
    }

    /// Starts a complete member with one service.
    #[track_caller]
    pub(crate) fn start(
        &mut self,
        at: usize,
        settings: &NodeSettings,
        service: impl crate::service::ClusteredService + 'static,
    ) {
        self.start_with(at, settings, |builder| {
            crate::node::simulated::add_member(builder, settings, Box::new(service))
        });
    }

    #[track_caller]
    pub(crate) fn start_with(
        &mut self,
        at: usize,
        settings: &NodeSettings,
        add: impl FnOnce(&mut NodeBuilder) -> Result<(), NodeError>,
    ) {
        self.try_start(at, settings, add).unwrap();
    }

    /// Kills a member after `steps` more simulation steps, and waits until it is dead.
    pub(crate) fn kill(&mut self, at: usize, steps: u64) {
        self.machines[at].kill_after(&mut self.simulation, steps);
        while self.is_alive(at) {
            self.run_for(1_000_000);
        }
        self.observer.on_kill(at);
    }
}
