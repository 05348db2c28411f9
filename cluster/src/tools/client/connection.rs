//! A client of a running driver, or of one that runs in this process for as long as the command.

use std::path::PathBuf;

use crate::node::{
    NodeBuilder, NodeError, NodeSettings, Running, encryption::check_driver_against_variables,
};
use clap::Args;
use taranis_runtime::{
    clock::Now,
    config::system_environment,
    halt::Halt,
    idle::IdleStrategy,
    mem::RegionMapper,
    signals::{SignalAgent, Signals},
};
use taranis_transport::{
    client::{Client, ClientError, Context, DriverState, Handlers, driver_state},
    counters::type_id,
};
use tempfile::TempDir;

use super::{CLI, ClusterFlags, refused};

/// The settings of a driver in this process, which variables override. Its log buffers fit into a
/// container's shared memory, and it notices the end of a stream soon.
const OWN_DRIVER: [&str; 5] = [
    "process.threading_mode=SHARED",
    "driver.term_buffer_length=4m",
    "driver.ipc_term_buffer_length=4m",
    "driver.counters_buffer_length=1m",
    "driver.timer_interval=50ms",
];

/// How long `finish_sending` waits at most.
const SEND_TIMEOUT_NS: i64 = 100_000_000;

/// The flag that selects a driver.
#[derive(Debug, Args)]
pub struct DriverFlag {
    /// The directory of a running driver. Default: AERON_DIR, or else /dev/shm/aeron-$USER. If no
    /// driver runs in the default directory, the command runs its own.
    #[arg(long = "aeron-dir", visible_alias = "dir", value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// A client, and the driver that was started for it, if any. The fields are dropped in order.
pub struct Connection {
    pub client: Client,
    driver: Option<OwnDriver>,
    signals: Signals,
    idle: IdleStrategy,
}

struct OwnDriver {
    running: Option<Running>,
    _private: Option<TempDir>,
}

impl Drop for OwnDriver {
    fn drop(&mut self) {
        // Only `stop` removes the driver's files.
        if let Some(Err(error)) = self.running.take().map(Running::stop) {
            tracing::warn!("{error}");
        }
    }
}

impl Connection {
    /// Connects to the selected driver. If it has to start one, `is_shared` puts that into the
    /// default directory, where other programs find it, instead of into a private one.
    pub fn open(flag: &DriverFlag, is_shared: bool) -> Result<Self, NodeError> {
        Self::open_with_keys(flag, is_shared, None)
    }

    /// Like `open`. With `keys`, it always starts a private driver, which uses them.
    pub(super) fn open_with_keys(
        flag: &DriverFlag,
        is_shared: bool,
        keys: Option<&ClusterFlags>,
    ) -> Result<Self, NodeError> {
        let mut context =
            Context::from_env(system_environment).map_err(|error| refused(error.to_string()))?;
        // The agent's handlers also let a second signal end a command that is blocked in a write.
        let signals = SignalAgent::new(Halt::new()).map_err(|cause| NodeError::System {
            what: "signal handlers".to_owned(),
            cause,
        })?;
        let mut driver = None;
        if let Some(dir) = &flag.dir {
            context.aeron_dir.clone_from(dir);
        } else if keys.is_some() || !has_driver(&context)? {
            driver = start_driver(&mut context.aeron_dir, is_shared && keys.is_none(), keys)?;
        }
        let directory = context.aeron_dir.clone();
        let client = Client::launch(context, Handlers::default())?;
        if driver.is_none() {
            check_driver_against_variables(&directory)?;
        }
        Ok(Self {
            client,
            driver,
            signals: signals.signals(),
            idle: IdleStrategy::BACKOFF,
        })
    }

    /// Returns whether the driver stops with this command.
    pub fn owns_driver(&self) -> bool {
        self.driver.is_some()
    }

    /// Returns whether a signal has asked the command to stop.
    pub fn is_interrupted(&self) -> bool {
        self.signals.raised().is_some()
    }

    /// Pauses unless there was work, and fails if the driver is gone.
    pub fn pause(&mut self, work: usize) -> Result<(), NodeError> {
        if work == 0 && self.client.aeron().is_closed() {
            return Err(NodeError::Fault {
                by: "media driver".to_owned(),
                why: "it has stopped, or has timed this client out".to_owned(),
            });
        }
        self.idle.pause(work);
        Ok(())
    }

    /// Fails after a signal. It is for callers that have work left undone.
    pub fn check_signals(&self) -> Result<(), NodeError> {
        self.signals.raised().map_or(Ok(()), |signal| {
            Err(NodeError::Fault {
                by: "interrupted".to_owned(),
                why: signal.to_owned(),
            })
        })
    }

    /// Pauses, and fails after a signal or if the driver is gone.
    pub fn wait(&mut self) -> Result<(), NodeError> {
        self.check_signals()?;
        self.pause(0)
    }

    /// Gives a driver in this process a moment to send what has been offered.
    pub(super) fn finish_sending(&self) {
        let counters = self.client.aeron().counters();
        let deadline_ns = Now::read().mono_ns + SEND_TIMEOUT_NS;
        let mut idle = IdleStrategy::BACKOFF;
        // The driver frees a closed publication's counters after it has sent all of it.
        while self.owns_driver()
            && counters
                .iter()
                .any(|it| it.type_id() == type_id::SENDER_POSITION)
            && Now::read().mono_ns < deadline_ns
        {
            idle.pause(0);
        }
    }
}

fn has_driver(context: &Context) -> Result<bool, ClientError> {
    let (names, timeout_ns) = (RegionMapper::of_files(), context.driver_timeout.as_ns());
    let state = driver_state(&names, &context.aeron_dir, timeout_ns, Now::read())?;
    Ok(matches!(state, DriverState::Active | DriverState::Starting))
}

/// Starts a driver in `dir`, or in a private directory that it stores there. Returns `None` if
/// another process was quicker to start a driver in `dir`.
fn start_driver(
    dir: &mut PathBuf,
    is_shared: bool,
    keys: Option<&ClusterFlags>,
) -> Result<Option<OwnDriver>, NodeError> {
    let mut private = None;
    if !is_shared {
        let made = TempDir::with_prefix_in("taranis-client-", "/dev/shm")
            .or_else(|_| TempDir::with_prefix("taranis-client-"));
        let made = made.map_err(|cause| NodeError::System {
            what: "/dev/shm".to_owned(),
            cause,
        });
        *dir = private.insert(made?).path().join("driver");
    }
    let mut settings = NodeSettings::from_env(&OWN_DRIVER)?;
    if let Some(keys) = keys {
        keys.encrypt(&mut settings)?;
    }
    settings.driver.dir = Some(dir.clone());
    // A directory that was there before may hold the user's files.
    settings.driver.dir_delete_on_shutdown = !dir.exists();
    // The variable is meant for a node, which may have the port.
    settings.process.metrics_endpoint = None;
    let mut builder = NodeBuilder::without_signals();
    match builder.add_driver(&settings) {
        Err(NodeError::InUse { .. }) => return Ok(None),
        added => added?,
    }
    if is_shared {
        CLI.note(&format!(
            "running a driver in {} until this command ends",
            dir.display()
        ));
    }
    Ok(Some(OwnDriver {
        running: Some(builder.run(&settings.process)?),
        _private: private,
    }))
}
