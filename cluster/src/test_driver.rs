//! A test fixture that runs the duty cycles of a driver and a client conductor on the test's own
//! thread.

use taranis_runtime::{
    clock::Now,
    config::{Bytes, Nanos},
    cycle::Rng,
    halt::Halt,
    invoker::Invoker,
    io::plain::PlainBackend,
    mem::{FileRegions, RegionMapper},
    testing::FreshDir,
};
use taranis_transport::{
    client::{Aeron, ClientConductor, Connect, Context, Handlers, Pending},
    driver::{DriverSettings, MediaDriver},
};

/// An upper bound on the duty cycles that any operation in a test needs.
pub(crate) const CYCLES_MAX: usize = 200_000;

/// A driver and a client conductor whose duty cycles the test runs.
pub(crate) struct TestDriver {
    driver: Invoker,
    conductor: ClientConductor,
    names: RegionMapper,
}

impl TestDriver {
    pub(crate) fn turn(&mut self) {
        self.driver.cycle().unwrap();
        self.conductor.do_cycle(Now::read(), &self.names);
    }

    /// Runs duty cycles until the driver has responded to the request.
    pub(crate) fn wait<T>(&mut self, mut pending: Pending<T>) -> T {
        for _ in 0..CYCLES_MAX {
            if let Some(answer) = pending.poll().unwrap() {
                return answer;
            }
            self.turn();
        }
        panic!("the driver did not respond");
    }

    /// Starts a driver in the given directory and connects a client to it.
    pub(crate) fn start(fresh: &FreshDir) -> (Self, Aeron) {
        let dir = fresh.join("driver");
        for folder in ["publications", "images"] {
            std::fs::create_dir_all(dir.join(folder)).unwrap();
        }
        let settings = DriverSettings {
            ipc_term_buffer_length: Bytes(64 << 10),
            // The interval at which the driver cleans up closed streams.
            timer_interval: Nanos(1_000_000),
            ..DriverSettings::default()
        };
        let (now, rng) = (Now::read(), Rng::with_seed(2));
        let driver = MediaDriver::new(settings, &dir, &FileRegions, now, rng).unwrap();
        let mut invoker = Invoker::new(
            vec![
                Box::new(driver.sender),
                Box::new(driver.receiver),
                Box::new(driver.conductor),
            ],
            Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None))),
            Rng::with_seed(3),
            Halt::new(),
            Box::new(|agent, fault| panic!("{agent}: {fault}")),
        );
        let names = RegionMapper::of_files();
        let mut connect =
            Connect::new(Context::new(&dir), Handlers::default(), Now::read()).unwrap();
        for _ in 0..CYCLES_MAX {
            invoker.cycle().unwrap();
            if let Some((aeron, conductor)) = connect.poll(Now::read(), &names).unwrap() {
                let turns = Self {
                    driver: invoker,
                    conductor,
                    names,
                };
                return (turns, aeron);
            }
        }
        panic!("could not connect to the driver");
    }
}
