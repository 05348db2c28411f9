//! A driver and a client whose duty cycles the test runs one by one, so that it can inspect the
//! work of each cycle.

use std::path::PathBuf;

use taranis_runtime::{
    agent::Agent,
    clock::Now,
    config::Bytes,
    cycle::Rng,
    halt::Halt,
    invoker::{BackendMaker, CycleStatus, Invoker},
    io::{BackendChoice, Backends, IoWork},
    mem::{FileRegions, RegionMapper},
    testing::{CountingScheduler, FreshDir, allocations},
};
use taranis_transport::{
    client::{
        Aeron, ClientConductor, Connect, Context, ExclusivePublication, Handlers, ImageHandlers,
        Pending, Subscription,
    },
    driver::{DriverSettings, MediaDriver, encryption::KeyWorker},
};

/// The default term length of publications and images in these tests.
pub(crate) const TERM_LENGTH: u64 = 1 << 16;
/// The id of the first stream. Each further stream gets the next id.
const STREAM: i32 = 1001;
/// The number of duty cycles after which a test fails, far more than any test needs.
const TURNS_MAX: u32 = 10_000_000;

/// A driver and a client that the test steps manually.
pub(crate) struct SteppedDriver {
    network: Invoker,
    conductor: Invoker,
    client: Option<(Aeron, ClientConductor)>,
    /// The number of allocations that the sender and the receiver have made.
    pub(crate) allocated: u64,
    pub(crate) scheduler: CountingScheduler,
    turns: u32,
    streams: i32,
    /// How the client maps log buffers.
    names: RegionMapper,
    fresh: FreshDir,
    clock: Box<dyn Fn() -> Now>,
}

impl SteppedDriver {
    pub(crate) fn new(test: &str) -> Self {
        Self::with_terms(test, TERM_LENGTH)
    }

    pub(crate) fn with_terms(test: &str, term_length: u64) -> Self {
        Self::with(test, Self::settings(term_length), BackendChoice::Plain)
    }

    pub(crate) fn settings(term_length: u64) -> DriverSettings {
        DriverSettings {
            term_buffer_length: Bytes(term_length),
            ipc_term_buffer_length: Bytes(term_length),
            counters_buffer_length: Bytes(2 << 20),
            ..DriverSettings::default()
        }
    }

    pub(crate) fn with(test: &str, settings: DriverSettings, io: BackendChoice) -> Self {
        Self::on(test, settings, &Backends::choose(io).unwrap())
    }

    pub(crate) fn on(test: &str, settings: DriverSettings, io: &Backends) -> Self {
        let backend = || io.maker(RegionMapper::of_files(), None).unwrap();
        Self::build(test, settings, backend, Box::new(Now::read), |it| it)
    }

    /// Creates a driver with the options that `change` sets.
    pub(crate) fn changed(test: &str, change: fn(MediaDriver) -> MediaDriver) -> Self {
        let io = Backends::choose(BackendChoice::Plain).unwrap();
        let backend = || io.maker(RegionMapper::of_files(), None).unwrap();
        Self::build(
            test,
            Self::settings(TERM_LENGTH),
            backend,
            Box::new(Now::read),
            change,
        )
    }

    /// Creates a driver with the options that `change` sets, and a client. Both take the time from
    /// `clock`. The I/O backends that `backend` makes must read the same clock.
    pub(crate) fn build(
        test: &str,
        settings: DriverSettings,
        backend: impl Fn() -> BackendMaker,
        clock: Box<dyn Fn() -> Now>,
        change: fn(MediaDriver) -> MediaDriver,
    ) -> Self {
        Self::assemble(test, settings, backend, clock, |it| (change(it), None))
    }

    /// Creates a driver with terms of 1 MiB, and with encryption if there is any.
    #[cfg(feature = "encryption")]
    pub(crate) fn encrypted(
        test: &str,
        io: BackendChoice,
        encryption: Option<taranis_transport::driver::encryption::Encryption>,
    ) -> Self {
        let io = Backends::choose(io).unwrap();
        let backend = || io.maker(RegionMapper::of_files(), None).unwrap();
        let encrypt = |driver: MediaDriver| match encryption {
            Some(it) => driver
                .with_encryption(it)
                .map(|(it, worker)| (it, Some(worker)))
                .unwrap(),
            None => (driver, None),
        };
        Self::assemble(
            test,
            Self::settings(1 << 20),
            backend,
            Box::new(Now::read),
            encrypt,
        )
    }

    fn assemble(
        test: &str,
        settings: DriverSettings,
        backend: impl Fn() -> BackendMaker,
        clock: Box<dyn Fn() -> Now>,
        change: impl FnOnce(MediaDriver) -> (MediaDriver, Option<KeyWorker>),
    ) -> Self {
        let fresh = FreshDir::in_shm(test);
        let dir = fresh.join("driver");
        for folder in ["publications", "images"] {
            std::fs::create_dir_all(dir.join(folder)).unwrap();
        }
        let (now, rng) = (clock(), Rng::new());
        let driver = MediaDriver::new(settings, &dir, &FileRegions, now, rng).unwrap();
        let scheduler = CountingScheduler::default();
        let invoker =
            |agents, backend| invoker(agents, backend).with_scheduler(Box::new(scheduler.clone()));
        let (driver, worker) = change(driver);
        let mut others: Vec<Box<dyn Agent>> = vec![Box::new(driver.conductor)];
        others.extend(worker.map(|it| Box::new(it) as Box<dyn Agent>));
        let mut turns = Self {
            network: invoker(
                vec![Box::new(driver.sender), Box::new(driver.receiver)],
                backend(),
            ),
            conductor: invoker(others, backend()),
            client: None,
            names: RegionMapper::new(std::sync::Arc::new(
                taranis_runtime::testing::apart::OtherProcess,
            )),
            allocated: 0,
            scheduler: scheduler.clone(),
            turns: 0,
            streams: 0,
            fresh,
            clock,
        };
        let context = Context::new(&dir);
        let mut connect = Connect::new(context, Handlers::default(), (turns.clock)()).unwrap();
        while turns.client.is_none() {
            turns.turn();
            turns.client = connect
                .poll((turns.clock)(), &RegionMapper::of_files())
                .unwrap();
        }
        turns
    }

    /// Runs one duty cycle of every agent, and returns the work count of the driver's conductor.
    pub(crate) fn turn(&mut self) -> usize {
        self.turns += 1;
        assert!(self.turns < TURNS_MAX, "no progress");
        let network = &mut self.network;
        let counted = allocations(|| {
            network.cycle().unwrap();
        });
        self.allocated += counted.here;
        if let Some((_, conductor)) = &mut self.client {
            conductor.do_cycle((self.clock)(), &self.names);
        }
        match self.conductor.cycle().unwrap() {
            CycleStatus::Worked(work) => work,
            CycleStatus::Ended => panic!("the conductor has ended"),
        }
    }

    /// Runs one cycle of the driver's agents, without the client.
    pub(crate) fn cycle_driver(&mut self) {
        self.network.cycle().unwrap();
        self.conductor.cycle().unwrap();
    }

    /// Returns the contents of the only log buffer in `publications` or `images`.
    pub(crate) fn log_in(&self, folder: &str) -> Vec<u8> {
        let mut logs = std::fs::read_dir(self.fresh.join("driver").join(folder)).unwrap();
        std::fs::read(logs.next().unwrap().unwrap().path()).unwrap()
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.fresh.join("driver")
    }

    /// Returns the I/O work of the sender and the receiver so far.
    pub(crate) fn work(&self) -> IoWork {
        let work = self.network.io_work();
        work.map(|(_, work)| work).unwrap_or_default()
    }

    /// Returns a connected publication and subscription. A network channel gets its port from the
    /// OS.
    pub(crate) fn stream(&mut self, channel: &str) -> (ExclusivePublication, Subscription) {
        let stream_id = STREAM + self.streams;
        self.streams += 1;
        let mut subscription = self.answer(|aeron| {
            aeron
                .async_add_subscription(channel, stream_id, ImageHandlers::default())
                .unwrap()
        });
        let channel = loop {
            self.turn();
            if let Some(channel) = subscription.try_resolve_channel_endpoint_port() {
                break channel;
            }
        };
        let publication = self.answer(|aeron| {
            aeron
                .async_add_exclusive_publication(&channel, stream_id)
                .unwrap()
        });
        while !(publication.is_connected() && subscription.is_connected()) {
            self.turn();
        }
        (publication, subscription)
    }

    pub(crate) fn aeron(&self) -> &Aeron {
        &self.client.as_ref().expect("it is connected").0
    }

    pub(crate) fn answer<T>(&mut self, ask: impl FnOnce(&Aeron) -> Pending<T>) -> T {
        let mut pending = ask(self.aeron());
        loop {
            self.turn();
            if let Some(answer) = pending.poll().unwrap() {
                return answer;
            }
        }
    }
}

fn invoker(agents: Vec<Box<dyn Agent>>, backend: BackendMaker) -> Invoker {
    let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
    Invoker::new(agents, backend, Rng::new(), Halt::new(), on_fault)
}
