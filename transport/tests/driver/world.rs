//! A simulation of our drivers, each on its own host, with clients whose duty cycles the test runs.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    config::{Bytes, Settings as _},
    invoker::Invoker,
    mem::{Region, ring::mpsc::Producer},
    sim::{Act, HostId, Place, ProcessId, Settings, Simulation},
};
use taranis_transport::{
    client::{
        Aeron, ClientConductor, Connect, Context, ExclusivePublication, Handlers, ImageHandlers,
        Pending, Subscription,
    },
    cnc::{CNC_FILE, Cnc, CncProbe, probe_cnc},
    command::{Command, CommandBody},
    counters::SystemCounter,
    driver::{
        DriverSettings, EventLogReader, MediaDriver, directory::FOLDERS, encryption::Encryption,
    },
};

use crate::harness::agents_of;

/// The maximum virtual time that a test waits for a condition.
pub(crate) const TIMEOUT_NS: u64 = 120_000_000_000;
pub(crate) const MS: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000 * MS;
/// The directory of each driver on its host.
pub(crate) const DIRECTORY: &str = "/dev/shm/aeron";

/// A function that returns the encryption of the starting driver with the given index, if any.
type Encrypt<'a> = &'a dyn Fn(&mut Place, usize) -> Option<Encryption>;

/// A simulated network of drivers, one per host: `10.0.0.1`, `10.0.0.2`, and so on.
pub(crate) struct World {
    pub(crate) simulation: Simulation,
    pub(crate) drivers: Vec<Node>,
    processes: Vec<ProcessId>,
}

/// A driver with its first client, or an additional client of an existing driver.
pub(crate) struct Node {
    pub(crate) host: HostId,
    pub(crate) aeron: Aeron,
    pub(crate) event_log: Option<EventLogReader>,
    conductor: ClientConductor,
    now_ns: u64,
    /// Whether the client runs no duty cycles, as if its process were stopped or killed.
    pub(crate) is_suspended: bool,
}

impl World {
    /// Creates the drivers. They require encryption if `TARANIS_TEST_ENCRYPTION` is set.
    pub(crate) fn new(
        settings: Settings,
        drivers: u8,
        change: impl Fn(&mut DriverSettings),
    ) -> Self {
        #[cfg(feature = "encryption")]
        if std::env::var_os("TARANIS_TEST_ENCRYPTION").is_some() {
            return crate::encryption::world_that_requires_it(settings, drivers, change);
        }
        Self::encrypted(settings, drivers, change, &|_, _| None)
    }

    pub(crate) fn encrypted(
        settings: Settings,
        drivers: u8,
        change: impl Fn(&mut DriverSettings),
        encrypt: Encrypt<'_>,
    ) -> Self {
        let mut simulation = Simulation::new(settings);
        let add = |number: u8| {
            let host =
                simulation.add_host(&format!("driver{number}"), &[[10, 0, 0, number].into()]);
            start(
                &mut simulation,
                usize::from(number - 1),
                host,
                &change,
                encrypt,
            )
        };
        let (drivers, processes) = (1..=drivers).map(add).unzip();
        Self {
            simulation,
            drivers,
            processes,
        }
    }

    /// Creates two drivers with the given settings, as keys and values in their text form.
    pub(crate) fn of_two(settings: &[(&str, &str)]) -> Self {
        Self::new(Settings::seeded(115), 2, |driver| {
            for (key, value) in settings {
                driver.set(key, value).unwrap();
            }
        })
    }

    /// Kills a driver and its client, and starts both again.
    #[cfg(feature = "encryption")]
    pub(crate) fn restart(
        &mut self,
        driver: usize,
        change: impl Fn(&mut DriverSettings),
        encrypt: Encrypt<'_>,
    ) {
        self.simulation.act(Act::Kill(self.processes[driver]));
        let host = self.drivers[driver].host;
        (self.drivers[driver], self.processes[driver]) =
            start(&mut self.simulation, driver, host, &change, encrypt);
    }

    /// Suspends a driver's client, and then shuts the driver down gracefully.
    pub(crate) fn stop(&mut self, driver: usize) {
        self.drivers[driver].is_suspended = true;
        self.simulation.act(Act::Stop(self.processes[driver]));
    }

    /// Runs the simulation and the clients until `condition` returns a value. The condition is
    /// checked after each step.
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
            panic!("timed out waiting for: {what}: {error}");
        }
        found.expect("it was reached")
    }

    /// Runs the simulation until the driver has responded to `pending`.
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
        let pending = aeron.async_add_exclusive_publication(channel, stream_id);
        self.answer(pending.unwrap())
    }

    pub(crate) fn subscribe(
        &mut self,
        driver: usize,
        channel: &str,
        stream_id: i32,
    ) -> Subscription {
        let aeron = &self.drivers[driver].aeron;
        let pending = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default());
        self.answer(pending.unwrap())
    }

    /// Runs the simulation and the clients for `ns` of virtual time.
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

    /// Connects another client to a driver, and returns its index in `drivers`.
    pub(crate) fn add_client(&mut self, driver: usize, handlers: Handlers) -> usize {
        let host = self.drivers[driver].host;
        let node = connect(&mut self.simulation, host, handlers);
        self.drivers.push(node);
        self.drivers.len() - 1
    }

    /// Returns a driver's CnC file.
    pub(crate) fn cnc(&self, driver: usize) -> Cnc {
        let names = self.simulation.names(self.drivers[driver].host);
        match probe_cnc(&names, &Path::new(DIRECTORY).join(CNC_FILE)) {
            Ok(CncProbe::Found(cnc)) => *cnc,
            other => panic!("{other:?}"),
        }
    }

    /// Writes a raw command, which our client might never send, on behalf of `client_id`. Returns
    /// its correlation id.
    pub(crate) fn command(&self, driver: usize, client_id: i64, body: CommandBody<'_>) -> i64 {
        let correlation_id = self.cnc(driver).next_correlation_id();
        self.command_as(driver, client_id, correlation_id, body);
        correlation_id
    }

    /// Writes a raw command with the given client id and correlation id, which may already be in
    /// use.
    pub(crate) fn command_as(
        &self,
        driver: usize,
        client_id: i64,
        correlation_id: i64,
        body: CommandBody<'_>,
    ) {
        let cnc = self.cnc(driver);
        let command = Command {
            client_id,
            correlation_id,
            body,
        };
        let mut message = Vec::new();
        command.encode(&mut message);
        let ring = Producer::open(cnc.to_driver().clone()).unwrap();
        ring.write(body.code().to_wire(), &message).unwrap();
    }

    /// Returns the log buffer of a publication.
    pub(crate) fn log_buffer(&self, driver: usize, registration_id: i64) -> Region {
        let names = self.simulation.names(self.drivers[driver].host);
        let path = format!("{DIRECTORY}/publications/{registration_id}.logbuffer");
        names.open(Path::new(&path)).unwrap()
    }

    /// Returns the number of log buffer files in a driver's directory.
    pub(crate) fn log_buffers(&self, driver: usize) -> usize {
        let host = self.drivers[driver].host;
        let in_folder = |folder| {
            let path = PathBuf::from(DIRECTORY).join(folder);
            self.simulation.list(host, &path).unwrap().len()
        };
        FOLDERS.into_iter().map(in_folder).sum()
    }

    /// Returns the value of a driver's system counter.
    pub(crate) fn counter(&self, driver: usize, counter: SystemCounter) -> i64 {
        self.drivers[driver].system(counter)
    }
}

impl Node {
    fn turn(&mut self, simulation: &Simulation) {
        self.now_ns = simulation.now_ns();
        if !self.is_suspended {
            let names = simulation.names(self.host);
            self.conductor
                .do_cycle(simulation.now_of(self.host), &names);
        }
    }

    /// Returns the virtual time at which the node was last stepped.
    pub(crate) fn now_ns(&self) -> u64 {
        self.now_ns
    }

    /// Returns the value of a system counter of the node's driver.
    pub(crate) fn system(&self, counter: SystemCounter) -> i64 {
        let counter = self.aeron.counters().get(counter.id());
        counter.expect("the system counters exist").value()
    }
}

fn start(
    simulation: &mut Simulation,
    index: usize,
    host: HostId,
    change: &impl Fn(&mut DriverSettings),
    encrypt: Encrypt<'_>,
) -> (Node, ProcessId) {
    let name = format!("driver{}", index + 1);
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
        let (now, rng) = (place.now(), place.rng());
        let names = place.name_source();
        let mut driver = MediaDriver::new(settings, &dir, &*names, now, rng).unwrap();
        event_log = driver.conductor.take_event_log();
        let agents = agents_of(driver, encrypt(place, index));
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
