//! Helpers that run our driver in a temporary directory and wait for conditions.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    agent::Agent,
    clock::Now,
    config::{Bytes, Nanos},
    cycle::Rng,
    halt::Halt,
    idle::IdleStrategy,
    invoker::Invoker,
    io::plain::PlainBackend,
    mem::{FileRegions, RegionMapper},
    runner::{Runners, ThreadPlan},
    testing::{FreshDir, peer::Peer},
};
use taranis_transport::{
    client::{Client, Context, Handlers},
    driver::{DriverSettings, MediaDriver, encryption::Encryption},
};

pub(crate) use taranis_runtime::testing::{TIMEOUT, until};

/// A Taranis driver that runs on one thread.
pub(crate) struct OurDriver {
    pub(crate) dir: PathBuf,
    runners: Option<Runners>,
    _fresh: FreshDir,
}

impl OurDriver {
    pub(crate) fn start(test: &str) -> Self {
        Self::start_with(test, |_| {})
    }

    pub(crate) fn start_with(test: &str, change: impl FnOnce(&mut DriverSettings)) -> Self {
        Self::start_encrypted(test, change, None)
    }

    pub(crate) fn start_encrypted(
        test: &str,
        change: impl FnOnce(&mut DriverSettings),
        encryption: Option<Encryption>,
    ) -> Self {
        let fresh = FreshDir::in_shm(test);
        let dir = fresh.join("driver");
        for folder in ["publications", "images"] {
            std::fs::create_dir_all(dir.join(folder)).unwrap();
        }
        let mut settings = DriverSettings {
            term_buffer_length: Bytes(1 << 20),
            ipc_term_buffer_length: Bytes(1 << 20),
            counters_buffer_length: Bytes(2 << 20),
            ..DriverSettings::default()
        };
        change(&mut settings);
        let runners = run_encrypted(settings, &dir, encryption);
        Self {
            dir,
            runners: Some(runners),
            _fresh: fresh,
        }
    }

    pub(crate) fn context(&self) -> Context {
        Context {
            idle_sleep: Nanos(1_000_000),
            ..Context::new(&self.dir)
        }
    }

    pub(crate) fn client(&self) -> Client {
        Client::launch(self.context(), Handlers::default()).unwrap()
    }

    /// Stops the driver, and returns the reason for which it stopped.
    pub(crate) fn stop(mut self) -> String {
        let runners = self.runners.take().expect("it runs until it is stopped");
        runners
            .stop("test", "done")
            .map_or_else(String::new, |reason| reason.why)
    }
}

/// Runs a driver on a new thread. No other driver may use `dir`.
pub(crate) fn run(settings: DriverSettings, dir: &Path) -> Runners {
    run_encrypted(settings, dir, None)
}

fn run_encrypted(settings: DriverSettings, dir: &Path, encryption: Option<Encryption>) -> Runners {
    let (now, rng) = (Now::read(), Rng::new());
    let driver = MediaDriver::new(settings, dir, &FileRegions, now, rng).unwrap();
    let agents = agents_of(driver, encryption);
    let halt = Halt::new();
    let backend = Box::new(|| -> Box<dyn taranis_runtime::io::Backend> {
        Box::new(PlainBackend::new(RegionMapper::of_files(), None))
    });
    let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
    let invoker = Invoker::new(agents, backend, Rng::new(), halt.clone(), on_fault);
    let mut runners = Runners::new(halt);
    let plan = ThreadPlan {
        name: "driver".to_owned(),
        core: None,
        idle: IdleStrategy::BACKOFF,
    };
    runners.start(plan, invoker).unwrap();
    runners
}

/// Returns the agents of a driver, which include the key worker if it has encryption.
pub(crate) fn agents_of(
    mut driver: MediaDriver,
    encryption: Option<Encryption>,
) -> Vec<Box<dyn Agent>> {
    let mut worker = None;
    if let Some(encryption) = encryption {
        let both = driver.with_encryption(encryption).unwrap();
        (driver, worker) = (both.0, Some(both.1));
    }
    let mut agents: Vec<Box<dyn Agent>> = vec![
        Box::new(driver.sender),
        Box::new(driver.receiver),
        Box::new(driver.conductor),
    ];
    agents.extend(worker.map(|it| Box::new(it) as Box<dyn Agent>));
    agents
}

/// Starts a Java client on the running driver in `dir`. It publishes and subscribes on command.
pub(crate) fn java_client(dir: &Path) -> Option<Peer> {
    let mut peer = Peer::java(
        "tests/peers/DriverPeer.java",
        &[dir.to_str().unwrap(), "attach"],
    )?;
    peer.ready(TIMEOUT).unwrap();
    Some(peer)
}

/// Reads the peer's next line, which must begin with `answer`, and returns the rest of it.
pub(crate) fn answer(peer: &mut Peer, answer: &str) -> String {
    let line = peer.line(TIMEOUT * 3).unwrap();
    match line.strip_prefix(answer) {
        Some(rest) => rest.trim().to_owned(),
        None => panic!("expected a line that begins with {answer}, got {line:?}"),
    }
}
