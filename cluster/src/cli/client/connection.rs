//! A client of a running driver, or of one that runs in this process for as long as the command.

use std::path::PathBuf;

use clap::Args;
use taranis_runtime::{
    config::system_environment,
    halt::Halt,
    idle::IdleStrategy,
    signals::{SignalAgent, Signals},
};
use taranis_transport::client::{Client, Context, Handlers};

use super::{CLI, ClusterFlags, refused};
use crate::{
    connection::driver::{OwnDriver, has_driver, has_usable_driver},
    node::{NodeError, encryption::check_driver_against_variables},
};

/// The flag that selects a driver.
#[derive(Debug, Args)]
pub(crate) struct DriverFlag {
    /// The directory of a running driver. Default: AERON_DIR, or else /dev/shm/aeron-$USER. If no
    /// driver runs in the default directory, the command runs its own.
    #[arg(long = "aeron-dir", visible_alias = "dir", value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// A client, and the driver that was started for it, if any. The fields are dropped in order.
pub struct Connection {
    /// The client of the driver.
    pub(crate) client: Client,
    driver: Option<OwnDriver>,
    signals: Signals,
    idle: IdleStrategy,
}

impl Connection {
    /// Connects to the selected driver. If it has to start one, `is_shared` puts that into the
    /// default directory, where other programs find it, instead of into a private one.
    pub(crate) fn open(flag: &DriverFlag, is_shared: bool) -> Result<Self, NodeError> {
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
        let signals = SignalAgent::new(Halt::new())
            .map_err(|cause| NodeError::system("signal handlers", cause))?;
        let is_running = if is_shared {
            has_driver
        } else {
            has_usable_driver
        };
        let mut driver = None;
        if let Some(dir) = &flag.dir {
            context.aeron_dir.clone_from(dir);
            // The client would report a missing permission only after its timeout.
            has_driver(&context)?;
        } else if keys.is_some() || !is_running(&context)? {
            let is_shared = is_shared && keys.is_none();
            driver = OwnDriver::for_client(&mut context.aeron_dir, is_shared, |settings| {
                keys.map_or(Ok(()), |keys| keys.encrypt(settings))
            })?;
            if is_shared && driver.is_some() {
                let dir = context.aeron_dir.display();
                CLI.note(&format!(
                    "running a driver in {dir} until this command ends"
                ));
            }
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
    pub(crate) fn owns_driver(&self) -> bool {
        self.driver.is_some()
    }

    /// Returns whether a signal has asked the command to stop.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.signals.raised().is_some()
    }

    /// Pauses unless there was work, and fails if the driver is gone.
    pub(crate) fn pause(&mut self, work: usize) -> Result<(), NodeError> {
        if work == 0 && self.client.aeron().is_closed() {
            let why = "it has stopped, or has timed this client out";
            return Err(NodeError::fault("media driver", why));
        }
        self.idle.pause(work);
        Ok(())
    }

    /// Fails after a signal. It is for callers that have work left undone.
    pub fn check_signals(&self) -> Result<(), NodeError> {
        self.signals.raised().map_or(Ok(()), |signal| {
            Err(NodeError::fault("interrupted", signal))
        })
    }

    /// Pauses, and fails after a signal or if the driver is gone.
    pub fn wait(&mut self) -> Result<(), NodeError> {
        self.check_signals()?;
        self.pause(0)
    }
}
