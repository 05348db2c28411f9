//! The interface between start-up code and the outside world, which is either the operating system
//! or a simulated host.

use std::{convert::identity, path::Path, sync::Arc, thread, time::Duration};

use taranis_runtime::{
    clock::Now,
    cycle::Rng,
    io::{Disk, OsDisk, OsSecrets, SecretSource},
    mem::{FileRegions, RegionMapper, RegionSource, dir_lock::Owner},
};
use taranis_transport::driver::encryption::Encryption;

use super::{
    directories::{self, LockedDirectory},
    error::NodeError,
};
use crate::timings::Timings;

/// The interval between polls while waiting for another process.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The only access that start-up code has to the outside world.
pub struct Environment {
    /// The source of named shared-memory regions.
    pub(crate) names: Arc<dyn RegionSource>,
    /// The file system for durable files.
    pub(crate) disk: Box<dyn Disk>,
    /// The source of entropy and of key files.
    pub secrets: Arc<dyn SecretSource>,
    /// Changes a driver's encryption before it starts, which a simulation does to audit it.
    pub adjust_encryption: Box<dyn Fn(Encryption) -> Encryption>,
    pub(crate) time: Time,
    /// The generator that seeds each agent's random number generator.
    pub(crate) rng: Rng,
    /// The id and start time of this process.
    pub(crate) me: Owner,
    pub(crate) lock: Lock,
    pub(crate) network: Network,
    pub(crate) timings: Timings,
}

/// The network that the process's media driver uses, which decides what start-up can check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Network {
    /// The driver runs in another process, which may hold the ports already.
    OfAnotherProcess,
    /// The driver runs in this process.
    Own,
    Simulated,
}

/// A function that locks an existing directory, given the lock file's name and the new owner.
pub(crate) type Lock = Box<dyn Fn(&Path, &str, Owner) -> Result<LockedDirectory, NodeError>>;

/// The clocks, and a way to wait for other processes.
pub(crate) struct Time {
    /// Reads the clocks.
    pub(crate) read: Box<dyn Fn() -> Now>,
    /// Pauses briefly, so that other processes can make progress.
    pub(crate) pause: fn(),
}

impl Environment {
    /// Returns the operating system's environment for this process.
    pub(super) fn of_system() -> Self {
        let time = Time {
            read: Box::new(Now::read),
            pause: || thread::park_timeout(POLL_INTERVAL),
        };
        Self {
            names: Arc::new(FileRegions),
            disk: Box::new(OsDisk),
            secrets: Arc::new(OsSecrets::new()),
            adjust_encryption: Box::new(identity),
            rng: Rng::new(),
            me: Owner {
                pid: std::process::id(),
                start_ms: time.now().epoch_ms(),
            },
            time,
            lock: Box::new(directories::lock),
            network: Network::OfAnotherProcess,
            timings: Timings::default(),
        }
    }

    /// Returns a mapper through which agents open shared-memory regions.
    pub(super) fn names(&self) -> RegionMapper {
        RegionMapper::new(Arc::clone(&self.names))
    }
}

impl Time {
    pub(super) fn now(&self) -> Now {
        (self.read)()
    }

    /// Calls `poll`, with pauses in between, until it returns a value or an error.
    pub(super) fn until<T, E>(
        &self,
        mut poll: impl FnMut(Now) -> Result<Option<T>, E>,
    ) -> Result<T, E> {
        loop {
            if let Some(there) = poll(self.now())? {
                return Ok(there);
            }
            (self.pause)();
        }
    }
}
