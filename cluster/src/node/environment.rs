//! The interface between start-up code and the outside world, which is either the operating system
//! or a simulated host.

use std::{path::Path, sync::Arc, thread, time::Duration};

use taranis_runtime::{
    clock::Now,
    cycle::Rng,
    io::{Disk, OsDisk},
    mem::{FileRegions, RegionMapper, RegionSource, dir_lock::Owner},
};

use super::{
    directories::{self, Held},
    error::NodeError,
};

/// Between two looks at what another process does.
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// All of the outside world that start-up code may touch.
pub(crate) struct Environment {
    /// Shared memory by name.
    pub(crate) names: Arc<dyn RegionSource>,
    /// Durable files.
    pub(crate) disk: Box<dyn Disk>,
    pub(crate) time: Time,
    /// Where the agents' own random numbers come from.
    pub(crate) rng: Rng,
    /// The process, and when it started.
    pub(crate) me: Owner,
    pub(crate) lock: Lock,
}

/// Locks a directory that exists, by the lock file of that name, for a process.
pub(crate) type Lock = Box<dyn Fn(&Path, &str, Owner) -> Result<Held, NodeError>>;

/// The clocks, and how to wait for other processes.
pub(crate) struct Time {
    /// Reads the clocks.
    pub(crate) read: Box<dyn Fn() -> Now>,
    /// Lets others work for a moment.
    pub(crate) pause: fn(),
}

impl Environment {
    /// The system's, for this process.
    pub(super) fn of_system() -> Self {
        let time = Time {
            read: Box::new(Now::read),
            pause: || thread::park_timeout(LOOK_AGAIN),
        };
        Self {
            names: Arc::new(FileRegions),
            disk: Box::new(OsDisk),
            rng: Rng::new(),
            me: Owner {
                pid: std::process::id(),
                start_ms: time.now().epoch_ms(),
            },
            time,
            lock: Box::new(directories::lock),
        }
    }

    /// The names that agents may open.
    pub(super) fn names(&self) -> RegionMapper {
        RegionMapper::new(Arc::clone(&self.names))
    }
}

impl Time {
    /// Now.
    pub(super) fn now(&self) -> Now {
        (self.read)()
    }

    /// Polls for what depends on other processes until it is there.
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
