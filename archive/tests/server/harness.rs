//! A test node that runs our driver and our archive on separate threads, and creates clients.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use taranis_archive::{
    checksum::Checksum,
    client::{Archive, ArchiveContext},
    conductor::{ArchiveConfig, ArchiveSettings, ArchiveSetup, SetupError},
    context::Context as Storage,
};
use taranis_runtime::{
    agent::Agent,
    clock::Now,
    config::{Bytes, Nanos, Settings as _, system_environment},
    cycle::Rng,
    halt::Halt,
    idle::IdleStrategy,
    invoker::{BackendMaker, Invoker},
    io::{OsDisk, plain::PlainBackend},
    mem::{
        FileRegions, RegionMapper, RegionSource,
        dir_lock::{DirectoryLock, Owner},
    },
    runner::{Runners, ThreadPlan},
    testing::{FreshDir, free_ports},
};
use taranis_transport::{
    client::{Client, Context, Handlers},
    driver::{DriverSettings, MediaDriver, encryption::Encryption},
    security::AccessControl,
};

pub(crate) use taranis_runtime::testing::{TIMEOUT, until};

pub(crate) struct OurNode {
    pub(crate) driver_dir: PathBuf,
    pub(crate) control_channel: String,
    storage: Storage,
    settings: ArchiveSettings,
    driver: Option<Runners>,
    archive: Option<Runners>,
    _shm: FreshDir,
    _disk: FreshDir,
}

impl OurNode {
    pub(crate) fn start(test: &str) -> Self {
        Self::start_with(test, |_, _| {})
    }

    pub(crate) fn start_with(
        test: &str,
        change: impl FnOnce(&mut DriverSettings, &mut ArchiveSettings),
    ) -> Self {
        Self::start_encrypted(test, change, None)
    }

    pub(crate) fn start_encrypted(
        test: &str,
        change: impl FnOnce(&mut DriverSettings, &mut ArchiveSettings),
        encryption: Option<Encryption>,
    ) -> Self {
        let (shm, disk) = (FreshDir::in_shm(test), FreshDir::on_disk(test));
        let driver_dir = shm.join("driver");
        let mut driver_settings = DriverSettings {
            term_buffer_length: Bytes(1 << 20),
            ipc_term_buffer_length: Bytes(1 << 20),
            counters_buffer_length: Bytes(1 << 20),
            ..DriverSettings::default()
        };
        let control_channel = format!("aeron:udp?endpoint=127.0.0.1:{}", free_ports(1)[0]);
        let storage = Storage {
            dir: disk.join("archive"),
            segment_file_length: Bytes(128 << 10),
            ..Storage::default()
        };
        std::fs::create_dir_all(&storage.dir).unwrap();
        let mut settings = ArchiveSettings {
            control_channel: control_channel.clone(),
            ..ArchiveSettings::default()
        };
        change(&mut driver_settings, &mut settings);
        let driver = run_encrypted_driver(&driver_dir, driver_settings, encryption);
        let mut node = Self {
            driver_dir,
            control_channel,
            storage,
            settings,
            driver: Some(driver),
            archive: None,
            _shm: shm,
            _disk: disk,
        };
        node.start_archive();
        node
    }

    pub(crate) fn start_archive(&mut self) {
        let (storage, settings) = (self.storage.clone(), self.settings.clone());
        self.archive = Some(run_archive(&self.driver_dir, storage, settings, plain()));
    }

    /// Restarts the archive with this access control.
    pub(crate) fn guard(&mut self, access_control: AccessControl) {
        self.stop_archive();
        let setup = set_up(
            &self.driver_dir,
            self.storage.clone(),
            self.settings.clone(),
            false,
        )
        .unwrap();
        self.archive = Some(run_setup(
            setup.with_access_control(access_control),
            plain(),
        ));
    }

    /// Restarts the archive so that it records and replays with this checksum.
    pub(crate) fn use_checksum(&mut self, checksum: Checksum) {
        self.stop_archive();
        self.storage.record_checksum = Some(checksum);
        self.storage.replay_checksum = Some(checksum);
        self.start_archive();
    }

    /// Restarts the archive with other storage settings.
    pub(crate) fn restart_with(&mut self, change: impl FnOnce(&mut Storage)) {
        self.stop_archive();
        change(&mut self.storage);
        self.start_archive();
    }

    pub(crate) fn stop_archive(&mut self) {
        if let Some(archive) = self.archive.take() {
            archive.stop("test", "done");
        }
    }

    /// Stops the driver before the archive, so that the node looks killed to other nodes.
    pub(crate) fn simulate_crash(&mut self) {
        if let Some(driver) = self.driver.take() {
            driver.stop("test", "killed");
        }
        self.stop_archive();
    }

    /// Runs the archive's setup without starting the archive.
    pub(crate) fn try_archive(&self) -> Result<(), SetupError> {
        set_up(
            &self.driver_dir,
            self.storage.clone(),
            self.settings.clone(),
            false,
        )
        .map(drop)
    }

    pub(crate) fn archive_dir(&self) -> &Path {
        &self.storage.dir
    }

    /// Returns the concatenated segment files of a recording.
    pub(crate) fn bytes_of(&self, recording_id: i64) -> Vec<u8> {
        segment_bytes(&self.storage.dir, recording_id)
    }

    pub(crate) fn client(&self) -> Client {
        let context = Context {
            idle_sleep: Nanos(1_000_000),
            ..Context::new(&self.driver_dir)
        };
        Client::launch(context, Handlers::default()).unwrap()
    }

    pub(crate) fn context(&self) -> ArchiveContext {
        context_of(&self.control_channel, "aeron:udp?endpoint=127.0.0.1:0")
    }
}

/// Returns an archive client context with the tests' long timeout, because processes start slowly
/// on a busy machine.
pub(crate) fn context_of(control_channel: &str, response_channel: &str) -> ArchiveContext {
    ArchiveContext {
        control_channel: control_channel.to_owned(),
        control_response_channel: response_channel.to_owned(),
        message_timeout: Nanos(TIMEOUT.as_nanos() as i64),
        ..ArchiveContext::default()
    }
}

impl Drop for OurNode {
    fn drop(&mut self) {
        self.stop_archive();
        if let Some(driver) = self.driver.take() {
            driver.stop("test", "done");
        }
    }
}

/// Returns the concatenated segment files of a recording.
pub(crate) fn segment_bytes(directory: &Path, recording_id: i64) -> Vec<u8> {
    let prefix = format!("{recording_id}-");
    let mut segments: Vec<(u64, PathBuf)> = std::fs::read_dir(directory)
        .unwrap()
        .filter_map(|entry| {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            let base = name.strip_prefix(&prefix)?.strip_suffix(".rec")?;
            Some((base.parse().unwrap(), entry.path()))
        })
        .collect();
    segments.sort_unstable();
    let bytes = segments
        .iter()
        .map(|(_, path)| std::fs::read(path).unwrap());
    bytes.collect::<Vec<_>>().concat()
}

pub(crate) fn run_driver(directory: &Path, settings: DriverSettings) -> Runners {
    run_encrypted_driver(directory, settings, None)
}

fn run_encrypted_driver(
    directory: &Path,
    settings: DriverSettings,
    encryption: Option<Encryption>,
) -> Runners {
    for folder in ["publications", "images"] {
        std::fs::create_dir_all(directory.join(folder)).unwrap();
    }
    let (now, rng) = (Now::read(), Rng::new());
    let made = MediaDriver::new(settings, directory, &FileRegions, now, rng);
    let (mut driver, mut agents) = (made.unwrap(), Vec::<Box<dyn Agent>>::new());
    if let Some(encryption) = encryption {
        let (encrypted, worker) = driver.with_encryption(encryption).unwrap();
        driver = encrypted;
        agents.push(Box::new(worker));
    }
    agents.push(Box::new(driver.sender));
    agents.push(Box::new(driver.receiver));
    agents.push(Box::new(driver.conductor));
    run([("driver", agents, plain())])
}

pub(crate) fn run_archive(
    driver_dir: &Path,
    storage: Storage,
    settings: ArchiveSettings,
    backend: BackendMaker,
) -> Runners {
    run_setup(
        set_up(driver_dir, storage, settings, false).unwrap(),
        backend,
    )
}

/// Runs each agent on its own thread. The first agent, which records, gets `backend`.
pub(crate) fn run_setup(setup: ArchiveSetup, backend: BackendMaker) -> Runners {
    let backends = [backend, plain(), plain()];
    let agents = setup.into_agents().into_iter().zip(backends);
    run(agents.map(|((role, agent), backend)| (role, vec![agent], backend)))
}

pub(crate) fn set_up(
    driver_dir: &Path,
    storage: Storage,
    mut settings: ArchiveSettings,
    is_mapped: bool,
) -> Result<ArchiveSetup, SetupError> {
    if let Some(mode) = system_environment("AERON_ARCHIVE_THREADING_MODE") {
        settings.set("threading_mode", &mode).unwrap();
    }
    let names: Arc<dyn RegionSource> = Arc::new(FileRegions);
    let now = Now::read();
    let me = Owner {
        pid: std::process::id(),
        start_ms: now.epoch_ms(),
    };
    // The lock file names a killed archive that held it, so that the new archive need not wait for
    // that one's heartbeat to become stale.
    let lock = DirectoryLock::acquire(&storage.dir, me).unwrap();
    let config = ArchiveConfig {
        storage,
        server: settings,
        client: Context::new(driver_dir),
    };
    let setup = ArchiveSetup::open(config, &mut OsDisk, &names, now, me, lock.previous())?;
    if is_mapped {
        return setup.with_mapped_recording(&mut OsDisk);
    }
    Ok(setup)
}

pub(crate) fn plain() -> BackendMaker {
    Box::new(|| Box::new(PlainBackend::new(RegionMapper::of_files(), None)))
}

fn run(
    threads: impl IntoIterator<Item = (&'static str, Vec<Box<dyn Agent>>, BackendMaker)>,
) -> Runners {
    let halt = Halt::new();
    let mut runners = Runners::new(halt.clone());
    for (name, agents, backend) in threads {
        let on_fault = Box::new(|agent: &str, fault: &_| panic!("{agent}: {fault}"));
        let invoker = Invoker::new(agents, backend, Rng::new(), halt.clone(), on_fault);
        let plan = ThreadPlan {
            name: name.to_owned(),
            core: None,
            idle: IdleStrategy::BACKOFF,
        };
        runners.start(plan, invoker).unwrap();
    }
    runners
}

/// Waits until the recording has reached `end`.
pub(crate) fn until_recorded(archive: &mut Archive<'_>, recording_id: i64, end: i64) {
    until("everything is recorded", || {
        let position = archive.recording_position(recording_id).unwrap();
        position.filter(|at| *at == end)
    });
}
