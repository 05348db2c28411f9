//! A media driver in memory and in virtual time, which gives a replayed service its Aeron client.

use taranis_runtime::{
    clock::Now,
    cycle::Stopping,
    sim::{Settings, Simulation},
};
use taranis_transport::client::Aeron;

use crate::{
    node::simulated::Machine,
    node::simulated::configs,
    service::{ContainerError, PeerRunner},
};

/// The virtual time that passes whenever a callback idles.
const IDLE_NS: u64 = 1_000_000;

/// The simulated machine. It runs only while a callback idles.
pub(super) struct Sandbox {
    simulation: Simulation,
    machine: Machine,
}

impl Sandbox {
    pub(super) fn start() -> Result<(Self, Aeron), ContainerError> {
        let mut simulation = Simulation::new(Settings::seeded(1));
        let mut machine = Machine::new(&mut simulation, "replay", 1);
        let (settings, mut client) = (configs::driver(), None);
        let started = machine.start(&mut simulation, &settings, |builder| {
            builder.add_driver(&settings)?;
            let (aeron, conductor) = builder.connect(&settings, "replay")?;
            builder.add("client", Box::new(conductor));
            client = Some(aeron);
            Ok(())
        });
        let aeron = started
            .ok()
            .and(client)
            .ok_or(ContainerError::AeronClosed)?;
        let sandbox = Self {
            simulation,
            machine,
        };
        Ok((sandbox, aeron))
    }
}

impl PeerRunner for Sandbox {
    fn run_peers(&mut self) -> Result<usize, Stopping> {
        self.simulation.run_for(IDLE_NS);
        Ok(1)
    }

    fn now(&self) -> Now {
        self.simulation.now_of(self.machine.host)
    }
}
