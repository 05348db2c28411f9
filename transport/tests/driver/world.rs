//! Our drivers in a simulated world, each on a host of its own, with clients that the test gives turns.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    agent::Agent,
    config::{Bytes, Settings as _},
    invoker::Invoker,
    mem::{Region, ring::mpsc::Producer},
    sim::{Act, HostId, ProcessId, Settings, Simulation},
};
use taranis_transport::{
    client::{
        Aeron, ClientConductor, Connect, Context, ExclusivePublication, Handlers, ImageHandlers,
        Pending, Subscription,
    },
    cnc::{CNC_FILE, Cnc, CncProbe, probe_cnc},
    command::{Command, CommandBody},
    counters::SystemCounter,
    driver::{DriverSettings, EventLogReader, MediaDriver, directory::FOLDERS},
};

/// Longest virtual time that anything here takes.
pub(crate) const TIMEOUT_NS: u64 = 120_000_000_000;
pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MS;
/// Of each driver, on its host.
pub(crate) const DIRECTORY: &str = "/dev/shm/aeron";

/// A world of drivers, one per host: `10.0.0.1`, `10.0.0.2`, and so on.
pub(crate) struct World {
    pub(crate) simulation: Simulation,
    pub(crate) drivers: Vec<Node>,
    processes: Vec<ProcessId>,
}

/// A driver with a client; or another client of a driver that is there.
pub(crate) struct Node {
    pub(crate) host: HostId,
    pub(crate) aeron: Aeron,
    pub(crate) event_log: Option<EventLogReader>,
    conductor: ClientConductor,
    now_ns: u64,
    /// The client's process gets no turns, as if it were stopped or killed.
    pub(crate) is_suspended: bool,
}

impl World {
    pub(crate) fn new(
        settings: Settings,
        drivers: u8,
        change: impl Fn(&mut DriverSettings),
    ) -> Self {
        let mut simulation = Simulation::new(settings);
        let (drivers, processes) = (1..=drivers)
            .map(|number| start(&mut simulation, number, &change))
            .unzip();
        Self {
            simulation,
            drivers,
            processes,
        }
    }

    /// Two drivers with these settings, as users write them.
    pub(crate) fn of_two(settings: &[(&str, &str)]) -> Self {
        Self::new(Settings::seeded(115), 2, |driver| {
            for (key, value) in settings {
                driver.set(key, value).unwrap();
            }
        })
    }

    /// Ends a driver in order, right behind its client.
    pub(crate) fn stop(&mut self, driver: usize) {
        self.drivers[driver].is_suspended = true;
        self.simulation.act(Act::Stop(self.processes[driver]));
    }

    /// Runs the world and the clients until the condition gives something, which is asked after each round.
    pub(crate) fn until<T>(
        &mut self,
        what: &str,
        mut condition: impl FnMut(&[Node]) -> Option<T>,
    ) -> T {
        let Self {
            simulation,
            drivers,
            ..
        } = self;
        let mut found = None;
        let reached = simulation.run_until(TIMEOUT_NS, |simulation| {
            for node in &mut *drivers {
                node.turn(simulation);
            }
            found = condition(drivers);
            found.is_some()
        });
        let faults = simulation.take_faults();
        assert!(faults.is_empty(), "{faults:?}");
        if let Err(error) = reached {
            panic!("waited in vain: {what}: {error}");
        }
        found.expect("it was reached")
    }

    /// Waits for an answer of a driver.
    pub(crate) fn answer<T>(&mut self, mut pending: Pending<T>) -> T {
        self.until("an answer", |_| pending.poll().unwrap())
    }

    pub(crate) fn publish(
        &mut self,
        driver: usize,
        channel: &str,
        stream_id: i32,
    ) -> ExclusivePublication {
        let aeron = &self.drivers[driver].aeron;
        let asked = aeron.async_add_exclusive_publication(channel, stream_id);
        self.answer(asked.unwrap())
    }

    pub(crate) fn subscribe(
        &mut self,
        driver: usize,
        channel: &str,
        stream_id: i32,
    ) -> Subscription {
        let aeron = &self.drivers[driver].aeron;
        let asked = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default());
        self.answer(asked.unwrap())
    }

    /// Runs the world and the clients for some virtual time.
    pub(crate) fn run_for(&mut self, ns: u64) {
        let mut left = ns.div_ceil(MS);
        while left > 0 {
            self.simulation.run_for(MS);
            for node in &mut self.drivers {
                node.turn(&self.simulation);
            }
            left -= 1;
        }
    }

    /// One more client of a driver; its number among the nodes.
    pub(crate) fn add_client(&mut self, driver: usize, handlers: Handlers) -> usize {
        let host = self.drivers[driver].host;
        let node = connect(&mut self.simulation, host, handlers);
        self.drivers.push(node);
        self.drivers.len() - 1
    }

    /// A driver's CnC file.
    pub(crate) fn cnc(&self, driver: usize) -> Cnc {
        let names = self.simulation.names(self.drivers[driver].host);
        match probe_cnc(&names, &Path::new(DIRECTORY).join(CNC_FILE)) {
            Ok(CncProbe::Found(cnc)) => *cnc,
            other => panic!("{other:?}"),
        }
    }

    /// Gives a driver a command of that client's, which need not be one that our client would send; its correlation id.
    pub(crate) fn command(&self, driver: usize, client_id: i64, body: CommandBody<'_>) -> i64 {
        let correlation_id = self.cnc(driver).next_correlation_id();
        self.command_as(driver, (client_id, correlation_id), body);
        correlation_id
    }

    /// Gives a driver a command of that client's, with a correlation id that need not be new.
    pub(crate) fn command_as(
        &self,
        driver: usize,
        (client_id, correlation_id): (i64, i64),
        body: CommandBody<'_>,
    ) {
        let cnc = self.cnc(driver);
        let command = Command {
            client_id,
            correlation_id,
            body,
        };
        let mut message = vec![0; command.encoded_len()];
        command.encode(&mut message).unwrap();
        let ring = Producer::open(cnc.to_driver().clone()).unwrap();
        ring.write(body.code().to_wire(), &message).unwrap();
    }

    /// The log buffer of a publication.
    pub(crate) fn log_buffer(&self, driver: usize, registration_id: i64) -> Region {
        let names = self.simulation.names(self.drivers[driver].host);
        let path = format!("{DIRECTORY}/publications/{registration_id}.logbuffer");
        names.open(Path::new(&path)).unwrap()
    }

    /// Log buffers that a driver has in its directory.
    pub(crate) fn log_buffers(&self, driver: usize) -> usize {
        let host = self.drivers[driver].host;
        let in_folder = |folder| {
            let path = PathBuf::from(DIRECTORY).join(folder);
            self.simulation.list(host, &path).unwrap().len()
        };
        FOLDERS.into_iter().map(in_folder).sum()
    }

    /// A driver's own counter.
    pub(crate) fn counter(&self, driver: usize, counter: SystemCounter) -> i64 {
        self.drivers[driver].system(counter)
    }
}

impl Node {
    fn turn(&mut self, simulation: &Simulation) {
        self.now_ns = simulation.now_ns();
        if !self.is_suspended {
            let names = simulation.names(self.host);
            self.conductor.turn(simulation.now_of(self.host), &names);
        }
    }

    /// Virtual time of the client's last turn.
    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// The driver's own counter.
    pub(crate) fn system(&self, counter: SystemCounter) -> i64 {
        let counter = self.aeron.counters().get(counter.id());
        counter.expect("the driver's own counters exist").value()
    }
}

fn start(
    simulation: &mut Simulation,
    number: u8,
    change: &impl Fn(&mut DriverSettings),
) -> (Node, ProcessId) {
    let name = format!("driver{number}");
    let host = simulation.add_host(&name, &[[10, 0, 0, number].into()]);
    let dir = PathBuf::from(DIRECTORY);
    for folder in FOLDERS {
        simulation
            .create_directory(host, &dir.join(folder))
            .unwrap();
    }
    let mut settings = DriverSettings {
        conductor_buffer_length: Bytes(1 << 20),
        counters_buffer_length: Bytes(1 << 20),
        term_buffer_length: Bytes(1 << 16),
        ..DriverSettings::default()
    };
    change(&mut settings);
    let mut event_log = None;
    let process = simulation.start(&name, host, |place| {
        let seeds = (place.now(), place.rng());
        let names = place.name_source();
        let mut driver =
            MediaDriver::new(settings, &dir, &*names, seeds, Box::new(|_| false)).unwrap();
        event_log = driver.conductor.take_event_log();
        let agents: Vec<Box<dyn Agent>> = vec![
            Box::new(driver.sender),
            Box::new(driver.receiver),
            Box::new(driver.conductor),
        ];
        let (backend, rng) = (place.backend(), place.rng());
        vec![Invoker::new(
            agents,
            backend,
            rng,
            place.halt(),
            place.fault_handler(),
        )]
    });
    let node = connect(simulation, host, Handlers::default());
    (Node { event_log, ..node }, process)
}

fn connect(simulation: &mut Simulation, host: HostId, handlers: Handlers) -> Node {
    let context = Context::new(DIRECTORY);
    let mut connect = Connect::new(context, handlers, simulation.now_of(host)).unwrap();
    let mut connected = None;
    simulation
        .run_until(TIMEOUT_NS, |simulation| {
            let (now, names) = (simulation.now_of(host), simulation.names(host));
            connected = connect.poll(now, &names).unwrap();
            connected.is_some()
        })
        .unwrap();
    let (aeron, conductor) = connected.expect("it is connected");
    Node {
        host,
        aeron,
        conductor,
        event_log: None,
        now_ns: 0,
        is_suspended: false,
    }
}
