//! The environment (`Place`) of a simulated process. It gives the code that builds a node its
//! backends, shared memory, disk and random numbers.

use std::sync::{Arc, Weak};

use super::{
    HostId, ProcessId, backend::SimBackend, host_disk::HostDisk, one_thread::OneThread,
    schedule::Schedule, secrets::ProcessSecrets, world::World,
};
use crate::{
    clock::Now,
    cycle::Rng,
    halt::Halt,
    invoker::{BackendMaker, FaultHandler},
    io::{Disk, SecretSource},
    mem::{RegionMapper, RegionSource},
};

/// The environment of one run of a simulated process. It provides a backend for each thread, shared
/// memory, random numbers and the shutdown signal.
pub struct Place {
    world: World,
    schedule: Weak<OneThread<Schedule>>,
    process: ProcessId,
    host: HostId,
    rng: Rng,
    secrets: Arc<ProcessSecrets>,
}

impl Place {
    pub(super) fn new(
        world: &World,
        schedule: &Arc<OneThread<Schedule>>,
        process: ProcessId,
    ) -> Self {
        let (host, rng, entropy) = world.with(|world| {
            let name = world.process(process).name.clone();
            let life = world.start_count(&name);
            let rng = world.random.named(&format!("{name}#{life}"));
            let entropy = world.random.named(&format!("entropy of {name}#{life}"));
            (world.process(process).host, rng, entropy)
        });
        let disk = HostDisk::new(world.clone(), host);
        Self {
            world: world.clone(),
            schedule: Arc::downgrade(schedule),
            process,
            host,
            rng,
            secrets: Arc::new(ProcessSecrets::new(disk, entropy)),
        }
    }

    /// Returns a backend factory for a new thread. The simulator runs blocking operations itself,
    /// so no worker agent is needed for them, and one that is configured stays idle.
    pub fn backend(&self) -> BackendMaker {
        let (world, schedule) = (self.world.clone(), self.schedule.clone());
        let (names, process) = (self.names(), self.process);
        let (thread, number) = world.with(|world| world.new_thread(process));
        Box::new(move || {
            Box::new(SimBackend::new(
                world, schedule, names, process, thread, number,
            ))
        })
    }

    /// Returns a random number generator for a new thread. It depends on the seed, the process's
    /// name and the number of times that it has been started.
    pub fn rng(&mut self) -> Rng {
        self.rng.fork()
    }

    /// Returns the shutdown signal of this process.
    pub fn halt(&self) -> Halt {
        self.world
            .with(|world| world.process(self.process).halt.clone())
    }

    /// Returns a handler that records agents' faults in the trace and for
    /// `Simulation::take_faults`.
    pub fn fault_handler(&self) -> FaultHandler {
        let (world, process) = (self.world.clone(), self.process);
        Box::new(move |agent, fault| {
            let text = format!("{agent}: {fault}");
            world.with(|world| world.note_fault(process, text));
        })
    }
}

// What only the simulations of Taranis's own crates need.
impl Place {
    /// Returns the id of the process.
    pub(crate) fn process(&self) -> ProcessId {
        self.process
    }

    /// Returns a mapper for the host's shared-memory files.
    pub(crate) fn names(&self) -> RegionMapper {
        RegionMapper::new(self.name_source())
    }

    /// Returns the source of the host's shared-memory files, with which start-up code can create
    /// them.
    pub fn name_source(&self) -> Arc<dyn RegionSource> {
        Arc::new(HostDisk::new(self.world.clone(), self.host))
    }

    /// Returns access to the durable files of the process's host, for start-up code.
    pub fn disk(&self) -> Box<dyn Disk> {
        Box::new(HostDisk::new(self.world.clone(), self.host))
    }

    /// Returns the process's entropy and its access to key files. The entropy depends on the seed,
    /// the process's name and the number of times that it has been started.
    pub fn secrets(&self) -> Arc<dyn SecretSource> {
        self.secrets.clone()
    }

    /// Reads the clocks of the process's host, for start-up code.
    pub fn now(&self) -> Now {
        self.world.with(|world| world.now_of(self.host))
    }
}
