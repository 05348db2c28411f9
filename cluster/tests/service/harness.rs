//! Runs our service container and our driver on separate threads, and waits for conditions.

use std::{
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, channel},
};

use taranis_cluster::{
    service::{ClusteredService, ServiceContainer, ServiceContext, mark_spec},
    storage::mark::ClusterMark,
};
use taranis_runtime::{
    agent::Agent,
    clock::Now,
    config::{Bytes, Nanos},
    cycle::Rng,
    halt::{Halt, HaltReason},
    idle::IdleStrategy,
    invoker::Invoker,
    io::plain::PlainBackend,
    mem::{
        FileRegions, RegionMapper,
        dir_lock::{Owner, Predecessors},
    },
    runner::{Runners, ThreadPlan},
    testing::FreshDir,
};
use taranis_transport::{
    client::{Client, Connect, Context, Handlers},
    driver::{DriverSettings, MediaDriver},
};

pub(crate) use taranis_runtime::testing::{TIMEOUT, until, wait_for};

/// A service container that shares one thread with its client conductor.
pub(crate) struct OurContainer {
    runners: Runners,
    faults: Receiver<String>,
    pub(crate) client_id: i64,
}

impl OurContainer {
    pub(crate) fn start(
        aeron_dir: &Path,
        context: ServiceContext,
        service: Box<dyn ClusteredService>,
    ) -> Self {
        let names = RegionMapper::of_files();
        let client = Context::new(aeron_dir);
        let mut connect = Connect::new(client, Handlers::default(), Now::read()).unwrap();
        let (aeron, conductor) = until("there is a driver", || {
            connect.poll(Now::read(), &names).unwrap()
        });
        let client_id = aeron.client_id();
        let owner = Owner {
            pid: std::process::id(),
            start_ms: Now::read().epoch_ms(),
        };
        std::fs::create_dir_all(&context.cluster_dir).unwrap();
        let (spec, page_size) = (mark_spec(&context, aeron_dir), aeron.file_page_size());
        let mark = ClusterMark::create(
            &spec,
            page_size,
            &FileRegions,
            owner,
            Predecessors::default(),
        )
        .unwrap();
        let halt = Halt::new();
        let container = ServiceContainer::new(aeron, context, Some(mark), service).unwrap();
        let container = container.with_halt(halt.clone());
        let (tell, faults) = channel();
        let invoker = Invoker::new(
            vec![Box::new(conductor), Box::new(container)],
            Box::new(move || Box::new(PlainBackend::new(names, None))),
            Rng::with_seed(1),
            halt.clone(),
            Box::new(move |agent, fault| {
                let _ = tell.send(format!("{agent}: {fault}"));
            }),
        );
        let mut runners = Runners::new(halt);
        let plan = ThreadPlan {
            name: "container".to_owned(),
            core: None,
            idle: IdleStrategy::BACKOFF,
        };
        runners.start(plan, invoker).unwrap();
        Self {
            runners,
            faults,
            client_id,
        }
    }

    /// Waits for the next reported fault, and returns it.
    pub(crate) fn fault(&self) -> String {
        self.faults.recv_timeout(TIMEOUT).unwrap()
    }

    /// Asserts that no fault has been reported.
    pub(crate) fn has_no_fault(&self) {
        let faults: Vec<String> = self.faults.try_iter().collect();
        assert!(faults.is_empty(), "{faults:?}");
    }

    /// Waits until the container stops by itself, and returns the reason.
    pub(crate) fn join(self) -> HaltReason {
        wait_for("the container ends", || self.runners.is_finished());
        self.runners.join().unwrap()
    }

    /// Stops the container.
    pub(crate) fn stop(self) {
        self.stop_for_faults();
    }

    /// Stops the container, and returns the reported faults that the test has not consumed.
    pub(crate) fn stop_for_faults(self) -> Vec<String> {
        self.runners.stop("test", "done");
        self.faults.try_iter().collect()
    }
}

/// A Taranis driver in this process.
pub(crate) struct OurDriver {
    pub(crate) dir: PathBuf,
    runners: Option<Runners>,
    _fresh: FreshDir,
}

impl OurDriver {
    pub(crate) fn start(test: &str) -> Self {
        let fresh = FreshDir::in_shm(test);
        let dir = fresh.join("driver");
        Self {
            runners: Some(start_driver(&dir)),
            dir,
            _fresh: fresh,
        }
    }

    pub(crate) fn client(&self) -> Client {
        let context = Context {
            idle_sleep: Nanos(1_000_000),
            ..Context::new(&self.dir)
        };
        Client::launch(context, Handlers::default()).unwrap()
    }
}

impl Drop for OurDriver {
    fn drop(&mut self) {
        if let Some(runners) = self.runners.take() {
            runners.stop("test", "done");
        }
    }
}

fn start_driver(dir: &Path) -> Runners {
    for folder in ["publications", "images"] {
        std::fs::create_dir_all(dir.join(folder)).unwrap();
    }
    let settings = DriverSettings {
        term_buffer_length: Bytes(1 << 20),
        ipc_term_buffer_length: Bytes(1 << 20),
        counters_buffer_length: Bytes(1 << 20),
        ..DriverSettings::default()
    };
    let (now, rng) = (Now::read(), Rng::with_seed(2));
    let driver = MediaDriver::new(settings, dir, &FileRegions, now, rng).unwrap();
    let agents: Vec<Box<dyn Agent>> = vec![
        Box::new(driver.sender),
        Box::new(driver.receiver),
        Box::new(driver.conductor),
    ];
    let halt = Halt::new();
    let invoker = Invoker::new(
        agents,
        Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None))),
        Rng::with_seed(3),
        halt.clone(),
        Box::new(|agent, fault| panic!("{agent}: {fault}")),
    );
    let mut runners = Runners::new(halt);
    let plan = ThreadPlan {
        name: "driver".to_owned(),
        core: None,
        idle: IdleStrategy::BACKOFF,
    };
    runners.start(plan, invoker).unwrap();
    runners
}
