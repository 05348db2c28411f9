//! The core of every simulated cluster: that of a seed's scenario, and that of a scene.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    mem::counters::CountersReader,
    sim::{HostId, Settings, Simulation},
};

use super::{
    configs::{AERON_DIR, DATA_DIR, machine_of},
    observer::Observer,
};
use taranis_cluster::storage::record::{self, Directories, Record};
use taranis_cluster::{
    admin::local::driver_counters, consensus::roster::Stored, node::simulated::Machine,
};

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

    pub(crate) fn is_alive(&self, at: usize) -> bool {
        self.machines[at].is_alive(&self.simulation)
    }

    /// Returns the counters of a machine's present or last driver, also if it is not observed.
    pub(crate) fn driver_counters(&self, at: usize) -> Option<CountersReader> {
        let names = self.simulation.names(self.host(at));
        Some(driver_counters(&names, Path::new(AERON_DIR))?.1)
    }

    /// Returns the value of the first of those counters that has this type.
    pub(crate) fn counter_of(&self, at: usize, type_id: i32) -> Option<i64> {
        let counters = self.driver_counters(at)?;
        let found = counters.iter().find(|it| it.type_id() == type_id);
        found.map(|it| it.value())
    }

    /// Returns the paths of a machine's archive and cluster files.
    pub(crate) fn paths(&self, at: usize) -> Vec<PathBuf> {
        let list = |name| {
            let directory = Path::new(DATA_DIR).join(name);
            let files = self.simulation.list(self.host(at), &directory);
            (files.into_iter().flatten()).map(move |it| directory.join(it.name))
        };
        list("archive").chain(list("cluster")).collect()
    }

    pub(crate) fn read_file(&self, at: usize, path: &Path) -> io::Result<Vec<u8>> {
        self.simulation.read_file(self.host(at), path)
    }

    /// Returns the member record in a machine's cluster directory.
    pub(crate) fn record_on(&self, at: usize) -> Option<Record> {
        let path = Path::new(DATA_DIR).join("cluster").join(record::FILE_NAME);
        Record::in_file(&self.read_file(at, &path).ok()?)
    }

    /// Returns the incarnation and the roster in a machine's record.
    pub(crate) fn stored_on(&self, at: usize) -> Option<Stored> {
        self.record_on(at)?.roster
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

/// Changes the record of a stopped machine, as an offline command does.
pub(super) fn edit_record(
    simulation: &mut Simulation,
    host: HostId,
    change: impl FnOnce(&mut Record),
) {
    let [cluster, archive] = ["cluster", "archive"].map(|it| Path::new(DATA_DIR).join(it));
    let mut disk = simulation.place("operator", host).disk();
    let edited = record::edit(&mut *disk, Directories::both(&cluster, &archive), change);
    edited.expect("the record of a stopped machine can be written");
}
